/**
 * The XState internals that durable actors need, in addition to `xstate-shape.ts`: saving an actor
 * and its descendants, restoring them, and intercepting their effects. XState's own persistence
 * omits timers and in-flight events, and turns errors into `{}`.
 */
import { createActor, type AnyActorLogic, type EventObject, type Snapshot } from 'xstate';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Cell, CellHost } from '../delivery/cell.ts';
import { isInternal } from '../delivery/commands.ts';
import type { Deadlines } from '../durable/deadlines.ts';
import type { DurableActor } from '../durable/durable-actor.ts';
import { ANSWERS } from '../reply.ts';
import { pathsToRefs, refsToPaths, unserialisable } from '../durable/plain-json.ts';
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

/** Identifies logic in a record: a machine by its ID and version, and other logic by its kind. */
export function tagOf(logic: unknown, version: string | undefined): MachineTag {
  if (isThreadLogic(logic)) return { machine: `thread ${logic.thread.export}`, version };
  if (!isMachine(logic)) return { machine: 'logic', version };
  const own: unknown = logic.version;
  return { machine: logic.id, version: version ?? (typeof own === 'string' ? own : undefined) };
}

/**
 * Makes a new durable actor defer its effects, if its durability requires that. The effects are
 * custom actions, emitted events and the start of non-machine actors. Starting a machine is a state
 * change, and that machine's effects are intercepted too.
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

/**
 * A reply to another process is committed as a message, together with the state that produced it.
 */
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
 * Whether a turn of this actor changes the saved state. A promise's result counts only when its
 * machine receives it. Until then, a resumed actor runs the promise again.
 */
export const hasState = ({ actor, keeper }: Cell): boolean =>
  !keeper || isMachine(internals(actor).logic) || 'context' in snapshotOf(actor);

const snapshotOf = (actor: unknown): object => internals(actor)._snapshot;

const PROMISE_START = String(fromPromise(async () => {}).start);

/**
 * Whether the actor or a descendant has a running promise, or a result that has not been handled
 * yet.
 */
export function hasRunningPromise({ actor, exit, size, owned, host }: Cell): boolean {
  if (!actor || exit) return false;
  // XState does not tag promise logic, but its `start` method always has the same source.
  if (size > 0 || String(internals(actor).logic.start) === PROMISE_START) return true;
  return (
    owned?.values().some((child) => hasRunningPromise(cellOf(host, internals(child)))) ?? false
  );
}

/**
 * Returns the path of a ref to one of this host's supervised children, and undefined for any other
 * value.
 */
export function pathOfRef(value: unknown, host: CellHost): string | undefined {
  if (value instanceof PathRef) return value.id;
  const cell = (value as ActorInternals | null | undefined)?.[CELL];
  return cell?.host === host ? cell.owner?.path : undefined;
}

/** The part of an actor's state that is saved. */
export interface DurableState extends Pick<
  DurableRecord,
  'snapshot' | 'release' | 'waits' | 'deadlines' | 'mail'
> {
  /** The IDs of all the actor's descendants. */
  readonly actorIds: ReadonlySet<string>;
}

/** Throws MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE if XState cannot persist the actor. */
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
      throw unserialisable(path, 'deadlines', 'a delayed event for an external actor');
    const leftMs = Math.max(0, Math.min(delayMs, dueAtMs - nowMs));
    const stored = isInternal(event.type)
      ? event
      : refsToPaths(event, (one) => pathOfRef(one, cell.host));
    saved.push({ of, to, ...(id === undefined ? {} : { id }), event: stored, dueAtMs, leftMs });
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

/** For a crashed actor, returns the state before the crash. */
function persistedOf(actor: ActorInternals, path: string): unknown {
  const { _snapshot: last, logic } = actor;
  try {
    // Without this option, only XState's development build would reject inline logic, and with a
    // different error.
    return logic.getPersistedSnapshot(beforeCrash(last), { __unsafeAllowInlineActors: true });
  } catch (cause) {
    const found =
      cause instanceof RangeError ? 'part of a cycle' : 'a value that XState cannot persist';
    const at = cause instanceof RangeError ? 'context' : '';
    throw unserialisable(path, at, found, { cause });
  }
}

/**
 * Restores a finished actor's snapshot. Returns undefined if the current logic does not recognize
 * it.
 */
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

/**
 * Collects the children's IDs, and converts the errors of failed children to JSON that keeps their
 * code.
 */
function collectIds(snapshot: unknown, ids: Set<string>, path: string): void {
  const { children } = snapshot as PersistedChildren;
  for (const id in children) {
    const child = children[id];
    if (!child) continue;
    if (typeof child.src !== 'string')
      throw unserialisable(
        path,
        'children',
        'an actor spawned from inline logic, which has no name',
        {
          hint: "Name its logic in `setup({ actors: { name: logic } })`, and write `spawn('name')`.",
        },
      );
    ids.add(id);
    if (child.snapshot.error !== undefined) {
      const error = codedCause(id, child.snapshot.error).toJSON();
      child.snapshot = { ...child.snapshot, error };
    }
    collectIds(child.snapshot, ids, path);
  }
}

/** Returns the IDs from `root` down to `actor`, or undefined if `actor` is not a descendant. */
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

/**
 * Collects the unread events between the actor and its descendants. A promise's internal result is
 * omitted, because the promise runs again.
 */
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

/**
 * Returns the milliseconds until a deadline, or 0 if it is overdue. Never exceeds the time that was
 * left when it was saved.
 */
export const waitMsOf = (
  { dueAtMs, leftMs }: Pick<SavedDeadline, 'dueAtMs' | 'leftMs'>,
  nowMs: number,
): number => Math.max(0, Math.min(leftMs, dueAtMs - nowMs));

/**
 * Restores a record's timers and unread events. An overdue timer keeps its due time. Setting the
 * wall clock back never makes a wait longer than it was.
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
    const { of, to, id } = deadline;
    const event = pathsToRefs(deadline.event, (path) => system.get(path));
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
