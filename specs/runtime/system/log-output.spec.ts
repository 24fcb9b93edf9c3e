import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readFileSync, readSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { createLogOutput } from '../../../runtime/system/log-output.ts';
import { scratch } from '../../support/scratch.ts';
import { tmpfs } from '../../support/tmpfs.ts';
import { needs } from '../../support/needs.ts';

/** A pipe that nobody reads, unless `read` is called. */
function unreadPipe(path: string) {
  execFileSync('mkfifo', [path]);
  const fd = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const chunk = Buffer.alloc(1 << 20);
  return {
    fd,
    read: () => chunk.toString('latin1', 0, readSync(fd, chunk)),
    [Symbol.dispose]: () => closeSync(fd),
  };
}

describe('createLogOutput', () => {
  it('counts the lines lost to a full disk, and does not throw', () => {
    const fd = openSync('/dev/full', 'w');
    const output = createLogOutput(fd);
    output.write('one\n');
    output.write('two\nthree\n');
    expect(output.failure()).toMatchObject({ code: 'ENOSPC', linesLost: 3 });
    closeSync(fd);
  });

  it('begins a new line after one that a full disk cut off', needs('mount'), () => {
    using dir = scratch();
    using disk = tmpfs(dir, 'size=64k');
    const [log, fill] = [`${disk.path}/log`, `${disk.path}/fill`];
    writeFileSync(fill, Buffer.alloc(56 * 1024));
    const fd = openSync(log, 'a');
    const output = createLogOutput(fd);
    output.write(`${'x'.repeat(12 * 1024)}\n`);
    expect(output.failure()).toMatchObject({ code: 'ENOSPC' });
    writeFileSync(fill, '');
    output.write('after\n');
    expect(output.failure()).toBeNull();
    expect(readFileSync(log, 'utf8').split('\n').slice(1)).toEqual(['after', '']);
    closeSync(fd);
  });

  it('buffers lines for a slow reader up to a limit, and never blocks', () => {
    using dir = scratch();
    using pipe = unreadPipe(dir.file('pipe'));
    const output = createLogOutput(pipe.fd);
    const line = `${'y'.repeat(1023)}\n`;
    for (let sent = 0; sent < 1024; sent++) output.write(line);
    expect(output.failure()).toBeNull();
    for (let sent = 0; sent < 1024; sent++) output.write(line);
    expect(output.failure()).toMatchObject({ code: 'EAGAIN' });
    expect(pipe.read()).toMatch(/^(y{1023}\n)+/);
    output.flush(0);
    expect(output.failure()).toBeNull();
  });
});
