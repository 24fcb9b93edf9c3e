/**
 * Maps the users of images, 0 to 65535, to IDs of the server. Under root they follow the IDs of
 * apps. Otherwise they are the mesh's user and its range in /etc/subuid, as with Podman.
 */
import { lstatSync, readFileSync, readdirSync } from 'node:fs';
import { volumesAmong } from '../../../machines/workload/image.schema.ts';
import { userName } from '../../system/user-name.ts';
import { orNull } from '../process/proc.ts';

export const IMAGE_USERS = 65_536;

/** The server's ID for user 0 of all images, or null if that is the mesh's own user. */
export const imageRoot = (): number | null => (process.getuid?.() === 0 ? 0x7ff0_0000 : null);

/** The options of unshare(1) that map the users of images for a mesh that is not root. */
export const SUB_IDS = ['--map-root-user', '--map-auto'];

/** Whether /etc/subuid and /etc/subgid give this user enough IDs. */
export function hasSubIds(): boolean {
  const names = [String(process.getuid?.()), userName()];
  return ['/etc/subuid', '/etc/subgid'].every((file) =>
    (orNull(() => readFileSync(file, 'utf8')) ?? '').split('\n').some((line) => {
      const [name = '', , count] = line.split(':');
      return names.includes(name) && Number(count) >= IMAGE_USERS - 1;
    }),
  );
}

/**
 * Enters a user namespace, whose maps a subshell writes from outside. unshare(1) would need an entry
 * for root in /etc/subuid.
 */
const MAP = `(while [ /proc/$$/ns/user -ef /proc/self/ns/user ]; do :; done
echo "$0" >/proc/$$/uid_map && echo "$0" >/proc/$$/gid_map || kill -9 $$) &
exec unshare --user --keep-caps sh -c 'until read -r _ </proc/self/gid_map; do :; done; exec "$@"' sh "$@"`;

/**
 * Returns the command that runs a program with access to the files of images. Under root, the
 * program must still switch to user 0, or it remains the owner of root's files.
 */
export const withImageUsers = (): string[] =>
  imageRoot() === null
    ? ['unshare', ...SUB_IDS, '--']
    : ['sh', '-c', MAP, `0 ${imageRoot()} ${IMAGE_USERS}`];

/** Returns the command that runs a program as user 0 of images, without other privileges. */
export const asImageRoot = (): string[] => [
  ...withImageUsers(),
  ...(imageRoot() === null ? [] : ['setpriv', '--reuid=0', '--regid=0', '--clear-groups', '--']),
];

/** Whether a directory holds the volumes of an image. */
export const isImageData = (folder: string): boolean =>
  imageRoot() === null
    ? volumesAmong(orNull(() => readdirSync(folder)) ?? []).length > 0 && hasSubIds()
    : lstatSync(`${folder}/.`, { throwIfNoEntry: false })?.uid === imageRoot();
