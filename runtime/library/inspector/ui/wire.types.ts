/** The JSON types exchanged between the inspector's UI and its server. */
import type { KeyedActorView } from '../../../../supervisor/keyed/keyed.types.ts';
import type { RecordingInfo } from './views.types.ts';

export type Json =
  | null
  | boolean
  | number
  | string
  | readonly Json[]
  | { readonly [key: string]: Json };

/** One row of the supervision tree. */
export interface ActorRow {
  readonly path: string;
  /** The last segment of the path. */
  readonly id: string;
  /** The display name, if it differs from the id, such as the name of an invoked effect. */
  readonly label?: string;
  /** The parent's path, or null for the root. */
  readonly parent: string | null;
  /** `own` is an actor that a state machine spawned or invoked. An `app` is a connected program. */
  readonly kind: 'supervisor' | 'worker' | 'own' | 'app';
  /** The key of its statechart, or null if the actor is not a state machine. */
  readonly machine: string | null;
  readonly state: string;
  readonly status: string;
  readonly restarts: number;
  /** The number of recorded events. It leaves out the steps that were skipped without a viewer. */
  readonly events: number;
  /** When the status last changed, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /** The path that an ended actor had. Its `path` is then a unique key, such as `shop/order#12`. */
  readonly endedFrom?: string;
  /** The log's newest row when the actor ended. Not every ending has a row of its own. */
  readonly endedSeq?: number;
}

/** An invocation that `calls` names. It has a `dueAtMs` while it waits. */
export interface CallLine {
  readonly name: string;
  readonly attempt: number;
  readonly error?: string | undefined;
  readonly dueAtMs?: number | undefined;
  readonly hasFailed?: true | undefined;
}

export interface Crash {
  readonly atMs: number;
  readonly message: string;
  /** The frames of the stack trace, innermost first, such as `pay (file:///app/order.ts:12:9)`. */
  readonly frames: readonly string[];
  /** The event that the actor was handling, and that event's payload. */
  readonly event?: string;
  readonly detail?: string;
  /** The state in which the actor received that event. */
  readonly state?: string;
}

export type LogKind =
  | 'event'
  | 'emit'
  | 'start'
  | 'restart'
  | 'stop'
  | 'crash'
  | 'lost'
  | 'timer'
  | 'audit';

/** One row of the event log. */
export interface LogRow {
  /** An increasing sequence number. A gap means that rows were lost. */
  readonly seq: number;
  readonly atMs: number;
  readonly kind: LogKind;
  readonly path: string;
  /** The actor's label, at its start and exit, because its row may be gone. */
  readonly label?: string;
  /** The sender's path, if the sender is an actor. */
  readonly source?: string;
  /** The event type, or a description of what happened. */
  readonly text: string;
  /** A readable name, if it differs from `text`, such as `error(sendMail)`. */
  readonly name?: string;
  /** The event's payload or the reason, on one line and with secrets redacted. */
  readonly detail?: string;
  /** For a new timer, the time at which it fires. */
  readonly dueAtMs?: number;
  /** The resulting state. */
  readonly state?: string;
  /** The guard that blocked the event. */
  readonly refusedBy?: string;
  readonly crash?: Crash;
}

/** An event that a machine has a transition for in its current state. */
export interface Accepted {
  readonly event: string;
  readonly isEnabled: boolean;
  /** The guard that currently blocks the event or, if the event is enabled, that needs its data. */
  readonly guard?: string;
  /** Set if the guard could not be evaluated, because the actor runs in another thread or program. */
  readonly isUnchecked?: true;
}

/** One step of an actor. */
export interface Step extends Pick<LogRow, 'name' | 'detail'> {
  /** The sequence number of the event's log row. */
  readonly seq: number;
  readonly atMs: number;
  readonly event: string;
  /** The ids of the active states. */
  readonly active: readonly string[];
  /** The ids of the transitions taken, in order, including `always` transitions. */
  readonly taken: readonly string[];
  /** The guard that blocked the event. */
  readonly refusedBy?: string;
  /** Secrets are redacted and long values are truncated. */
  readonly context: Json;
}

/** A child's crash or restart, and what its supervisor did about it. */
export interface ChildExit {
  readonly path: string;
  readonly atMs: number;
  readonly reason: string;
  outcome: 'restarting' | 'restarted' | 'stopped' | 'start_failed' | 'suspended' | 'gave_up';
}

export interface SupervisorDetails {
  readonly strategy: 'one_for_one' | 'one_for_all' | 'rest_for_one' | 'simple_one_for_one';
  /** The restarts allowed within `periodMs`, or null if there is no limit. */
  readonly intensity: number | null;
  readonly periodMs: number;
  /** The restarts that currently count towards `intensity`. */
  readonly recentRestarts: number;
  readonly autoShutdown: string;
  /** Crashes of keyed actors do not count towards `intensity`. */
  readonly isKeyed: boolean;
  /** The restart types of the first 50 children, by ID. */
  readonly restartTypes: Readonly<Record<string, string>>;
  /** Newest first, at most 50. */
  readonly exits: readonly ChildExit[];
}

/** An actor's details. They are resent on every change while the actor is watched. */
export interface ActorDetails {
  /** For a child machine, the path to which a program can send events. */
  readonly childPath?: string;
  readonly path: string;
  readonly incarnation: number;
  readonly machine: string | null;
  readonly status: string;
  readonly active: readonly string[];
  readonly tags: readonly string[];
  readonly accepts: readonly Accepted[];
  readonly context: Json;
  /** The state before `steps`, if the actor was already running when the recorder started. */
  readonly firstSeen?: Step;
  /** The most recent steps, oldest first. More are kept while the actor is watched. */
  readonly steps: readonly Step[];
  /**
   * Present for a keyed actor that is not awake in this process. All details then come from its
   * last commit.
   */
  readonly saved?: KeyedActorView;
  /** The rows of the whole actor in `saved` and of its first child machines, parents first. */
  readonly savedRows?: readonly ActorRow[];
  /** The first child machines in `saved`. */
  readonly children?: readonly Record<'id' | 'path' | 'state', string>[];
  /** Present for a running supervisor, except in a recording. */
  readonly supervisor?: SupervisorDetails;
  /** When a background task last ran successfully. */
  readonly lastRunAtMs?: number;
  readonly lastError?: { readonly atMs: number; readonly message: string };
  /** The latest crash of this or an earlier incarnation. */
  readonly crash?: Crash;
  /** The result of an actor that has finished. */
  readonly output?: Json;
  /** The row of an actor that is no longer in the tree. */
  readonly ended?: ActorRow;
  /** The key of the previous incarnation, which may have been evicted since. */
  readonly previous?: string;
  readonly calls?: readonly CallLine[];
  /** Delayed events, the next one first. */
  readonly timers?: readonly { readonly event: string; readonly dueAtMs: number }[];
}

/** A machine definition and the number of actors in each of its states. */
export interface MachineRow {
  readonly key: string;
  readonly name: string;
  readonly actors: number;
  readonly standing: Readonly<Record<string, number>>;
}

export type ServerMessage =
  /** The full state. It is sent first, and after a resume whose cursor is too old. */
  | {
      readonly type: 'all';
      readonly title: string;
      /** Whether events may be sent to actors. */
      readonly canSend: boolean;
      /** The names of the trees that accept events. Defaults to all trees if `canSend` is set. */
      readonly sendsTo?: readonly string[];
      /** The URL prefix that opens a file in the user's editor. */
      readonly editorUrl?: string;
      /** Whether apps may be changed. Defaults to `canSend`. */
      readonly canChange?: boolean;
      /** Whether the user may see more than apps. Default true. */
      readonly seesAll?: boolean;
      /** Whether the tree is a mesh with apps. Absent for a recording. */
      readonly hasMesh?: boolean;
      /** Whether the tree has keyed actors. */
      readonly hasCluster?: boolean;
      /** The address to which apps can connect. */
      readonly appsUrl?: string;
      readonly cursor: number;
      readonly actors: readonly ActorRow[];
      readonly log: readonly LogRow[];
      /** The newest actors that are no longer in the tree. */
      readonly ended?: readonly ActorRow[];
      /** Present if the rows come from a recording. Seek in it with `at`. */
      readonly recording?: RecordingInfo;
    }
  /** The changes since the previous cursor, sent at most ten times a second. */
  | {
      readonly type: 'delta';
      readonly cursor: number;
      readonly actors: readonly ActorRow[];
      readonly gone: readonly string[];
      readonly log: readonly LogRow[];
      /** All ended actors, if the list has changed. */
      readonly ended?: readonly ActorRow[];
      /**
       * In a recording, the position that the rows now reflect. The log was already sent with
       * `all`.
       */
      readonly at?: number;
    }
  | { readonly type: 'details'; readonly details: ActorDetails }
  /** There is no actor at the watched path, or it could not be read for the reason in `why`. */
  | { readonly type: 'absent'; readonly path: string; readonly why?: string }
  /** The rows that were sent before this message are those of the paused moment. */
  | { readonly type: 'paused'; readonly atMs: number; readonly machines: readonly MachineRow[] }
  /** The watched actor at the paused moment, if it is known. */
  | { readonly type: 'held'; readonly path: string; readonly details?: ActorDetails | undefined }
  | { readonly type: 'sent'; readonly path: string; readonly event: string; readonly ok: boolean }
  | { readonly type: 'pong' }
  | { readonly type: 'refused'; readonly code: string; readonly message: string }
  | ViewMessage;

/** A view that an extension provides. Its followers get it immediately and after each change. */
export interface ViewMessage {
  readonly type: 'view';
  readonly view: string;
  readonly body: unknown;
}

export type ClientMessage =
  /**
   * The first message. It resumes after `cursor`, or requests everything with 0. `only` limits the
   * rows to the actors of these groups, which an extension defines.
   */
  | {
      readonly type: 'resume';
      readonly cursor: number;
      readonly only?: readonly string[] | undefined;
    }
  /** The runtime's main thread answers pings, so a frozen runtime does not. */
  | { readonly type: 'ping' }
  /** Keeps or releases the present moment. Live updates continue. */
  | { readonly type: 'pause'; readonly isOn: boolean }
  | { readonly type: 'watch'; readonly path: string | null }
  /**
   * Subscribes to a view, replacing the previous subscription. With `takesChanges`, the view
   * may be sent as diffs.
   */
  | {
      readonly type: 'follow';
      readonly view: string | null;
      readonly takesChanges?: boolean | undefined;
    }
  /** Seeks to just after this log row in a recording, or to the end with null. */
  | { readonly type: 'at'; readonly seq: number | null }
  | {
      readonly type: 'send';
      readonly path: string;
      readonly event: { readonly type: string; readonly [key: string]: Json };
    };
