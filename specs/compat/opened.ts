/** Unpacks a stored state, and runs today's `mesh` on it with the clock set back to shortly after it was saved. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect } from 'vitest';
import { meshArgs } from '../support/bundled.ts';
import { scratch } from '../support/scratch.ts';
import { shiftedClock } from '../support/shifted-clock.ts';
import { until } from '../support/until.ts';
import { startCommandLoop } from './commands/run-session.ts';

export const ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** The clock starts `afterMs` after the file `stamp` was written, because messages and logins expire. */
export async function opened(archive, { stamp = 'work/ps.json', afterMs = 60_000 } = {}) {
  const folder = scratch();
  fs.chmodSync(folder.path, 0o711);
  await execa('tar', [
    'xzf',
    join(import.meta.dirname, archive),
    '--numeric-owner',
    '-C',
    folder.path,
  ]);
  const place = (name) => folder.file(`state/${name}`);
  // The link to the volumes has the absolute path at which the state was made.
  if (fs.lstatSync(place('home/data'), { throwIfNoEntry: false })?.isSymbolicLink()) {
    const target = fs.readlinkSync(place('home/data')).replace(/^.*?\/state\//, '');
    fs.rmSync(place('home/data'));
    fs.symlinkSync(place(target), place('home/data'));
  }
  const seconds = Math.round((fs.statSync(place(stamp)).mtimeMs + afterMs - Date.now()) / 1_000);
  const env = {
    MESH_HOME: place('home'),
    MESH_APPS_DIR: place('apps'),
    MESH_AUTHORIZED_KEYS: place('authorized_keys'),
    ...shiftedClock(`${seconds < 0 ? '' : '+'}${seconds}s`),
  };
  const options = { cwd: place('work'), env };
  const started = [];
  /** Starts a Node program, and returns a function that reads its output once that matches `says`. */
  async function background(says, ...args) {
    const child = spawn(process.execPath, args, {
      cwd: options.cwd,
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    started.push({ child, ended: once(child, 'exit') });
    let said = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text) => (said += text));
    await until(
      () => says.test(said) || child.exitCode !== null,
      () => said,
    );
    expect(said).toMatch(says);
    return () => said;
  }

  /** Commands share a process for as long as their directory and environment stay the same. */
  const loops = new Map();
  async function ask(...args) {
    const key = JSON.stringify(options);
    if (!loops.has(key))
      loops.set(key, startCommandLoop(ROOT, { ...options, env: { ...process.env, ...env } }));

    const { exitCode, stdout, stderr } = await loops.get(key).run(['--json', ...args]);
    if (exitCode !== 0) throw new Error(`mesh ${args.join(' ')} failed: ${stdout}${stderr}`);
    return JSON.parse(stdout);
  }

  return {
    place,
    options,
    background,
    kept: (name) => JSON.parse(fs.readFileSync(join(place('work'), name), 'utf8')),
    ask,
    run: (...args) => execa(process.execPath, meshArgs(args), options),
    /** Runs a stored program with today's library, and returns its output. */
    async program(name, ...args) {
      const cwd = dirname(place(name));
      if (fs.mkdirSync(join(cwd, 'node_modules'), { recursive: true })) {
        fs.symlinkSync(ROOT, join(cwd, 'node_modules/mycelium-mesh'));
        for (const one of ['xstate', 'pg'])
          fs.symlinkSync(join(ROOT, 'node_modules', one), join(cwd, 'node_modules', one));
      }
      // The program takes the upgrade step for `held` and `setAside`.
      const source = fs.readFileSync(place(name), 'utf8');
      fs.writeFileSync(place(name), source.replaceAll(/\.(held|setAside)\b/g, '.suspended'));
      const all = ['--no-warnings', place(name), ...args];
      return (await execa(process.execPath, all, { env, cwd })).stdout;
    },
    /** Starts a command that keeps running, and returns the first group of `says`. */
    start: async (says, ...args) => says.exec((await background(says, ...meshArgs(args)))())?.[1],
    async [Symbol.asyncDispose]() {
      for (const loop of loops.values()) await loop[Symbol.asyncDispose]();
      for (const { child, ended } of started.toReversed()) {
        child.kill('SIGTERM');
        await ended;
      }
      folder[Symbol.dispose]();
    },
  };
}
