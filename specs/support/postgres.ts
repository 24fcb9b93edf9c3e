/** A PostgreSQL server of one spec or bench, gone with it. */
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chownSync,
  existsSync,
  globSync,
  readFileSync,
  realpathSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { programOnPath } from '../benches/harness.ts';
import { freePort } from './mesh/free-port.ts';
import { scratch } from './scratch.ts';

/** Debian keeps the programs of the server out of `PATH`. */
export const initdb = programOnPath('initdb') ?? globSync('/usr/lib/postgresql/*/bin/initdb')[0];
/** The program itself, because Debian's wrapper takes longer than a connection. */
export const psql = initdb && join(dirname(realpathSync(initdb)), 'psql');

/**
 * Settings that change what a server prints, and so must not change a result. Supabase rounds floats
 * like this, and administrators set the others.
 */
const PRINTING = {
  extra_float_digits: 0,
  bytea_output: 'escape',
  DateStyle: 'ISO, DMY',
  IntervalStyle: 'sql_standard',
  TimeZone: 'Asia/Kathmandu',
};

const idOfNobody = (flag: string) => Number(execFileSync('id', [flag, 'nobody']));

/** What to put before a command that refuses to run as root. It may write to `folder`. */
export function unprivileged(folder: string): string[] {
  if (process.getuid?.() !== 0) return [];
  const [uid, gid] = [idOfNobody('-u'), idOfNobody('-g')];
  chownSync(folder, uid, gid);
  return ['setpriv', `--reuid=${uid}`, `--regid=${gid}`, '--clear-groups'];
}

/**
 * Resolves when it accepts connections. `settings` go into postgresql.conf; without `fsync` a commit still survives
 * `crash`. `inside` is put before its commands, such as `ip netns exec NAME`. With `standbyOf`, a URL, it is a standby of that server.
 */
export async function startPostgres({
  settings = {},
  host = '127.0.0.1',
  inside = [],
  standbyOf = '',
  env = {},
} = {}) {
  const folder = scratch();
  const data = folder.file('data');
  const port = await freePort();
  // The variables are set after the user has changed, which libfaketime requires.
  const variables = Object.entries(env).map((pair) => pair.join('='));
  const before = [...inside, ...unprivileged(folder.path), 'env', ...variables];
  const run = async (name: string, ...args: string[]) => {
    const [program, ...all] = [
      ...before,
      join(dirname(realpathSync(initdb)), name),
      '-D',
      data,
      ...args,
    ];
    await execa(program, all, { cwd: folder.path });
  };
  if (standbyOf) await run('pg_basebackup', '-d', standbyOf, '-R', '-c', 'fast', '--no-sync');
  else await run('initdb', '--username=mesh', '--auth=trust', '--no-sync', '--no-locale', '-EUTF8');
  const own = { listen_addresses: host, port, unix_socket_directories: '', fsync: 'off' };
  for (const [name, value] of Object.entries({ ...own, ...PRINTING, ...settings }))
    appendFileSync(join(data, 'postgresql.conf'), `${name} = '${value}'\n`);
  appendFileSync(join(data, 'pg_hba.conf'), 'host all all samenet trust\n');
  const pidFile = join(data, 'postmaster.pid');
  const start = () => run('pg_ctl', 'start', '--timeout=600', '--log', folder.file('log'));
  const crash = () => run('pg_ctl', 'stop', '--timeout=600', '--mode=immediate');
  await start();
  return {
    url: `postgres://mesh@${host}:${port}/postgres`,
    port,
    pid: () => Number.parseInt(readFileSync(pidFile, 'utf8')),
    log: () => readFileSync(folder.file('log'), 'utf8'),
    crash,
    /** Continues from its disk. */
    start,
    promote: () => run('pg_ctl', 'promote', '--timeout=600'),
    /** Continues from its disk as a standby that follows nobody, so its data is outdated. */
    startAsStandby: () => (appendFileSync(join(data, 'standby.signal'), ''), start()),
    async [Symbol.asyncDispose]() {
      if (existsSync(pidFile)) await crash();
      folder[Symbol.dispose]();
    },
  };
}
