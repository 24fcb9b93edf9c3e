/** Read-only views of keyed actors across all processes. All of them are plain JSON. */
import type { AnyActorLogic } from 'xstate';

/** The processes that share a journal. Methods reject with `MESH_ERR_CLUSTER_UNAVAILABLE`. */
export interface Cluster {
  /** This process's node number. Undefined while it is rejoining. */
  readonly node: number | undefined;
  overview(): Promise<ClusterOverview>;
  /**
   * Finds actors whose key or path starts with `text`, ordered by path. Returns at most `limit`
   * (default: 50).
   */
  find(text: string, limit?: number): Promise<readonly KeyedActorView[]>;
  /** The logic of the keyed actor at this path; undefined for any other path. */
  logicOf(path: string): AnyActorLogic | undefined;
}

export interface ClusterOverview {
  readonly processes: readonly ProcessView[];
  readonly supervisors: readonly KeyedSupervisorView[];
  readonly mail: { readonly waiting: number; readonly oldest: readonly LetterView[] };
  readonly deadLetters: {
    readonly count: number;
    readonly newest: readonly (LetterView & { readonly reason: string })[];
  };
  /**
   * Actors that are suspended because of an error in their code. They keep their state and their
   * messages.
   */
  readonly held: { readonly count: number; readonly newest: readonly HeldActorView[] };
  /** The most recently quarantined records. */
  readonly quarantined: readonly {
    readonly path: string;
    readonly code: string;
    readonly ageMs: number;
  }[];
}

export interface ProcessView {
  /** The node number. Numbers increase and are never reused. */
  readonly node: number;
  readonly name: string;
  /** Negative if the lease has expired. Null with SQLite, which needs no lease. */
  readonly leaseLeftMs: number | null;
  readonly slots: number;
  /** The number of actors in this process's memory. */
  readonly awake: number;
  /** The duration of the last commit. */
  readonly commitMs: number;
  /** Machine versions by supervisor path. The version is empty if the machine has none. */
  readonly versions: Readonly<Record<string, string>>;
}

export interface KeyedSupervisorView {
  readonly path: string;
  readonly slots: number;
  /** The number of slots that no process owns. Their messages stay queued. */
  readonly unowned: number;
  /** The total number of awake, sleeping and finished actors. */
  readonly actors: number;
}

export interface HeldActorView {
  readonly path: string;
  /** The code of the error that suspended the actor. `reason` is its message. */
  readonly code: string;
  readonly reason: string;
  readonly ageMs: number;
}

export interface LetterView {
  readonly seq: number;
  readonly path: string;
  readonly event: { readonly type: string };
  readonly ageMs: number;
}

export interface KeyedActorView {
  readonly path: string;
  /** The state at the last commit, formatted like `TreeNode.state`. */
  readonly state: string;
  readonly isFinished: boolean;
  /** The name of the process that owns its slot. */
  readonly process: string | null;
  readonly savedAtMs: number;
  /** When the actor's next timer is due, or 0 while it has work in progress, such as a promise. */
  readonly wakeAtMs: number | null;
  /** The number of queued messages. */
  readonly waiting: number;
  /** Why the actor is suspended, or null if it is not. */
  readonly heldReason: string | null;
  /** The size of the actor's record in characters. */
  readonly chars: number;
}
