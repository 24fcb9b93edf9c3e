/**
 * The control plane shared by multiple servers, stored in etcd. Keys under the prefix:
 *
 *     wanted/…              desired state: budgets, plans, deployments, agents and slots;
 *                           every write is a compare-and-swap on `wanted/fence`
 *     wanted/last/SERVER    the server's last write, to find out if an unanswered one was applied
 *     wanted/once/NAME      a migration of the desired state has been applied
 *     reported/SERVER/…     the server's endpoints and slot reports; expire with its lease
 *     here/SERVER           the server is alive, and how to reach it; expires with its lease
 *     jobs/APP              the latest scheduled run of a cron job that a server has claimed
 *     leader                the server that starts rollouts and replaces lost servers; expires
 *                           with its lease
 *
 * All reads use the local replica, so they work while etcd is unreachable. etcd times the leases
 * on its leader's monotonic clock, so wall clocks are never compared.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { systemClock } from '../../system/clock.system.ts';
import {
  EtcdError,
  type EtcdChange,
  type EtcdClient,
  type EtcdPut,
  type EtcdRecord,
} from '../../system/etcd/etcd-client.ts';
import { LeaseStatus } from '../../system/etcd/lease-status.ts';
import type { Database } from './database.ts';
import { ForeignChanges } from './foreign-changes.ts';
import { LiveServers, affectsMembership } from './live-servers.ts';
import { Replica, differenceOf, newestOf, type RowChange } from './replica.ts';
import { ReportPublisher } from './report-publisher.ts';

const LEASE_SECONDS = 10;
const HEARTBEAT_MS = 2_500;
/** How long a decision waits for a response from etcd. */
const DECISION_TIMEOUT_MS = 5_000;
/** How long a decision is retried while other writers keep winning. */
const CONTENTION_TIMEOUT_MS = 25_000;
const RECONNECT_MS = 250;
/** An external etcd allows 128 operations per transaction by default. */
const BATCH = 100;

/**
 * The batching window for slot reports. During a deployment, every server reports several times a
 * second to all others.
 */
const GATHER_MS = 20;

/** Matches a server's slot reports: `/mesh/ID/reported/SERVER/slotReports/…`. */
const isSlotReport = ({ key }: EtcdChange): boolean => {
  const [, , , kind, , table = ''] = key.split('/');
  return kind === 'reported' && table === 'slotReports';
};

export interface EtcdControlPlaneOptions {
  readonly etcd: EtcdClient;
  /** The prefix of all keys, without a trailing slash. */
  readonly prefix: string;
  readonly server: string;
  /** The agents on this server. */
  readonly agents: readonly string[];
  /** The information that this server publishes about itself. */
  readonly info: string;
  /** Called once when contact with etcd is lost, and once when it is restored. */
  readonly onContact: (error?: unknown) => void;
  /** Called once for each key that was written or deleted from outside the mesh. */
  readonly onForeign?: (key: string) => void;
}

/** The multi-server control plane. `contact` resolves after the first full read. */
export class EtcdControlPlane {
  readonly #options: EtcdControlPlaneOptions;
  readonly #etcd: EtcdClient;
  readonly #closing = new AbortController();
  readonly liveServers: LiveServers;
  readonly lease = new LeaseStatus();
  readonly #reports: ReportPublisher;
  readonly #contact = Promise.withResolvers<void>();
  #replica!: Replica;
  /**
   * The agent-to-server map saved on close, because connections are still forwarded while another
   * runtime takes over.
   */
  #lastAgents: ReadonlyMap<string, string> | undefined;
  #onChange: (what: 'reports' | 'all') => void = () => {};
  #gathered: EtcdChange[] = [];
  #gathering: NodeJS.Timeout | undefined;
  /**
   * The revision of the last desired-state write that the replica has. Undefined before first
   * contact.
   */
  #fence: number | undefined;
  /** The revision of this server's own last desired-state write. */
  #last = 0;
  #leaseId: string | undefined;
  #isDisconnected = false;
  /** True if a decision could not be stored locally, for example because the disk is full. */
  #isStale = false;
  readonly #foreign: ForeignChanges;
  readonly #serialized = serialize();
  #watch = new AbortController();
  #loops: readonly Promise<void>[] = [];

  constructor(options: EtcdControlPlaneOptions) {
    this.#options = options;
    this.#etcd = options.etcd;
    this.liveServers = new LiveServers(options.server);
    this.#foreign = new ForeignChanges(options);
    this.#reports = new ReportPublisher({
      etcd: options.etcd,
      prefix: `${options.prefix}/reported/${options.server}/`,
      fence: `/mesh/fences${options.prefix}/${options.server}`,
      reported: () => this.#replica.reported(options.agents),
      lease: () => (this.#closing.signal.aborted ? undefined : this.#leaseId),
      // A full etcd still renews leases, so this is not a loss of contact. The client tracks the
      // condition.
      onFailure: (error) => (isFull(error) ? undefined : this.#lostContact(error)),
    });
  }

  /** Starts replicating. `onChange` is called after each change made by another server. */
  start(db: Database, onChange: (what: 'reports' | 'all') => void): void {
    this.#replica = new Replica(db, this.#options.agents);
    this.#onChange = onChange;
    this.#loops = [this.#follow(), this.#sendHeartbeats()];
  }

  /** Resolves once everything has been read for the first time. */
  get contact(): Promise<void> {
    return this.#contact.promise;
  }

  /** Returns the server that an agent runs on. A server's first agent has the server's name. */
  serverOf(agent: string): string {
    return (
      (this.#lastAgents ? this.#lastAgents.get(agent) : this.#replica.serverOf(agent)) ?? agent
    );
  }

  /** True if this server runs deployments and replaces lost servers. */
  get isLeading(): boolean {
    return this.liveServers.isLeading;
  }

  get lacksQuorum(): boolean {
    return this.#isDisconnected;
  }

  /**
   * Runs `work` on the latest state and commits its changes to etcd. `work` may run several times,
   * and its errors propagate. Rejects with MESH_ERR_FABRIC_UNAVAILABLE if there is no quorum.
   */
  decide<Result>(work: (db: Database) => Result): Promise<Result> {
    return this.#serialized(() => this.#decide(work));
  }

  /** Like `decide`, but does nothing if any server has already committed a decision with this name. */
  decideOnce(name: string, work: (db: Database) => void): Promise<void> {
    return this.#serialized(() =>
      this.#decide(work, `${this.#options.prefix}/wanted/once/${name}`),
    );
  }

  async #decide<Result>(work: (db: Database) => Result, onceKey?: string): Promise<Result> {
    const { prefix, server } = this.#options;
    const lastKey = `${prefix}/wanted/last/${server}`;
    const fenceKey = `${prefix}/wanted/fence`;
    const beganMs = performance.now();
    let deadlineMs = beganMs + DECISION_TIMEOUT_MS;
    /**
     * Results by the ID that each attempt writes to `last`. A request without a response may still
     * have been applied, or may be sent twice.
     */
    const tried = new Map<string, Result>();
    let failure: unknown = 'etcd has not been reached yet';
    let failures = 0;

    while (performance.now() < deadlineMs) {
      // Back off only after errors. A writer that lost a race already has the latest state, and
      // waiting would let the same writers win again.
      if (failures > 0) await pause(Math.random() * Math.min(500, 20 * 2 ** failures));
      this.#closing.signal.throwIfAborted();
      if (this.#fence === undefined) {
        await withTimeout(systemClock, 200, this.contact);
        continue;
      }

      let outcome: { result: Result; changes: readonly RowChange[] } | undefined;
      let refusal: unknown;
      try {
        outcome = this.#replica.attempt(work);
      } catch (error) {
        refusal = error;
      }

      const id: string = randomUUID();
      if (outcome !== undefined) tried.set(id, outcome.result);
      const changes = outcome?.changes ?? [];
      const write: EtcdPut[] = changes.map(({ key, value }) => ({
        key: `${prefix}/wanted/${key}`,
        value,
      }));
      if (onceKey !== undefined) write.push({ key: onceKey, value: server });
      if (write.length > 0)
        write.push({ key: fenceKey, value: server }, { key: lastKey, value: id });

      try {
        const response = await this.#etcd.transact({
          unchanged: {
            [fenceKey]: this.#fence,
            [lastKey]: this.#last,
            ...(onceKey && { [onceKey]: 0 }),
          },
          write,
          otherwiseRead: `${prefix}/wanted/`,
        });
        if (response.isDone) {
          if (write.length > 0) {
            this.#last = response.revision;
            this.#take(response.revision, changes);
          }
          if (outcome === undefined) throw new Refused(refusal);
          return outcome.result;
        }

        this.#replaceDesiredState(response.found);
        const appliedId = response.found.find(({ key }) => key === lastKey)?.value ?? '';
        if (tried.has(appliedId)) return tried.get(appliedId) as Result;
        if (response.found.some(({ key }) => key === onceKey)) return undefined as Result;
        failure = 'other writers kept winning';
        failures = 0;
        const nowMs = performance.now();
        deadlineMs = Math.min(nowMs + DECISION_TIMEOUT_MS, beganMs + CONTENTION_TIMEOUT_MS);
      } catch (error) {
        if (error instanceof Refused) throw error.cause;
        if (!(error instanceof EtcdError)) throw error;
        if (error.isFull) throw unavailable(error);
        failure = error;
        failures++;
      }
    }
    throw unavailable(failure, ` within ${DECISION_TIMEOUT_MS / 1000} s`);
  }

  /**
   * Applies the changes written at `revision`, unless the watch has already delivered that revision
   * or a later one.
   */
  #take(revision: number, changes: readonly RowChange[]): void {
    if ((this.#fence ?? 0) >= revision) return;
    this.#replica.apply(changes);
    this.reported();
    this.#fence = revision;
    this.#onChange('all');
  }

  #replaceDesiredState(found: readonly EtcdRecord[]): void {
    const { prefix, server } = this.#options;
    const from = `${prefix}/wanted/`;
    const last = `${from}last/${server}`;
    const { foreign } = this.#etcd;
    this.#last = found.find(({ key }) => key === last)?.revision ?? foreign.get(last) ?? 0;
    const { fence, rows } = this.#foreign.decidedIn(found);
    if ((this.#fence ?? -1) >= fence) return;
    const changes = differenceOf(this.#replica.desiredState(), rows);
    this.#replica.apply(changes.filter(({ key }) => !foreign.has(from + key)));
    this.#fence = fence;
    this.#onChange('all');
  }

  /** Publishes this server's endpoints and slot reports after they changed in the local file. */
  reported(): void {
    if (this.#fence !== undefined) void this.#reports.publish();
  }

  async #sendHeartbeats(): Promise<void> {
    while (!this.#closing.signal.aborted) {
      try {
        await this.#heartbeat();
      } catch (error) {
        this.#lostContact(error);
      }
      await this.#pause(this.#isDisconnected ? RECONNECT_MS : HEARTBEAT_MS);
    }
  }

  async #heartbeat(): Promise<void> {
    const { prefix, server, info } = this.#options;
    const requestedMs = performance.now();
    if (this.#leaseId === undefined || !(await this.#etcd.keepAlive(this.#leaseId))) {
      this.#leaseId = undefined;
      const lease = await this.#etcd.grant(LEASE_SECONDS);
      const presence = { key: `${prefix}/here/${server}`, value: info, lease };
      await this.#etcd.transact({ unchanged: {}, write: [presence] });
      this.#leaseId = lease;
      this.#reports.forget();
    }
    // Catch up first, because other servers may have reassigned this server's slots.
    if (!this.lease.isGood) await this.decide(() => {});
    this.lease.renew(requestedMs + LEASE_SECONDS * 1_000);
    if (this.#isDisconnected) {
      this.#isDisconnected = false;
      this.#options.onContact();
    }
    this.reported();
    if (this.#fence !== undefined) await this.#foreign.undo(this.#fence, this.#replica);
    await this.#claimLeadership();
  }

  /**
   * Leadership only avoids duplicate work and is not a lock. Decisions by two leaders are still
   * serialized by `wanted/fence`.
   */
  async #claimLeadership(): Promise<void> {
    const { prefix, server } = this.#options;
    if (this.#fence === undefined || this.#leaseId === undefined) return;
    const key = `${prefix}/leader`;
    if (this.#isStale) {
      const [own] = (await this.#etcd.read(key)).records.filter(({ value }) => value === server);
      const write = [{ key, value: null }];
      if (own) await this.#etcd.transact({ unchanged: { [key]: own.revision }, write });
      return;
    }
    if (this.liveServers.records.has('leader')) return;
    const write = [{ key, value: server, lease: this.#leaseId }];
    await this.#etcd.transact({ unchanged: { [key]: 0 }, write }).catch((error: unknown) => {
      if (!isFull(error)) throw error;
    });
  }

  lostServers(): readonly string[] {
    return this.#isDisconnected ? [] : this.liveServers.lost();
  }

  /** Reads the full state and then watches for changes, reconnecting until closed. */
  async #follow(): Promise<void> {
    const { prefix } = this.#options;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      this.#watch = new AbortController();
      const both = AbortSignal.any([signal, this.#watch.signal]);
      try {
        const known = this.#fence ?? 0;
        const { revision, records } = await this.#etcd.read(`${prefix}/`);
        // A recreated etcd starts its revisions from the beginning.
        if (revision < known) this.#fence = undefined;
        await this.#begin(records);
        for await (const changes of this.#etcd.watch(`${prefix}/`, revision + 1, both))
          this.#gather(changes);
      } catch (error) {
        // A watch that closes is restarted. Network failures are detected by the other calls.
        if (!(error instanceof EtcdError) && !both.aborted) this.#markStale(error);
      }
      await this.#pause(RECONNECT_MS);
    }
  }

  async #begin(records: readonly EtcdRecord[]): Promise<void> {
    const { prefix, server, agents } = this.#options;
    const fence = `${prefix}/wanted/fence`;
    this.#foreign.report(this.#etcd.foreign.keys());
    const isNew = !records.some(({ key }) => key === fence);
    if (isNew) {
      // The first server uploads its single-server state. No one reads that state until the fence
      // exists.
      const from = `${prefix}/wanted/`;
      const found = records.filter(({ key }) => key.startsWith(from));
      const before = new Map(found.map(({ key, value }) => [key.slice(from.length), value]));
      const own = this.#replica.desiredState();
      // A server with no state is joining a mesh whose fence was deleted, so it must not erase
      // anything.
      const changes = own.size === 0 ? [] : differenceOf(before, own);
      const write = changes.map(({ key, value }) => ({ key: from + key, value }));
      for (let at = 0; at < write.length; at += BATCH)
        await this.#etcd.transact({
          unchanged: { [fence]: 0 },
          write: write.slice(at, at + BATCH),
        });
      const response = await this.#etcd.transact({
        unchanged: { [fence]: 0 },
        write: [{ key: fence, value: server }],
        otherwiseRead: `${prefix}/wanted/`,
      });
      if (!response.isDone) this.#replaceDesiredState(response.found);
      else if (own.size > 0) this.#fence = response.revision;
      else
        this.#replaceDesiredState([
          ...found,
          { key: fence, value: '', revision: response.revision },
        ]);
    } else
      this.#replaceDesiredState(records.filter(({ key }) => key.startsWith(`${prefix}/wanted/`)));
    this.#takeGathered();
    const reports = new Map<string, string>();
    const { records: others } = this.liveServers;
    others.clear();
    for (const { key, value } of records) {
      const name = key.slice(prefix.length + 1);
      const [kind, owner = '', table, ...rest] = name.split('/');
      if (kind === 'reported') {
        if (owner !== server && rest.length > 0) reports.set([table, ...rest].join('/'), value);
      } else if (kind !== 'wanted') others.set(name, value);
    }
    this.#replica.apply(differenceOf(this.#replica.reportedElsewhere(agents), reports));
    this.liveServers.update(this.#replica.servers());
    this.#isStale = false;
    this.#onChange('all');
    this.#contact.resolve();
  }

  /**
   * Buffers slot reports briefly to apply them in a batch. Any other change flushes the buffer,
   * preserving order.
   */
  #gather(changes: readonly EtcdChange[]): void {
    const end = (isUrgent: boolean): void => {
      try {
        this.#apply(this.#takeGathered(), isUrgent);
      } catch (error) {
        this.#markStale(error);
      }
    };
    this.#gathered.push(...changes);
    if (changes.every(isSlotReport)) this.#gathering ??= setTimeout(end, GATHER_MS, false);
    else end(true);
  }

  #takeGathered(): EtcdChange[] {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
    return this.#gathered.splice(0);
  }

  #apply(changes: readonly EtcdChange[], isUrgent: boolean): void {
    const { prefix, server } = this.#options;
    const rows: RowChange[] = [];
    this.#foreign.report(this.#etcd.foreign.keys());
    const decisions = new Set(
      changes
        .filter(({ key, value }) => key === `${prefix}/wanted/fence` && value !== null)
        .map(({ revision }) => revision),
    );
    let fence = this.#fence ?? 0;
    for (const { key, value, revision } of changes) {
      const name = key.slice(prefix.length + 1);
      const [kind, owner = '', ...rest] = name.split('/');
      if (kind === 'wanted') {
        if (revision <= (this.#fence ?? 0)) continue;
        if (!decisions.has(revision)) this.#foreign.report([key]);
        else if (owner === 'fence') fence = Math.max(fence, revision);
        else if (owner !== 'last') rows.push({ key: [owner, ...rest].join('/'), value });
      } else if (kind === 'reported') {
        if (owner !== server && rest.length > 1) rows.push({ key: rest.join('/'), value });
        else if (owner === server && value === null) this.#reports.lose(rest.join('/'));
      } else if (value === null) {
        this.liveServers.records.delete(name);
        // This server is alive even though someone deleted its key, so register again.
        if (name === `here/${server}`) this.#leaseId = undefined;
      } else this.liveServers.records.set(name, value);
    }
    this.#replica.apply(newestOf(rows));
    if (rows.some(({ value }) => value === null)) this.reported();
    this.#fence = fence;
    if (!isUrgent) return this.#onChange('reports');
    if (changes.some(({ key }) => affectsMembership(key.slice(prefix.length + 1))))
      this.liveServers.update(this.#replica.servers());
    this.#onChange('all');
    if (!this.liveServers.records.has('leader'))
      this.#claimLeadership().catch((error: unknown) => this.#lostContact(error));
  }

  async #pause(ms: number): Promise<void> {
    // The pause only rejects when the control plane is closed.
    await pause(ms, undefined, { signal: this.#closing.signal }).catch(() => {});
  }

  /** Marks the replica as stale, so that this server gives up leadership. */
  #markStale(error: unknown): void {
    this.#isStale = true;
    this.#lostContact(error);
  }

  #lostContact(error: unknown): void {
    if (this.#closing.signal.aborted) return;
    // The watch connection may be dead too, and would not report it.
    this.#watch.abort();
    if (this.#isDisconnected) return;
    this.#isDisconnected = true;
    this.liveServers.loseContact();
    this.#options.onContact(error);
  }

  /** Publishes the latest reports and closes. The lease is kept for the next process. */
  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return;
    this.lease.close();
    if (!this.#isDisconnected) await withTimeout(systemClock, 1_000, this.#reports.publish());
    this.#closing.abort(
      fabricError('MESH_ERR_FABRIC_UNAVAILABLE', 'The control plane was closed.'),
    );
    this.#takeGathered();
    this.#contact.resolve();
    await Promise.allSettled([...this.#loops, this.#serialized.idle()]);
    try {
      this.#lastAgents = this.#replica.serversByAgent();
    } catch {
      // The file is unreadable but must still be closed. `serverOf` falls back to the agent's
      // name.
      this.#lastAgents = new Map();
    }
  }
}

const isFull = (error: unknown): boolean => error instanceof EtcdError && error.isFull;

/** Converts an etcd failure to MESH_ERR_FABRIC_UNAVAILABLE. */
export function unavailable(cause: unknown, within = ''): Error {
  const causeMessage = errorMessage(cause);
  const [found, hint] = isFull(cause)
    ? ['etcd is full', 'Free up space in etcd: see `mesh explain MESH_ERR_MACHINE_STORE`.']
    : [
        `No quorum of etcd members responded${within}`,
        'Run `mesh node ls` to see which servers are reachable.',
      ];
  const message = `${found}: ${causeMessage}. Running apps are not affected.`;
  return fabricError('MESH_ERR_FABRIC_UNAVAILABLE', message, { cause, hint });
}

/** Wraps an error thrown by `work` on state that is confirmed to be current. */
class Refused extends Error {
  constructor(cause: unknown) {
    super('refused', { cause });
  }
}
