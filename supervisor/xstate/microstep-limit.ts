/**
 * Fails a step whose eventless transitions or raised events never settle. XState has no limit by
 * default, and such a step would block every actor in the process.
 */
import type { EventObject } from 'xstate';
import { supervisorError } from '../errors.ts';

/** The maximum number of microsteps in one step. XState takes about half a second for this many. */
export const MICROSTEPS_MAX = 100_000;

/** The property that counts the microsteps which an actor has reported in its current step. */
export const MICROSTEPS = Symbol('microsteps');

interface Limits {
  readonly maxIterations?: number;
}

interface Unsettled {
  readonly value: unknown;
  readonly machine: {
    readonly id: string;
    readonly options: Limits;
    readonly config: { readonly options?: Limits };
  };
}

/**
 * Called after `MICROSTEPS_MAX` microsteps. Throws `MESH_ERR_SUPERVISOR_STEP_UNSETTLED`, unless the
 * machine has its own limit, which XState enforces.
 */
export function assertOwnLimit({ machine, value }: Unsettled, { type }: EventObject): void {
  const { id, options, config } = machine;
  if (config.options?.maxIterations !== undefined || options.maxIterations !== Infinity) return;
  const state = JSON.stringify(value);
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_STEP_UNSETTLED',
    `Machine ${id} did not settle within ${MICROSTEPS_MAX} microsteps. It was in state ${state}, after the event ${type}.`,
    { details: { machine: id, state, event: type, max: MICROSTEPS_MAX } },
  );
}

interface Reported {
  readonly type: string;
  readonly actorRef: { [MICROSTEPS]?: number };
  readonly snapshot: Unsettled;
  readonly event: EventObject;
}

/**
 * Enforces the limit on the steps that XState computes. It is an `inspect` function: XState reports
 * each microstep from inside its loop, so throwing here fails the step.
 */
export function limitMicrosteps(inspected: object): void {
  const seen = inspected as Reported;
  const { type, actorRef: actor } = seen;
  if (type === '@xstate.snapshot') actor[MICROSTEPS] = 0;
  else if (type === '@xstate.microstep') {
    const count = (actor[MICROSTEPS] ?? 0) + 1;
    actor[MICROSTEPS] = count;
    if (count > MICROSTEPS_MAX) assertOwnLimit(seen.snapshot, seen.event);
  }
}
