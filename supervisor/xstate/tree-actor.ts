/** Presents a tree's child as an XState `Actor` that spans all of its incarnations. */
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
import { guarded, listenerFailed } from '../callbacks.ts';
import type { Child } from '../child.ts';
import type { Cell } from '../delivery/cell.ts';
import { Fifo } from '../delivery/fifo.ts';
import type { AsyncAttribution } from '../ports.ts';
import type { Supervisor } from '../supervisor.ts';
import type { Tree } from '../tree.types.ts';
import { PathRef, isMachine } from './shape.ts';

/** The parts of the tree that refs use. */
interface RefsPort {
  readonly tree: Tree;
  root(): Supervisor;
  childAt(this: void, path: string): Child | undefined;
  hasEnded(): boolean;
  bind: AsyncAttribution['bind'];
}

/**
 * This many results of removed children are kept regardless of age, for refs that are created
 * later.
 */
export const RESULTS_MIN = 100;
/** The limit for results younger than `RESULT_MS`. It is needed because outputs can be large. */
export const RESULTS_MAX = 10_000;
export const RESULT_MS = 10_000;

/**
 * State shared by all refs for one path: the last snapshot of the child that was removed from it.
 */
interface PathState {
  last: Snapshot<unknown> | undefined;
}

interface Result {
  readonly path: string;
  readonly last: Snapshot<unknown>;
  readonly atMs: number;
}

/** The snapshot for a child that never existed. */
export const ABSENT: Snapshot<unknown> = { status: 'stopped', output: undefined, error: undefined };

const observable = (Symbol as { observable?: symbol }).observable ?? '@@observable';

type Next = (snapshot: Snapshot<unknown>) => void;
type OnError = (error: unknown) => void;
type EmitListener = (emitted: EventObject) => void;

/** Creates a tree's refs, and keeps the data they need after a child is removed. */
export class Refs {
  readonly port: RefsPort;
  /**
   * The listeners of removed children. Events that a durable child emits in its last step arrive
   * after its exit.
   */
  readonly lastListeners = new WeakMap<object, EmitListener[]>();
  readonly #listeners = new Map<string, Set<EmitListener>>();
  /** An entry lives as long as any ref for its path. */
  readonly #states = new Map<string, WeakRef<PathState>>();
  readonly #collected = new FinalizationRegistry<string>((path) => {
    if (!this.#states.get(path)?.deref()) this.#states.delete(path);
  });
  readonly #results = new Map<string, Result>();
  #oldest: Result | undefined;
  readonly #newer = new Fifo<Result>();

  constructor(port: RefsPort) {
    this.port = port;
  }

  /** The child does not have to exist. */
  create(path: string): AnyActor {
    let state = this.#states.get(path)?.deref();
    if (!state) {
      state = { last: this.#results.get(path)?.last };
      this.#states.set(path, new WeakRef(state));
      this.#collected.register(state, path);
    }
    return new TreeActor(path, state, this) as unknown as AnyActor;
  }

  /** Called when a supervisor removes a child. */
  removed(child: Child): void {
    const last = child.finished ?? child.aborted;
    const hasResult = last && (last === child.finished || last.status === 'error');
    if (!hasResult && this.#states.size + this.#results.size === 0) return;
    const { path } = child;
    const state = this.#states.get(path)?.deref();
    if (state) state.last = last;
    if (hasResult) this.#retain({ path, last, atMs: child.supervisor.scope.clock.monotonicNow() });
    else this.#results.delete(path);
  }

  #retain(result: Result): void {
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

  /** Whether nothing is running at the path and no supervisor will start anything there. */
  hasExitedPermanently(path: string): boolean {
    const { port } = this;
    if (port.hasEnded()) return true;
    const child = port.childAt(path);
    if (!path.includes('/') || (child && child.status !== 'stopped')) return false;
    const parentPath = parentOf(path);
    const supervisor =
      parentPath === port.tree.path ? port.root() : port.childAt(parentPath)?.nested;
    if (!supervisor) return this.hasExitedPermanently(parentPath);
    return supervisor.status !== 'starting' && !supervisor.isEnding;
  }

  /**
   * Wraps a listener so that its errors are logged, and are not attributed to the actor. Without a
   * logger, they are thrown globally as in XState, so that they are not lost.
   */
  guardListener<Args extends unknown[]>(
    listener: (...args: Args) => unknown,
  ): (...args: Args) => void {
    const { logger } = this.port.root().scope;
    return this.port.bind(guarded(listener, logger ? listenerFailed(logger) : throwGlobally));
  }

  /** Like XState's `select`, which would ignore the promise that a subscriber returns. */
  select(ref: object, selector: never, equality?: never): unknown {
    const selected = Actor.prototype.select.call(ref as never, selector, equality);
    const subscribe = (to: Observer<unknown> | ((value: unknown) => void)): Subscription =>
      selected.subscribe(
        this.guardListener((value) => (typeof to === 'function' ? to(value) : to.next?.(value))),
      );
    return { ...selected, subscribe };
  }

  /** Filters events by type. `*` matches all types. */
  listenerFor(type: string, listener: EmitListener): EmitListener {
    const notify = this.guardListener(listener);
    return (event) => {
      if (type === '*' || type === event.type) notify(event);
    };
  }

  /** Returns an unsubscribe function. */
  listen(path: string, listener: EmitListener): () => void {
    const listeners = this.#listeners.get(path) ?? new Set();
    this.#listeners.set(path, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#listeners.delete(path);
    };
  }

  emitted(cell: Cell, event: EventObject): void {
    if (this.#listeners.size > 0)
      this.#listeners.get(cell.path)?.forEach((listener) => listener(event));
    if (cell.exit && cell.owner)
      this.lastListeners.get(cell.owner)?.forEach((listener) => listener(event));
  }
}

const throwGlobally = (error: unknown): void =>
  queueMicrotask(() => {
    throw error;
  });

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));

class TreeActor extends PathRef {
  readonly #refs: Refs;
  readonly #port: RefsPort;
  readonly #state: PathState;
  #last = ABSENT;
  /** Subscribers that have not received a snapshot yet. Tracked until `start` is called. */
  #early: Set<Next> | undefined = new Set();
  readonly ref = this;

  constructor(path: string, state: PathState, refs: Refs) {
    super(path, refs.port.root().scope.host);
    this.#refs = refs;
    this.#port = refs.port;
    this.#state = state;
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

  /**
   * The supervisor has already started the actor. As in XState, earlier subscribers receive the
   * first snapshot.
   */
  start(): this {
    const early = this.#early;
    this.#early = undefined;
    for (const notify of early ?? []) notify(this.getSnapshot());
    return this;
  }

  /** Behaves like `terminateChild`: the supervisor stops the child and does not restart it. */
  stop(): this {
    const { tree } = this.#port;
    const parentPath = parentOf(this.id);
    if (parentPath === '') void tree.stop();
    else void tree.terminateChild(parentPath, this.id.slice(parentPath.length + 1));
    const { queue } = this.#port.root().scope;
    // An actor that stops itself from an action handles no further events.
    queue.yieldTurn();
    queue.flush();
    return this;
  }

  /** Returns after the event has been handled, as in XState. */
  override send(event: EventObject): void {
    this.#port.tree.send(this.id, event);
    this.#port.root().scope.queue.flush();
  }

  /**
   * During a restart, returns the snapshot from before the crash. After a final exit, returns the
   * last snapshot.
   */
  getSnapshot(): Snapshot<unknown> {
    const { tree, childAt } = this.#port;
    return (this.#last =
      tree.snapshotOf(this.id) ?? this.#final ?? childAt(this.id)?.crashed ?? this.#last);
  }

  /** The last snapshot of a child that has exited and will not be restarted. */
  get #final(): Snapshot<unknown> | undefined {
    const child = this.#port.childAt(this.id);
    const last = child ? (child.finished ?? child.aborted ?? this.#last) : this.#state.last;
    return last && this.#refs.hasExitedPermanently(this.id) ? last : undefined;
  }

  getPersistedSnapshot(): Snapshot<unknown> {
    const actor = this.#actor;
    if (actor) return actor.getPersistedSnapshot();
    // A machine's last snapshot holds functions and actor refs, which cannot be stored.
    const last = this.getSnapshot();
    const { machine } = last as { machine?: unknown };
    return isMachine(machine) ? machine.getPersistedSnapshot(last as never) : last;
  }

  /**
   * Also receives events emitted while the actor starts. The subscription lasts until the child is
   * removed.
   */
  on(type: string, handler: EmitListener): Subscription {
    const refs = this.#refs;
    let isWanted = true;
    const listener = refs.listenerFor(type, (event) => (isWanted ? handler(event) : undefined));
    const unlisten = refs.listen(this.id, listener);

    const unwatch = this.#watch(undefined, (child) => {
      // `restartChild` may still restart the child.
      if (this.#port.childAt(this.id)) return;
      unlisten();
      unwatch();
      if (child)
        refs.lastListeners.set(child, [...(refs.lastListeners.get(child) ?? []), listener]);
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
   * Each start or restart delivers the new incarnation's first snapshot. `complete` and `error` are
   * called only if the child will not be restarted.
   */
  subscribe(to: Observer<Snapshot<unknown>> | Next, error?: OnError, complete?: () => void) {
    const observer = typeof to === 'function' ? { next: to, error, complete } : to;
    const notify = this.#refs.guardListener<[Snapshot<unknown>]>((now) => observer.next?.(now));
    const next: Next = (snapshot) => {
      this.#early?.delete(notify);
      notify((this.#last = snapshot));
    };

    let followed: AnyActorRef | undefined;
    let subscription: Subscription | undefined;
    /** Subscribes to the current incarnation. Returns false if there is no new one. */
    const follow = (): boolean => {
      const actor = this.#actor;
      if (!actor || actor === followed) return false;
      followed = actor;
      subscription?.unsubscribe();
      // The supervisor handles an incarnation's error. Without a listener, XState would throw it.
      subscription = actor.subscribe({ next, error: () => {} });
      return true;
    };

    const unsubscribe = (): void => {
      this.#early?.delete(notify);
      unwatch();
      subscription?.unsubscribe();
    };
    const end = this.#refs.guardListener(() => {
      // The last snapshots of a durable actor may be waiting for their commit.
      this.#port.root().scope.persistence?.commitNow(this.id);
      unsubscribe();
      const last = this.getSnapshot();
      return last.status === 'error' ? observer.error?.(last.error) : observer.complete?.();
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
    return this.#refs.select(this, selector, equality);
  }

  toJSON(): unknown {
    return Actor.prototype.toJSON.call(this as never);
  }

  /** Uses the same key as XState. */
  [observable](): this {
    return this;
  }

  /**
   * Calls `onUp` for each incarnation and `onEnd` after the final exit. Returns an unsubscribe
   * function.
   */
  #watch(onUp: (() => void) | undefined, onEnd: (child: Child | undefined) => void): () => void {
    const port = this.#port;
    const { queue, watchers } = port.root().scope;
    const unwatch: (() => void)[] = [];
    let child: Child | undefined;
    const run = (): number => {
      if (unwatch.length > 0 && (this.#final || port.hasEnded())) onEnd(child);
      return 1;
    };

    // A child also exits with any of its ancestors, and may be missing after that ancestor
    // restarts.
    for (let path = this.id; path !== ''; path = parentOf(path))
      unwatch.push(
        watchers.add(path, ({ type }) => {
          child = port.childAt(this.id) ?? child;
          if (type === 'up' && path === this.id) onUp?.();
          else if (port.hasEnded()) run();
          // By then the supervisor has decided whether to restart it.
          else queue.post({ run });
        }),
      );

    // Let a `startChild` right after this call run first, because the caller then wants the new
    // child, not the old result.
    if (this.#final) queue.post({ run: () => (queue.post({ run }), 1) });
    return () => {
      for (const stop of unwatch.splice(0)) stop();
    };
  }
}
