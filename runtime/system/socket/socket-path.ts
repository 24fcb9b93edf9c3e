import { closeSync, constants, openSync } from 'node:fs';
import { basename, dirname } from 'node:path';

/** `sun_path` in sockaddr_un(7) holds 108 bytes, including the terminator. */
export const SOCKET_PATH_BYTES_MAX = 107;

/** A path that bind(2) and connect(2) accept until `close` is called. */
export interface SocketPath {
  readonly path: string;
  close(): void;
}

/**
 * Returns a usable path for a Unix socket of any path length. A path that is too long is reached
 * through an open descriptor of its directory. Throws the error from open(2) if the directory
 * cannot be opened.
 */
export function openSocketPath(socket: string): SocketPath {
  if (Buffer.byteLength(socket) <= SOCKET_PATH_BYTES_MAX)
    return { path: socket, close: () => undefined };
  const folder = openSync(dirname(socket), constants.O_RDONLY | constants.O_DIRECTORY);
  let isOpen = true;
  return {
    path: `/proc/self/fd/${String(folder)}/${basename(socket)}`,
    close: () => {
      if (!isOpen) return;
      isOpen = false;
      closeSync(folder);
    },
  };
}
