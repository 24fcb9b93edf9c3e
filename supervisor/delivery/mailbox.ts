/**
 * Delivers events to a child. An event is accepted, queued for the next incarnation, or dropped in
 * an observable way.
 */
import type { AnyActorRef, EventObject } from 'xstate';
import { recipientOf } from '../child-path.ts';
import type { Child } from '../child.ts';
import {
  isSupervisorSpec,
  type BoundedMailbox,
  type ChildSpec,
  type MailboxOnRestart,
  type Overflow,
} from '../child-spec.ts';
import { isInternal, isStopCommand } from './commands.ts';
import { supervisorError } from '../errors.ts';
import { assertClonable } from '../threads/thread-logic.ts';
import type { Cell, QueuedEvent } from './cell.ts';
import type { DeadLetterReason } from './dead-letters.ts';
import { Fifo } from './fifo.ts';
import { isOwn } from '../xstate/shape.ts';

/** The number of events queued for a restarting child, unless its mailbox sets a capacity. */
export const RESTART_QUEUE_MAX = 1000;

/** Statistics for a child's mailbox. */
export interface MailboxInfo {
  /** The number of queued events. */
  readonly waiting: number;
  /**
   * The maximum number of queued events, or undefined if there is no limit while the child runs.
   */
  readonly capacity: number | undefined;
  /** The number of events dropped because the mailbox was full, across all incarnations. */
  readonly dropped: number;
  /** The number of events rejected as dead letters because the mailbox was full. */
  readonly refused: number;
}

/**
 * The mailbox settings and counters of a child that configures them. They outlive its incarnations.
 */
export class Mailbox {
  readonly capacity: number;
  readonly overflow: Overflow;
  readonly onRestart: MailboxOnRestart;
  /** Whether events are queued until the child is ready. */
  readonly isStash: boolean;
  dropped = 0;
  refused = 0;

  constructor({ capacity, overflow, onRestart, whileStarting }: BoundedMailbox) {
    this.capacity = capacity ?? Infinity;
    this.overflow = overflow ?? 'refuse';
    this.onRestart = onRestart ?? 'keep';
    this.isStash = whileStarting === 'stash';
  }

  info(waiting: number): MailboxInfo {
    const { capacity, dropped, refused } = this;
    return { waiting, capacity: capacity === Infinity ? undefined : capacity, dropped, refused };
  }
}

/**
 * Returns the mailbox that a spec configures. Most specs have none, so nothing is stored or counted
 * for them.
 */
export const mailboxOf = ({ mailbox }: ChildSpec): Mailbox | undefined =>
  typeof mailbox === 'object' ? new Mailbox(mailbox) : undefined;

/**
 * Throws `MESH_ERR_SUPERVISOR_EVENT_INVALID` for a value that is not an event, or is an internal
 * XState event.
 */
export function assertEvent(path: string, event: unknown): void {
  const type: unknown = (event as { readonly type?: unknown } | null | undefined)?.type;
  if (typeof type === 'string' && !isInternal(type)) return;
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_EVENT_INVALID',
    typeof event === 'object' && event !== null
      ? `An event for ${path} was refused: its type is ${String(type)}.`
      : `An event for ${path} was refused: it is of type ${typeof event}, not an object.`,
    { details: { path, type: String(type) } },
  );
}

/**
 * Sends an event to the child in its current state. Returns false if the event will not be
 * delivered. Throws `MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE` if the event cannot be cloned for the
 * child's thread.
 */
export function sendToChild(
  child: Child,
  event: EventObject,
  source: AnyActorRef | undefined,
  caller?: string,
): boolean {
  if (child.isSupervisor) return refuse(child, event, 'supervisor');
  const { cell, mailbox, spec } = child;
  if (!isSupervisorSpec(spec) && spec.placement === 'thread')
    assertClonable('An event for', child.path, event);
  if (cell && !cell.exit) {
    if (mailbox?.isStash && child.status === 'starting') return enqueue(child, event);
    if (mailbox && !hasRoom(child, mailbox, cell, event)) return false;
    cell.post(source, event, undefined, caller);
    return true;
  }
  if (cell || child.status === 'restarting') return applyOnRestart(child, event);
  return refuse(child, event, 'not_running');
}

/**
 * Collects the unread events of an exited incarnation. Events that it sent to itself are discarded.
 */
export function collectUnread(child: Child): void {
  const { cell, threadProxy } = child;
  if (!cell) return;
  for (const event of threadProxy?.takeUnhandled() ?? []) applyOnRestart(child, event);
  for (let entry = cell.take(); entry; entry = cell.take())
    if (!isForeign(child, entry)) cell.durability?.effects.missed(cell, entry.event);
    else if (!child.supervisor.scope.policy?.unhandled(child, entry.event, 'unread'))
      applyOnRestart(child, entry.event);
}

/** Turns the queued events of a child that will not be started into dead letters. */
export function discardQueued(child: Child): void {
  const { queued } = child;
  child.queued = undefined;
  for (let event = queued?.shift(); event; event = queued?.shift())
    refuse(child, event, 'unhandled');
}

/** Delivers the queued events to a new incarnation. */
export function deliverQueued(child: Child): void {
  const { queued, cell } = child;
  const { asks } = child.supervisor.scope;
  child.queued = undefined;
  for (let event = queued?.shift(); event; event = queued?.shift()) {
    asks.markQueued(event, false);
    cell?.post(undefined, event);
  }
}

/**
 * Whether an event came from outside, and not from the supervisor, the actor itself or its
 * children.
 */
const isForeign = ({ cell }: Child, { source, event, isInner }: QueuedEvent): boolean =>
  // A durable actor continues from its last commit, which has no event from `ref.send`.
  (!isInner || cell?.durability !== undefined) &&
  !isStopCommand(event) &&
  !isInternal(event.type) &&
  !isOwn(source, cell?.actor);

const onRestartOf = ({ mailbox, spec }: Child): MailboxOnRestart => {
  if (mailbox) return mailbox.onRestart;
  return !isSupervisorSpec(spec) && typeof spec.mailbox === 'string' ? spec.mailbox : 'keep';
};

/** Keeps, drops or refuses an event for the next incarnation, as `mailbox.onRestart` says. */
function applyOnRestart(child: Child, event: EventObject): boolean {
  switch (onRestartOf(child)) {
    case 'keep':
      return enqueue(child, event);
    case 'drop':
      return drop(child, event);
    case 'dead_letter':
      return refuse(child, event, 'unhandled');
  }
}

function enqueue(child: Child, event: EventObject): boolean {
  const { mailbox } = child;
  const queued = (child.queued ??= new Fifo());
  const capacity = mailbox && mailbox.capacity < Infinity ? mailbox.capacity : RESTART_QUEUE_MAX;
  if (queued.size >= capacity) {
    if (!mailbox) return refuse(child, event, 'mailbox_full');
    if (!isAdmitted(child, event, mailbox, () => queued.shift())) return false;
  }
  queued.push(event);
  child.supervisor.scope.asks.markQueued(event, true);
  return true;
}

function hasRoom(child: Child, mailbox: Mailbox, cell: Cell, event: EventObject): boolean {
  const inThread = child.threadProxy?.backlog ?? 0;
  if (cell.size + inThread < mailbox.capacity) return true;
  const dropOldest = () => cell.remove((entry) => isForeign(child, entry))?.event;
  return isAdmitted(child, event, mailbox, dropOldest);
}

/** Applies the overflow policy of a full mailbox. Returns true if the event is admitted. */
function isAdmitted(
  child: Child,
  event: EventObject,
  mailbox: Mailbox,
  dropOldest: () => EventObject | undefined,
): boolean {
  if (mailbox.overflow === 'refuse') {
    mailbox.refused++;
    return refuse(child, event, 'mailbox_full');
  }
  mailbox.dropped++;
  const lost = (mailbox.overflow === 'drop_oldest' && dropOldest()) || event;
  drop(child, lost);
  return lost !== event;
}

/** Drops an event without a dead letter. Only a sender waiting for the outcome is notified. */
function drop(child: Child, event: EventObject): false {
  const { asks, policy } = child.supervisor.scope;
  asks.lost(event);
  policy?.unhandled(child, event, 'dropped');
  return false;
}

function refuse(child: Child, event: EventObject, reason: DeadLetterReason): false {
  const { asks, clock, deadLetters } = child.supervisor.scope;
  asks.lost(event, child.registryEntry?.suspension);
  deadLetters.add({ path: recipientOf(child.path, event), event, reason, atMs: clock.now() });
  return false;
}
