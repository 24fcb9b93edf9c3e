/** Tells the mesh that runs this process where its actors are stored. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';

const TRIAL_POLL_MS = 200;
/** See proc_pid_mountinfo(5). */
const MOUNTS = '/proc/self/mountinfo';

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

/** Under `mesh`, refuses a journal that is deleted with the instance. `file` is a path without symbolic links. */
export async function refuseIfTemporary(file: string): Promise<void> {
  const { MESH_INSTANCE: instance } = process.env;
  if (!instance || !isDeletedWith(instance, file)) return;

  const inFolder = file.split(`/${instance}/files/`)[1];
  const keep = inFolder ? `add "${inFolder}" to "keep" or ` : '';
  const { refusal, reportedToMesh } = await import('./admission.ts');
  await reportedToMesh(undefined, () => {
    throw refusal(
      `The journal ${inFolder ?? file} is outside a volume, so its actors would be lost when this instance exits. Set "data": true in mesh.json, and ${keep}open the file in MESH_DATA_DIR.`,
      {
        hint: "To store nothing on purpose, pass `journal: ':memory:'`.",
        details: { path: file, finding: 'temporary' },
      },
    );
  });
}

/** A sandbox mounts a directory of the instance at /tmp, and the root of a container image is a volatile overlay. */
function isDeletedWith(instance: string, file: string): boolean {
  if (file.includes(`/${instance}/`)) return true;
  if (!existsSync(MOUNTS)) return false;

  const [mount] = readFileSync(MOUNTS, 'utf8')
    .split('\n')
    .map((line) => line.split(' ').map((field) => field.replaceAll('\\040', ' ')))
    .map(([, , , source = '', point = '', ...rest]) => ({ source, point, options: rest.at(-1) }))
    .filter(({ point }) => point === '/' || (point !== '' && `${file}/`.startsWith(`${point}/`)))
    // Of two mounts at one point, the later one is visible.
    .toReversed()
    .toSorted((a, b) => b.point.length - a.point.length);
  return `${mount?.source}/`.includes(`/${instance}/`) || /\bvolatile\b/.test(mount?.options ?? '');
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
