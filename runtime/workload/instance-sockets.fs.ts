/** Unix sockets for instances whose manifest uses `{socket}`. */
import { hash } from 'node:crypto';
import { chownSync, existsSync, mkdirSync, readdirSync } from 'node:fs';
import { unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { processError } from '../../machines/workload/process-errors.ts';
import { SOCKET_PATH_BYTES_MAX } from '../system/socket/socket-path.ts';
import { removeAppFiles } from './remove-app-files.ts';

/**
 * Each socket gets its own folder, accessible only to the app's user. The folder name is short
 * because socket paths are limited to SOCKET_PATH_BYTES_MAX.
 */
export function createInstanceSockets(instances: string) {
  const all = join(instances, '@s');
  const nameOf = (instance: string): string => hash('sha256', instance).slice(0, 12);
  const pathOf = (instance: string): string => join(all, nameOf(instance), 'http');
  return {
    pathOf,
    /**
     * Creates the socket's folder and returns the socket path. `user` is the app's dedicated user,
     * if any.
     */
    prepare(instance: string, user: number | null): string {
      const path = pathOf(instance);
      const bytes = Buffer.byteLength(path);
      if (bytes > SOCKET_PATH_BYTES_MAX)
        throw processError(
          'MESH_ERR_PROCESS_SOCKET_PATH',
          `The socket path ${path} has ${bytes} bytes, but the limit is ${SOCKET_PATH_BYTES_MAX}. Set MESH_APPS_DIR to a shorter path, or use {port} instead of {socket}.`,
        );
      mkdirSync(all, { recursive: true, mode: 0o711 });
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      if (user !== null) chownSync(dirname(path), user, user);
      return path;
    },
    /** Idempotent. */
    async remove(instance: string): Promise<void> {
      // This usually leaves an empty folder, whose removal starts no process.
      await unlink(pathOf(instance)).catch(() => undefined);
      await removeAppFiles(dirname(pathOf(instance)));
    },
    /** Removes the sockets of all instances except those in `keep`. */
    async sweep(keep: ReadonlySet<string>, onError?: (error: unknown) => void): Promise<void> {
      const kept = new Set([...keep].map(nameOf));
      for (const name of existsSync(all) ? readdirSync(all) : [])
        if (!kept.has(name)) await removeAppFiles(join(all, name)).catch(onError);
    },
  };
}
