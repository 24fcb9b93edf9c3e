/**
 * Starts a relay only when its first connection arrives. Many images, such as databases, never call
 * another app, and Node is the most expensive tool in their start. Until then, a small Perl process
 * holds the listeners. It then becomes the relay, so it keeps its pid, mark and cgroup.
 */
import { closeSync, openSync, readlinkSync } from 'node:fs';
import type { Server } from 'node:net';
import { NODE_OPTIONS, RELAY_SCRIPT, relayUser, type OutwardListener } from './port-relays.ts';
import { orNull } from './proc.ts';

const NODE_FD = 3;
const FIRST_LISTENER_FD = 4;

/** The arguments are the last listener's descriptor and the relay's command. It is ready once it forks. */
const WAIT = `vec($listeners, $_, 1) = 1 for ${FIRST_LISTENER_FD} .. shift;
exit if fork // die "$!\\n";
open $_, '>', '/dev/null' for *STDOUT, *STDERR;
select($listeners, undef, undef, undef);
exec { '/proc/self/fd/${NODE_FD}' } @ARGV`;

const fdOf = (listener: Server): number =>
  (listener as Server & { _handle: { fd: number } })._handle.fd;

/**
 * Returns Perl's arguments, its stdin and its descriptors from 3 upward. Node and the script are
 * passed as open files, because an upgrade may delete them before the first connection.
 */
export function waitingRelay(listeners: readonly OutwardListener[], opened: DisposableStack) {
  const open = (path: string): number => opened.adopt(openSync(path, 'r'), closeSync);
  const lastFd = FIRST_LISTENER_FD + listeners.length - 1;
  return {
    args: [
      ['-e', WAIT, String(lastFd)],
      [process.execPath, ...NODE_OPTIONS, '--input-type=commonjs', '-', String(relayUser())],
      listeners.map(({ to }, index) => `${FIRST_LISTENER_FD + index}>${to}`),
    ].flat(),
    input: open(RELAY_SCRIPT),
    fds: [open(process.execPath), ...listeners.map(({ listener }) => fdOf(listener))],
  };
}

/** Recognizes a waiting relay in the moment when it becomes Node, and has no command line. */
export const isWakingRelay = (pid: number): boolean =>
  orNull(() => readlinkSync(`/proc/${pid}/exe`) === readlinkSync(`/proc/${pid}/fd/${NODE_FD}`)) ??
  false;
