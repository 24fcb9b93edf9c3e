/** Turns the unpacked files of a Docker volume into the data of an image. */
import { constants, existsSync, readdirSync } from 'node:fs';
import { readFile, rename, writeFile } from 'node:fs/promises';
import { basename, join, posix } from 'node:path';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import { volumeFolder, volumesAmong } from '../../machines/workload/image.schema.ts';
import { OWNERS } from '../workload/data/copy.worker.ts';
import { IMAGE_USERS } from '../workload/image/users.ts';
import { note, type ProgressOptions } from './deploy-context.ts';
import { deployError } from './errors.ts';
import { entriesOf, unwrap } from './import-checks.ts';

/** A row of OWNERS. */
type Row = [path: string, uid: number, gid: number, mode: number];

/** With these flags, tar lists each entry that it unpacks as `LISTED` expects. */
export const LISTING = ['-vv', '--numeric-owner', '--quoting-style=c'];
const LISTED = /^\S(\S{9})\S* (\d+)\/(\d+) [^"\n]*"((?:[^"\\]|\\.)*)"/gm;

const unquoted = (text: string): string =>
  text.replaceAll(/\\(\d{3}|.)/g, (_, code: string) => {
    if (code.length > 1) return String.fromCodePoint(Number.parseInt(code, 8));
    return '\u0007\b\t\n\v\f\r'['abtnvfr'.indexOf(code)] ?? code;
  });

/** Keeps the setgid and sticky bits of `rwxr-sr-t`, and drops setuid. */
const parseMode = (text: string): number =>
  Number.parseInt(text.replaceAll(/[a-z]/g, '1').replaceAll(/\D/g, '0'), 2) +
  (/^.{5}s/i.test(text) ? 0o2000 : 0) +
  (/t$/i.test(text) ? 0o1000 : 0);

const parseListing = (listing: string): Row[] =>
  [...listing.matchAll(LISTED)].map(([, mode = '', uid, gid, name = '']) => [
    posix.resolve('/', unquoted(name)),
    Number(uid),
    Number(gid),
    parseMode(mode),
  ]);

const inputError = (message: string, hint: string): Error =>
  deployError('MESH_ERR_CLI_INPUT', message, { hint });

/** Returns the directory of the archive that stands for the volume, or '' for its top. */
function rootOf(folder: string, volume: string, rows: readonly Row[]): string {
  const hasTop = rows.some(([path]) => path === '/');
  let [at, root] = ['', ''];
  for (let all = entriesOf(folder); all.length === 1 && all[0]?.isDirectory();) {
    at += `/${all[0].name}`;
    if (at.includes('\uFFFD')) break;
    if (basename(at) === '_data' || (!hasTop && volume.endsWith(at))) root = at;
    all = entriesOf(folder + at);
  }
  if (root !== '' || at === '' || hasTop) return root;
  throw inputError(
    `Everything in the archive is inside ${plainText(at.split('/')[1] ?? '')}/, which may be the volume ${volume} or a directory in it.`,
    'Create the archive with `tar -czf FILE -C VOLUME .`, or add --force to import it as it is.',
  );
}

interface VolumeImport extends Pick<ProgressOptions, 'onProgress'> {
  readonly app: string;
  readonly volumes: readonly string[];
  /** Default: the only volume. */
  readonly volume?: string | undefined;
  readonly isChecked?: boolean;
}

/**
 * Moves the files in `folder` to the directory of their volume, and resolves to that volume and the
 * owners. Resolves to undefined if `folder` is a whole export. Rejects with MESH_ERR_CLI_INPUT.
 */
export async function placeVolume(folder: string, listing: string, options: VolumeImport) {
  const { app, volumes, volume: requested, isChecked } = options;
  if (volumesAmong(readdirSync(folder)).length > 0 || volumes.length === 0) {
    if (requested === undefined) return undefined;
    throw volumes.length === 0
      ? inputError(
          `${app} is not a deployed image with volumes.`,
          'Check its name with `mesh status`, or deploy it first.',
        )
      : inputError('--volume needs a plain archive, but this is an export.', 'Leave it out.');
  }
  const volume =
    requested === undefined && volumes.length === 1 ? volumes[0] : requested?.replace(/\/$/, '');
  if (volume === undefined || !volumes.includes(volume))
    throw inputError(
      `${app} has ${volume === undefined ? 'several volumes' : `no volume ${plainText(volume)}`}.`,
      `Choose one with --volume: ${volumes.join(', ')}`,
    );
  const all = parseListing(listing);
  const large = all.find(([, uid, gid]) => Math.max(uid, gid) >= IMAGE_USERS);
  if (large !== undefined)
    throw inputError(
      `${plainText(`.${large[0]}`)} belongs to ${large[1]}:${large[2]}, but the limit for IDs is ${IMAGE_USERS - 1}.`,
      'Create the archive with other owners, using tar --owner=UID --group=GID.',
    );
  const root = isChecked ? rootOf(folder, volume, all) : '';
  if (root !== '') note(options, `Importing the contents of ${plainText(root.slice(1))}/.`);
  await unwrap(folder, root, volumeFolder(volume));
  const prefix = Buffer.from(`${root}/`).toString('latin1');
  const rows = all
    .filter(([path]) => `${path}/`.startsWith(prefix))
    .map(([path, ...rest]): Row => [
      join(volumeFolder(volume), path.slice(prefix.length)),
      ...rest,
    ]);
  // An archive need not list its top directory. Later rows take precedence.
  const [, uid = 0, gid = 0] = rows[0] ?? [];
  return { volume, rows: [[volumeFolder(volume), uid, gid, 0o755] as Row, ...rows] };
}

/** Adds the other volumes from `copy`, a snapshot of the current data, and writes the owners. */
export async function completeData(folder: string, rows: Row[], copy?: string): Promise<void> {
  if (copy !== undefined) {
    const otherVolumes = readdirSync(copy).filter(
      (one) => one !== OWNERS && !existsSync(join(folder, one)),
    );
    for (const name of otherVolumes) await rename(join(copy, name), join(folder, name));
    // An earlier import may have left a symbolic link in the list's place.
    const list = await readFile(join(copy, OWNERS), { flag: constants.O_NOFOLLOW });
    const old = JSON.parse(list.toString()) as Row[];
    rows = [...old.filter(([path]) => otherVolumes.includes(path.split('/')[0] ?? '')), ...rows];
  }
  await writeFile(join(folder, OWNERS), JSON.stringify(rows), { flag: 'wx' });
}
