/**
 * XState's shape as far as durable actors need it, beside `xstate-shape.ts`: what of an actor and of
 * all that its machine owns can be written, how it is brought back, and where its effects pass.
 * XState's own persistence leaves out deadlines and mail under way, and turns errors into `{}`.
 */
import { createActor, type AnyActorLogic, type EventObject, type Snapshot } from 'xstate';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Cell, CellHost } from '../delivery/cell.ts';
import type { Deadlines } from '../durable/deadlines.ts';
import type { DurableActor } from '../durable/durable-actor.ts';
import { ANSWERS } from '../reply.ts';
import { unserialisable } from '../durable/plain-json.ts';
import type { DurableRecord, MachineTag, SavedDeadline, SavedLetter } from '../durable/record.ts';
import { isThreadLogic } from '../placement/thread-logic.ts';
import { codedCause } from '../exit-reason.ts';
import { fromPromise } from './xstate-five.ts';
import { releaseOf, waitsOf } from './xstate-release.ts';
import {
  CELL,
  PathRef,
  STOPPED,
  beforeCrash,
  cellOf,
  internals,
  isMachine,
  isOwn,
  perform,
  type ActorInternals,
  type CustomAction,
  type SystemInternals,
  type Target,
} from './xstate-shape.ts';

interface ScopeInternals {
  actionExecutor: (action: CustomAction) => void;
  emit: (event: EventObject) => void;
}

/** How a logic is known again: a machine by its id and version, other logic by its kind. */
export function tagOf(logic: unknown, version: string | undefined): MachineTag {
  if (isThreadLogic(logic)) return { machine: `thread ${logic.thread.export}`, version };
  if (!isMachine(logic)) return { machine: 'logic', version };
  const own: unknown = logic.version;
  return { machine: logic.id, version: version ?? (typeof own === 'string' ? own : undefined) };
}

/**
 * Holds the effects of a durable actor that is being constructed, where they are held at all: its
 * custom actions, what it emits, and the start of what is no machine. A machine's start is a change of
 * state; its effects pass here too.
 */
export function holdEffects(cell: Cell, actor: ActorInternals): void {
  const { durability } = cell;
  if (!durability?.holdsEffects) return;
  const scope = actor._actorScope as ScopeInternals;
  const { actionExecutor, emit } = scope;
  const hold = (effect: () => void): void => {
    const context = cell.host.capture();
    durability.hold(cell, context ? () => context.runInAsyncScope(effect) : effect);
  };
  scope.emit = (event) => hold(() => emit(event));
  scope.actionExecutor = (action) => {
    const isBuiltIn = action.type.startsWith('xstate.');
    if (isBuiltIn || !action.exec) actionExecutor(action);
    else if (!isAnswerMailed(cell, action)) hold(() => perform(action));
  };
  if (isMachine(actor.logic) || cell.owner) return;
  const start = actor.start.bind(actor);
  actor.start = () => {
    hold(() => {
      if (actor._processingStatus !== STOPPED) start();
    });
    return actor;
  };
}

/** An answer to another process is a letter in the commit of the state that gave it. */
function isAnswerMailed(cell: Cell, { exec, info }: CustomAction): boolean {
  const actor = cell.durability as DurableActor;
  const answer = exec && ANSWERS.get(exec);
  if (!answer) return false;
  const { replyTo } = (info as { event: { replyTo?: string } }).event;
  return (
    replyTo !== undefined &&
    actor.commitsMailTo(replyTo) &&
    actor.mail(cell, replyTo, answer(info as never))
  );
}

/**
 * Whether a turn of the actor changes what is written. A promise's result counts when its machine
 * gets it; before that it is still to come, so whoever continues runs it again.
 */
export const hasState = ({ actor, keeper }: Cell): boolean =>
  !keeper || isMachine(internals(actor).logic) || 'context' in snapshotOf(actor);

const snapshotOf = (actor: unknown): object => internals(actor)._snapshot;

const PROMISE_START = String(fromPromise(async () => {}).start);

/** Whether a promise of the actor's family is running, or its result has not been handled yet. */
export function hasRunningPromise({ actor, exit, size, owned, host }: Cell): boolean {
  if (!actor || exit) return false;
  // XState does not mark promise logic, but all of it comes from the same code.
  if (size > 0 || String(internals(actor).logic.start) === PROMISE_START) return true;
  return (
    owned?.values().some((child) => hasRunningPromise(cellOf(host, internals(child)))) ?? false
  );
}

/** The path of a ref to a supervised child of this host; undefined of any other value. */
export function pathOfRef(value: unknown, host: CellHost): string | undefined {
  if (value instanceof PathRef) return value.id;
  const cell = (value as ActorInternals | null | undefined)?.[CELL];
  return cell?.host === host ? cell.owner?.path : undefined;
}

/** What can be written of an actor. */
export interface DurableState extends Pick<
  DurableRecord,
  'snapshot' | 'release' | 'waits' | 'deadlines' | 'mail'
> {
  /** Ids of the actors that its machine owns, however deep. */
  readonly actorIds: ReadonlySet<string>;
}

/** Throws MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE for what XState itself refuses to persist. */
export function stateOf(
  cell: Cell,
  path: string,
  deadlines: Deadlines,
  nowMs: number,
  unhandled: EventObject | undefined,
): DurableState {
  const root = internals(cell.actor);
  const snapshot = persistedOf(root, path);
  const actorIds = new Set<string>();
  collectIds(snapshot, actorIds, path);
  const mail = unreadMail(root, path);
  if (unhandled) mail.unshift({ to: [], event: writtenError(unhandled, path) });
  const saved: SavedDeadline[] = [];
  for (const [at, { id, event, target, dueAtMs, delayMs }] of deadlines.all()) {
    const of = addressOf(internals(at.actor), root);
    const to =
      target instanceof PathRef && target.isOf(cell.host) ? target.id : addressOf(target, root);
    if (!of || !to)
      throw unserialisable(path, 'deadlines', 'a delayed event for an actor outside of it');
    const leftMs = Math.max(0, Math.min(delayMs, dueAtMs - nowMs));
    saved.push({ of, to, ...(id === undefined ? {} : { id }), event, dueAtMs, leftMs });
  }
  const release = releaseOf(root.logic);
  const waits = release === undefined ? [] : waitsOf(root);
  return {
    snapshot,
    ...(release === undefined ? {} : { release }),
    ...(waits.length > 0 ? { waits } : {}),
    ...(saved.length > 0 ? { deadlines: saved } : {}),
    ...(mail.length > 0 ? { mail } : {}),
    actorIds,
  };
}

/** A crashed actor's last state is the one before the crash. */
function persistedOf(actor: ActorInternals, path: string): unknown {
  const { _snapshot: last, logic } = actor;
  try {
    // Without the option only XState's build for development finds inline logic, and refuses it in its own words.
    return logic.getPersistedSnapshot(beforeCrash(last), { __unsafeAllowInlineActors: true });
  } catch (cause) {
    const found = cause instanceof RangeError ? 'part of a cycle' : 'or holds what XState refuses';
    const at = cause instanceof RangeError ? 'context' : '';
    throw unserialisable(path, at, found, { cause });
  }
}

/** As an actor shows it that has ended; undefined where its logic, which may be newer, does not know it. */
export function finishedFrom(logic: AnyActorLogic, saved: unknown): Snapshot<unknown> | undefined {
  if (isThreadLogic(logic)) return undefined;
  const snapshot = createActor(logic, { snapshot: saved as Snapshot<unknown> }).getSnapshot();
  return snapshot.status === 'done' ? snapshot : undefined;
}

interface PersistedChildren {
  children?: Readonly<
    Record<string, { src: unknown; snapshot: PersistedChildren & { error?: unknown } }>
  >;
}

/** Collects the ids, and writes the errors of failed children as JSON that has its code. */
function collectIds(snapshot: unknown, ids: Set<string>, path: string): void {
  const { children } = snapshot as PersistedChildren;
  for (const id in children) {
    const child = children[id];
    if (!child) continue;
    if (typeof child.src !== 'string')
      throw unserialisable(path, 'children', 'an actor of inline logic, which has no name', {
        hint: "Name its logic in `setup({ actors: { name: logic } })`, and write `spawn('name')`.",
      });
    ids.add(id);
    if (child.snapshot.error !== undefined) {
      const error = codedCause(id, child.snapshot.error).toJSON();
      child.snapshot = { ...child.snapshot, error };
    }
    collectIds(child.snapshot, ids, path);
  }
}

/** Ids from `root` down to `actor`; undefined when it is not part of it. */
function addressOf(actor: unknown, root: ActorInternals): string[] | undefined {
  const address: string[] = [];
  for (let at = actor; at; at = internals(at)._parent) {
    if (at === root) return address.toReversed();
    address.push(internals(at).id);
  }
  return undefined;
}

const childrenOf = (actor: ActorInternals): Readonly<Record<string, unknown>> =>
  (actor._snapshot as { children?: Readonly<Record<string, unknown>> }).children ?? {};

const actorAt = (root: ActorInternals, address: readonly string[]): ActorInternals | undefined =>
  address.reduce<ActorInternals | undefined>(
    (at, id) => at && (childrenOf(at)[id] as ActorInternals | undefined),
    root,
  );

/** Letters between the actor and what it owns; a promise's own result is not one: it runs again. */
function unreadMail(root: ActorInternals, path: string): SavedLetter[] {
  const mail: SavedLetter[] = [];
  const collect = (actor: ActorInternals, to: readonly string[]): void => {
    for (const { source, event } of actor[CELL]?.unread() ?? [])
      if (isOwn(source, root)) mail.push({ to, event: writtenError(event, path) });
    const children = childrenOf(actor);
    for (const id in children) {
      const child = internals(children[id]);
      if (isMachine(child.logic)) collect(child, [...to, id]);
    }
  };
  if (isMachine(root.logic)) collect(root, []);
  return mail;
}

interface ErrorEvent extends EventObject {
  readonly error: unknown;
}

const isErrorEvent = (event: EventObject): event is ErrorEvent =>
  event.type.startsWith('xstate.error.') && 'error' in event;

function writtenError(event: EventObject, path: string): EventObject {
  if (!isErrorEvent(event)) return event;
  const written: ErrorEvent = { ...event, error: codedCause(path, event.error).toJSON() };
  return written;
}

function readError(event: EventObject): EventObject {
  if (!isErrorEvent(event)) return event;
  const read: ErrorEvent = { ...event, error: CodedError.fromJSON(event.error) };
  return read;
}

/** Milliseconds until a deadline, 0 when overdue; never longer than was left when it was written. */
export const waitMsOf = (
  { dueAtMs, leftMs }: Pick<SavedDeadline, 'dueAtMs' | 'leftMs'>,
  nowMs: number,
): number => Math.max(0, Math.min(leftMs, dueAtMs - nowMs));

/**
 * Arms the deadlines of a record again and hands out its mail. An overdue deadline keeps its due time. A
 * wall clock that was set back makes no wait longer than it was.
 */
export function restoreFamily(
  host: CellHost & { readonly system: unknown },
  cell: Cell,
  { deadlines = [], mail = [] }: DurableRecord,
  nowMs: number,
): void {
  const root = internals(cell.actor);
  const system = host.system as SystemInternals;
  for (const deadline of deadlines) {
    const { of, to, id, event } = deadline;
    const source = actorAt(root, of);
    const target =
      typeof to === 'string' ? (system.get(to) as Target | undefined) : actorAt(root, to);
    const waitMs = Math.min(deadline.leftMs, deadline.dueAtMs - nowMs);
    if (source && target) system.scheduler.schedule(source, target, event, waitMs, id);
  }
  for (const { to, event } of mail) {
    const target = actorAt(root, to);
    if (target) cellOf(host, target).post(cell.actor, readError(event));
  }
}
