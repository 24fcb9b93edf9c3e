/**
 * Programs that earlier releases showed run with this one, as they stand, and print what they printed: `RELEASE/programs`.
 * @module-tag slow
 */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { matchesOutput } from '../support/docs/transcript.ts';
import { scratch } from '../support/scratch.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const releases = readdirSync(import.meta.dirname).filter((name) =>
  existsSync(join(import.meta.dirname, name, 'programs')),
);

/** The package that `start-mesh.ts` deploys, as its page has it made. */
async function buildSpore(folder) {
  const app = join(import.meta.dirname, 'hello');
  const mesh = (...args) =>
    execa(process.execPath, [join(root, 'runtime/cli/main.ts'), ...args], { cwd: folder.path });
  await mesh('keygen', 'me');
  await mesh('trust', 'add', 'me.pub');
  await mesh('build', '-m', `${app}.json`, `${app}.mjs`, '--key', 'me.key', '-o', 'hello-1.spore');
}

/**
 * These programs assume an idle computer. `thread-placed.ts` waits forever if 0.2 seconds of work take longer than its
 * heartbeat timeout of two seconds, which happens next to the other scenarios.
 */
function prioritize(pid: number): void {
  try {
    setPriority(pid, constants.priority.PRIORITY_HIGH);
  } catch {
    // Only root may raise a priority. Other users also skip the scenarios that cause most of the load.
  }
}

/** One that is still an example is run as such. */
const isToday = (folder, name) => {
  const today = join(root, 'specs/examples', name);
  return (
    existsSync(today) && readFileSync(today, 'utf8') === readFileSync(join(folder, name), 'utf8')
  );
};

describe.each(releases)('a program for %s', (release) => {
  const folder = join(import.meta.dirname, release, 'programs');
  const says = JSON.parse(readFileSync(join(folder, 'says.json'), 'utf8'));
  const programs = Object.entries(says).filter(([name]) => !isToday(folder, name));

  it('is here as it was', () => {
    const found = readdirSync(folder).filter((name) => name.endsWith('.ts'));
    expect(found.toSorted()).toEqual(Object.keys(says).toSorted());
  });

  for (const [name, text] of programs)
    it(`${name} says what it said`, async () => {
      using place = scratch();
      if (name === 'start-mesh.ts') await buildSpore(place);
      // Some of them crash on purpose.
      const args = ['--disable-warning=SupervisorWarning', join(folder, name)];
      const program = execa(process.execPath, args, { cwd: place.path, reject: false });
      prioritize(program.pid);
      const ended = await program;
      expect(ended).toMatchObject({ exitCode: 0, stderr: '' });
      expect(matchesOutput(text, ended.stdout), ended.stdout).toBe(true);
    });
});
