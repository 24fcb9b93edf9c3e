/**
 * Starts the driver of the `calls` and `contexts` benchmarks. Everything runs in
 * a network namespace that has only loopback, so no rival can report to its vendor or look for updates.
 */
import { chmodSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa, execaNode } from 'execa';
import { initdb } from '../../support/postgres.ts';
import { scratch } from '../../support/scratch.ts';
import type { Request } from './driver.ts';
import { RESTATE_SERVER } from './restate.ts';
import type { Kind, System } from './service.ts';
import { missing, type BenchRow, type Missing } from '../harness.ts';

const ROOT = join(import.meta.dirname, '../../..');

/** The process namespace ends with the driver, so no server outlives the benchmark. */
const UNSHARE = [
  ...(process.getuid?.() === 0 ? [] : ['--map-current-user', '--keep-caps']),
  ...'--net --ipc --pid --fork --mount-proc --kill-child'.split(' '),
];
/** Restate looks for a new release even with telemetry off, so name lookups also stay on loopback. */
const ISOLATE = 'ip link set lo up && mount --bind "$TMPDIR/resolv.conf" /etc/resolv.conf';

function unlessInstalled(name: string, path = join(import.meta.dirname, '../node_modules', name)) {
  return existsSync(path) ? undefined : missing(`${name} is not installed in specs/benches`);
}

export async function startNamespace() {
  if (!initdb) throw new Error('This benchmark needs PostgreSQL, but initdb was not found.');
  // Start-up time is measured, so the service imports the built package, as an application does.
  await execaNode(join(ROOT, '.ci/build.ts'), ['--package-only', '--if-stale'], { cwd: ROOT });
  const folder = scratch();
  // PostgreSQL runs as another user.
  chmodSync(folder.path, 0o755);
  writeFileSync(folder.file('resolv.conf'), 'nameserver 127.0.0.1\n');
  const command = [process.execPath, join(import.meta.dirname, 'driver.ts')];
  const driver = execa(
    'unshare',
    [...UNSHARE, 'sh', '-c', `${ISOLATE} && exec "$@"`, 'sh', ...command],
    {
      ipc: true,
      stdio: ['ignore', 2, 2],
      reject: false,
      extendEnv: false,
      env: { PATH: `${process.env['PATH']}:/usr/sbin`, HOME: folder.path, TMPDIR: folder.path },
    },
  );
  async function dispose(): Promise<void> {
    if (driver.nodeChildProcess.connected) driver.nodeChildProcess.disconnect();
    await driver;
    folder[Symbol.dispose]();
  }
  try {
    await driver.getOneMessage();
  } catch (cause) {
    await dispose();
    const needs = 'It needs unshare, ip, and either root or unprivileged user namespaces.';
    throw new Error(`This benchmark could not start in its namespace. ${needs}`, { cause });
  }

  const gaps: Partial<Record<System, Missing | undefined>> = {
    DBOS: unlessInstalled('@dbos-inc/dbos-sdk'),
    Restate:
      unlessInstalled('@restatedev/restate-sdk') ??
      unlessInstalled(`Restate's server for ${process.arch}`, RESTATE_SERVER),
  };
  function compared(
    figure: Request['figure'],
    kind: Kind = 'counter',
  ): Pick<BenchRow, 'ours' | 'peers'> {
    const measure = (system: System) => async () => {
      const request = { system, kind, figure } satisfies Request;
      const [answer] = await Promise.all([driver.getOneMessage(), driver.sendMessage(request)]);
      return Number(answer);
    };
    const peers = (['Restate', 'DBOS', 'a plain upsert'] as const)
      .filter((system) => system !== 'DBOS' || kind === 'counter')
      .map((system) => [system, gaps[system] ?? measure(system)] as const);
    return { ours: measure('ours'), peers: Object.fromEntries(peers) };
  }
  return { compared, dispose };
}
