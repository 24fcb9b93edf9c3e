/**
 * Tells actors which users follow them. Each visit of a user has a row that lists the processes with a
 * connection. A row changes only by compare-and-swap, and names an event before that event is sent with
 * the visit's ID. So any process can finish the work of a killed one, and each event arrives once.
 * The store forgets the ID of a `mesh.joined` when its actor is replaced, and the user then joins again.
 */
import { hash, randomUUID } from 'node:crypto';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fromPlainJson, toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import type { Tree } from '../../../supervisor/index.ts';
import { DELETED, FINISHED } from '../../../supervisor/keyed/admin/operations-store.ts';
import { JOINED_ID_PREFIX, type PresenceRow } from '../../../supervisor/keyed/presence-store.ts';
import { BATCH_MAX, ID_RETENTION_MS } from '../../../supervisor/keyed/store.ts';
import type { TreeParts } from '../storage/keyed/tree-parts.ts';
import { idOf } from './view.ts';

/** Long enough for a reload. The users of a process that has ended get twice as long to reconnect. */
const GRACE_MS = 5000;
const SWEEP_MS = 1000;
/** A crowd that arrives together must leave database connections for the actors. */
const WRITERS_MAX = 8;
/** The longest time for which one poll counts as a connection. */
const POLLED_MS_MAX = 60_000;
/** An older visit is renewed with its ID, long before that would expire. */
const RENEW_MS = 24 * 3_600_000;

interface Visit {
  readonly id: string;
  readonly key: string;
  /** As plain JSON. */
  readonly user: string;
  /** When the ID of its `mesh.joined` was stored or renewed. The visits that 0.5.0 stored lack it. */
  readonly atMs?: number;
  /** The event that may not have been sent yet. */
  readonly due?: 'mesh.joined' | 'mesh.left' | undefined;
}

/** One user's connections to one actor in this process. */
interface Visitor extends Pick<Visit, 'key' | 'user'> {
  connections: number;
  /** Without connections, the user counts as connected until this monotonic time. */
  untilMs: number;
  visit?: Visit;
  /** A visit whose actor seems to have been replaced. */
  doubtedId?: string | undefined;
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
    // Reading `tree.ended` would tell `startTree` that the program handles the end.
    tree.monitor(tree.path, () => clearInterval(timer));
    sweep();
  }

  /** Counts a connection until the result is called. `pollMs` is the time until a polling client returns. */
  enter(key: string, user: unknown, pollMs = 0, graceMs = this.#graceMs): () => void {
    const text = toPlainJson(`${this.#supervisor}/${key}`, { user });
    const id = hash('sha256', `${key}/${idOf(user) ?? text}`, 'base64url');

    const visitor = this.#visitors.get(id) ?? { key, user: text, connections: 0, untilMs: 0 };
    this.#visitors.set(id, visitor);
    visitor.connections++;
    if (!visitor.visit || visitor.visit.id === visitor.doubtedId) this.#update([id]);

    return () => {
      // A proxy spreads the polls over all processes, and those in between should cause no write.
      const polledMs = Math.min(pollMs * (4 * this.#processCount - 2), POLLED_MS_MAX);
      visitor.connections--;
      visitor.untilMs = Math.max(visitor.untilMs, performance.now() + polledMs + graceMs);
    };
  }

  /** The actor has been deleted, which is the only sign for a visit whose ID may have expired. */
  forget(key: string): void {
    if (this.#tree.cluster?.node === undefined) return;
    for (const visitor of this.#visitors.values())
      if (visitor.key === key) visitor.doubtedId = visitor.visit?.id;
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
    await this.#checkVisits();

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

  /** Looks for visits that their actors no longer know of. Each call continues with the next ones. */
  async #checkVisits(): Promise<void> {
    const visits = new Map<Visit, string>();
    for (const [id, visitor] of this.#visitors.entries().take(BATCH_MAX).toArray()) {
      const { visit } = visitor;
      this.#visitors.delete(id);
      this.#visitors.set(id, visitor);
      if (!visit || visit.due || !isIdKept(visit)) continue;
      visits.set(visit, id);
      if (isRenewalDue(visit)) this.#outdated.add(id);
    }

    for (const visit of await this.#forgotten([...visits.keys()])) {
      const id = visits.get(visit) as string;
      const visitor = this.#visitors.get(id);
      if (visitor) visitor.doubtedId = visit.id;
      // A user who is about to leave must not create the successor.
      if (visitor?.connections) this.#update([id]);
    }
  }

  #joinedIdOf({ key, id }: Visit): Record<'path' | 'id', string> {
    return { path: `${this.#storedName}/${key}`, id: JSON.stringify(JOINED_ID_PREFIX + id) };
  }

  /** Returns the visits whose `mesh.joined` has not reached the present actor, unless that has finished. */
  async #forgotten(visits: readonly Visit[]): Promise<Visit[]> {
    if (visits.length === 0) return [];
    const ids = visits.map((visit) => this.#joinedIdOf(visit));
    const outcomes = await this.#parts.store.outcomes(ids, { skipsQueue: true });
    // Any other dead letter has crashed the actor, and would do so again.
    const unknown = outcomes
      .filter(
        ({ state, reason }) => state === 'unknown' && [null, DELETED, FINISHED].includes(reason),
      )
      .map(({ index }) => visits[index] as Visit);
    const areDone = await Promise.all(unknown.map(({ key }) => this.#isDone(key)));
    return unknown.filter((_, at) => !areDone[at]);
  }

  async #isDone(key: string): Promise<boolean> {
    // An unreadable actor counts as active, because it may still need its events.
    const snapshot = await this.#tree.read(`${this.#supervisor}/${key}`).catch(() => undefined);
    return snapshot?.status === 'done';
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
    const isDoubted = visit !== undefined && visit.id === visitor?.doubtedId;
    const isLeaving = !visitor || !isConnected(visitor, performance.now());
    const isNew =
      !visit ||
      ((isDoubted || (isLeaving && isIdKept(visit))) &&
        (await this.#forgotten([visit])).length > 0);

    // The user may have connected meanwhile.
    const staying = this.#visitors.get(id);
    if (staying && isConnected(staying, performance.now())) {
      const { key, user } = staying;
      if (isDoubted && !isNew) staying.doubtedId = undefined;
      staying.visit = isNew
        ? { id: randomUUID(), key, user, atMs: Date.now(), due: 'mesh.joined' }
        : await this.#renewed(visit);
      return toRow([...others, holder], staying.visit);
    }

    this.#visitors.delete(id);
    if (visit && others.length > 0) return toRow(others, visit);
    // The holders stay, so that the row is found if this process is killed now.
    return isNew ? undefined : toRow(holders, { ...visit, due: 'mesh.left' });
  }

  async #renewed(visit: Visit): Promise<Visit> {
    if (!isRenewalDue(visit)) return visit;
    await this.#parts.store.renewIds([this.#joinedIdOf(visit)]);
    return { ...visit, atMs: Date.now() };
  }

  async #send({ id, key, user }: Visit, type: string): Promise<void> {
    // A finished actor would turn the event into a dead letter.
    if (await this.#isDone(key)) return;

    const event = { type, ...(fromPlainJson(user) as object) };
    await this.#tree.sendDurably(`${this.#supervisor}/${key}`, event, { id: `${type}:${id}` });
  }

  #failed(error: unknown): void {
    const message = `Updating the presence of ${this.#supervisor} failed, and is retried: ${errorMessage(error)}`;
    if (message !== this.#lastFailure && this.#tree.cluster?.node !== undefined)
      this.#parts.logger?.({ level: 'error', message, details: error });
    this.#lastFailure = message;
    this.#holder = undefined;
  }
}

const ageOf = ({ atMs = -Infinity }: Visit): number => Date.now() - atMs;
/** Whether a missing ID proves that the actor was replaced. Otherwise the ID may have expired. */
const isIdKept = (visit: Visit): boolean => ageOf(visit) < ID_RETENTION_MS - RENEW_MS;
const isRenewalDue = (visit: Visit): boolean => isIdKept(visit) && ageOf(visit) > RENEW_MS;

const isConnected = ({ connections, untilMs }: Visitor, nowMs: number): boolean =>
  connections > 0 || untilMs > nowMs;

const parseHolders = (text: string): number[] => JSON.parse(text) as number[];

const toRow = (holders: readonly number[], visit: Visit): PresenceRow => ({
  holders: JSON.stringify(holders.toSorted((a, b) => a - b)),
  visit: JSON.stringify(visit),
});
