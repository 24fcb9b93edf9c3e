/**
 * The revisions, transactions, leases and watches of etcd, in memory and on the virtual clock. A real etcd would time its leases
 * by the real clock. `specs/deep/fabric-etcd.spec.ts` runs the control plane against one.
 */
import { clock, owners, sleep } from './virtual-time.ts';

export class MemoryEtcd {
  readonly #records = new Map();
  readonly #leases = new Map();
  /** The changes of each revision. */
  readonly #log = [[], []];
  readonly #watchers = new Set<() => void>();
  /** How much later than the writer the other servers learn of a change. */
  readonly #lagMs: number;

  constructor(lagMs: number) {
    this.#lagMs = lagMs;
  }

  get leader(): string | undefined {
    return [...this.#records.values()].find(({ key }) => key.endsWith('/leader'))?.value;
  }

  get #revision(): number {
    return this.#log.length - 1;
  }

  version() {
    return '3.5.21';
  }

  read(prefix: string) {
    const records = [...this.#records.values()]
      .filter(({ key }) => key.startsWith(prefix))
      .map(({ key, value, revision }) => ({ key, value, revision }))
      .toSorted((a, b) => (a.key < b.key ? -1 : 1));
    return { revision: this.#revision, records };
  }

  transact({ unchanged, write, otherwiseRead }) {
    const isDone = Object.entries(unchanged).every(
      ([key, revision]) => (this.#records.get(key)?.revision ?? 0) === revision,
    );
    if (isDone) this.#write(write);
    const found = isDone || otherwiseRead === undefined ? [] : this.read(otherwiseRead).records;
    return { isDone, revision: this.#revision, found };
  }

  #write(puts): void {
    if (puts.some(({ lease }) => lease !== undefined && !this.#leases.get(lease)?.isAlive))
      throw new Error('etcdserver: requested lease not found');
    const revision = this.#revision + 1;
    const changes = puts.filter(({ key, value }) => value !== null || this.#records.has(key));
    if (changes.length === 0) return;

    for (const change of changes)
      if (change.value === null) this.#records.delete(change.key);
      else this.#records.set(change.key, { ...change, revision });
    this.#log.push(changes.map(({ key, value }) => ({ key, value, revision })));
    for (const wake of this.#watchers) wake();
  }

  grant(seconds: number): string {
    const id = String(this.#leases.size + 1);
    this.#leases.set(id, { seconds, isAlive: true });
    this.keepAlive(id);
    return id;
  }

  keepAlive(id: string): boolean {
    const lease = this.#leases.get(id);
    clock.clearTimeout(lease.timer);
    lease.timer = clock.setTimeout(() => this.revoke(id), lease.seconds * 1_000);
    return lease.isAlive;
  }

  revoke(id: string): void {
    this.#leases.get(id).isAlive = false;
    const held = [...this.#records.values()].filter(({ lease }) => lease === id);
    this.#write(held.map(({ key }) => ({ key, value: null })));
  }

  async *watch(prefix: string, from: number, signal: AbortSignal) {
    let wake = () => {};
    const notify = () => wake();
    this.#watchers.add(notify);
    signal.addEventListener('abort', notify);
    try {
      for (let next = from; ;) {
        if (next > this.#revision && !signal.aborted)
          await new Promise((resolve) => void (wake = resolve));
        const changes = this.#log.slice(next).flat();
        next = this.#revision + 1;
        if (this.#lagMs > 0) await sleep(this.#lagMs);
        signal.throwIfAborted();
        const watched = changes.filter(({ key }) => key.startsWith(prefix));
        if (watched.length > 0) yield watched;
      }
    } finally {
      this.#watchers.delete(notify);
    }
  }
}

/** Connects every `EtcdClient` to the etcd of its server's world. A server that is killed or cut off reaches nothing. */
export function useMemoryEtcd({ EtcdClient, EtcdError }): void {
  // A supervisor restarts its children outside of every asynchronous context.
  const ownerOf = new WeakMap();
  function reach(client) {
    const { isDead, server } = ownerOf.getOrInsert(client, owners.getStore());
    if (isDead || server.isCutOff) throw new Error('the connection was closed');
    return server.world.etcd;
  }

  for (const name of ['version', 'read', 'transact', 'grant', 'keepAlive', 'revoke'])
    EtcdClient.prototype[name] = async function (...args) {
      try {
        return reach(this)[name](...args);
      } catch (error) {
        throw new EtcdError(error.message);
      }
    };
  EtcdClient.prototype.watch = async function* (...args) {
    try {
      for await (const changes of reach(this).watch(...args)) if (reach(this)) yield changes;
    } catch (error) {
      throw new EtcdError(error.message);
    }
  };
}
