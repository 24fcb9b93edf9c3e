/** Tells the mesh that runs this process where its keyed actors are stored. */
import { existsSync, realpathSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import type { Logger } from '../../../supervisor/index.ts';

const TRIAL_POLL_MS = 200;

/** The content of `MESH_ACTORS_FILE`. It names the variable, because a URL contains a password. */
export interface Announcement {
  readonly digest?: string | undefined;
  /** Relative if it is in `MESH_DATA_DIR`. */
  readonly file?: string | undefined;
  readonly variable?: string | undefined;
  readonly schema?: string | undefined;
}

/** `mesh run` warns too, but only if it is still waiting when the journal is opened. */
export function warnIfTemporary(file: string, logger: Logger): void {
  const { MESH_INSTANCE: instance } = process.env;
  if (!instance || !existsSync(file) || !realpathSync(file).includes(`/${instance}/`)) return;
  logger({
    level: 'warn',
    message: `The journal ${file} is outside a volume, so its actors are lost when this instance exits. Set "data": true in mesh.json, and list the file under "keep" or store it in MESH_DATA_DIR.`,
  });
}

/** Waits for the end of a trial, because a release that is reverted may have another journal. */
export function announceJournal(journal: { file?: string; url?: string; schema?: string }): void {
  const { env } = process;
  const { MESH_ACTORS_FILE: path, MESH_TRIAL_FILE: trial = '', MESH_DIGEST: digest } = env;
  if (!path) return;
  if (existsSync(trial)) return void setTimeout(announceJournal, TRIAL_POLL_MS, journal).unref();
  const { url, schema } = journal;
  const volume = `${env['MESH_DATA_DIR']}/`;
  const file = journal.file?.startsWith(volume) ? journal.file.slice(volume.length) : journal.file;
  const variable = Object.keys(env).find((name) => env[name] === url);
  const announcement: Announcement = { digest, file, variable, schema };
  writeFile(path, JSON.stringify(announcement)).catch(() => {
    // The actors run without it, and the mesh falls back to DATABASE_URL.
  });
}
