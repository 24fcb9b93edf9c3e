/** Tells the mesh that runs this process where its actors are stored. */
import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import type { Logger } from '../../../../supervisor/index.ts';

const TRIAL_POLL_MS = 200;

/** The content of `MESH_ACTORS_FILE`. It names the variable, because a URL contains a password. */
export interface Announcement {
  readonly digest?: string | undefined;
  /** Relative if it is in `MESH_DATA_DIR`. */
  readonly file?: string | undefined;
  readonly variable?: string | undefined;
  readonly schema?: string | undefined;
  /** Like `file`, for the tree that started last. Only this field is set without keyed actors. */
  readonly lastFile?: string | undefined;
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

/** Refuses a release that would open an empty journal in place of the one that `keep` has stored. */
export async function refuseIfUnkept(file: string): Promise<void> {
  const { MESH_INSTANCE: instance, MESH_DATA_DIR: volume } = process.env;
  const path = file.split(`/${instance}/files/`)[1];
  if (!path || !volume || !existsSync(`${volume}/${path}`)) return;

  const { isAccepted, isOnTrial, refusal, reportedToMesh } = await import('./admission.ts');
  const { file: keyedFile, lastFile } = readAnnounced();
  const wasUnkept = [keyedFile, lastFile].some((old) => old?.endsWith(`/files/${path}`));
  if (!isOnTrial() || wasUnkept || isAccepted('orphans')) return;
  await reportedToMesh(undefined, () => {
    throw refusal(
      `This release does not run the stored actors, because it opens ${path} outside the volume that has this journal. Add "${path}" to "keep" in mesh.json, or open the file in MESH_DATA_DIR.`,
      {
        hint: 'To start anyway and leave the journal on the volume, set MESH_ACCEPT=orphans.',
        details: { path, finding: 'unkept' },
      },
    );
  });
}

function readAnnounced(): Announcement {
  try {
    return { ...JSON.parse(readFileSync(process.env['MESH_ACTORS_FILE'] ?? '', 'utf8')) };
  } catch {
    // The file is empty until the first announcement.
    return {};
  }
}

/** This process's fields, in case it reads the file while another instance is writing it. */
const announced: Announcement = {};

/** Waits for the end of a trial, because a release that is reverted may have another journal. */
function announce(fields: Announcement): void {
  const { MESH_ACTORS_FILE: path, MESH_TRIAL_FILE: trial = '' } = process.env;
  if (!path) return;
  if (existsSync(trial)) return void setTimeout(announce, TRIAL_POLL_MS, fields).unref();

  Object.assign(announced, fields);
  try {
    writeFileSync(path, JSON.stringify({ ...readAnnounced(), ...announced }));
  } catch {
    // The actors run without it, and the mesh falls back to DATABASE_URL.
  }
}

function relativeToVolume(file: string | undefined): string | undefined {
  const volume = `${process.env['MESH_DATA_DIR']}/`;
  return file?.startsWith(volume) ? file.slice(volume.length) : file;
}

export const announceFile = (file: string): void => announce({ lastFile: relativeToVolume(file) });

export function announceJournal(journal: { file?: string; url?: string; schema?: string }): void {
  const { env } = process;
  const { file, url, schema } = journal;
  const variable = Object.keys(env).find((name) => env[name] === url);
  announce({ digest: env['MESH_DIGEST'], file: relativeToVolume(file), variable, schema });
}
