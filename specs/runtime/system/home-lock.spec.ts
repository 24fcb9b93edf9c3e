/** @module-tag slow */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { lockHome } from '../../../runtime/system/home-lock.ts';
import { scratch } from '../../support/scratch.ts';
import { errorWithDetails } from '../../support/thrown-code.ts';
import { nextOutput } from '../../support/until.ts';

const MODULE = new URL('../../../runtime/system/home-lock.ts', import.meta.url).href;
/** Says `winner` or the code of the refusal, then stays. */
const HOLDER = `
  const { lockHome } = await import(process.argv[1]);
  try { lockHome(process.argv[2]); console.log('held'); setInterval(() => {}, 1000); }
  catch (error) { console.log(error.code); }
`;

async function holder(home: string) {
  const child = spawn(process.execPath, ['--input-type=module', '-e', HOLDER, MODULE, home], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(child, 'exit');
  const [output] = (await nextOutput(child.stdout)) as [Buffer];
  return { child, said: output.toString().trim(), ended };
}

describe('lockHome', () => {
  it('grants the lock to one of several processes, and reports its pid to the others', async () => {
    using dir = scratch();
    const starters = await Promise.all(Array.from({ length: 4 }, () => holder(dir.path)));
    const output = starters.map((starter) => starter.said).sort();
    expect(output).toEqual([
      ...Array.from({ length: 3 }, () => 'MESH_ERR_CONTROL_ALREADY_RUNNING'),
      'held',
    ]);
    const winner = starters.find((starter) => starter.said === 'held');
    expect(() => lockHome(dir.path)).toThrow(
      errorWithDetails('MESH_ERR_CONTROL_ALREADY_RUNNING', { pid: winner?.child.pid }),
    );
    for (const { child } of starters) child.kill('SIGKILL');
    await Promise.all(starters.map((starter) => starter.ended));
  });

  it('is released as soon as its holder is killed', async () => {
    using dir = scratch();
    const { child, said: output, ended } = await holder(dir.path);
    expect(output).toBe('held');
    child.kill('SIGKILL');
    await ended;
    lockHome(dir.path).release();
  });

  it('refuses a second lock in the same process, and keeps the first lock', async () => {
    using dir = scratch();
    const lock = lockHome(dir.path);
    expect(() => lockHome(dir.path)).toThrow(
      errorWithDetails('MESH_ERR_CONTROL_ALREADY_RUNNING', { home: dir.path }),
    );
    expect((await holder(dir.path)).said).toBe('MESH_ERR_CONTROL_ALREADY_RUNNING');
    lock.release();
    lock.release();
    lockHome(dir.path).release();
  });

  it('creates the lock file with mode 0600', () => {
    using dir = scratch();
    const lock = lockHome(dir.file('home'));
    expect(statSync(dir.file('home/mesh.lock')).mode & 0o777).toBe(0o600);
    lock.release();
  });
});
