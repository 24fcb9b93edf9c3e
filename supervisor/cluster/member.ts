/** A process among others: it renews its lease, declares the dead dead, and joins again if that happens to itself. */
import { clusterError } from './errors.ts';
import { Loop, type ClusterScope } from './loop.ts';
import { Owner, type OwnerHost } from './owner.ts';
import { EVERYBODY, type Joining } from './store.ts';

/** Without hints, others learn only at a beat that a process has come or left. */
const BEAT_MS_MAX = 1000;
const CLEAN_UP_MS = 60_000;

export class Member {
  /** Undefined from the loss of a lease until the next join. */
  owner: Owner | undefined;
  readonly #scope: ClusterScope;
  readonly #host: OwnerHost;
  readonly #joining: Joining;
  readonly #heart: Loop;
  readonly #cleaner: Loop;
  #node: number;
  #beatenMs: number;
  /** Since when all its beats were in time. */
  #steadySinceMs: number;
  #cleanedMs = -Infinity;
  #announced = '{}';
  #seen = '';

  /** The process has joined already, as `scope.inbox`. */
  constructor(scope: ClusterScope, host: OwnerHost, joining: Joining) {
    this.#scope = scope;
    this.#host = host;
    // Two living processes with one name must not evict each other for ever.
    this.#joining = { ...joining, replaces: false };
    this.#node = scope.inbox;
    this.#steadySinceMs = this.#beatenMs = scope.clock.monotonicNow();
    this.#heart = new Loop(scope, () => this.#beat());
    this.#cleaner = new Loop(scope, async () => {
      const cleanUp = () => scope.store.cleanUp(scope.clock.now());
      return (await this.#cleaner.retry('Cleaning up', cleanUp)) ? 0 : Infinity;
    });
    this.#own();
  }

  /** Processes, slots or this tree's keyed supervisors may have changed. */
  beatNow(): void {
    this.#heart.wake();
  }

  /** Called at beats and commits: an idle tree with a file has no timer. */
  cleanUpIfDue(): void {
    const nowMs = this.#scope.clock.monotonicNow();
    if (nowMs - this.#cleanedMs < CLEAN_UP_MS) return;
    this.#cleanedMs = nowMs;
    this.#cleaner.wake();
  }

  /** Others take over at once, not after the lease. */
  async leave(): Promise<void> {
    const { store } = this.#scope;
    this.stop();
    await store.leave(this.#node);
    store.notify?.(EVERYBODY, 'layout');
  }

  stop(): void {
    this.#heart.stop();
    this.#cleaner.stop();
    this.owner?.stop();
    this.owner = undefined;
  }

  #own(): Owner {
    const owner: Owner = new Owner(this.#scope, this.#host, this.#node, (isStale) =>
      this.#lose(owner, isStale),
    );
    this.#announced = '{}';
    return (this.owner = owner);
  }

  #lose(owner: Owner, isStale = false): void {
    if (this.owner !== owner) return;
    this.owner = undefined;
    owner.stop();
    const { name } = this.#joining;
    if (isStale) {
      const message = `A commit of process ${name} was refused because it was based on outdated rows. The process drops its actors and joins again.`;
      this.#scope.report(
        clusterError('MESH_ERR_CLUSTER_COMMIT_STALE', message, { details: { name } }),
      );
    } else this.#reportLoss(name, 'It is this process, which drops its actors and joins again');
    this.#heart.wake();
  }

  async #joinAgain(): Promise<Owner> {
    const { store } = this.#scope;
    await this.#heart.retry('Joining', () => store.leave(this.#node));
    this.#node = await this.#heart.retry('Joining', () => store.join(this.#joining));
    return this.#own();
  }

  async #beat(): Promise<number> {
    const { store, clock, kinds, inbox } = this.#scope;
    const { leaseMs } = this.#joining;
    const owner = this.owner ?? (await this.#joinAgain());
    const running = kinds.filter((kind) => this.#host.supervisorOf(kind));
    const versions = Object.fromEntries(running.map(({ path, tag }) => [path, tag.version ?? '']));
    const { node, awake, commitMs } = owner;
    const processes = await this.#heart.retry('Renewing the lease', () =>
      store.beat({ node, inbox, leaseMs, versions, awake, commitMs }),
    );
    if (!processes.some((one) => one.node === node)) {
      this.#lose(owner);
      return 0;
    }
    const announced = JSON.stringify(versions);
    if (announced !== this.#announced) store.notify?.(EVERYBODY, 'layout');
    this.#announced = announced;
    const seen = JSON.stringify(processes);
    if (seen !== this.#seen) owner.rebalance();
    this.#seen = seen;
    if (leaseMs === Infinity) return Infinity;

    this.cleanUpIfDue();
    // After an outage of the database all leases are over. So only a process that has been there for a whole lease evicts.
    const nowMs = clock.monotonicNow();
    if (nowMs - this.#beatenMs > leaseMs * 0.75) this.#steadySinceMs = nowMs;
    this.#beatenMs = nowMs;
    if (nowMs - this.#steadySinceMs >= leaseMs && (await this.#evict())) return 0;
    return Math.min(leaseMs / 4, BEAT_MS_MAX);
  }

  async #evict(): Promise<boolean> {
    const { store, clock } = this.#scope;
    // It must not be repeated after an outage, for the same reason.
    const isFresh = () => clock.monotonicNow() - this.#beatenMs < this.#joining.leaseMs / 4;
    const names = await this.#heart.retry('Evicting', async () => (isFresh() ? store.evict() : []));
    for (const name of names) this.#reportLoss(name, 'Others take over its actors');
    if (names.length > 0) store.notify?.(EVERYBODY, 'layout');
    return names.length > 0;
  }

  #reportLoss(name: string, result: string): void {
    const message = `Process ${name} has lost its lease. ${result}.`;
    this.#scope.report(clusterError('MESH_ERR_CLUSTER_LEASE_LOST', message, { details: { name } }));
  }
}
