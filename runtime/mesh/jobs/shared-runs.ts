/** Copies of the job histories in etcd, so that they outlive the server that made a run. */
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import type { JobRun } from '../control/mesh-control.ts';
import type { Servers } from '../servers/servers.ts';
import { RUNS_KEPT, newestFirst } from './job-history.ts';

/** etcd allows 128 operations in a transaction. */
const BATCH = 100;

export class SharedRuns {
  readonly #etcd: Pick<EtcdClient, 'read' | 'transact'>;
  readonly #prefix: string;
  readonly #server: string;
  /** The last history that was stored, by app, as JSON. */
  readonly #stored = new Map<string, string>();
  readonly #inTurn = serialize();

  constructor(etcd: Pick<EtcdClient, 'read' | 'transact'>, prefix: string, server: string) {
    this.#etcd = etcd;
    this.#prefix = prefix;
    this.#server = server;
  }

  /** The runs of all servers. All methods reject without a quorum. */
  async read(app: string): Promise<readonly JobRun[]> {
    const { records } = await this.#etcd.read(`${this.#prefix}${app}/`);
    return records.map(({ value }) => JSON.parse(value) as JobRun);
  }

  /** Stores this server's new and changed runs, and deletes the oldest runs of all servers. */
  store(app: string, history: () => readonly JobRun[]): Promise<void> {
    return this.#inTurn(async () => {
      const own = history().map((run) => ({ ...run, machine: this.#server }));
      const stamp = JSON.stringify(own);
      if (stamp === (this.#stored.get(app) ?? '[]')) return;
      const before = await this.read(app);
      const all = new Map([...before, ...own].map((run) => [run.instance, run]));
      await this.#replace(app, before, newestFirst([...all.values()]).slice(0, RUNS_KEPT));
      this.#stored.set(app, stamp);
    });
  }

  forget(app: string): Promise<void> {
    return this.#inTurn(async () => {
      this.#stored.delete(app);
      await this.#replace(app, await this.read(app), []);
    });
  }

  async #replace(app: string, before: readonly JobRun[], after: readonly JobRun[]): Promise<void> {
    const serializeRuns = (runs: readonly JobRun[]) =>
      new Map(runs.map((run) => [`${this.#prefix}${app}/${run.instance}`, JSON.stringify(run)]));
    const [old, now] = [serializeRuns(before), serializeRuns(after)];
    const write = [...new Set([...now.keys(), ...old.keys()])]
      .filter((key) => old.get(key) !== now.get(key))
      .map((key) => ({ key, value: now.get(key) ?? null }));
    for (let at = 0; at < write.length; at += BATCH)
      await this.#etcd.transact({ unchanged: {}, write: write.slice(at, at + BATCH) });
  }
}

/** The histories are large, so they are stored beside the prefix that every server watches. */
export const sharedRunsOf = ({ store }: Pick<Servers, 'store'>, server: string): SharedRuns =>
  new SharedRuns(store.etcd, `${store.prefix}.runs/`, server);
