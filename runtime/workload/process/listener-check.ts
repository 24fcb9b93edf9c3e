/**
 * Checks that a new connection reached the intended instance and not another process that took over
 * its port.
 */
import { readdirSync, readlinkSync } from 'node:fs';
import type { Address } from '../../../actors/workload/ports/process.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { processesOf } from './own-ports.ts';
import { confirm } from './process-group.ts';
import { isRunning, orNull, readStat, type ProcStat } from './proc.ts';
import { loopbackListeners } from './tcp-listeners.ts';

export interface ListenerCheckOptions {
  /** Returns an instance's process, or undefined if it is no longer known. */
  readonly processOf: (app: string, instance: string) => Promise<ProcessIdentity | undefined>;
}

interface ListenerQuery {
  readonly app: string;
  readonly instance: string;
  readonly host?: string;
  readonly port: number;
}

/** The /proc path of a descriptor for the listening socket, and the target of that link. */
interface Proof {
  readonly path: string;
  readonly socket: string;
  /** The process that forwards to the socket, if the instance has its own network namespace. */
  readonly by?: ProcStat | undefined;
}

/** How many instances are cached. The oldest are evicted and looked up again when needed. */
const PROOFS_MAX = 4_096;

/**
 * Call the returned check after connecting. If the process still holds the socket that it was
 * verified to listen on, no other process can have listened in between. Each check costs one read
 * in /proc; the search for the socket's owner runs once per instance.
 */
export function createListenerCheck({ processOf }: ListenerCheckOptions) {
  const proofs = new Map<string, Proof>();
  const prove = async ({ app, instance, host, port }: ListenerQuery): Promise<boolean> => {
    proofs.delete(instance);
    const identity = await processOf(app, instance);
    if (identity === undefined || confirm(identity) === null) return false;
    const found = await findProof(identity, { host: host === '::1' ? host : '127.0.0.1', port });
    if (found === null) return false;
    if (proofs.size >= PROOFS_MAX) proofs.delete(proofs.keys().next().value ?? '');
    proofs.set(instance, found);
    return true;
  };
  return (query: ListenerQuery): boolean | Promise<boolean> => {
    const proof = proofs.get(query.instance);
    if (proof !== undefined && isStillValid(proof)) return true;
    return prove(query);
  };
}

async function findProof(identity: ProcessIdentity, address: Address): Promise<Proof | null> {
  const socketsAt = (port: number, net?: string): string[] =>
    loopbackListeners(port, address.host, net).map((inode) => `socket:[${inode}]`);
  // The listener is almost always the leader, which avoids scanning the other processes.
  const ofLeader = findHolder(identity.pid, socketsAt(address.port));
  if (ofLeader !== null) return ofLeader;
  const { own, net, inside } = await processesOf(identity);
  const forward = inside(address);
  if (forward === null) return null;
  const sockets = socketsAt(forward.port, net);
  for (const pid of own) {
    const found = findHolder(pid, sockets);
    if (found !== null) return { ...found, by: forward.by };
  }
  return null;
}

function isStillValid({ path, socket, by }: Proof): boolean {
  if (orNull(() => readlinkSync(path)) !== socket) return false;
  const forwarder = by && readStat(by.pid);
  return by === undefined || (forwarder?.startTicks === by.startTicks && isRunning(forwarder));
}

function findHolder(pid: number, sockets: readonly string[]): Proof | null {
  const folder = `/proc/${pid}/fd`;
  for (const fd of orNull(() => readdirSync(folder)) ?? []) {
    const path = `${folder}/${fd}`;
    const socket = orNull(() => readlinkSync(path));
    if (socket !== null && sockets.includes(socket)) return { path, socket };
  }
  return null;
}
