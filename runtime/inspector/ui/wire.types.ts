/** What the inspector's page and its server say to each other. All of it is plain JSON. */
import type { AppChanges } from './app-changes.ts';
import type { KeyedActorView } from '../../../supervisor/cluster/cluster.types.ts';
import type { RecordingInfo, ViewName, Views } from './views.types.ts';

export type Json =
  | null
  | boolean
  | number
  | string
  | readonly Json[]
  | { readonly [key: string]: Json };

/** One line of the supervision tree. */
export interface ActorRow {
  readonly path: string;
  /** Last part of the path. */
  readonly id: string;
  /** What people call it, where that is not its id: the effect that a machine invoked. */
  readonly label?: string;
  /** Path of what it stands below; null for the root. */
  readonly parent: string | null;
  /** `own`: a machine made it itself. */
  readonly kind: 'supervisor' | 'worker' | 'own';
  /** Key of its chart; null where its logic is no machine. */
  readonly machine: string | null;
  readonly state: string;
  readonly status: string;
  readonly restarts: number;
  /** Events that it has handled since the recording began. */
  readonly events: number;
  /** When it took its status, in milliseconds since the epoch. */
  readonly sinceMs: number;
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

/** One line of the event log. */
export interface LogRow {
  /** Counts up; a gap is a loss. */
  readonly seq: number;
  readonly atMs: number;
  readonly kind: LogKind;
  readonly path: string;
  /** Path of the sender, where it is an actor. */
  readonly source?: string;
  /** Type of the event, or what happened. */
  readonly text: string;
  /** The same in words, where they differ: `error(sendMail)`. */
  readonly name?: string;
  /** The data of the event, or the reason, in one line and without secrets. */
  readonly detail?: string;
  /** When the timer that was set fires. */
  readonly dueAtMs?: number;
  /** The state that came of it. */
  readonly state?: string;
  /** The guard that stood in the way: the event changed nothing. */
  readonly refusedBy?: string;
}

/** An event that a machine may take in its present state. */
export interface Accepted {
  readonly event: string;
  readonly isEnabled: boolean;
  /** The guard that is false. */
  readonly guard?: string;
}

/** One step of an actor. */
export interface Step extends Pick<LogRow, 'name' | 'detail'> {
  /** Of the log line of its event. */
  readonly seq: number;
  readonly atMs: number;
  readonly event: string;
  /** Ids of the chart's states. */
  readonly active: readonly string[];
  /** Ids of the chart's transitions that this step took, in their order; those by `always`, too. */
  readonly taken: readonly string[];
  /** The guard that stood in the way: nothing was taken. */
  readonly refusedBy?: string;
  /** Secrets are replaced, and what is too long is cut. */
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

/** An actor in full; sent again with each change while it is watched. */
export interface ActorDetails {
  readonly path: string;
  readonly incarnation: number;
  readonly machine: string | null;
  readonly status: string;
  readonly active: readonly string[];
  readonly tags: readonly string[];
  readonly accepts: readonly Accepted[];
  readonly context: Json;
  /** The last ones, oldest first; more are kept while somebody watches. */
  readonly steps: readonly Step[];
  /** Of a keyed actor that is not awake in this process: all of this is from its last commit. */
  readonly saved?: KeyedActorView;
  /** Present for a running supervisor, except in a recording. */
  readonly supervisor?: SupervisorDetails;
  /** When a background task last ran successfully. */
  readonly lastRunAtMs?: number;
  readonly lastError?: { readonly atMs: number; readonly message: string };
  /** Delayed events, the next one first. */
  readonly timers?: readonly { readonly event: string; readonly dueAtMs: number }[];
}

/** One machine definition, and how many actors stand in each of its states. */
export interface MachineRow {
  readonly key: string;
  readonly name: string;
  readonly actors: number;
  readonly standing: Readonly<Record<string, number>>;
}

/** Whose session it is, on a page at a host of its own. */
export interface LoggedIn {
  readonly name: string;
  /** Apps that he may look at; null: all. */
  readonly apps: readonly string[] | null;
  /** Whether he may do everything, and is shown more than apps. */
  readonly seesAll: boolean;
  readonly passkeys: readonly { readonly id: string; readonly createdAtMs: number }[];
}

export type ServerMessage =
  /** First, and after a resume that came too late: everything. */
  | {
      readonly type: 'all';
      readonly title: string;
      /** Whether events may be sent to actors. */
      readonly canSend: boolean;
      /** Whether apps may be changed. Default: as `canSend`. */
      readonly canChange?: boolean;
      /** Whether there is more to see than apps. Default true. */
      readonly seesAll?: boolean;
      /** There are apps to look at; absent for a recording. */
      readonly hasMesh?: boolean;
      /** There are keyed actors. */
      readonly hasCluster?: boolean;
      readonly cursor: number;
      readonly actors: readonly ActorRow[];
      readonly log: readonly LogRow[];
      /** These are rows of a recording: nothing of it is live, and `at` moves in it. */
      readonly recording?: RecordingInfo;
    }
  /** What has changed since the cursor before; ten times a second at most. */
  | {
      readonly type: 'delta';
      readonly cursor: number;
      readonly actors: readonly ActorRow[];
      readonly gone: readonly string[];
      readonly log: readonly LogRow[];
      /** The moment of the recording that the rows are of now; its log came with `all`. */
      readonly at?: number;
    }
  | { readonly type: 'details'; readonly details: ActorDetails }
  /** The watched path has no actor now, or `why` says why it could not be read. */
  | { readonly type: 'absent'; readonly path: string; readonly why?: string }
  | { readonly type: 'sent'; readonly path: string; readonly event: string; readonly ok: boolean }
  | { readonly type: 'pong' }
  | { readonly type: 'refused'; readonly code: string; readonly message: string }
  /** Of the list of apps, since it was told last. */
  | { readonly type: 'apps'; readonly changes: AppChanges }
  /** A followed view, at once and after each change. */
  | {
      readonly [Name in ViewName]: {
        readonly type: 'view';
        readonly view: Name;
        readonly body: Views[Name];
      };
    }[ViewName];

export type ClientMessage =
  /** Go on after this cursor; 0 for everything. The first message. `only`: no actors but those that keep these apps. */
  | {
      readonly type: 'resume';
      readonly cursor: number;
      readonly only?: readonly string[] | undefined;
    }
  /** Answered by the runtime itself, so not by one that stands still. */
  | { readonly type: 'ping' }
  | { readonly type: 'watch'; readonly path: string | null }
  /** Tell this view from now on, and no other. `takesChanges`: the list of apps may come as what has changed. */
  | {
      readonly type: 'follow';
      readonly view: ViewName | null;
      readonly takesChanges?: boolean | undefined;
    }
  /** Only of a recording: go to the moment after this log line; null for its end. */
  | { readonly type: 'at'; readonly seq: number | null }
  | {
      readonly type: 'send';
      readonly path: string;
      readonly event: { readonly type: string; readonly [key: string]: Json };
    };
