/**
 * The JSON types of keyed actors, coverage and recordings. Errors are `{"error": {code, message, hint}}`.
 *
 *     GET  /api/cluster?find=KEY            ClusterView
 *     GET  /api/machines/:key/coverage      CoverageView
 *     POST /api/recordings                  a recording's bytes → 201 OpenedRecording
 *
 * Add `?recording=ID` to `/live` or `/api/…` to read a recording, and send `{type:'at', seq}` to
 * seek in it.
 */
import type {
  ActorGroup,
  ClusterOverview,
  ListedActor,
  LoggedEvent,
  StateCount,
  StoredActor,
  KeyedActorView,
  LetterView,
} from '../../../../supervisor/keyed/keyed.types.ts';

/** Data that may be unavailable, in which case it carries the reason and a hint. */
export type Availability<Body> =
  | ({ readonly available: true } & Body)
  | { readonly available: false; readonly why: string; readonly hint: string };

/** How often model-based tests or specs took each transition. */
export type CoverageView = Availability<{
  readonly machine: string;
  readonly covered: number;
  readonly total: number;
  readonly transitions: readonly {
    /** The transition's id in the statechart. */
    readonly id: string;
    readonly count: number;
  }[];
}>;

/** A message to a keyed actor, with secrets redacted. */
export interface MessageLine extends Omit<LetterView, 'event'> {
  readonly event: string;
  readonly detail: string;
  /** Why the message became a dead letter. */
  readonly reason?: string;
}

export type ClusterView = Availability<
  Omit<ClusterOverview, 'mail' | 'deadLetters'> & {
    /** The id of the process that hosts this inspector. */
    readonly node: number | null;
    readonly mail: { readonly count: number; readonly rows: readonly MessageLine[] };
    readonly deadLetters: { readonly count: number; readonly rows: readonly MessageLine[] };
    readonly found: readonly KeyedActorView[];
    /** The result of a search for `FIELD=VALUE`. */
    readonly matches?: readonly ListedActor[];
    readonly hasMore: boolean;
    readonly states: readonly (StateCount & { readonly supervisor: string })[];
    /** For an app: the stored statechart of each keyed supervisor, and the actors in its states. */
    readonly charts?: readonly {
      readonly path: string;
      readonly chart: unknown;
      readonly counts: Readonly<Record<string, number>>;
    }[];
    /** Present if the request selected a page. */
    readonly listed?: {
      readonly page: ClusterPage;
      readonly rows: readonly ListedActor[];
      readonly hasMore: boolean;
    };
  }
>;

/** The actors of a group whose paths come after `after`. */
export interface ClusterPage extends Omit<ActorGroup, 'olderThanMs'> {
  readonly after?: string | undefined;
}

export interface StoredActorView extends Omit<StoredActor, 'snapshot' | 'messages'> {
  readonly messages?: { readonly count: number; readonly rows: readonly MessageLine[] };
  /** A page of the event log, oldest first, and the statechart on which to replay it. */
  readonly log?: readonly LoggedLine[];
  readonly hasOlderLog?: boolean;
  readonly chart?: unknown;
  readonly deadLetters: readonly MessageLine[];
  /** Only for an app, whose actors the Actors page cannot show. */
  readonly context?: unknown;
}

export interface LoggedLine extends Omit<LoggedEvent, 'event'> {
  readonly event: string;
  readonly detail: string;
  /** The top machine's active states after the entry. */
  readonly active: readonly string[];
}

/** An operator's command for an actor's path, a group, or the number of a dead letter. */
export type KeyedCommand =
  | {
      readonly command: 'pause' | 'resume' | 'retry' | 'delete';
      readonly target: string | ActorGroup;
      readonly counted?: CommandPreview['counted'];
    }
  | {
      readonly command: 'replay';
      readonly target: string | ActorGroup | number;
      readonly counted?: CommandPreview['counted'];
    }
  | {
      readonly command: 'repair';
      readonly target: string;
      readonly rev?: number | undefined;
      readonly snapshot?: object | undefined;
    };

export interface CommandPreview {
  /** The number of selected actors, or of dead letters for `replay`. */
  readonly count: number;
  /** Their paths or numbers. The command for a group must send them back, and changes no others. */
  readonly counted?: readonly (string | number)[] | undefined;
  /** Whether counting stopped at a limit. */
  readonly hasMore?: boolean;
  /** For `repair`, the current revision and its snapshot as JSON, with secrets masked. */
  readonly rev?: number;
  readonly snapshot?: string;
}

/** A recording's metadata. */
export interface RecordingInfo {
  readonly title: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** The range of log sequence numbers that `at` can select. */
  readonly firstSeq: number;
  readonly lastSeq: number;
  /** Why the recording ended, or `torn` if the file is truncated. */
  readonly end: string;
}

/** The response to uploading a recording. The server keeps the last two uploads. */
export interface OpenedRecording {
  readonly id: string;
  readonly recording: RecordingInfo;
}
