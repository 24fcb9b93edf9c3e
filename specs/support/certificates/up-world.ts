/** `mesh up` as a user starts it, under a clock that a spec can set, and apps made of what the manual shows. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import { blocksOf } from '../docs/markdown.ts';
import { end, mesh, meshUp } from '../mesh/command.ts';
import { scratch } from '../scratch.ts';
import { shiftedClock } from '../shifted-clock.ts';

const MANUAL = blocksOf(
  readFileSync(new URL('../../../docs/projects.md', import.meta.url), 'utf8'),
);

/** The caller and the server that the manual shows in a language. */
export function shownIn(language: string) {
  const [caller, server] = MANUAL.filter((block) => block.language === language);
  return { caller: `${caller?.text}\n`, server: `${server?.text}\n` };
}

const HEALTH = { warmupMs: 0, stableMs: 0, startTimeoutMs: 120_000 };
export const SERVES_TLS = { identity: 'required', serve: { tls: 'mesh' } };

/** Writes an app into a folder of that name, and gives its path. */
export function writeApp(
  folder: string,
  app: string,
  files: object,
  manifest: object = {},
): string {
  const path = join(folder, app);
  mkdirSync(path, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(path, name), text);
  writeFileSync(join(path, 'mesh.json'), JSON.stringify({ health: HEALTH, ...manifest }));
  return path;
}

export async function upWorld({ hasClock = false } = {}) {
  const folder = scratch();
  const home = join(folder.path, 'home');
  const env = { MESH_HOME: home, MESH_APPS_DIR: join(folder.path, 'apps') };
  const clockFile = join(folder.path, 'clock');
  let aheadMs = 0;
  const advance = (ms: number): void => {
    aheadMs += ms;
    writeFileSync(`${clockFile}.new`, `+${Math.round(aheadMs / 1_000)}\n`);
    renameSync(`${clockFile}.new`, clockFile);
  };
  advance(0);
  // Only the time of day: deadlines go on as they are.
  const clock = hasClock && {
    LD_PRELOAD: shiftedClock('').LD_PRELOAD,
    FAKETIME_TIMESTAMP_FILE: clockFile,
    FAKETIME_NO_CACHE: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  };
  const start = () =>
    meshUp({ cwd: folder.path, env: { ...env, ...clock } }, '--port', '0', '--nodes', '1');
  let running = await start();
  const call = async (...args: string[]) => {
    const done = await mesh(args, { cwd: folder.path, env });
    if (done.exitCode !== 0) throw new Error(done.stderr);
    return done.stdout;
  };
  return {
    home,
    control: connectControl(home),
    call,
    advance,
    now: () => Date.now() + aheadMs,
    run: (app, files, manifest = {}) =>
      call('run', app, writeApp(folder.path, app, files, manifest)),
    get: async (path) => (await fetch(`${running.edgeUrl}${path}`)).text(),
    /** kill -9, and the next start. */
    crash: async () => {
      await end(running.child, 'SIGKILL');
      running = await start();
    },
    [Symbol.asyncDispose]: async () => {
      await end(running.child, 'SIGTERM');
      folder[Symbol.dispose]();
    },
  };
}

/** What a port shows, valid or not; undefined where nobody answers. */
export const shownAt = (port: number) =>
  new Promise<{ serial: string; notAfterMs: number } | undefined>((resolve) => {
    const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false }, () => {
      const { serialNumber, validToDate } = socket.getPeerX509Certificate()!;
      resolve({ serial: serialNumber.toLowerCase(), notAfterMs: validToDate.getTime() });
      socket.resume().end();
    });
    socket.on('error', () => resolve(undefined));
  });
