/**
 * A list that is replicated to all servers, such as trusted keys or users. etcd holds only the hash
 * of the newest version, and the list itself is fetched from an authenticated server, so write
 * access to etcd is not enough to grant anyone access. Each server also stores the last agreed
 * version, so that an item removed on one server is not restored by another.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import type { MachineIdentity } from './machine-identity.ts';
import type { MachineLinks } from './machine-links.ts';

export interface SharedListParts<Item> {
  readonly identity: Pick<MachineIdentity, 'folder'>;
  readonly etcd: Pick<EtcdClient, 'read' | 'transact' | 'foreign'>;
  readonly prefix: string;
  readonly links: Pick<MachineLinks, 'json'>;
  /** The other servers that are alive. */
  readonly others: () => readonly string[];
  /** Names the etcd key, the route, and the file that holds the last agreed version. */
  readonly name: 'trust' | 'people' | 'roots';
  readonly read: () => Promise<readonly Item[]>;
  readonly change: (to: (now: readonly Item[]) => readonly Item[]) => Promise<unknown>;
  /** Throws if the value is not a valid list. */
  readonly parse: (value: unknown) => readonly Item[];
  readonly identify: Identify<Item>;
}

export interface Identify<Item> {
  /** An item's identity, which stays the same when the item is changed. */
  readonly keyOf: (item: Item) => string;
  /** A name that must be unique in the list. Default: the key. */
  readonly nameOf?: (item: Item) => string;
}

const hashOf = (list: readonly unknown[]): string =>
  createHash('sha256').update(JSON.stringify(list)).digest('hex');

/** A three-way merge against `base`. An item removed on either side stays removed. */
export function mergeLists<Item>(
  lists: Readonly<Record<'base' | 'own' | 'theirs', readonly Item[]>>,
  { keyOf, nameOf = keyOf }: Identify<Item>,
): readonly Item[] {
  const { base, own, theirs } = lists;
  const find = (list: readonly Item[], item: Item): Item | undefined =>
    list.find((one) => keyOf(one) === keyOf(item));
  const kept = theirs.flatMap((one) => {
    const mine = find(own, one);
    const before = find(base, one);
    if (mine === undefined) return before === undefined ? [one] : [];
    return JSON.stringify(one) === JSON.stringify(before) ? [mine] : [one];
  });
  const names = new Set(kept.map(nameOf));
  const added = own.filter((one) => find(base, one) === undefined && !names.has(nameOf(one)));
  return [...kept, ...added];
}

export class SharedList<Item> {
  readonly #parts: SharedListParts<Item>;
  readonly #inTurn = serialize();

  constructor(parts: SharedListParts<Item>) {
    this.#parts = parts;
  }

  /** Publishes local changes and applies remote ones. */
  sync(): Promise<void> {
    return this.#inTurn(() => this.#sync());
  }

  async #sync(): Promise<void> {
    const { etcd, prefix, name, read, change, identify } = this.#parts;
    const key = `${prefix}/${name}`;
    const [record] = (await etcd.read(key)).records;
    const own = await read();
    if (record === undefined && own.length === 0) return;
    if (record?.value === hashOf(own)) return this.#keep(own);
    const base = this.#base(own);
    if (record !== undefined && record.value !== hashOf(base)) {
      const theirs = await this.#fetch(record.value);
      await change((now) => mergeLists({ base, own: now, theirs }, identify));
      await this.#keep(theirs);
    }
    const list = await read();
    const value = hashOf(list);
    if (value === record?.value) return;
    const { isDone } = await etcd.transact({
      unchanged: { [key]: record?.revision ?? etcd.foreign.get(key) ?? 0 },
      write: [{ key, value }],
    });
    if (isDone) await this.#keep(list);
  }

  async #fetch(hash: string): Promise<readonly Item[]> {
    const { name, others, links, parse } = this.#parts;
    let failure: unknown = new Error(`No other server has the latest version of the ${name} list.`);
    for (const machine of others())
      try {
        const list = parse(await links.json(machine, `/${name}`));
        if (hashOf(list) === hash) return list;
      } catch (error) {
        failure = error;
      }
    throw failure;
  }

  get #file(): string {
    return join(this.#parts.identity.folder, `${this.#parts.name}.json`);
  }

  #base(own: readonly Item[]): readonly Item[] {
    const { identity, name, parse } = this.#parts;
    if (existsSync(this.#file)) return parse(JSON.parse(readFileSync(this.#file, 'utf8')));
    // Older releases stored only the hash.
    const former = join(identity.folder, `${name}.hash`);
    return existsSync(former) && readFileSync(former, 'utf8') === hashOf(own) ? own : [];
  }

  async #keep(list: readonly Item[]): Promise<void> {
    const text = JSON.stringify(list);
    if (existsSync(this.#file) && readFileSync(this.#file, 'utf8') === text) return;
    await writeFileAtomic(this.#file, text, { mode: 0o600 });
  }
}
