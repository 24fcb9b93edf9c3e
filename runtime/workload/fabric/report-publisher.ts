import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import { differenceOf } from './replica.ts';

/** Writes per transaction. An external etcd allows 128 operations by default. */
const BATCH = 100;

export interface ReportPublisherParts {
  readonly etcd: EtcdClient;
  /** The key prefix of this server's reports, with a trailing slash. */
  readonly prefix: string;
  /** A key written with each report. It is outside the prefix that other servers watch. */
  readonly fence: string;
  /** The newest endpoints and slot reports, by key. */
  readonly reported: () => ReadonlyMap<string, string>;
  /** Returns the lease that the reports expire with, or undefined if there is none. */
  readonly lease: () => string | undefined;
  readonly onFailure: (error: unknown) => void;
}

/**
 * Publishes this server's observed state to etcd. It always sends the latest state, and only what
 * has changed.
 */
export class ReportPublisher {
  readonly #parts: ReportPublisherParts;
  readonly #published = new Map<string, string>();
  /**
   * The revision of the last write. It prevents an earlier, unanswered write from being applied
   * later.
   */
  #fence = 0;
  #isDue = false;
  #running: Promise<void> | undefined;

  constructor(parts: ReportPublisherParts) {
    this.#parts = parts;
  }

  /** Never rejects. A failed write is retried on the next call. */
  publish(): Promise<void> {
    this.#isDue = true;
    this.#running ??= this.#run()
      .catch((error: unknown) => this.#parts.onFailure(error))
      .finally(() => {
        this.#running = undefined;
      });
    return this.#running;
  }

  /**
   * Notes that a key was deleted from etcd. If it still exists locally, it is rewritten with the
   * next change.
   */
  lose(key: string): void {
    this.#published.delete(key);
  }

  /** Call when the lease has expired, which deletes all published keys. */
  forget(): void {
    this.#published.clear();
  }

  async #run(): Promise<void> {
    const { reported, lease } = this.#parts;
    // Batch the changes made in the same tick.
    await Promise.resolve();
    while (this.#isDue && lease() !== undefined) {
      this.#isDue = false;
      const changes = differenceOf(this.#published, reported());
      for (let at = 0; at < changes.length && !this.#isDue; at += BATCH)
        await this.#write(changes.slice(at, at + BATCH), lease() ?? '0');
    }
  }

  async #write(
    changes: readonly { readonly key: string; readonly value: string | null }[],
    lease: string,
  ): Promise<void> {
    const { etcd, prefix, fence } = this.#parts;
    const write = changes.map(({ key, value }) => ({ key: prefix + key, value, lease }));
    const { isDone, revision, found } = await etcd.transact({
      unchanged: { [fence]: this.#fence },
      write: [...write, { key: fence, value: '', lease }],
      otherwiseRead: prefix,
    });
    if (isDone) {
      this.#fence = revision;
      for (const { key, value } of changes)
        if (value === null) this.#published.delete(key);
        else this.#published.set(key, value);
      return;
    }
    // Either an unanswered request was applied or the lease expired, so compare from scratch.
    this.#published.clear();
    // Rewrite or delete every key, because it may be attached to the previous runtime's lease and
    // would expire with it.
    for (const { key } of found) this.#published.set(key.slice(prefix.length), '');
    this.#fence = (await etcd.read(fence)).records[0]?.revision ?? 0;
    this.#isDue = true;
  }
}
