/** What can be seen of keyed actors, wherever they are. All of it is plain JSON. */
import type { AnyActorLogic } from 'xstate';

/** The processes that share a journal. Methods reject with `MESH_ERR_CLUSTER_UNAVAILABLE`. */
export interface Cluster {
  /** The number of this process; undefined while it joins again. */
  readonly node: number | undefined;
  overview(): Promise<ClusterOverview>;
  /** Actors whose key or path starts with `text`, ordered by path. At most `limit`, default 50. */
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
  /** Actors that do not run because of an error in their code. They keep their state and their mail. */
  readonly held: { readonly count: number; readonly newest: readonly HeldActorView[] };
  /** The newest records that were set aside. */
  readonly quarantined: readonly {
    readonly path: string;
    readonly code: string;
    readonly ageMs: number;
  }[];
}

export interface ProcessView {
  /** Only grows, and is never used again. */
  readonly node: number;
  readonly name: string;
  /** Negative when the lease is over; null with SQLite, which needs none. */
  readonly leaseLeftMs: number | null;
  readonly slots: number;
  /** Actors in its memory. */
  readonly awake: number;
  /** How long its last commit took. */
  readonly commitMs: number;
  /** The version of the machine, by the path of its supervisor; empty where it has none. */
  readonly versions: Readonly<Record<string, string>>;
}

export interface KeyedSupervisorView {
  readonly path: string;
  readonly slots: number;
  /** Slots without a process: their mail waits. */
  readonly unowned: number;
  /** Awake, asleep and finished. */
  readonly actors: number;
}

export interface HeldActorView {
  readonly path: string;
  /** The code and the message of the error that caused the hold. */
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
  /** As `TreeNode.state`, at its last commit. */
  readonly state: string;
  readonly isFinished: boolean;
  /** The name of the process that owns its slot. */
  readonly process: string | null;
  readonly savedAtMs: number;
  /** When its next timer is due; 0 while it has work under way, such as a promise. */
  readonly wakeAtMs: number | null;
  /** Letters that wait for it. */
  readonly waiting: number;
  /** Why the actor is held; null if it is not. */
  readonly heldReason: string | null;
  /** The size of its record. */
  readonly chars: number;
}
