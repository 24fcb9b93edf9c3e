/**
 * Gives each promise of a stored actor an idempotency key and a limit, also if `calls` does not name it.
 * Such a promise starts as in XState, and its key is stored with the step that creates it. If nothing
 * handles its rejection, the actor crashes, and the next incarnation runs it again.
 */
import type { AnyActorLogic, AnyActorScope, Snapshot } from 'xstate';
import { errorMessage, type CodedError } from '../../machines/kernel/coded-error.ts';
import { withoutCredentials } from '../../machines/kernel/secrets.ts';
import type { Child } from '../child.ts';
import type { Cell } from '../delivery/cell.ts';
import type { DurableActor } from '../durable/durable-actor.ts';
import { supervisorError } from '../errors.ts';
import { processingStatusOf, setSnapshot, snapshotOf } from '../xstate/internals.ts';
import { CELL, RUNNING, internals, srcOf } from '../xstate/shape.ts';
import { ATTEMPTS_DEFAULT, isPromiseLogic } from './call-policy.ts';
import { CALL_FAILED, type CallSnapshot, type CallState, type StoredCall } from './call-state.ts';

/** The last error is rewritten with every step of the actor. */
const ERROR_CHARS_MAX = 300;

/** Goes into each key, because a test tree's random numbers are constant. */
const keyCounts = new WeakMap<object, number>();

export function newKey({ supervisor, durable }: Child, cell: Cell): string {
  const { host, random } = supervisor.scope;
  const count = (keyCounts.get(host) ?? 0) + 1;
  keyCounts.set(host, count);

  const key = `${random.hex(12)}-${count.toString(36)}`;
  return durable?.life.repeatedWork?.keyFor(cell, key) ?? key;
}

const cellIn = ({ self }: AnyActorScope): Cell => internals(self)[CELL] as Cell;

/** Keeps a key in the promise's snapshot. `keyFor` gets true for a snapshot from before 0.7.0, which has none. */
export const withKey = (
  promise: AnyActorLogic,
  keyFor: (cell: Cell, isRestored: boolean) => string,
  firstAttempt = 1,
): AnyActorLogic => ({
  ...promise,
  getInitialSnapshot: (scope, input) => ({
    ...promise.getInitialSnapshot(scope, input),
    call: { key: keyFor(cellIn(scope), false), attempt: firstAttempt },
  }),
  restoreSnapshot: (stored: CallSnapshot, scope) => {
    if (stored.status !== 'active') return stored;
    const call = stored.call ?? { key: keyFor(cellIn(scope), true), attempt: 1 };
    return { ...stored, call: nextAttempt(call) };
  },
});

/** Returns the logic for a promise of the child's current incarnation. */
export function withStoredKey(
  promise: AnyActorLogic,
  child: Child,
  { life, commit }: DurableActor,
): AnyActorLogic {
  const keyFor = (cell: Cell, isRestored: boolean): string => {
    // The commit before the promise's start must store the key, although no step has changed the record.
    if (isRestored) commit.markDirty().isChanged = true;
    return newKey(child, cell);
  };
  if (!life.postponesPromises) return withKey(promise, keyFor);

  // The next incarnation starts the promise, unless its machine has already stopped it.
  const start = (snapshot: Snapshot<unknown>, scope: AnyActorScope): void => {
    if (processingStatusOf(scope.self) !== RUNNING) promise.start?.(snapshot, scope);
  };
  return { ...withKey(promise, keyFor, 0), start };
}

/** Like `withStoredKey`, for any logic that is the stored actor itself. Nothing else defers its start. */
export function storedLogicOf(
  logic: AnyActorLogic,
  child: Child,
  durable: DurableActor,
): AnyActorLogic {
  if (!isPromiseLogic(logic)) return logic;

  const start = (snapshot: Snapshot<unknown>, scope: AnyActorScope): void => {
    const cell = cellIn(scope);
    durable.effects.defer(cell, 'start of', child.id, () => {
      if (!cell.exit) logic.start?.(snapshot, scope);
    });
  };
  return { ...withStoredKey(logic, child, durable), ...(durable.defersEffects && { start }) };
}

/** An actor that was suspended has been resumed, which gives the promise new attempts. */
const nextAttempt = ({ key, attempt, error, rejections, hasFailed }: CallState): CallState => ({
  key,
  attempt: attempt + 1,
  ...(error !== undefined && { error }),
  ...(rejections !== undefined && !hasFailed && { rejections }),
});

/** Whether the cell is a promise that `calls` does not name. */
export const isPlainPromise = ({ actor, parent }: Cell): boolean =>
  parent ? isPromiseLogic(internals(actor).logic) : 'call' in snapshotOf(actor);

/** Called when a turn of `cell` has crashed the actor, and has been undone. */
export function countRejection(durable: DurableActor, cell: Cell, error: unknown): void {
  const { life, options, commit, persistence, path } = durable;
  const actor = internals(cell.actor);
  const snapshot: CallSnapshot = snapshotOf(actor);
  const isCounted = life.storesSteps && !life.writeError && options.remember !== false;
  if (!isCounted || !snapshot.call || !isPlainPromise(cell)) return;

  const rejections = (snapshot.call.rejections ?? 0) + 1;
  const hasFailed = rejections >= ATTEMPTS_DEFAULT || undefined;
  const call = { ...snapshot.call, error: errorText(error), rejections, hasFailed };
  setSnapshot(actor, { ...snapshot, call } as CallSnapshot);
  commit.markDirty().isChanged = true;
  persistence.markChanged(durable, true);
  if (!hasFailed) return;

  life.source = 'call';
  life.callError = callFailed(path, { ...call, name: srcOf(actor) ?? actor.id });
}

export const callFailed = (path: string, { name, attempt, error }: StoredCall): CodedError =>
  supervisorError(
    CALL_FAILED,
    `The call ${name} of ${path} failed in attempt ${attempt}: ${error}`,
    { details: { path, name } },
  );

/** The message of `fetch` is always "fetch failed", and only its cause says why. */
export function errorText(error: unknown): string {
  const { message, cause } = Object(error) as Partial<Error>;
  const reason = cause instanceof Error ? `: ${cause.message}` : '';
  const text = errorMessage(message ?? error) + reason;
  return withoutCredentials(text.slice(0, 10 * ERROR_CHARS_MAX)).slice(0, ERROR_CHARS_MAX);
}
