/** Connects to a Unix socket in a directory that an app can change. */
import { closeSync, constants, fstatSync, lstatSync, openSync } from 'node:fs';
import { dirname } from 'node:path';

/** Opens a name without opening the file behind it (open(2)). Node has no constant for it. */
const O_PATH = 0o10_000_000;
/** Connecting to this path fails with ENOENT, as for an app that is not listening yet. */
const NO_SOCKET = '/proc/self/fd/none';

/**
 * Calls `connect`, which must connect synchronously, with a path that refers to the app's own
 * socket. Otherwise a symlink or hard link at `path` would make the mesh connect to any socket that
 * it can reach, such as its control socket.
 */
export function viaAppSocket<Result>(path: string, connect: (path: string) => Result): Result {
  using opened = new DisposableStack();
  let pinned = NO_SOCKET;
  try {
    const fd = opened.adopt(openSync(path, O_PATH | constants.O_NOFOLLOW), closeSync);
    const stat = fstatSync(fd);
    if (stat.isSocket() && stat.uid === lstatSync(dirname(path)).uid)
      pinned = `/proc/self/fd/${fd}`;
  } catch {
    // The failed connection reports the missing socket.
  }
  return connect(pinned);
}
