/**
 * Logic for `placement: 'thread'`, identified by module and export. Functions cannot be passed to a
 * thread, so the thread loads the logic itself. This file defines what can be passed, and
 * `thread-actor.ts` runs it.
 */
import type {
  ActorLogic,
  AnyActorScope,
  AnyActorLogic,
  EmittedFrom,
  EventFromLogic,
  EventObject,
  InputFrom,
  Snapshot,
  SnapshotFrom,
} from 'xstate';
import { cloneWith } from './clone.ts';

import { supervisorError } from '../errors.ts';
import type { Unmirrored } from '../xstate/shape.ts';

/**
 * A thread's memory limits in MiB. Omitted limits use Node's defaults. A thread that exceeds a
 * limit is terminated.
 */
export interface ThreadLimits {
  readonly maxOldGenerationSizeMb?: number;
  readonly maxYoungGenerationSizeMb?: number;
  readonly codeRangeSizeMb?: number;
  readonly stackSizeMb?: number;
}

/** Options for `threadLogic`: where to find the logic, and the thread's limits. */
export interface ThreadLogicOptions {
  /** The module's URL, such as `new URL('./mixer.ts', import.meta.url)`. */
  readonly module: string | URL;
  /** The name of the export. Default: `default`. */
  readonly export?: string;
  /**
   * How long the thread may block its event loop, in milliseconds, before it is terminated with
   * `MESH_ERR_SUPERVISOR_THREAD_BLOCKED`. `Infinity` disables the check. Default: 5000.
   */
  readonly heartbeatTimeoutMs?: number;
  readonly resourceLimits?: ThreadLimits;
}

/** `ThreadLogicOptions` with the defaults applied. */
export interface ThreadPlace {
  readonly module: string;
  readonly export: string;
  readonly heartbeatTimeoutMs: number;
  readonly resourceLimits: ThreadLimits;
}

/** A thread that blocks for longer than this is considered hung. */
const HEARTBEAT_TIMEOUT_MS_DEFAULT = 5000;

/** A snapshot as seen from outside its thread: a copy of the data, with `matches` and `hasTag`. */
export type MirrorOf<Seen> = Seen extends { readonly value: unknown }
  ? Omit<Seen, Unmirrored>
  : Seen;

/**
 * A reference to logic that runs in another thread, with the event, input and snapshot types of
 * `Logic`.
 */
export interface ThreadLogic<Logic extends AnyActorLogic> extends ActorLogic<
  MirrorOf<SnapshotFrom<Logic>> & Snapshot<unknown>,
  EventFromLogic<Logic>,
  InputFrom<Logic>,
  AnyActorScope['system'],
  EmittedFrom<Logic>
> {
  readonly thread: ThreadPlace;
}

const unplaced = (place: ThreadPlace): Error =>
  supervisorError(
    'MESH_ERR_SUPERVISOR_THREAD_UNPLACED',
    `${place.export} of ${place.module} is thread logic, but was started as an ordinary actor.`,
    { details: { module: place.module, export: place.export } },
  );

/**
 * Refers to the logic of a child with `placement: 'thread'`. Pass the logic's type as `Logic` to
 * type-check its events and input.
 *
 * @example
 * import type { mixerMachine } from './mixer.ts';
 * const logic = threadLogic<typeof mixerMachine>({
 *   module: new URL('./mixer.ts', import.meta.url),
 *   export: 'mixerMachine',
 * });
 */
export function threadLogic<
  Logic extends AnyActorLogic = ActorLogic<Snapshot<unknown>, EventObject>,
>(options: ThreadLogicOptions): ThreadLogic<Logic> {
  const thread: ThreadPlace = {
    module: String(options.module),
    export: options.export ?? 'default',
    heartbeatTimeoutMs: options.heartbeatTimeoutMs ?? HEARTBEAT_TIMEOUT_MS_DEFAULT,
    resourceLimits: options.resourceLimits ?? {},
  };
  const refuse = (): never => {
    throw unplaced(thread);
  };
  const logic = {
    thread,
    getInitialSnapshot: refuse,
    transition: refuse,
    getPersistedSnapshot: refuse,
  };
  THREAD_OPTIONS.set(logic, options);
  return logic;
}

/** The options of each `threadLogic`, which the tree checks because it has the logger. */
export const THREAD_OPTIONS = new WeakMap<object, ThreadLogicOptions>();

/** Whether the logic came from `threadLogic`. */
export const isThreadLogic = (logic: unknown): logic is ThreadLogic<AnyActorLogic> => {
  const place = (logic as Partial<ThreadLogic<AnyActorLogic>> | null)?.thread;
  return typeof place === 'object' && 'heartbeatTimeoutMs' in place;
};

/** Deeper values are checked by `structuredClone` itself, which handles cycles. */
const DEPTH_MAX = 16;

/**
 * Throws `MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE` if the value is or contains something that cannot
 * be structured-cloned, such as a function, symbol or promise. `what` starts the message.
 */
export function assertClonable(what: string, path: string, value: unknown): void {
  const at = unclonableIn(value, '', 0);
  if (at === undefined) return;
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE',
    `${what} ${path} cannot be passed between threads: ${at}.`,
    { details: { path, found: at } },
  );
}

/** Describes the first unclonable part of the value. Plain data is checked without copying it. */
function unclonableIn(value: unknown, at: string, depth: number): string | undefined {
  if (typeof value === 'function' || typeof value === 'symbol')
    return `${at === '' ? 'the value' : at} is a ${typeof value}`;
  if (typeof value !== 'object' || value === null) return undefined;
  const isPlain = Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
  if (!isPlain || depth === DEPTH_MAX) return refusedByClone(value, at);
  for (const [key, inner] of Object.entries(value)) {
    const found = unclonableIn(inner, at === '' ? key : `${at}.${key}`, depth + 1);
    if (found !== undefined) return found;
  }
  return undefined;
}

function refusedByClone(value: object, at: string): string | undefined {
  try {
    cloneWith(structuredClone, value);
    return undefined;
  } catch (cause) {
    const name = at === '' ? 'the value' : at;
    return 'getSnapshot' in value
      ? `${name} is an actor ref, so send its path for \`system.get\``
      : `${name} cannot be cloned (${String(cause)})`;
  }
}
