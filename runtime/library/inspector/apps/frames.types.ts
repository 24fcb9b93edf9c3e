/**
 * What an app and the inspector send each other. A message of an app is a list of frames. A path
 * is relative to its app, and all data has been redacted.
 */
import type { Chart } from '../../charts/chart.ts';
import type { Accepted, Json } from '../ui/wire.types.ts';

export const APPS_PORT = 7357;
/** The hosts of the web pages that this computer serves. */
export const LOOPBACK = /^(?:127\.0\.0\.1|\[::1\]|(?:.+\.)?localhost)$/;
/** The most running actors that are shown of one app. */
export const ACTORS_MAX = 10_000;
export const PATH_LENGTH_MAX = 1_024;

export type AppFrame =
  | { readonly type: 'hello'; readonly name: string; readonly allowSend: boolean }
  /** Precedes the first actor that uses the key. */
  | { readonly type: 'chart'; readonly key: string; readonly chart: Chart }
  | {
      readonly type: 'start';
      readonly path: string;
      readonly src?: string | undefined;
      readonly chart?: string | undefined;
      /** How long the actor ran before the connection. */
      readonly ageMs?: number | undefined;
    }
  /** The actor has begun to handle an event. */
  | {
      readonly type: 'event';
      readonly path: string;
      readonly event: string;
      readonly payload: string;
      readonly source?: string | undefined;
    }
  /** The result of the last event. With `isLate`, it is the state of an actor whose steps were missed. */
  | {
      readonly type: 'step';
      readonly path: string;
      readonly isLate: boolean;
      readonly status: 'active' | 'done' | 'error' | 'stopped';
      readonly value?: unknown;
      readonly tags: readonly string[];
      readonly taken: readonly string[];
      /** Absent if it has not changed. */
      readonly context?: Json | undefined;
      readonly output?: Json | undefined;
    }
  /** What the actor waits for. Only a watched actor has `accepts`, because that runs its guards. */
  | {
      readonly type: 'waits';
      readonly path: string;
      readonly timers: readonly { readonly event: string; readonly inMs: number }[];
      readonly accepts?: readonly Accepted[] | undefined;
    }
  | {
      readonly type: 'stop';
      readonly path: string;
      readonly error?: { readonly message: string; readonly frames: readonly string[] } | undefined;
    }
  /** An actor is not shown. `limit` stands for `ACTORS_MAX` and `PATH_LENGTH_MAX`. */
  | { readonly type: 'omitted'; readonly why: Omission };

export type Omission = 'limit' | 'xstate6';

export type InspectorFrame =
  | { readonly type: 'watch'; readonly paths: readonly string[] }
  | { readonly type: 'send'; readonly path: string; readonly event: { readonly type: string } };
