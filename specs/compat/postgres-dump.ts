/** `node postgres-dump.ts ARGS` runs `node ARGS URL` on a new PostgreSQL until it kills itself, and prints a dump. */
import { spawnSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { initdb, startPostgres } from '../support/postgres.ts';

const programOf = (name: string): string => join(realpathSync(initdb), '..', name);

export const restoreDump = (file: string, url: string) =>
  execa(programOf('psql'), ['--no-psqlrc', '--set=ON_ERROR_STOP=1', '--file', file, url]);

if (import.meta.main) {
  await using server = await startPostgres();
  const { signal, stderr } = spawnSync(process.execPath, [...process.argv.slice(2), server.url]);
  if (signal !== 'SIGKILL') throw new Error(`The program failed: ${stderr}`);
  await execa(programOf('pg_dump'), [server.url], { stdout: 'inherit' });
}
