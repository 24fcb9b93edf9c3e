/**
 * The tree's proxy for one incarnation of a child in a thread. It is an XState actor that forwards
 * each event and mirrors the snapshots that come back, so paths, readiness, reports, watchers and
 * dead letters work as for any other child. Stopping it terminates the thread.
 */
import {
  matchesState,
  type ActorLogic,
  type AnyActorRef,
  type AnyActorScope,
  type EventObject,
  type Snapshot,
  type StateValue,
} from 'xstate';
import type { Child } from '../child.ts';
import { isStopCommand } from '../delivery/commands.ts';
import type { Cell } from '../delivery/cell.ts';
import { Fifo } from '../delivery/fifo.ts';
import { isLenient, onMisfitOf } from '../durable/resume-options.ts';
import { supervisorError } from '../errors.ts';
import type { ThreadFact, ThreadLink, ThreadSnapshot } from '../ports.ts';
import { STOP_SIGNAL } from '../xstate/shape.ts';
import { assertClonable, type ThreadPlace } from './thread-logic.ts';
import { shownByThread, withShown } from './shown.ts';

/** The maximum number of events queued for a thread. Further events become dead letters. */
const THREAD_BACKLOG_MAX = 10_000;

/**
 * Wraps a message from the thread as an event for its proxy. The class is private, so it cannot be
 * forged.
 */
class ThreadEvent implements EventObject {
  readonly type = 'xstate.thread';
  readonly fact: ThreadFact;
  constructor(fact: ThreadFact) {
    this.fact = fact;
  }
}

/** Whether the event is an internal message from a thread to its proxy. */
export const isThreadEvent = (event: EventObject): boolean => event instanceof ThreadEvent;

export class ThreadActor {
  readonly logic: ActorLogic<Snapshot<unknown>, EventObject>;
  readonly #child: Child;
  readonly #place: ThreadPlace;
  readonly #incarnation: number;
  #input: unknown;
  #snapshot: Snapshot<unknown> | undefined;
  #link: ThreadLink | undefined;
  /**
   * The events passed to the thread, starting with the first that its actor has not begun to
   * handle.
   */
  readonly #posted = new Fifo<EventObject>();
  #postedCount = 0;
  #startedCount = 0;
  #batch: EventObject[] = [];

  constructor(child: Child, place: ThreadPlace) {
    this.#child = child;
    this.#place = place;
    this.#incarnation = child.incarnation;
    this.logic = {
      getInitialSnapshot: (_scope, input) => {
        this.#input = input;
        return NO_SNAPSHOT_YET;
      },
      restoreSnapshot: (snapshot) => {
        this.#snapshot = snapshot;
        return NO_SNAPSHOT_YET;
      },
      getPersistedSnapshot: (mirror) => (mirror as Mirror)[PERSISTED] ?? mirror,
      start: (_snapshot, { self }) => this.#open(self),
      transition: (snapshot, event, scope) => this.#receive(snapshot, event, scope),
    };
  }

  /** The number of events passed to the thread that it has not begun to handle. */
  get backlog(): number {
    this.#trim();
    return this.#postedCount - this.#startedCount;
  }

  /** Removes and returns the events that the thread never began to handle, oldest first. */
  takeUnhandled(): EventObject[] {
    this.#trim();
    const unhandled: EventObject[] = [];
    for (let event = this.#posted.shift(); event; event = this.#posted.shift())
      unhandled.push(event);
    return unhandled;
  }

  #open(self: AnyActorRef): void {
    const { path, supervisor, durable } = this.#child;
    const { threads } = supervisor.scope;
    if (!threads)
      throw supervisorError(
        'MESH_ERR_SUPERVISOR_THREADS_MISSING',
        `Cannot start ${path} in a thread: this tree was created without thread support.`,
        { details: { path } },
      );
    assertClonable('The input for', path, this.#input);
    const order = {
      path,
      incarnation: this.#incarnation,
      place: this.#place,
      input: this.#input,
      snapshot: this.#snapshot,
      onMisfit: durable?.isResumed ? onMisfitOf(durable.options) : undefined,
      isLenient: durable && isLenient(durable.options),
    };
    this.#link = threads.open(order, (fact) => this.#onMessage(fact, self));
  }

  /**
   * Posts actor updates through the run queue. The proxy is their sender, so they are discarded
   * when it exits.
   */
  #onMessage(fact: ThreadFact, self: AnyActorRef): void {
    const { scope } = this.#child.supervisor;
    const cell = this.#cellOf(self);
    switch (fact.type) {
      case 'mail.sent':
        scope.sendToPath(fact.path, fact.event, self);
        return;
      case 'mail.lost':
        scope.addDeadLetter(fact.path, fact.event, fact.reason ?? 'ended');
        return;
      case 'error.stray':
        scope.reportStrayError(fact.path, this.#incarnation, fact.error);
        return;
      case 'line.logged':
        scope.logger?.(fact.line);
        return;
      default:
        cell?.post(self, new ThreadEvent(fact));
    }
  }

  /** Returns the cell only while it belongs to this incarnation. */
  #cellOf(self: AnyActorRef): Cell | undefined {
    const { cell } = this.#child;
    return cell?.actor === self ? cell : undefined;
  }

  #receive(mirror: Snapshot<unknown>, event: EventObject, scope: AnyActorScope): Snapshot<unknown> {
    if (event instanceof ThreadEvent) return this.#apply(mirror, event.fact, scope);
    if (event.type === STOP_SIGNAL.type) this.#link?.end();
    else if (isStopCommand(event)) {
      this.#flush();
      this.#link?.stop();
    } else this.#pass(event);
    return mirror;
  }

  #apply(mirror: Snapshot<unknown>, fact: ThreadFact, scope: AnyActorScope): Snapshot<unknown> {
    if (fact.type === 'thread.seen') return mirrorOf(fact.snapshot, mirror);
    if (fact.type === 'event.emitted') scope.emit(fact.event);
    if (fact.type !== 'thread.ended') return mirror;
    this.#link?.end();
    const { reason } = fact;
    const last = fact.snapshot ? mirrorOf(fact.snapshot, mirror) : mirror;
    if (reason.type === 'error')
      return { ...last, status: 'error', error: reason.cause } as Snapshot<unknown>;
    const output = reason.type === 'normal' ? reason.output : undefined;
    return { ...last, status: 'done', output } as Snapshot<unknown>;
  }

  #pass(event: EventObject): void {
    if (this.backlog >= THREAD_BACKLOG_MAX) {
      this.#child.supervisor.scope.addDeadLetter(this.#child.path, event, 'mailbox_full');
      return;
    }
    this.#posted.push(event);
    this.#postedCount++;
    this.#batch.push(event);
    if (this.#batch.length > 1) return;
    this.#child.supervisor.scope.queue.post({ run: () => (this.#flush(), 1) });
  }

  #flush(): void {
    const events = this.#batch;
    if (events.length === 0) return;
    this.#batch = [];
    this.#link?.post(events);
  }

  /** Drops the events that the thread has begun to handle. */
  #trim(): void {
    const begun = this.#link?.begun ?? 0;
    for (; this.#startedCount < begun; this.#startedCount++) this.#posted.shift();
  }
}

const PERSISTED = Symbol('persisted');

/** The snapshot methods that work without the machine. */
const SNAPSHOT_METHODS = {
  matches(this: { readonly value: StateValue }, partial: StateValue): boolean {
    return matchesState(partial, this.value);
  },
  hasTag(this: { readonly tags: ReadonlySet<string> }, tag: string): boolean {
    return this.tags.has(tag);
  },
};

/** A queryable copy of the snapshot of an actor in a thread. */
type Mirror = Snapshot<unknown> & { readonly [PERSISTED]?: Snapshot<unknown> };

/** The placeholder until the thread sends its first snapshot. */
export const NO_SNAPSHOT_YET: Snapshot<unknown> = Object.freeze({
  status: 'active',
  output: undefined,
  error: undefined,
});

/** Builds the mirror of a thread's snapshot. `before` is the mirror that it replaces. */
function mirrorOf(
  { persisted, tags, shown }: ThreadSnapshot,
  before: Snapshot<unknown>,
): Snapshot<unknown> {
  const copy = { ...NO_SNAPSHOT_YET, ...persisted };
  const mirror = tags ? { ...SNAPSHOT_METHODS, ...copy, tags: new Set(tags) } : copy;
  // Non-enumerable, so that printing or comparing a snapshot does not show its data twice.
  Object.defineProperty(mirror, PERSISTED, { value: persisted });
  return withShown(mirror, { ...shownByThread(before), ...shown });
}
