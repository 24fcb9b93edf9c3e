/**
 * An encrypted copy of a shared list in etcd, so that a change outlives the server that made it.
 *
 * The parts of a copy are written first. An index then names their revisions, in the transaction
 * that publishes the list. Someone with write access to etcd therefore cannot bring back an earlier
 * list by writing its old values again: the parts would get new revisions.
 */
import { randomUUID } from 'node:crypto';
import type { EtcdClient, EtcdRecord, EtcdTransaction } from '../../system/etcd/etcd-client.ts';
import type { Secrets } from '../../workload/secrets.fs.ts';

/** etcd rejects requests larger than 1.5 MiB. */
const PART_CHARACTERS = 512 * 1024;

interface Index {
  readonly hash: string;
  /** The revision of each part by its key, in order. */
  readonly parts: Readonly<Record<string, number>>;
}

export class ListCopy {
  readonly #etcd: Pick<EtcdClient, 'read' | 'transact'>;
  readonly #folder: string;
  readonly #secrets: Secrets;

  constructor(etcd: Pick<EtcdClient, 'read' | 'transact'>, folder: string, secrets: Secrets) {
    this.#etcd = etcd;
    this.#folder = folder;
    this.#secrets = secrets;
  }

  #indexIn(records: readonly EtcdRecord[]): Index | undefined {
    const found = records.find(({ key }) => key === `${this.#folder}index`);
    return found && (JSON.parse(found.value) as Index);
  }

  /** Resolves to undefined unless etcd has an intact copy of the list with this hash. */
  async read(hash: string): Promise<unknown> {
    const { records } = await this.#etcd.read(this.#folder);
    const index = this.#indexIn(records);
    if (index?.hash !== hash) return undefined;
    const parts = Object.entries(index.parts).map(
      ([key, revision]) =>
        records.find((one) => one.key === key && one.revision === revision)?.value,
    );
    return parts.includes(undefined) ? undefined : JSON.parse(this.#secrets.open(parts.join('')));
  }

  /** Stores a copy if `transaction` succeeds, and resolves to whether it did. */
  async write(hash: string, list: unknown, transaction: EtcdTransaction): Promise<boolean> {
    const { records } = await this.#etcd.read(this.#folder);
    const indexKey = `${this.#folder}index`;
    const used = new Set([indexKey, ...Object.keys(this.#indexIn(records)?.parts ?? {})]);
    const remove = (keys: readonly string[]) => keys.map((key) => ({ key, value: null }));
    // These are left over from a write that failed or lost a race.
    let unused = records.map(({ key }) => key).filter((key) => !used.has(key));
    const text = await this.#secrets.seal(JSON.stringify(list));
    const parts: Record<string, number> = {};
    for (let at = 0; at < text.length; at += PART_CHARACTERS, unused = []) {
      const key = `${this.#folder}part-${randomUUID()}`;
      const write = [{ key, value: text.slice(at, at + PART_CHARACTERS) }, ...remove(unused)];
      parts[key] = (await this.#etcd.transact({ unchanged: {}, write })).revision;
    }
    used.delete(indexKey);
    const { isDone } = await this.#etcd.transact({
      unchanged: { ...transaction.unchanged, ...parts },
      write: [
        ...transaction.write,
        { key: indexKey, value: JSON.stringify({ hash, parts } satisfies Index) },
        ...remove([...used]),
      ],
    });
    return isDone;
  }
}
