/**
 * Tells actors which users follow them. Each visit of a user has a row that lists the processes with a
 * connection. A row changes only by compare-and-swap, and names an event before that event is sent with
 * the visit's ID. So any process can finish the work of a killed one, and each event arrives once.
 */
import { hash, randomUUID } from 'node:crypto';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fromPlainJson, toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import type { Tree } from '../../../supervisor/index.ts';
import type { PresenceRow } from '../../../supervisor/keyed/presence-store.ts';
import type { TreeParts } from '../storage/keyed/tree-parts.ts';
import { idOf } from './view.ts';

/** Long enough for a reload. The users of a process that has ended get twice as long to reconnect. */
const GRACE_MS = 5000;
const SWEEP_MS = 1000;
/** A crowd that arrives together must leave database connections for the actors. */
const WRITERS_MAX = 8;
/** The longest time for which one poll counts as a connection. */
const POLLED_MS_MAX = 60_000;

interface Visit {
  readonly id: string;
  readonly key: string;
  /** As plain JSON. */
  readonly user: string;
  /** The event that may not have been sent yet. */
  readonly due?: 'mesh.joined' | 'mesh.left' | undefined;
}

/** One user's connections to one actor in this process. */
interface Visitor extends Pick<Visit, 'key' | 'user'> {
  connections: number;
  /** Without connections, the user counts as connected until this monotonic time. */
  untilMs: number;
  visitId?: string;
  /** A visit whose actor has been deleted. */
  voidId?: string | undefined;
}

export class Presence {
  readonly #tree: Tree;
  readonly #parts: TreeParts;
  readonly #supervisor: string;
  readonly #storedName: string;
  readonly #graceMs: number;
  readonly #visitors = new Map<string, Visitor>();
  /** The IDs of the rows that may need a change, and of those being changed. */
  readonly #outdated = new Set<string>();
  readonly #writing = new Set<string>();
  /** Since when each holder that has left the cluster has been missing. */
  #missingSinceMs = new Map<number, number>();
  #processCount = 1;
  /** This process's number. Undefined until the table exists, and after a failure until the next sweep. */
  #holder: number | undefined;
  #lastHolder: number | undefined;
  #lastFailure = '';

  constructor(tree: Tree, parts: TreeParts, supervisor: string, graceMs = GRACE_MS) {
    this.#tree = tree;
    this.#parts = parts;
    this.#supervisor = supervisor;
    this.#storedName = parts.toStored(supervisor);
    this.#graceMs = graceMs;

    let sweeping: Promise<unknown> | undefined;
    const sweep = (): void => {
      sweeping ??= this.#sweep()
        .catch((error: unknown) => this.#failed(error))
        .finally(() => (sweeping = undefined));
    };
    const timer = setInterval(sweep, Math.min(SWEEP_MS, graceMs)).unref();
    void tree.ended.then(() => clearInterval(timer));
    sweep();
  }

  /** Counts a connection until the result is called. `pollMs` is the time until a polling client returns. */
  enter(key: string, user: unknown, pollMs = 0, graceMs = this.#graceMs): () => void {
    const text = toPlainJson(`${this.#supervisor}/${key}`, { user });
    const id = hash('sha256', `${key}/${idOf(user) ?? text}`, 'base64url');

    const visitor = this.#visitors.get(id) ?? { key, user: text, connections: 0, untilMs: 0 };
    this.#visitors.set(id, visitor);
    visitor.connections++;
    if (!visitor.visitId || visitor.visitId === visitor.voidId) this.#update([id]);

    return () => {
      // A proxy spreads the polls over all processes, and those in between should cause no write.
      const polledMs = Math.min(pollMs * (4 * this.#processCount - 2), POLLED_MS_MAX);
      visitor.connections--;
      visitor.untilMs = Math.max(visitor.untilMs, performance.now() + polledMs + graceMs);
    };
  }

  /** The actor has been deleted, so the users who reconnect join its successor. */
  forget(key: string): void {
    if (this.#tree.cluster?.node === undefined) return;
    for (const visitor of this.#visitors.values())
      if (visitor.key === key) visitor.voidId = visitor.visitId;
  }

  async #sweep(): Promise<void> {
    const { store } = this.#parts;
    const node = this.#tree.cluster?.node;
    const nowMs = performance.now();
    for (const [id, visitor] of this.#visitors)
      if (!isConnected(visitor, nowMs) || node !== this.#lastHolder) this.#outdated.add(id);
    if (node === undefined) return;

    if (this.#lastHolder === undefined) await store.addTables(['mesh_presence']);
    this.#holder = this.#lastHolder = node;
    this.#update([]);

    const lists = await store.presence.holders(this.#storedName);
    if (lists.length === 0) return;
    const processes = await store.presence.processes();
    const missing = lists.flatMap(parseHolders).filter((holder) => !processes.includes(holder));
    this.#processCount = Math.max(1, processes.length);
    this.#missingSinceMs = new Map(
      missing.map((holder) => [holder, this.#missingSinceMs.get(holder) ?? performance.now()]),
    );

    for (const list of lists)
      if (parseHolders(list).some((holder) => this.#isGone(holder)))
        this.#update(await store.presence.heldBy(this.#storedName, list));
  }

  #isGone(holder: number): boolean {
    return performance.now() - (this.#missingSinceMs.get(holder) ?? Infinity) >= 2 * this.#graceMs;
  }

  #update(ids: readonly string[]): void {
    for (const id of ids) this.#outdated.add(id);

    for (const id of this.#outdated) {
      if (this.#holder === undefined || this.#writing.size >= WRITERS_MAX) return;
      if (!this.#writing.has(id)) void this.#write(id, this.#holder);
    }
  }

  /** Changes a row by one step. It stays outdated until a read shows that no step is left. */
  async #write(id: string, holder: number): Promise<void> {
    const { presence } = this.#parts.store;
    this.#outdated.delete(id);
    this.#writing.add(id);

    try {
      const row = await presence.read(this.#storedName, id);
      const next = await this.#step(id, holder, row);
      if (next?.holders !== row?.holders || next?.visit !== row?.visit) {
        await presence.replace(this.#storedName, id, row, next);
        this.#outdated.add(id);
        this.#lastFailure = '';
      }
    } catch (error) {
      this.#outdated.add(id);
      this.#failed(error);
    }

    this.#writing.delete(id);
    this.#update([]);
  }

  /** Sends the event that is due, if any, and returns the row's next content. */
  async #step(id: string, holder: number, row?: PresenceRow): Promise<PresenceRow | undefined> {
    const visit = row && (JSON.parse(row.visit) as Visit);
    const holders = row ? parseHolders(row.holders) : [];
    if (visit?.due) {
      await this.#send(visit, visit.due);
      return visit.due === 'mesh.left' ? undefined : toRow(holders, { ...visit, due: undefined });
    }

    const visitor = this.#visitors.get(id);
    const others = holders.filter((other) => other !== holder && !this.#isGone(other));
    const isNew = !visit || visit.id === visitor?.voidId;
    if (visitor && isConnected(visitor, performance.now())) {
      const { key, user } = visitor;
      const next: Visit = isNew ? { id: randomUUID(), key, user, due: 'mesh.joined' } : visit;
      visitor.visitId = next.id;
      return toRow([...others, holder], next);
    }

    this.#visitors.delete(id);
    if (visit && others.length > 0) return toRow(others, visit);
    // The holders stay, so that the row is found if this process is killed now.
    return isNew ? undefined : toRow(holders, { ...visit, due: 'mesh.left' });
  }

  async #send({ id, key, user }: Visit, type: string): Promise<void> {
    const path = `${this.#supervisor}/${key}`;
    // A finished actor would turn the event into a dead letter. An unreadable one may still need it.
    const snapshot = await this.#tree.read(path).catch(() => undefined);
    if (snapshot?.status === 'done') return;

    const event = { type, ...(fromPlainJson(user) as object) };
    await this.#tree.sendDurably(path, event, { id: `${type}:${id}` });
  }

  #failed(error: unknown): void {
    const message = `Updating the presence of ${this.#supervisor} failed, and is retried: ${errorMessage(error)}`;
    if (message !== this.#lastFailure && this.#tree.cluster?.node !== undefined)
      this.#parts.logger?.({ level: 'error', message, details: error });
    this.#lastFailure = message;
    this.#holder = undefined;
  }
}

const isConnected = ({ connections, untilMs }: Visitor, nowMs: number): boolean =>
  connections > 0 || untilMs > nowMs;

const parseHolders = (text: string): number[] => JSON.parse(text) as number[];

const toRow = (holders: readonly number[], visit: Visit): PresenceRow => ({
  holders: JSON.stringify(holders.toSorted((a, b) => a - b)),
  visit: JSON.stringify(visit),
});
