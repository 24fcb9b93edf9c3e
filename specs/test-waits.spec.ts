import { spawn } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { eventually, nextOutput, until, untilPrinted } from './support/until.ts';

const hangs = (): Promise<never> => new Promise(() => {});

describe('until', () => {
  it.each([
    ['stays false', () => false],
    ['never returns', hangs],
  ])('fails if its check %s', (_, holds) =>
    expect(until(holds, 'the thing', 1)).rejects.toThrow('the thing'),
  );
});

describe('eventually', () => {
  it('fails with the last error if a later check never returns', async () => {
    let checks = 0;
    const check = () => (checks++ === 0 ? Promise.reject(new Error('not yet')) : hangs());
    await expect(eventually(check, 20)).rejects.toThrow('not yet');
  });
});

describe('a wait for the output of a process', () => {
  it('fails when the process exits without printing', async () => {
    await expect(nextOutput(spawn('true').stdout)).rejects.toThrow('closed its output');
  });

  it('sees the last output of a process, and then fails with its exit code', async () => {
    const child = spawn('sh', ['-c', 'echo bye; exit 3']);
    let printed = '';
    child.stdout.on('data', (piece) => (printed += piece));
    await untilPrinted(child, () => printed.includes('bye'), 'bye');
    await expect(untilPrinted(child, () => false, 'more')).rejects.toThrow('ended with 3');
  });
});
