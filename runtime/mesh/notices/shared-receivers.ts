/**
 * Alerts in a multi-server mesh: chooses the server that sends mesh-wide alerts, and shares the
 * channel list. The list is stored in the etcd key `notices`, and each server keeps a copy.
 * Addresses are encrypted with the key that all servers share.
 */
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { EtcdClient, EtcdError } from '../../system/etcd/etcd-client.ts';
import type { MeshParts } from '../compose.ts';
import type { RemovedMachine } from '../servers/ca.ts';
import { receiversSchema } from './notice-file.ts';
import type { Receiver } from './receivers.ts';
import type { Members } from './removed-servers.ts';

const KEY = 'notices';
/**
 * `version` counts changes, so that a stale list is ignored until this server's own write comes
 * back through the watch.
 */
const sharedSchema = z.object({ version: z.number(), receivers: receiversSchema });
/** Attempts at a conflicting write. Concurrent changes to the list are rare. */
const TRIES = 5;
const ANSWER_MS = 2_000;
/**
 * After quorum is lost, no server sends mesh-wide alerts for this long. Contact often returns
 * within seconds, and two servers could otherwise send the same alert.
 */
const AWAY_MS = 30_000;

/** This server's view of the other servers. */
export interface Contact {
  /** Whether etcd has a quorum. */
  readonly hasMajority: boolean;
  readonly silent: readonly string[];
  /** This server and the servers that it can reach. */
  readonly there: readonly string[];
  /** The server that sends mesh-wide alerts, or null if that is currently unknown. */
  readonly teller: string | null;
}

export class SharedReceivers {
  readonly #parts: MeshParts;
  /** Since when quorum has been lost with the same set of reachable servers. */
  #awaySinceMs: number | undefined;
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
    const { machines, machine, clock } = this.#parts;
    if (machines === undefined)
      return { hasMajority: true, silent: [], there: [machine], teller: machine };
    const others = machines.view().filter(({ isHere }) => !isHere);
    const { isAway, neighbours } = machines.agreement;
    if (!isAway) {
      this.#awaySinceMs = undefined;
      const silent = others.filter(({ state }) => state === 'silent').map(({ name }) => name);
      const there = [machine, ...neighbours.alive.map((one) => one.machine)];
      return { hasMajority: true, silent, there, teller: neighbours.records.get('leader') ?? null };
    }
    const answers = await Promise.all(others.map(({ name }) => this.#isReachable(name)));
    const silent = others.filter((_, at) => answers[at] === false).map(({ name }) => name);
    const there = [
      machine,
      ...others.filter((_, at) => answers[at] === true).map(({ name }) => name),
    ].toSorted();
    const [first = machine] = there;
    // Restart the wait when the reachable set changes, because quorum may be about to return.
    if (this.#awaySinceMs === undefined || this.#reachable !== there.join())
      this.#awaySinceMs = clock.monotonicNow();
    this.#reachable = there.join();
    const isLong = clock.monotonicNow() - this.#awaySinceMs >= AWAY_MS;
    return { hasMajority: false, silent, there, teller: isLong ? first : null };
  }

  /** The current and former servers. Undefined in a single-server mesh, and without a quorum. */
  members(): Members | undefined {
    const { machines } = this.#parts;
    if (machines === undefined || machines.agreement.isAway) return undefined;
    const removed = [...machines.agreement.neighbours.records]
      .filter(([key]) => key.startsWith('removed/'))
      .map(([, value]) => JSON.parse(value) as RemovedMachine)
      .toSorted((a, b) => a.removedAtMs - b.removedAtMs);
    return {
      names: machines.view().map(({ name }) => name),
      removedMs: new Map(removed.map(({ name, removedAtMs }) => [name, removedAtMs])),
    };
  }

  async #isReachable(machine: string): Promise<boolean> {
    const call = { timeoutMs: ANSWER_MS, signal: AbortSignal.timeout(ANSWER_MS) };
    try {
      return (await this.#parts.machines?.links.json<boolean>(machine, '/alive', call)) === true;
    } catch {
      // Any failure means that the server is unreachable.
      return false;
    }
  }

  /**
   * The shared channel list. Returns `own` if the list is currently unknown, and undefined if none
   * has been stored yet.
   */
  known(own: readonly Receiver[]): readonly Receiver[] | undefined {
    const { agreement } = this.#parts.machines ?? {};
    if (agreement === undefined || agreement.isAway) return own;
    const text = agreement.neighbours.records.get(KEY);
    if (text === undefined) return this.#version === 0 ? undefined : own;
    const { version, receivers } = sharedSchema.parse(JSON.parse(text));
    if (version < this.#version) return own;
    this.#version = version;
    return receivers;
  }

  /**
   * Applies `work` to the shared list, or to `own` if none has been stored yet. Rejects with
   * MESH_ERR_FABRIC_UNAVAILABLE.
   */
  async change(
    own: readonly Receiver[],
    work: (before: readonly Receiver[]) => readonly Receiver[],
  ): Promise<readonly Receiver[]> {
    const { machines, paths } = this.#parts;
    if (machines === undefined) return work(own);
    const { settings, store, tls } = machines.identity;
    const etcd = new EtcdClient({
      urls: machines.identity.etcdUrls(),
      tls: () => store ?? tls,
      key: readFileSync(paths.secrets),
    });
    const key = `/mesh/${settings.mesh}/${KEY}`;
    let failure: unknown = 'every attempt conflicted with another write';
    for (let tries = 0; tries < TRIES; tries++)
      try {
        const record = (await etcd.read(key)).records.find((one) => one.key === key);
        const found = record && sharedSchema.parse(JSON.parse(record.value));
        const next = {
          version: (found?.version ?? 0) + 1,
          receivers: work(found?.receivers ?? own),
        };
        const { isDone } = await etcd.transact({
          unchanged: { [key]: record?.revision ?? etcd.foreign.get(key) ?? 0 },
          write: [{ key, value: JSON.stringify(next) }],
        });
        if (!isDone) continue;
        this.#version = next.version;
        return next.receivers;
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        failure = error.message;
        break;
      }
    throw fabricError(
      'MESH_ERR_FABRIC_UNAVAILABLE',
      `Could not write to a quorum of etcd members: ${String(failure)}. Nothing was changed.`,
      { hint: 'Run `mesh node ls` to see which servers are reachable.' },
    );
  }
}
