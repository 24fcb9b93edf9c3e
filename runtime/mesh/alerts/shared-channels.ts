/**
 * Alerts in a multi-server mesh: chooses the server that sends mesh-wide alerts, and shares the
 * channel list. The list is stored in the etcd key `notices`, and each server keeps a copy.
 * Addresses are encrypted with the key that all servers share.
 */
import { z } from 'zod';
import type { MeshParts } from '../compose.ts';
import type { RemovedServer } from '../servers/ca.ts';
import { retryEtcd } from '../servers/quorum.ts';
import { channelsSchema } from './alert-file.ts';
import type { Channel } from './channels.ts';
import type { Members } from './removed-servers.ts';

const KEY = 'notices';
/**
 * `version` counts changes, so that a stale list is ignored until this server's own write comes
 * back through the watch.
 */
const sharedSchema = z.object({ version: z.number(), receivers: channelsSchema });
const RESPONSE_MS = 2_000;
/**
 * After quorum is lost, no server sends mesh-wide alerts for this long. Contact often returns
 * within seconds, and two servers could otherwise send the same alert.
 */
const NO_QUORUM_WAIT_MS = 30_000;

/** This server's view of the other servers. */
export interface Contact {
  /** Whether etcd has a quorum. */
  readonly hasQuorum: boolean;
  readonly unreachable: readonly string[];
  /** This server and the servers that it can reach. */
  readonly reachable: readonly string[];
  /** The server that sends mesh-wide alerts, or null if that is currently unknown. */
  readonly sender: string | null;
}

export class SharedChannels {
  readonly #parts: MeshParts;
  /** Since when quorum has been lost with the same set of reachable servers. */
  #noQuorumSinceMs: number | undefined;
  #reachable = '';
  /** The version of the newest known list. */
  #version = 0;

  constructor(parts: MeshParts) {
    this.#parts = parts;
  }

  /**
   * The leader sends mesh-wide alerts. Without a quorum, the first reachable server by name sends
   * them.
   */
  async contact(): Promise<Contact> {
    const { servers, server, clock } = this.#parts;
    if (servers === undefined)
      return { hasQuorum: true, unreachable: [], reachable: [server], sender: server };
    const others = servers.view().filter(({ isHere }) => !isHere);
    const { lacksQuorum, liveServers } = servers.controlPlane;
    if (!lacksQuorum) {
      this.#noQuorumSinceMs = undefined;
      const unreachable = others.filter(({ state }) => state === 'silent').map(({ name }) => name);
      const reachable = [server, ...liveServers.alive.map((one) => one.server)];
      const sender = liveServers.records.get('leader') ?? null;
      return { hasQuorum: true, unreachable, reachable, sender };
    }
    const results = await Promise.all(others.map(({ name }) => this.#isReachable(name)));
    const unreachable = others.filter((_, at) => results[at] === false).map(({ name }) => name);
    const reachable = [
      server,
      ...others.filter((_, at) => results[at] === true).map(({ name }) => name),
    ].toSorted();
    const [first = server] = reachable;
    // Restart the wait when the reachable set changes, because quorum may be about to return.
    if (this.#noQuorumSinceMs === undefined || this.#reachable !== reachable.join())
      this.#noQuorumSinceMs = clock.monotonicNow();
    this.#reachable = reachable.join();
    const isLong = clock.monotonicNow() - this.#noQuorumSinceMs >= NO_QUORUM_WAIT_MS;
    return { hasQuorum: false, unreachable, reachable, sender: isLong ? first : null };
  }

  /** The current and former servers. Undefined in a single-server mesh, and without a quorum. */
  members(): Members | undefined {
    const { servers } = this.#parts;
    if (servers === undefined || servers.controlPlane.lacksQuorum) return undefined;
    const removed = [...servers.controlPlane.liveServers.records]
      .filter(([key]) => key.startsWith('removed/'))
      .map(([, value]) => JSON.parse(value) as RemovedServer)
      .toSorted((a, b) => a.removedAtMs - b.removedAtMs);
    return {
      names: servers.view().map(({ name }) => name),
      removedMs: new Map(removed.map(({ name, removedAtMs }) => [name, removedAtMs])),
    };
  }

  async #isReachable(server: string): Promise<boolean> {
    const call = { timeoutMs: RESPONSE_MS, signal: AbortSignal.timeout(RESPONSE_MS) };
    try {
      return (await this.#parts.servers?.links.json<boolean>(server, '/alive', call)) === true;
    } catch {
      // Any failure means that the server is unreachable.
      return false;
    }
  }

  /**
   * The shared channel list. Returns `own` if the list is currently unknown, and undefined if none
   * has been stored yet.
   */
  known(own: readonly Channel[]): readonly Channel[] | undefined {
    const { controlPlane } = this.#parts.servers ?? {};
    if (controlPlane === undefined || controlPlane.lacksQuorum) return own;
    const text = controlPlane.liveServers.records.get(KEY);
    if (text === undefined) return this.#version === 0 ? undefined : own;
    const { version, receivers: channels } = sharedSchema.parse(JSON.parse(text));
    if (version < this.#version) return own;
    this.#version = version;
    return channels;
  }

  /**
   * Applies `work` to the shared list, or to `own` if none has been stored yet. Rejects with
   * MESH_ERR_FABRIC_UNAVAILABLE.
   */
  async change(
    own: readonly Channel[],
    work: (before: readonly Channel[]) => readonly Channel[],
  ): Promise<readonly Channel[]> {
    const { servers } = this.#parts;
    if (servers === undefined) return work(own);
    const { etcd, prefix } = servers.store;
    const stored = await retryEtcd(() =>
      etcd.update<unknown>(`${prefix}/${KEY}`, (value) => {
        const { version = 0, receivers = own } = sharedSchema.optional().parse(value) ?? {};
        return { version: version + 1, receivers: work(receivers) };
      }),
    );
    const { version, receivers: channels } = sharedSchema.parse(stored);
    this.#version = version;
    return channels;
  }
}
