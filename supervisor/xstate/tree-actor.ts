/** A child of a tree as an `Actor` of XState's own type, over all its incarnations. */
import {
  Actor,
  type AnyActor,
  type AnyActorLogic,
  type AnyActorRef,
  type EventObject,
  type Observer,
  type Snapshot,
  type Subscription,
} from 'xstate';
import type { Child } from '../child.ts';
import type { Cell } from '../delivery/cell.ts';
import { Fifo } from '../delivery/fifo.ts';
import type { AsyncAttribution } from '../ports.ts';
import type { Supervisor } from '../supervisor.ts';
import type { Tree } from '../tree.types.ts';
import { PathRef } from './xstate-shape.ts';

/** What refs ask of their tree. */
interface RefsPort {
  readonly tree: Tree;
  root(): Supervisor;
  childAt(this: void, path: string): Child | undefined;
  hasEnded(): boolean;
  bind: AsyncAttribution['bind'];
}

/** Results of removed children that are kept however old they are, for refs that are made later. */
export const RESULTS_MIN = 100;
/** Results that are kept while they are younger than `RESULT_MS`; an output may be large. */
export const RESULTS_MAX = 10_000;
export const RESULT_MS = 10_000;

/** What all refs of one path share: the last snapshot of the child that was removed from it. */
interface Place {
  last: Snapshot<unknown> | undefined;
}

interface Result {
  readonly path: string;
  readonly last: Snapshot<unknown>;
  readonly atMs: number;
}

/** Of a child that has never been there. */
const ABSENT: Snapshot<unknown> = { status: 'stopped', output: undefined, error: undefined };

const observable = (Symbol as { observable?: symbol }).observable ?? '@@observable';

type Next = (snapshot: Snapshot<unknown>) => void;
type OnError = (error: unknown) => void;
type Hearer = (emitted: EventObject) => void;

/** Makes the refs of one tree, and keeps what they need when a child is gone. */
export class Refs {
  readonly port: RefsPort;
  /** Who listened to a removed child: what a durable one emits in its last step comes after its end. */
  readonly lastHearers = new WeakMap<object, Hearer[]>();
  readonly #hearers = new Map<string, Set<Hearer>>();
  /** A place lives as long as a ref of its path. */
  readonly #places = new Map<string, WeakRef<Place>>();
  readonly #collected = new FinalizationRegistry<string>((path) => {
    if (!this.#places.get(path)?.deref()) this.#places.delete(path);
  });
  readonly #results = new Map<string, Result>();
  #oldest: Result | undefined;
  readonly #newer = new Fifo<Result>();

  constructor(port: RefsPort) {
    this.port = port;
  }

  /** The child need not be there. */
  create(path: string): AnyActor {
    let place = this.#places.get(path)?.deref();
    if (!place) {
      place = { last: this.#results.get(path)?.last };
      this.#places.set(path, new WeakRef(place));
      this.#collected.register(place, path);
    }
    return new TreeActor(path, place, this) as unknown as AnyActor;
  }

  /** Its supervisor forgets the child. */
  removed(child: Child): void {
    const last = child.finished ?? child.aborted;
    const hasResult = last && (last === child.finished || last.status === 'error');
    if (!hasResult && this.#places.size + this.#results.size === 0) return;
    const { path } = child;
    const place = this.#places.get(path)?.deref();
    if (place) place.last = last;
    if (hasResult) this.#keep({ path, last, atMs: child.supervisor.scope.clock.monotonicNow() });
    else this.#results.delete(path);
  }

  #keep(result: Result): void {
    const newer = this.#newer;
    this.#results.set(result.path, result);
    newer.push(result);
    let oldest = this.#oldest ?? newer.shift();
    while (
      oldest &&
      newer.size >= (result.atMs - oldest.atMs < RESULT_MS ? RESULTS_MAX : RESULTS_MIN)
    ) {
      if (this.#results.get(oldest.path) === oldest) this.#results.delete(oldest.path);
      oldest = newer.shift();
    }
    this.#oldest = oldest;
  }

  /** Nothing runs at the path, and no supervisor is going to start anything there. */
  isOver(path: string): boolean {
    const { port } = this;
    if (port.hasEnded()) return true;
    const child = port.childAt(path);
    if (!path.includes('/') || (child && child.status !== 'stopped')) return false;
    const above = parentOf(path);
    const supervisor = above === port.tree.path ? port.root() : port.childAt(above)?.nested;
    if (!supervisor) return this.isOver(above);
    return supervisor.status !== 'starting' && !supervisor.isEnding;
  }

  /** What a listener throws, now or later, is not the actor's error. */
  asFromHere<Args extends unknown[]>(listener: (...args: Args) => void): (...args: Args) => void {
    return this.port.bind((...args: Args) => {
      try {
        listener(...args);
      } catch (error) {
        queueMicrotask(() => {
          throw error;
        });
      }
    });
  }

  /** Passes on the events of one type; `*` is any. */
  hearer(type: string, listener: Hearer): Hearer {
    const notify = this.asFromHere(listener);
    return (event) => {
      if (type === '*' || type === event.type) notify(event);
    };
  }

  /** Returns how to stop listening. */
  listen(path: string, hearer: Hearer): () => void {
    const hearers = this.#hearers.get(path) ?? new Set();
    this.#hearers.set(path, hearers.add(hearer));
    return () => {
      if (hearers.delete(hearer) && hearers.size === 0) this.#hearers.delete(path);
    };
  }

  emitted(cell: Cell, event: EventObject): void {
    if (this.#hearers.size > 0) this.#hearers.get(cell.path)?.forEach((hear) => hear(event));
    if (cell.exit && cell.owner) this.lastHearers.get(cell.owner)?.forEach((hear) => hear(event));
  }
}

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));

class TreeActor extends PathRef {
  readonly #refs: Refs;
  readonly #port: RefsPort;
  readonly #place: Place;
  #last = ABSENT;
  /** Who has subscribed and heard nothing yet, until `start` is called. */
  #early: Set<Next> | undefined = new Set();
  readonly ref = this;

  constructor(path: string, place: Place, refs: Refs) {
    super(path, refs.port.root().scope.host);
    this.#refs = refs;
    this.#port = refs.port;
    this.#place = place;
    this.send = this.send.bind(this);
  }

  get #actor(): AnyActor | undefined {
    return this.#port.childAt(this.id)?.actor as AnyActor | undefined;
  }

  get system(): unknown {
    return this.#actor?.system ?? this.#port.root().scope.host.system;
  }

  get src(): string | AnyActorLogic | undefined {
    return this.#actor?.src;
  }

  get systemId(): string | undefined {
    return this.#actor?.systemId;
  }

  get logic(): AnyActorLogic | undefined {
    return this.#actor?.logic as AnyActorLogic | undefined;
  }

  get clock(): unknown {
    return this.#actor?.clock;
  }

  get options(): unknown {
    return this.#actor?.options;
  }

  /** Its supervisor has done that; who was there before is told the first snapshot, as by XState. */
  start(): this {
    const early = this.#early;
    this.#early = undefined;
    for (const notify of early ?? []) notify(this.getSnapshot());
    return this;
  }

  /** As `terminateChild`: its supervisor stops it, and does not start it again. */
  stop(): this {
    const { tree } = this.#port;
    const above = parentOf(this.id);
    if (above === '') void tree.stop();
    else void tree.terminateChild(above, this.id.slice(above.length + 1));
    const { queue } = this.#port.root().scope;
    // An actor that stops itself from an action handles no further mail.
    queue.yieldTurn();
    queue.flush();
    return this;
  }

  /** Returns when the event is handled, as with XState. */
  override send(event: EventObject): void {
    this.#port.tree.send(this.id, event);
    this.#port.root().scope.queue.flush();
  }

  /** The one before the crash while the child is being started again; its last when it is not. */
  getSnapshot(): Snapshot<unknown> {
    const { tree, childAt } = this.#port;
    return (this.#last =
      tree.snapshotOf(this.id) ?? this.#final ?? childAt(this.id)?.crashed ?? this.#last);
  }

  /** The last snapshot of a child that has ended and is not started again. */
  get #final(): Snapshot<unknown> | undefined {
    const child = this.#port.childAt(this.id);
    const last = child ? (child.finished ?? child.aborted ?? this.#last) : this.#place.last;
    return last && this.#refs.isOver(this.id) ? last : undefined;
  }

  getPersistedSnapshot(): Snapshot<unknown> {
    return this.#actor?.getPersistedSnapshot() ?? this.getSnapshot();
  }

  /** Told also what the actor emits while it starts. It ends when the child is removed. */
  on(type: string, handler: Hearer): Subscription {
    const refs = this.#refs;
    let isWanted = true;
    const hearer = refs.hearer(type, (event) => {
      if (isWanted) handler(event);
    });
    const unlisten = refs.listen(this.id, hearer);
    const unwatch = this.#watch(undefined, (child) => {
      // `restartChild` may start it again.
      if (this.#port.childAt(this.id)) return;
      unlisten();
      unwatch();
      if (child) refs.lastHearers.set(child, [...(refs.lastHearers.get(child) ?? []), hearer]);
    });
    return {
      unsubscribe: () => {
        isWanted = false;
        unlisten();
        unwatch();
      },
    };
  }

  /**
   * A start and a restart show as the first snapshot of the incarnation. `complete` and `error` tell of an
   * end after which the child is not started again.
   */
  subscribe(to: Observer<Snapshot<unknown>> | Next, error?: OnError, complete?: () => void) {
    const observer = typeof to === 'function' ? { next: to, error, complete } : to;
    const notify = this.#refs.asFromHere<[Snapshot<unknown>]>((now) => observer.next?.(now));
    const next: Next = (snapshot) => {
      this.#early?.delete(notify);
      notify((this.#last = snapshot));
    };
    let followed: AnyActorRef | undefined;
    let subscription: Subscription | undefined;
    /** Whether there is an incarnation that was not followed yet. */
    const follow = (): boolean => {
      const actor = this.#actor;
      if (!actor || actor === followed) return false;
      followed = actor;
      subscription?.unsubscribe();
      // What an incarnation dies of is its supervisor's; without a listener XState would throw it.
      subscription = actor.subscribe({ next, error: () => {} });
      return true;
    };
    const unsubscribe = (): void => {
      this.#early?.delete(notify);
      unwatch();
      subscription?.unsubscribe();
    };
    const end = this.#refs.asFromHere(() => {
      unsubscribe();
      const last = this.getSnapshot();
      if (last.status === 'error') observer.error?.(last.error);
      else observer.complete?.();
    });
    const unwatch = this.#watch(() => {
      if (follow()) next(this.getSnapshot());
    }, end);
    this.#early?.add(notify);
    follow();
    const final = this.#final;
    const isKnown = final && (final === this.#last || this.#port.childAt(this.id));
    if (isKnown || this.#port.hasEnded()) end();
    return { unsubscribe };
  }

  select(selector: never, equality?: never): unknown {
    return Actor.prototype.select.call(this as never, selector, equality);
  }

  toJSON(): unknown {
    return Actor.prototype.toJSON.call(this as never);
  }

  /** Under XState's own key. */
  [observable](): this {
    return this;
  }

  /** Tells of each incarnation, and of an end after which none follows. Returns how to stop. */
  #watch(onUp: (() => void) | undefined, onEnd: (child: Child | undefined) => void): () => void {
    const port = this.#port;
    const { queue, watchers } = port.root().scope;
    const unwatch: (() => void)[] = [];
    let child: Child | undefined;
    const run = (): number => {
      if (unwatch.length > 0 && (this.#final || port.hasEnded())) onEnd(child);
      return 1;
    };
    // A child also ends with each supervisor above it, and may be missing when that is back.
    for (let path = this.id; path !== ''; path = parentOf(path))
      unwatch.push(
        watchers.add(path, ({ type }) => {
          child = port.childAt(this.id) ?? child;
          if (type === 'up' && path === this.id) onUp?.();
          else if (port.hasEnded()) run();
          // By then the supervisor has decided.
          else queue.post({ run });
        }),
      );
    // A `startChild` right after this call goes first: the caller then means the new child, not the old result.
    if (this.#final) queue.post({ run: () => (queue.post({ run }), 1) });
    return () => {
      for (const stop of unwatch.splice(0)) stop();
    };
  }
}
