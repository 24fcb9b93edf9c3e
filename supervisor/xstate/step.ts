/**
 * A step is one event and the complete reaction of an actor's machines. The run queue schedules
 * actors, and a step delivers between one actor's machines in XState's order: an idle machine handles
 * an event at once, and a busy one handles it next, before any input.
 *
 * A durable actor undoes a whole turn if it crashes, but keeps an event that threw in a turn of its
 * own. Its machines therefore leave their queued events until the open turn ends. If the turn goes on
 * to do something that those events must precede, `catchUp` runs them within it.
 *
 * A step has two limits. A slow loop is suspended, so that other actors and the event loop run, and
 * continues in the same order. An exchange beyond the budget of events yields to the actor's inputs.
 */
import type { AnyActorRef, EventObject } from 'xstate';
import type { Clock } from '../../machines/kernel/clock.ts';
import {
  Placeholder,
  type Cell,
  type Deliver,
  type Delivery,
  type QueuedEvent,
} from '../delivery/cell.ts';
import { SLICE_EVENTS_MAX, SLICE_MS, type RunQueue } from '../delivery/run-queue.ts';
import { invariants } from '../invariants.ts';
import type { Logger } from '../ports.ts';
import { isRunning } from './child-errors.ts';
import { descendantsOf } from './child-machines.ts';
import {
  NOT_STARTED,
  RUNNING,
  STOPPED,
  internals,
  runsMachine,
  type ActorInternals,
} from './shape.ts';

/** Deeper deliveries are queued, before they overflow the stack. */
const DEPTH_MAX = 64;
/** A slow step with fewer events is not reported as a loop, because a busy computer can make any step slow. */
const LOOP_EVENTS_MIN = 8;

/** An event, or a function that starts the machine. */
type Input = Delivery | (() => unknown);

/** Delivers the steps of one tree's actors. */
export class Step {
  /** The supervised actor whose step is running. Undefined between steps. */
  top: Cell | undefined = undefined;
  /** The number of events in the running step, or else in the last one. */
  size = 1;
  #budget = 0;
  #depth = 0;
  /** The busy machines that the running code has yet to finish, in XState's order. */
  #unfinished: Cell[] | undefined = undefined;
  /** When the step first looked at the clock. */
  #timedFromMs: number | undefined = undefined;
  /** The suspended machines of each actor, in XState's order. */
  readonly #suspended = new WeakMap<Cell, Cell[]>();
  /** The size of a suspended step, by the event with which it continues. */
  readonly #sizes = new WeakMap<object, number>();
  /** The machines whose loops have been reported, by their root node, which a plan shares. */
  readonly #reported = new WeakSet<object>();
  readonly #logger: Logger | undefined;
  readonly #clock: Clock;
  readonly #queue: RunQueue;
  readonly #handle: Deliver;

  /** `handle` gives one event to a machine. */
  constructor(clock: Clock, queue: RunQueue, handle: Deliver, logger?: Logger) {
    this.#logger = logger;
    this.#clock = clock;
    this.#queue = queue;
    this.#handle = handle;
  }

  readonly #run: Deliver = (cell, entry) => this.run(cell, entry);

  /** Like `run`, in the context of the event's sender, and with errors attributed to the machine. */
  readonly deliverAs: Deliver = (cell, entry) => this.#callAs(cell, this.#run, entry);

  #callAs(cell: Cell, deliver: Deliver, entry: Delivery): void {
    const scope = entry.context?.scope;
    if (scope) scope.runInAsyncScope(this.#queue.runAs, this.#queue, cell, deliver, cell, entry);
    else this.#queue.runAs(cell, deliver, cell, entry);
  }

  /** Passes an event between the machines of one actor. */
  pass(cell: Cell, source: ActorInternals | undefined, event: EventObject): void {
    const actor = internals(cell.actor);
    const entry = { source: source as AnyActorRef | undefined, event };
    const isStarted = actor._processingStatus !== NOT_STARTED;
    const mustQueue = isStarted ? cell.activity === 'busy' : runsMachine(actor.logic);

    // XState may stop a child right after its parent's event, so that event never waits for a lane.
    if (!mustQueue && (actor._parent === source || !isStarted)) {
      if (cell.hasInner) this.#deliverQueued(cell);
      if (actor._processingStatus !== STOPPED) this.run(cell, entry);
      return;
    }

    const isIdle = !mustQueue && cell.activity === 'idle' && !cell.hasInner;
    if (isIdle && this.#mayContinue(cell)) return this.deliverAs(cell, entry);

    const queued = cell.postInner(entry.source, event);
    cell.durability?.undo.posted(cell, queued);
    if (cell.activity === 'suspended') cell.schedule();
    if (!isIdle) return;
    cell.activity = 'busy';
    (this.#unfinished ??= []).push(cell);
  }

  /** Delivers the events that an earlier step has left, but not those that they cause, which may never end. */
  #deliverQueued(cell: Cell): void {
    const left = new Set(cell.unread().filter(({ isInner }) => isInner));
    while (isRunning(cell)) {
      const entry = cell.remove((queued) => left.has(queued));
      if (!entry) return;
      cell.durability?.undo.taken(cell, entry);
      this.deliverAs(cell, entry);
    }
  }

  #mayContinue({ durability }: Cell): boolean {
    return this.#depth < DEPTH_MAX && (durability === undefined || !durability.isInTurn);
  }

  /** Lets a machine take an input now, and then its queued events. This begins a step, unless its actor is in one. */
  run(cell: Cell, input: Input): void {
    const top = cell.parent === undefined ? cell : cell.top;
    if (top === this.top) return this.#continue(cell, input);

    const steps = top.durability?.steps;
    steps?.begin(cell, typeof input === 'function' ? undefined : input);
    if (this.top === undefined) this.#begin(top, cell, input);
    else this.#interrupt(top, cell, input);
    steps?.end();
  }

  /** This is the hot path. */
  #begin(top: Cell, cell: Cell, input: Input): void {
    const isStart = typeof input === 'function';
    this.top = top;
    this.size = 1;
    this.#budget = SLICE_EVENTS_MAX;
    this.#timedFromMs = undefined;
    cell.activity = 'busy';
    try {
      top.durability?.beginStep(cell, isStart ? undefined : input);
      if (isStart) input();
      else this.#handle(cell, input);
    } finally {
      if (this.#unfinished === undefined && !cell.hasInner) cell.activity = 'idle';
      else this.#end(cell, input);
      this.top = undefined;
      if (invariants.isOn) checkEnd(top);
    }
  }

  #end(cell: Cell, input: Input): void {
    (this.#unfinished ??= []).push(cell);
    this.size += this.#sizes.get(input) ?? 0;
    // What follows the start is not part of it, and must not make it fail.
    if (typeof input !== 'function') this.#finish(cell);
    if (this.#unfinished === undefined) return;

    const cells = this.#take();
    if (cells[0]?.oldest) this.#sizes.set(cells[0].oldest, this.size);
    this.suspend(cell.top, cells);
    if (this.size >= LOOP_EVENTS_MIN) this.#warnOfWaiting(cells);
  }

  /** The loop keeps XState's order, so an input that is meant to end it comes too late. */
  #warnOfWaiting(cells: readonly Cell[]): void {
    const [looping] = cells;
    if (!looping?.oldest) return;
    const { logic } = internals(looping.actor);
    const machine = runsMachine(logic) ? logic.root : logic;
    if (this.#reported.has(machine)) return;

    const waiting = [...cells, looping.top]
      .flatMap((cell) => [...cell.unread()])
      .find(({ isInner, event }) => !isInner && !(event instanceof Placeholder));
    if (!waiting) return;

    this.#reported.add(machine);
    const next = looping.oldest.event.type;
    this.#logger?.({
      level: 'warn',
      message:
        `The event ${waiting.event.type} waits while ${looping.path} keeps sending ${next} to itself, because a machine's own events come first, as in XState. ` +
        `To let other events in between, use \`raise({ type: '${next}' }, { delay: 0 })\`.`,
    });
  }

  /** Leaves the inner events of these machines to their lanes, which take them in this order. */
  suspend(top: Cell, cells: readonly Cell[]): void {
    for (const cell of new Set([...cells, top])) {
      // A machine that has yet to start gets its events when it does.
      const isStarted = internals(cell.actor)?._processingStatus !== NOT_STARTED;
      cell.activity = isStarted ? 'suspended' : 'idle';
      if (isStarted) cell.schedule();
    }
    this.#suspended.set(top, [...cells, ...(this.#suspended.get(top) ?? [])].filter(isWaiting));
  }

  /** Whether another machine of a suspended step comes before this one. */
  mustWait(cell: Cell): boolean {
    const first = this.#suspended.get(cell.top)?.find(isWaiting);
    if (!first) this.#suspended.delete(cell.top);
    return first !== undefined && first !== cell;
  }

  #continue(cell: Cell, input: Input): void {
    const older = this.#unfinished;
    const wasBusy = cell.activity === 'busy';
    cell.activity = 'busy';
    this.#unfinished = undefined;
    this.#depth++;
    this.size++;
    try {
      if (typeof input === 'function') input();
      else this.#handle(cell, input);
    } finally {
      this.#depth--;
      if (!wasBusy) this.#leave(cell);
      if (this.#unfinished !== undefined && this.#mayContinue(cell)) this.#finish(cell);
      if (older !== undefined) this.#unfinished = [...this.#take(), ...older];
    }
  }

  #leave(cell: Cell): void {
    if (cell.hasInner || this.#unfinished !== undefined) (this.#unfinished ??= []).push(cell);
    else cell.activity = 'idle';
  }

  /** Runs a step of another actor, such as one that an action starts. */
  #interrupt(top: Cell, cell: Cell, input: Input): void {
    const outer = [this.top, this.size, this.#budget, this.#unfinished] as const;
    this.#unfinished = undefined;
    try {
      this.#begin(top, cell, input);
    } finally {
      [this.top, this.size, this.#budget, this.#unfinished] = outer;
    }
  }

  #take(): Cell[] {
    const cells = this.#unfinished ?? [];
    this.#unfinished = undefined;
    return cells;
  }

  /** Call this before a machine sends an event, sets a timer, or starts or stops a child. */
  catchUp(): void {
    if (this.#unfinished !== undefined && this.#depth < DEPTH_MAX) this.#finish(undefined);
  }

  /** `current` is the machine to which errors are already attributed. Without one, the step cannot be suspended. */
  #finish(current: Cell | undefined): void {
    const stack = this.#take().toReversed();
    for (let cell = stack.at(-1); cell !== undefined; cell = stack.at(-1)) {
      if (!this.#canHandleNext(cell)) {
        stack.pop();
        cell.activity = 'idle';
        if (cell.hasInner && internals(cell.actor)._processingStatus !== NOT_STARTED)
          cell.schedule();
        continue;
      }
      if (current !== undefined && this.size > 2 && this.#isSlowLoop(cell)) {
        this.#unfinished = stack.toReversed();
        return;
      }

      const entry = cell.take() as QueuedEvent;
      cell.durability?.undo.taken(cell, entry);
      this.size++;
      this.#depth++;
      if (cell === current && entry.context === this.#queue.senderContext())
        this.#handle(cell, entry);
      else this.#callAs(cell, this.#handle, entry);
      this.#depth--;
      if (this.#unfinished !== undefined) stack.push(...this.#take().toReversed());
    }
  }

  #canHandleNext(cell: Cell): boolean {
    const top = this.top as Cell;
    if (cell.oldest?.isInner !== true || top.exit !== undefined) return false;
    if (internals(cell.actor)._processingStatus !== RUNNING) return false;

    // Each child may get one event and answer it, however many children there are.
    if (this.size >= this.#budget && this.#budget === SLICE_EVENTS_MAX)
      this.#budget += 1 + 2 * descendantsOf(top).length;
    if (this.size < this.#budget) return true;

    // The exchange may be endless.
    cell.yieldToInputs();
    return false;
  }

  /** A commit can come while a step is suspended, so an exchange between machines always finishes. */
  #isSlowLoop({ oldest, actor }: Cell): boolean {
    if (oldest?.source !== undefined && oldest.source !== actor) return false;
    const nowMs = this.#clock.monotonicNow();
    return nowMs - (this.#timedFromMs ??= nowMs) >= SLICE_MS;
  }
}

const isWaiting = (cell: Cell): boolean =>
  cell.activity === 'suspended' && cell.hasInner && isRunning(cell);

function checkEnd(top: Cell): void {
  for (const cell of [top, ...descendantsOf(top)]) {
    const kinds = cell.hasInner ? Array.from(cell.unread(), ({ isInner }) => Number(isInner)) : [];
    invariants.check(!/10+1/.test(kinds.join('')), 'An input is between inner events.', cell.path);
    invariants.check(cell.activity !== 'busy', 'A machine is busy after its step.', cell.path);
    invariants.check(
      !cell.hasInner || !isRunning(cell) || cell.isScheduled,
      'A machine has an inner event that nothing will deliver.',
      cell.path,
    );
  }
}
