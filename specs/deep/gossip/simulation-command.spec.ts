import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { fileURLToPath } from 'node:url';
import { TRACE_SHOWN, failureText } from '../../simulation/failure-text.ts';
import { PLANTED_BUGS } from '../../simulation/planted-bugs.ts';
import { runSeed } from '../../simulation/world.ts';

const MAIN = fileURLToPath(new URL('../../simulation/main.ts', import.meta.url));
const sim = (...args: readonly string[]) =>
  execa(process.execPath, [MAIN, ...args], { reject: false });

describe('npm run sim', () => {
  it('runs seeds, prints their number, and exits with 0', { tags: ['slow'] }, async () => {
    const { exitCode, stdout, stderr } = await sim('--peers', '2', '--seeds', '2');
    expect([exitCode, stdout]).toEqual([0, 'No rule was broken in 2 seeds.']);
    expect(stderr).toMatch(/^2 of 2 seeds, 2 peers: \d+ events, \d+ checks, /);
  });

  it.each([
    [['--peers', '1'], '--peers is 1, and must be a number from 2 to 1000.'],
    [['--seeds', 'many'], '--seeds is many, and must be a number from 1 to 1000000.'],
    [['--speed', '9'], "Unknown option '--speed'"],
  ])('prints its usage and exits with 2 for %j', { tags: ['slow'] }, async (args, message) => {
    const { exitCode, stderr } = await sim(...args);
    expect(exitCode).toBe(2);
    expect(stderr).toContain(message);
    expect(stderr).toContain('npm run sim -- [--peers N]');
  });
});

describe('failureText', () => {
  it(
    'names the violated rule, the preceding events, and the command that replays the seed',
    { tags: ['slow'] },
    async () => {
      const bug = PLANTED_BUGS.find(({ name }) => name === 'tells of direct messages');
      const result = await runSeed({ seed: bug?.seed ?? 1, peers: 5, bug });
      const text = failureText(result, { peers: 5, isTraced: false });
      expect(text).toMatch(
        /^\nSeed \d broke a rule:\n  peer-\d told of \w{8}, which (is not public|it has not verified)\n/,
      );
      expect(text).toContain(
        `  npm run sim -- --peers 5 --first-seed ${bug?.seed} --seeds 1 --trace\n`,
      );
      expect(text.split('\n').length).toBeLessThan(TRACE_SHOWN + result.violations.length + 10);
      expect(result.trace.at(-1)).toMatch(/^\d+\.\ds peer-\d → .* mesh_available of \w{6}$/);
    },
  );
});
