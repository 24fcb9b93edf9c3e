/** The messages between a tree and an actor's worker thread. All of them are structured-cloned. */
import type { EventObject } from 'xstate';
import { CodedError, errorMessage, type ErrorJson } from '../../../machines/kernel/coded-error.ts';
import type {
  ExitReason,
  LogLine,
  ThreadOrder,
  ThreadSnapshot,
} from '../../../supervisor/index.ts';
import type { Chart } from '../charts/chart.ts';
import type { Accepted } from '../inspector/ui/wire.types.ts';

/** Extra data for the inspector, sent with a snapshot. The statechart is sent only once. */
export interface ShownByThread {
  readonly [field: string]: unknown;
  readonly chart?: Chart;
  /** The IDs of the transitions taken since the last snapshot was sent. */
  readonly taken: readonly string[];
  /** The type of the last event that led to this snapshot. */
  readonly event: string;
  /** Present only for an actor of an app, which evaluates the guards of a watched actor. */
  readonly waits?: { readonly accepts?: readonly Accepted[] | undefined };
}

/** The data passed to a new thread. */
export interface ThreadData {
  readonly order: ThreadOrder;
  /** Two shared counters that the thread writes and that outlive it. See `BEATS` and `STARTED_EVENTS`. */
  readonly counters: Int32Array;
  /** The heartbeat interval in milliseconds, or 0 to disable heartbeats. */
  readonly beatMs: number;
}

/**
 * The index of the heartbeat counter, which increases as long as the thread's event loop is
 * responsive.
 */
export const BEATS = 0;
/** The index of the counter of events that the actor has started to handle. */
export const STARTED_EVENTS = 1;

export type ToThread =
  | { readonly type: 'mail'; readonly events: readonly EventObject[] }
  | { readonly type: 'stop' };

/** A `ThreadFact` whose errors are serialized for transfer between threads. */
export type WireFact =
  | { readonly type: 'thread.seen'; readonly snapshot: ThreadSnapshot }
  | {
      readonly type: 'thread.ended';
      readonly reason: WireReason;
      readonly snapshot?: ThreadSnapshot | undefined;
    }
  | { readonly type: 'mail.sent'; readonly path: string; readonly event: EventObject }
  | {
      readonly type: 'mail.lost';
      readonly path: string;
      readonly event: EventObject;
      readonly reason: 'ended' | 'unhandled';
    }
  | { readonly type: 'event.emitted'; readonly event: EventObject }
  | { readonly type: 'error.stray'; readonly path: string; readonly error: WireError }
  | { readonly type: 'line.logged'; readonly line: LogLine };

type WireReason =
  | { readonly type: 'normal'; readonly output?: unknown }
  | { readonly type: 'shutdown' }
  | { readonly type: 'killed' }
  | { readonly type: 'error'; readonly cause: WireError; readonly site?: CrashSite | undefined };

/** The event that a thread's machine was handling when it crashed, and its state. */
export interface CrashSite {
  readonly path: string;
  readonly event: string;
  readonly state: string;
}

const CRASH_SITES_MAX = 1_000;
/** The latest crash of each path, with the stack that identifies it. */
const crashSites = new Map<string, CrashSite & { readonly stack: string }>();

/** Returns where a thread's machine crashed, given the path and the stack of the crash report. */
export function crashSiteOf(path: string, stack = ''): Omit<CrashSite, 'path'> | undefined {
  const site = crashSites.get(path);
  const isSame = site?.stack.startsWith(stack) && (stack !== '' || site.stack === '');
  return site && isSame ? { event: site.event, state: site.state } : undefined;
}

/**
 * A serialized error: JSON for a coded error, name, message, stack and simple fields for any
 * other `Error`, and text for the rest.
 */
type WireError =
  | { readonly coded: ErrorJson; readonly stack: string | undefined }
  | {
      readonly name: string;
      readonly message: string;
      readonly stack: string | undefined;
      readonly fields: object;
    }
  | { readonly text: string };

/** Fields such as `code` and `status`. An object might not be clonable. */
const simpleFieldsOf = (error: Error): object =>
  Object.fromEntries(
    Object.entries(error).filter(([, value]) =>
      ['string', 'number', 'boolean'].includes(typeof value),
    ),
  );

export function packError(thrown: unknown): WireError {
  if (thrown instanceof CodedError) return { coded: thrown.toJSON(), stack: thrown.stack };
  if (thrown instanceof Error)
    return {
      name: thrown.name,
      message: thrown.message,
      stack: thrown.stack,
      fields: simpleFieldsOf(thrown),
    };
  return { text: errorMessage(thrown) };
}

export function unpackError(wire: WireError): unknown {
  if ('text' in wire) return wire.text;
  const error = 'coded' in wire ? CodedError.fromJSON(wire.coded) : new Error(wire.message);
  if ('name' in wire) Object.assign(error, wire.fields, { name: wire.name });
  if (wire.stack !== undefined) error.stack = wire.stack;
  return error;
}

export function packReason(reason: ExitReason, site?: CrashSite): WireReason {
  if (reason.type === 'error') return { type: 'error', cause: packError(reason.cause), site };
  return reason.type === 'normal'
    ? { type: 'normal', output: reason.output }
    : { type: reason.type };
}

export function unpackReason(wire: WireReason): ExitReason {
  if (wire.type !== 'error') return wire;
  if (crashSites.size >= CRASH_SITES_MAX) crashSites.clear();
  const stack = ('stack' in wire.cause && wire.cause.stack) || '';
  if (wire.site) crashSites.set(wire.site.path, { ...wire.site, stack });
  return { type: 'error', cause: unpackError(wire.cause) };
}
