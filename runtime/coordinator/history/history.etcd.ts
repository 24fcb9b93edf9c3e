/**
 * Stores the history in etcd, for Coordinators on several servers:
 *
 *     PREFIX/content/KIND/SHA256   PREFIX/latest   PREFIX/deliveries/ID
 *
 * Values are base64. A compare-and-swap is one transaction on the revision of `latest`. etcd responds only
 * after a quorum has written it to disk.
 */
import { setTimeout as pause } from 'node:timers/promises';
import {
  DELIVERIES_MAX,
  type ContentKind,
  type DAMAGED,
  type History,
  type HistoryEvent,
  type StoredDelivery,
  type SwapResult,
} from '../../../actors/coordinator/ports/history.ts';
import { messageOf } from '../../../machines/coordinator/errors.ts';
import {
  decodeLatest,
  encodeLatest,
  type LatestRecord,
} from '../../../machines/coordinator/transition.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { EtcdClient, EtcdPut, EtcdRecord } from '../../system/etcd/etcd-client.ts';
import { Watchers, checkedContent, compareLatest, digestOf, unavailable } from './content.ts';

export interface EtcdHistoryOptions {
  readonly etcd: EtcdClient;
  /** The prefix of all keys, without a trailing slash. */
  readonly prefix: string;
}

/** Retries cover an etcd leader election. */
const RETRIES_MAX = 5;
const RETRY_MS = 200;

const encode = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
const decode = ({ value }: EtcdRecord): Uint8Array => Uint8Array.from(Buffer.from(value, 'base64'));

/**
 * Creates the store without contacting etcd. Calls reject with MESH_ERR_HISTORY_UNAVAILABLE if
 * there is no quorum.
 */
export const createEtcdHistory = ({ etcd, prefix }: EtcdHistoryOptions): History =>
  new EtcdHistory(etcd, prefix);

class EtcdHistory implements History {
  readonly #etcd: EtcdClient;
  readonly #prefix: string;
  readonly #watchers = new Watchers();
  readonly #closing = new AbortController();
  #watch = new AbortController();

  constructor(etcd: EtcdClient, prefix: string) {
    this.#etcd = etcd;
    this.#prefix = prefix;
  }

  async put(kind: ContentKind, bytes: Uint8Array): Promise<Digest> {
    const digest = digestOf(kind, bytes);
    await this.#write({ key: `content/${kind}/${digest}`, value: encode(bytes) });
    return digest;
  }

  async get(kind: ContentKind, digest: Digest): Promise<Uint8Array> {
    const found = await this.#find(`content/${kind}/${digest}`);
    return checkedContent(kind, digest, found && decode(found));
  }

  async latest(): Promise<LatestRecord | null> {
    const found = await this.#find('latest');
    return found === undefined ? null : decodeLatest(decode(found));
  }

  async compareAndSwap(
    expected: Digest | typeof DAMAGED | null,
    next: LatestRecord,
  ): Promise<SwapResult> {
    const key = `${this.#prefix}/latest`;
    const write = [{ key, value: encode(encodeLatest(next)) }];
    try {
      for (;;) {
        const record = await this.#find('latest');
        const { isExpected, found } = compareLatest(expected, record && decode(record));
        if (!isExpected) return { type: 'mismatch', found };
        const unchanged = { [key]: record?.revision ?? 0 };
        const { isDone } = await this.#attempt(() => this.#etcd.transact({ unchanged, write }));
        if (isDone) return { type: 'swapped' };
      }
    } catch (cause) {
      return { type: 'unavailable', cause };
    }
  }

  watch(listener: (event: HistoryEvent) => void): () => void {
    const stop = this.#watchers.add(listener);
    if (this.#watchers.size === 1) {
      this.#watch = new AbortController();
      void this.#follow(AbortSignal.any([this.#watch.signal, this.#closing.signal]));
    }
    return () => {
      stop();
      if (this.#watchers.size === 0) this.#watch.abort();
    };
  }

  async saveDelivery(id: Digest, bytes: Uint8Array): Promise<void> {
    digestOf('deliveries', bytes);
    await this.#write({ key: `deliveries/${id}`, value: encode(bytes) });
    const surplus = (await this.deliveries()).slice(DELIVERIES_MAX);
    await Promise.all(surplus.map((one) => this.dropDelivery(one.id)));
  }

  async deliveries(): Promise<readonly StoredDelivery[]> {
    const from = `${this.#prefix}/deliveries/`;
    const { records } = await this.#attempt(() => this.#etcd.read(from));
    return records
      .toSorted((a, b) => b.revision - a.revision)
      .map((record) => ({ id: record.key.slice(from.length) as Digest, bytes: decode(record) }));
  }

  dropDelivery(id: Digest): Promise<void> {
    return this.#write({ key: `deliveries/${id}`, value: null });
  }

  async close(): Promise<void> {
    this.#watchers.clear();
    this.#closing.abort(new Error('The history was closed.'));
  }

  async #attempt<Result>(call: () => Promise<Result>): Promise<Result> {
    try {
      this.#closing.signal.throwIfAborted();
      return await call();
    } catch (cause) {
      throw unavailable('Accessing the history in etcd', cause);
    }
  }

  async #find(name: string): Promise<EtcdRecord | undefined> {
    const key = `${this.#prefix}/${name}`;
    const { records } = await this.#attempt(() => this.#etcd.read(key));
    return records.find((record) => record.key === key);
  }

  async #write({ key, value }: EtcdPut): Promise<void> {
    const write = [{ key: `${this.#prefix}/${key}`, value }];
    await this.#attempt(() => this.#etcd.transact({ unchanged: {}, write }));
  }

  /** Watches `latest`. Reconnects if an etcd member is lost, and gives up if none responds. */
  async #follow(signal: AbortSignal): Promise<void> {
    const key = `${this.#prefix}/latest`;
    for (let failures = 0; !signal.aborted; failures++)
      try {
        const { revision } = await this.#etcd.read(key);
        // The key may have changed before the watch started.
        if (!signal.aborted) this.#watchers.changed();
        for await (const changes of this.#etcd.watch(key, revision + 1, signal)) {
          failures = 0;
          if (changes.length > 0 && !signal.aborted) this.#watchers.changed();
        }
      } catch (error) {
        if (signal.aborted) return;
        if (failures >= RETRIES_MAX) return this.#watchers.fail(messageOf(error));
        await pause(RETRY_MS);
      }
  }
}
