/**
 * Socket activation and status notifications for service managers such as systemd:
 * sd_listen_fds(3), sd_notify(3).
 */
import { execFile } from 'node:child_process';
import type { ListenAddress } from '../../edge/listen-address.ts';
import { execute } from '../../system/execute.ts';
import { ownListeners } from '../../workload/process/tcp-listeners.ts';
import { cliError } from '../errors.ts';

const FIRST_FD = 3;
const FDS_MAX = 64;
const NOTIFY_TIMEOUT_MS = 6_000;
const NOTIFY_PAUSE_MS = 100;
/** Enough attempts to cover the unit's start timeout. */
const NOTIFY_TRIES = 50;

/** Returns the sockets that the service manager opened for this process. */
export function activatedSockets(): readonly ListenAddress[] {
  const { LISTEN_PID, LISTEN_FDS } = process.env;
  return Number(LISTEN_PID) === process.pid ? socketsFrom(FIRST_FD, Number(LISTEN_FDS)) : [];
}

/**
 * Whether the service manager holds the sockets, so that they outlive this process. A successor
 * inherits them.
 */
export const isSocketActivated = (): boolean =>
  ['before', String(process.pid)].includes(process.env['LISTEN_PID'] ?? '');

/**
 * Returns `count` descriptors starting at `first`, with their addresses. Throws MESH_ERR_CLI_USAGE
 * if one is not listening.
 */
export function socketsFrom(first: number, count: number): readonly ListenAddress[] {
  const listeners = count > 0 ? ownListeners() : [];
  return Array.from({ length: Math.min(count, FDS_MAX) }, (_, at) => {
    const found = listeners.find(({ fd }) => fd === first + at);
    if (found !== undefined) return found;
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `Descriptor ${first + at} was passed as a socket (LISTEN_FDS), but is not listening on a TCP port.`,
    );
  });
}

/** Whether a service manager expects status notifications. */
export const isManaged = (): boolean => process.env['NOTIFY_SOCKET'] !== undefined;

/** Whether systemd is rebooting or powering off the server. Never rejects. */
export const isServerStopping = (): Promise<boolean> =>
  new Promise((resolve) => {
    if (!isManaged()) return resolve(false);
    // The exit code is nonzero in every state except `running`.
    const options = { timeout: NOTIFY_TIMEOUT_MS };
    return void execFile('systemctl', ['is-system-running'], options, (_, state) =>
      resolve(state.trim() === 'stopping'),
    );
  });

/**
 * Sends states such as `READY=1` or `MAINPID=…` to the service manager, if there is one. Retries
 * while the manager is busy, for example reloading its units. Never rejects: a manager that
 * receives nothing stops the service and logs that.
 */
export async function notifyManager(...states: readonly string[]): Promise<void> {
  if (!isManaged()) return;
  for (let tries = 0; tries < NOTIFY_TRIES; tries++)
    try {
      // Node has no Unix datagram sockets, so use this program, which ships with systemd.
      await execute('systemd-notify', [...states], { timeout: NOTIFY_TIMEOUT_MS });
      return;
    } catch {
      // The timer must not keep the runtime from exiting.
      await new Promise((resolve) => void setTimeout(resolve, NOTIFY_PAUSE_MS).unref());
    }
}
