/**
 * Releases up to 0.4.0 could store an error that no machine handles, often without the failed
 * child's siblings. Continuing repeats their calls, so the actor is suspended until someone decides.
 */
import type { AnyActorLogic, ErrorActorEvent, EventObject } from 'xstate';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { failedIdIn, handlesError } from '../xstate/child-errors.ts';
import { isMachine, type ActorInternals } from '../xstate/shape.ts';
import { journalError } from './errors.ts';
import type { DurableRecord, SavedEvent } from './record.ts';
import { TIMER_PREFIX, logicOf, nodesOf } from './releases/chart.ts';
import type { SavedMachine } from './releases/fit.ts';
import { REPAIRED } from './repair.ts';

export const CHILD_FAILED = 'MESH_ERR_JOURNAL_CHILD_FAILED';

/** Throws if a stored event for the machine at `address` is an error that would crash the actor. */
export function assertHandled(
  path: string,
  machine: ActorInternals,
  address: readonly string[],
  event: EventObject,
): void {
  const id = failedIdIn(event);
  const { error } = event as ErrorActorEvent;
  if (id === undefined || handlesError(machine, id, error)) return;

  const child = [...address, id].join('/');
  throw journalError(
    CHILD_FAILED,
    `The child ${child} of ${path} has failed (${errorMessage(error)}). Handle ${event.type}, or repair the actor with its unchanged snapshot.`,
    { cause: error, details: { path, child } },
  );
}

/**
 * Drops a record's errors for a repair, and removes the failed invocations from `snapshot`. They are
 * no longer among the waits, and neither are the lost ones, so they start again.
 */
export function withoutFailures(
  logic: AnyActorLogic,
  record: DurableRecord,
  snapshot: unknown,
): DurableRecord {
  const errors =
    record.mail?.filter(
      (saved) =>
        failedIdIn(saved.event) !== undefined && !isDecided(logic, record, snapshot, saved),
    ) ?? [];
  if (errors.length === 0) return record;

  let { waits } = record;
  for (const { to, event } of errors) {
    const parent = to.reduce<SavedMachine | undefined>(
      (machine, id) => machine?.children?.[id]?.snapshot,
      snapshot as SavedMachine,
    );
    const children = parent?.children ?? {};
    const prefix = to.map((id) => `${id}/`).join('');
    const failedId = failedIdIn(event) as string;
    if (children[failedId]?.snapshot.status === 'error' && waits?.includes(prefix + failedId))
      Reflect.deleteProperty(children, failedId);

    const kept = [TIMER_PREFIX, ...Object.keys(children).map((id) => `${id}/`)];
    waits = waits?.filter(
      (wait) => !wait.startsWith(prefix) || kept.some((id) => `${wait}/`.startsWith(prefix + id)),
    );
  }
  return { ...record, waits, mail: record.mail?.filter((saved) => !errors.includes(saved)) };
}

/** Whether an operator has given the failed call an output, or had given it this error for its `onError`. */
function isDecided(
  logic: unknown,
  { release, beforeRepair }: DurableRecord,
  snapshot: unknown,
  { to, event }: SavedEvent,
): boolean {
  let machine = logic;
  let saved = snapshot as SavedMachine | undefined;
  for (const id of to) {
    const child = saved?.children?.[id];
    machine = child && isMachine(machine) ? logicOf(machine, child.src) : undefined;
    saved = child?.snapshot;
  }

  const call = saved?.children?.[failedIdIn(event) as string]?.snapshot;
  if (!call || call.value !== undefined || !isMachine(machine)) return false;
  const isHandled = nodesOf(machine).some(({ transitions }) => transitions.has(event.type));
  const isRepaired = release === REPAIRED && !beforeRepair;
  return call.status === 'done' || (call.status === 'error' && isRepaired && isHandled);
}
