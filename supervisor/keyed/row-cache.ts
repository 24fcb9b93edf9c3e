/** The latest rows that a process has committed or read, and the snapshots that it has restored from them. */
import type { Snapshot } from 'xstate';
import { recordBytes, valueBytes } from './heap-size.ts';
import type { Account, MemoryBudget } from './memory-budget.ts';
import type { ActorRow } from './store.ts';

/** A generation has at most this size, and at most this share of the heap's limit. */
const GENERATION_BYTES_MAX = 16 * 1024 * 1024;
const GENERATION_SHARE = 1 / 32;
/** A smaller cache never shrinks, so that the actors in use keep their snapshots. */
const KEPT_BYTES = 1024 * 1024;
/** An entry with its row and its path. */
const ENTRY_BYTES = 300;
/** A snapshot with an empty context, and the actor from which it was taken. */
const SNAPSHOT_BYTES = 2000;

interface Entry {
  readonly row: ActorRow;
  bytes: number;
  snapshot: Snapshot<unknown> | undefined;
}

/** It has two generations, and drops the older one whole. */
export class RowCache {
  readonly #account: Account;
  readonly #generationMax: number;
  #newer = new Map<string, Entry>();
  #older = new Map<string, Entry>();
  #newerBytes = 0;
  /** The path that was set last. It outlives every generation, because its caller is about to use it. */
  #latest = '';

  constructor(budget: MemoryBudget) {
    this.#generationMax = Math.min(GENERATION_BYTES_MAX, GENERATION_SHARE * budget.limit);
    this.#account = budget.open((bytes) => {
      if (bytes > KEPT_BYTES) this.#dropOlder();
    });
  }

  get(path: string): ActorRow | undefined {
    return this.#entryAt(path)?.row;
  }

  set(row: ActorRow): void {
    const known = this.#entryAt(row.path);
    this.#latest = row.path;
    if (known?.row === row) this.#put(known, 0);
    else this.#put({ row, bytes: 0, snapshot: undefined }, ENTRY_BYTES + recordBytes(row));
  }

  delete(path: string): void {
    this.#account.charge(-this.#remove(path));
  }

  /** Returns the same snapshot for as long as the row is cached. */
  snapshotOf(row: ActorRow, restore: () => Snapshot<unknown>): Snapshot<unknown> {
    const entry = this.#entryAt(row.path);
    if (entry?.row !== row) return restore();
    if (entry.snapshot) return entry.snapshot;

    const snapshot = (entry.snapshot = restore());
    this.#put(entry, SNAPSHOT_BYTES + valueBytes(row));
    return snapshot;
  }

  /** Leaves the budget. The rows stay readable. */
  close(): void {
    this.#account.close();
  }

  #entryAt(path: string): Entry | undefined {
    return this.#newer.get(path) ?? this.#older.get(path);
  }

  /** Makes this the path's only entry, in the newer generation. */
  #put(entry: Entry, addedBytes: number): void {
    const { path } = entry.row;
    const replaced = this.#newer.get(path);
    const freedBytes = replaced ? replaced.bytes : this.#remove(path);
    this.#newerBytes -= replaced?.bytes ?? 0;

    entry.bytes += addedBytes;
    this.#newer.set(path, entry);
    this.#newerBytes += entry.bytes;
    this.#account.charge(entry.bytes - freedBytes);
    if (this.#newerBytes > this.#generationMax) this.#dropOlder();
  }

  /** Returns the size of the removed entry. */
  #remove(path: string): number {
    const bytes = this.#entryAt(path)?.bytes ?? 0;
    if (this.#newer.delete(path)) this.#newerBytes -= bytes;
    else this.#older.delete(path);
    return bytes;
  }

  #dropOlder(): void {
    const spared = this.#older.get(this.#latest);
    if (spared) this.#newer.set(this.#latest, spared);
    this.#account.charge(this.#newerBytes + (spared?.bytes ?? 0) - this.#account.bytes);
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#newerBytes = 0;
  }
}
