/** Explains why the edge could not listen on its port, and how to fix that. */
import { codeOf, type ErrorDetails } from '../../../machines/kernel/coded-error.ts';
import { edgeError } from '../../edge/errors.ts';
import { addressText } from '../../edge/listen-address.ts';
import { portHolder } from '../../workload/process/tcp-listeners.ts';
import { SYSTEM_CONFIG } from '../config.ts';

interface Failure {
  readonly cause?: unknown;
  readonly details?: ErrorDetails;
}

/**
 * Rethrows `thrown`. If it was caused by MESH_ERR_EDGE_LISTEN, throws that error with a specific
 * explanation instead.
 */
export function throwWithPort(thrown: unknown): never {
  let found = thrown as Failure | undefined;
  while (found !== undefined && codeOf(found) !== 'MESH_ERR_EDGE_LISTEN')
    found = found.cause as Failure | undefined;
  const { host, port, reason } = found?.details ?? {};
  if (typeof host !== 'string' || typeof port !== 'number') throw thrown;
  const what = `Listening on ${addressText({ host, port })}`;
  const more = { cause: found?.cause, details: { host, port, reason } };
  if (reason === 'EACCES')
    throw edgeError(
      'MESH_ERR_EDGE_LISTEN',
      `${what} failed: this user is not allowed to bind privileged ports.`,
      {
        ...more,
        hint:
          `Allow it for all users with \`sudo sysctl -w net.ipv4.ip_unprivileged_port_start=${port}\`, or ` +
          'let systemd open the port for this user: `sudo mesh service install --run-as USER`.',
      },
    );
  if (reason === 'EADDRNOTAVAIL')
    throw edgeError(
      'MESH_ERR_EDGE_LISTEN',
      `${what} failed: this server does not have that address.`,
      {
        ...more,
        hint: `Choose an address that \`ip address\` shows, or listen on all of them with \`--listen :${port}\`.`,
      },
    );
  if (reason !== 'EADDRINUSE') throw edgeError('MESH_ERR_EDGE_LISTEN', `${what} failed.`, more);
  const holder = portHolder(host, port);
  if (holder === null)
    throw edgeError(
      'MESH_ERR_EDGE_LISTEN',
      `${what} failed: the port is in use by another user's process.`,
      more,
    );
  const { pid, program } = holder;
  throw edgeError(
    'MESH_ERR_EDGE_LISTEN',
    `${what} failed: the port is in use by process ${pid} (${program}).`,
    {
      ...more,
      details: { ...more.details, pid, program },
      ...(program === 'systemd' && {
        hint: `If that is this server's mesh service, pass your options to it: sudo mesh service install --config ${SYSTEM_CONFIG} OPTIONS. For a second mesh, choose another \`--port\`.`,
      }),
    },
  );
}
