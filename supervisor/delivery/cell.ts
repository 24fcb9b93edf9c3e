/**
 * One incarnation of an actor: its mail, its timers and what it owns. A restart makes a new cell, so
 * nothing that was meant for a dead incarnation can reach its successor.
 */
import type { AnyActorRef, EventObject } from 'xstate';
import type { TimerId } from '../../machines/kernel/clock.ts';
import type { ExitReason } from '../exit-reason.ts';
import type { AsyncScope } from '../ports.ts';
import type { Lane, LaneScope, SenderContext } from './run-queue.ts';

/** A letter that waits. */
export interface Letter {
  readonly source: AnyActorRef | undefined;
  readonly event: EventObject;
  /** Id of the timer of the actor's own that sent it. */
  readonly timer: string | undefined;
  readonly context: SenderContext | undefined;
  next: Letter | undefined;
}

/** A delayed event. */
export interface Timer {
  /** Undefined once it is due; see `CellDurability.deferTimer`. */
  handle: TimerId;
  readonly dueAtMs: number;
  readonly event: EventObject;
  /** Sends the event, unless the timer has been cancelled. */
  readonly fire: () => void;
}

/** Whoever supervises a cell: gets its end, once. */
export interface CellOwner {
  readonly path: string;
  /** Its present incarnation; the host sets it before the actor runs, which may send to its own path. */
  cell?: Cell | undefined;
  /** Set while the cell's actor only stands for one in a thread. */
  readonly placed?: object | undefined;
  /** The cell ended by itself; called from the run queue, never on the actor's stack. */
  cellEnded(cell: Cell, reason: ExitReason): void;
  /** Set if the cell's mailbox is bounded; mail of other actors then goes through `receive`. */
  readonly mailbox?: object | undefined;
  receive?(event: EventObject, source: AnyActorRef | undefined): void;
}

/** How a cell hands a letter to its actor; the adapter's side. */
export interface CellHost {
  turn(cell: Cell, quantum: number): number;
  schedule(cell: Cell): void;
  senderContext(): SenderContext | undefined;
  /** The caller's asynchronous context, to run something in later. */
  capture(): AsyncScope | undefined;
  /** The actor emits an event to whoever listens. */
  emitted(cell: Cell, event: EventObject): void;
  /** Sends to whoever has the path in this host's tree. */
  mail(path: string, event: EventObject): void;
}

/** What a durable actor's cells tell, and whom they hand their effects; see `durable/`. */
export interface CellDurability {
  /** Effects wait for the commit of the turn that asked for them. */
  readonly holdsEffects: boolean;
  hold(cell: Cell, run: () => void): void;
  /** An event leaves the actor's family: it goes with the commit, or `pass` sends it. */
  send(cell: Cell, path: string | undefined, event: EventObject, pass: () => void): void;
  /** A letter is to be handled: `deliver` does it, unless there is a reason not to. */
  handle(cell: Cell, source: Cell | undefined, event: EventObject, deliver: () => void): void;
  /** The actor is failing; its timers and what it owns are still there. */
  crashing(cell: Cell): void;
  /** A timer is due. Returns true if it is to be fired later, after the stored mail that is older. */
  deferTimer(timer: Timer): boolean;
  /** Something changed outside of a turn. */
  changed(): void;
  readonly deadlines: {
    set(
      cell: Cell,
      id: string | undefined,
      delayMs: number,
      event: EventObject,
      target: unknown,
    ): void;
    clear(cell: Cell, id: string): void;
    clearAll(cell: Cell): void;
  };
}

/** See the head of this file. */
export class Cell implements Lane {
  readonly host: CellHost;
  /** The supervised child; a machine's own child has the cell of its machine as `keeper`. */
  readonly owner: CellOwner | undefined;
  readonly keeper: Cell | undefined;
  readonly incarnation: number;
  /** Set as soon as the actor exists. */
  actor: AnyActorRef | undefined;
  /** Set once, when it has ended. */
  exit: ExitReason | undefined;
  /** Actors that this one's machine spawned or invoked and that have not ended. */
  owned: Set<AnyActorRef> | undefined;
  timers: Map<string, Timer> | undefined;
  /** Of a durable actor, and of all that its machine owns. */
  durability: CellDurability | undefined;
  scope: LaneScope | undefined;
  /** Letters that wait. */
  size = 0;
  #head: Letter | undefined;
  #tail: Letter | undefined;
  #isQueued = false;
  /** Letters among them that came from timers; next to always none. */
  #timed = 0;

  constructor(
    host: CellHost,
    owner: CellOwner | undefined,
    keeper: Cell | undefined,
    incarnation: number,
  ) {
    this.host = host;
    this.owner = owner;
    this.keeper = keeper;
    this.incarnation = incarnation;
    this.actor = undefined;
    this.exit = undefined;
    this.owned = undefined;
    this.timers = undefined;
    this.durability = keeper?.durability;
    this.scope = undefined;
  }

  /** Where it is in the tree; a machine's own children follow their machine. */
  get path(): string {
    if (this.owner) return this.owner.path;
    return `${this.keeper?.path ?? ''}/${this.actor?.id ?? ''}`;
  }

  /** The cell of the supervised child that it is a part of. */
  get top(): Cell {
    return this.keeper ? this.keeper.top : this;
  }

  get hasMail(): boolean {
    // The mail of one that has ended waits for its supervisor, which may wait for a commit.
    this.#isQueued = this.#head !== undefined && this.exit === undefined;
    return this.#isQueued;
  }

  get nextContext(): SenderContext | undefined {
    return this.#head?.context;
  }

  post(source: AnyActorRef | undefined, event: EventObject, timer?: string): void {
    const letter: Letter = {
      source,
      event,
      timer,
      context: this.host.senderContext(),
      next: undefined,
    };
    if (timer !== undefined) this.#timed++;
    this.size++;
    if (this.#tail) this.#tail.next = letter;
    else this.#head = letter;
    this.#tail = letter;
    if (this.#isQueued) return;
    this.#isQueued = true;
    this.host.schedule(this);
  }

  /** Takes the oldest letter. */
  take(): Letter | undefined {
    const letter = this.#head;
    if (!letter) return undefined;
    if (letter.timer !== undefined) this.#timed--;
    this.size--;
    this.#head = letter.next;
    if (!this.#head) this.#tail = undefined;
    return letter;
  }

  /** Takes out the oldest letter for which `mayGo` holds. */
  remove(mayGo: (letter: Letter) => boolean): Letter | undefined {
    let before: Letter | undefined;
    for (let letter = this.#head; letter; before = letter, letter = letter.next) {
      if (!mayGo(letter)) continue;
      if (!before) return this.take();
      if (letter.timer !== undefined) this.#timed--;
      this.size--;
      before.next = letter.next;
      if (this.#tail === letter) this.#tail = before;
      return letter;
    }
    return undefined;
  }

  /** Takes back what a timer has sent and nobody has read: the actor cancelled it in the meantime. */
  withdraw(timer: string): void {
    if (this.#timed > 0) this.remove((letter) => letter.timer === timer);
  }

  /** The letters that wait, oldest first. */
  *unread(): Generator<Letter> {
    for (let letter = this.#head; letter; letter = letter.next) yield letter;
  }

  turn(quantum: number): number {
    return this.host.turn(this, quantum);
  }
}
