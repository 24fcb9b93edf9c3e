import type { EtcdClient, EtcdRecord } from '../../system/etcd/etcd-client.ts';
import type { Replica } from './replica.ts';

/** Writes per transaction. An external etcd allows 128 operations by default. */
const BATCH = 100;

export interface ForeignChangesParts {
  readonly etcd: EtcdClient;
  readonly prefix: string;
  readonly server: string;
  readonly onForeign?: (key: string) => void;
}

/**
 * Detects and undoes writes and deletions made in etcd from outside the mesh. Every decision writes
 * the fence in its transaction, so anything newer than the fence is foreign.
 */
export class ForeignChanges {
  readonly #parts: ForeignChangesParts;
  readonly #from: string;
  readonly #reported = new Set<string>();
  /** True if decided state may be missing from etcd. */
  #isIncomplete = false;

  constructor(parts: ForeignChangesParts) {
    this.#parts = parts;
    this.#from = `${parts.prefix}/wanted/`;
  }

  report(keys: Iterable<string>): void {
    for (const key of keys) {
      this.#isIncomplete = true;
      if (this.#reported.has(key)) continue;
      this.#reported.add(key);
      this.#parts.onForeign?.(key);
    }
  }

  /**
   * Separates decided rows from foreign ones. If the fence itself was tampered with, `fence` is 0
   * and all rows count as decided.
   */
  decidedIn(found: readonly EtcdRecord[]) {
    const fence = found.find(({ key }) => key === `${this.#from}fence`)?.revision ?? 0;
    const rows = new Map<string, string>();
    const undecided: string[] = [];
    for (const { key, value, revision } of found) {
      const name = key.slice(this.#from.length);
      if (!name.includes('/') || name.startsWith('last/')) continue;
      if (fence === 0 || revision <= fence) rows.set(name, value);
      else undecided.push(name);
    }
    this.report(undecided.map((name) => this.#from + name));
    return { fence, rows, undecided };
  }

  /** Restores the decided state. `replica` holds that state as of revision `fence`. */
  async undo(fence: number, replica: Replica): Promise<void> {
    if (!this.#isIncomplete) return;
    const { etcd, server } = this.#parts;
    const found = this.decidedIn((await etcd.read(this.#from)).records);
    // Another server has made a newer decision, which must be applied first.
    if (found.fence > 0 && found.fence !== fence) return;
    const wanted = replica.desiredState();
    const changes = [
      ...[...wanted].filter(([key]) => !found.rows.has(key)),
      ...found.undecided.filter((key) => !wanted.has(key)).map((key) => [key, null] as const),
    ].slice(0, BATCH);
    this.#isIncomplete = changes.length > 0 || found.fence === 0;
    if (!this.#isIncomplete) return;
    const key = `${this.#from}fence`;
    const write = changes.map(([name, value]) => ({ key: this.#from + name, value }));
    await etcd.transact({
      unchanged: { [key]: found.fence || (etcd.foreign.get(key) ?? 0) },
      write: [...write, { key, value: server }],
    });
  }
}
