/** The files through which the mesh and the keyed actors of an app inform each other. */
import { constants } from 'node:fs';
import { chmod, chown, mkdir, open, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { ActorFiles } from '../../actors/workload/ports/instance.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import { REFUSAL_CODES } from '../../machines/workload/diagnosis.ts';
import type { PreparedFiles } from '../../machines/workload/instance-rules.ts';
import { instanceFolder, type HomePaths } from '../system/home.ts';
import type { Announcement } from '../library/storage/keyed/announce.ts';

type Paths = Pick<HomePaths, 'instances'>;

/** The app writes these files, so only this much of each is read. */
const FILE_BYTES_MAX = 8_192;
/** So many characters fit in that size, whatever their encoding. */
const MESSAGE_LENGTH_MAX = 1_300;
/** An app without a sandbox or a user of its own can replace a file with a link or a pipe. */
const UNTRUSTED = constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** Returns the text fields of a JSON object, or null if the file is missing. Never rejects. */
async function readFields(path: string): Promise<Partial<Record<string, string>> | null> {
  try {
    await using file = await open(path, constants.O_RDONLY | UNTRUSTED);
    const { buffer, bytesRead } = await file.read(Buffer.alloc(FILE_BYTES_MAX));
    const fields = Object.entries(JSON.parse(buffer.toString('utf8', 0, bytesRead) || '{}'));
    return Object.fromEntries(fields.filter(([, value]) => typeof value === 'string')) as never;
  } catch (error) {
    return codeOf(error) === 'ENOENT' ? null : {};
  }
}

/**
 * Creates a file that the instance can write but not replace. It is open to all, because a program
 * in an image may switch users. On the server, the folder above its own keeps other users out.
 */
async function share(path: string, files: PreparedFiles, env: object): Promise<PreparedFiles> {
  const { confinement } = files;
  const [inner, outer] = [dirname(path), join(path, '../..')];
  await mkdir(inner, { recursive: true });
  await Promise.all([chmod(outer, 0o750), chmod(inner, 0o755)]);
  if (confinement?.user) await chown(outer, 0, confinement.user);
  await using file = await open(path, constants.O_CREAT | constants.O_WRONLY | UNTRUSTED);
  await file.chmod(0o666);
  const shown = confinement && {
    ...confinement,
    readable: [...confinement.readable, inner],
    writable: [...confinement.writable, path],
  };
  return { ...files, env: { ...files.env, ...env }, ...(shown && { confinement: shown }) };
}

/** It outlives the instances, so that the journal of a stopped or crashing app can be found. */
const folderOf = ({ instances }: Paths, app: string): string => join(instances, '@actors', app);
const announcementOf = (paths: Paths, app: string) => join(folderOf(paths, app), 'files/journal');

/** What the app last said about its journal on this server. Any field may be missing or false. */
export const readAnnouncement = async (paths: Paths, app: string): Promise<Announcement> =>
  (await readFields(announcementOf(paths, app))) ?? {};

export const forgetAnnouncement = (paths: Paths, app: string): Promise<void> =>
  rm(folderOf(paths, app), { recursive: true, force: true });

/** The mesh's own verdict is in a directory that the instance cannot change. */
const refusalOf = (paths: Paths, instance: string): string =>
  join(instanceFolder(paths, instance), 'refusal');

/** Fails the trial of an instance that stores data outside its volume. */
export const refuseTrial = (paths: Paths, instance: string, message: string): Promise<void> =>
  writeFile(
    refusalOf(paths, instance),
    JSON.stringify({
      state: 'refused',
      finding: 'temporary',
      message: message.slice(0, MESSAGE_LENGTH_MAX),
    }),
  );

export function createActorFiles(paths: Paths): ActorFiles {
  const trialOf = (instance: string) => join(instanceFolder(paths, instance), 'trial/files/trial');
  return {
    async offer(app, files) {
      const all = dirname(folderOf(paths, app));
      await mkdir(all, { recursive: true });
      await chmod(all, 0o711);
      const MESH_ACTORS_FILE = announcementOf(paths, app);
      return share(MESH_ACTORS_FILE, files, { MESH_ACTORS_FILE });
    },
    hasActors: async (app) => (await readAnnouncement(paths, app)).digest !== undefined,
    async beginTrial(instance, files, kind) {
      const file = trialOf(instance);
      await rm(dirname(file), { recursive: true, force: true });
      const shared = await share(`${file}.report`, files, { MESH_TRIAL_FILE: file });
      if (kind !== null) await writeFile(file, kind, { flag: 'wx' }).then(() => chmod(file, 0o644));
      return shared;
    },
    endTrial: (instance) => rm(trialOf(instance), { force: true }),
    async report(instance) {
      const fields =
        (await readFields(refusalOf(paths, instance))) ??
        (await readFields(`${trialOf(instance)}.report`));
      const message = plainText(fields?.['message'] ?? '');
      const finding = REFUSAL_CODES.find((code) => code === fields?.['finding']);
      if (fields?.['state'] === 'refused') return { refusal: message, ...(finding && { finding }) };
      if (message) return { warning: message };
      return fields && { isChecking: fields['state'] === 'checking' };
    },
  };
}
