/**
 * The control plane's records: what is wanted (budgets, plans), who shall do it (nodes, slots), and
 * how far it is (slot reports, deployments). All plain JSON. Times are wall-clock milliseconds.
 */
import type { Digest } from '../kernel/ids.ts';

/** What an app may use in its steady state, over all nodes; 0 = no limit. */
export interface Budget {
  readonly app: string;
  readonly maxInstances: number;
  readonly cpuMilli: number;
  readonly memoryMb: number;
}

/** What one instance takes, from `nutrients` of its manifest. */
export interface Nutrients {
  readonly cpuMilli: number;
  readonly memoryMb: number;
}

/** Where an app answers beside `/{app}/`. */
export interface HostClaim {
  /** `shop.example.com`, or `*.example.com` for all names one label below. Lower case. */
  readonly host: string;
  /** `/` for the whole host, or `/api` for all below it, which the app does not see. */
  readonly path: string;
  /** One of the further `ports` of its manifest, which answers there. Absent: its first one. */
  readonly port?: string;
}

/** How an app belongs to others. */
export interface Ties {
  /** The app of whose Procfile it runs a line, and whose package it has. */
  readonly partOf?: string;
  /** Of its data. Absent: the name of the app. */
  readonly dataName?: string;
  /** It was a process, and goes on with that data and these paths in it, though its own package names none. */
  readonly keep?: readonly string[];
}

/** What an operator sets for an app, apart from its package. */
export interface Configuration {
  readonly env: Readonly<Record<string, string>>;
  /** By name, sealed with a key of the state folder. */
  readonly secrets: Readonly<Record<string, string>>;
  /** For the revision that it was given with alone. */
  readonly once?: Readonly<Record<string, string>>;
}

/** What becomes of a configuration; the rest of it stays. */
export interface ConfigurationChange extends Pick<Configuration, 'env' | 'secrets'> {
  /** Names of variables or secrets. */
  readonly remove: readonly string[];
  /** Who wants it. Default: it is not known. */
  readonly origin?: Origin;
}

/** Who wants a deployment, and which commit its code is of. Texts of people, of any characters. */
export interface Origin {
  /** A person of `mesh access`, else USER@MACHINE, or who else it was. */
  readonly by?: string;
  /** For whom that person or program says that it acts: who started a pipeline. */
  readonly onBehalfOf?: string;
  readonly commit?: string;
  /** The first line of its message. */
  readonly subject?: string;
  /** Whether files differed from that commit. */
  readonly isChanged?: boolean;
}

/** Names of variables or of secrets, never their values. */
interface NamesChanged {
  readonly set: readonly string[];
  readonly removed: readonly string[];
}

/** One thing that a deployment changed, compared with what was wanted before. */
export type Change =
  /** Other code; `from` is the version before it, null for the first deployment. */
  | { readonly kind: 'version'; readonly from: string | null }
  /** The code of an earlier generation; `kept` names variables and secrets that are not as they were then. */
  | { readonly kind: 'rollback'; readonly generation: number; readonly kept: readonly string[] }
  | ({ readonly kind: 'variables' | 'secrets' } & NamesChanged)
  | { readonly kind: 'scale'; readonly min: number; readonly max: number }
  /** All that it has from now on. */
  | { readonly kind: 'hosts'; readonly hosts: readonly HostClaim[] }
  | { readonly kind: 'restart' }
  /** It is a process, deployed with that generation of its app: both succeed, or neither. */
  | { readonly kind: 'with'; readonly app: string; readonly generation: number }
  /** It had been stopped. */
  | { readonly kind: 'start' }
  | { readonly kind: 'stop' }
  /** Its data, and with it the app, went to that machine. */
  | { readonly kind: 'move'; readonly machine: string };

/** `blue_green`: the candidate proves itself beside the active one. `stop_first`: for singletons. */
export type Strategy = 'blue_green' | 'stop_first';

/**
 * What instances of the same revision share. A `restart` count above another forces a new switch, and each has its
 * configuration.
 */
export interface Revision {
  readonly digest: Digest;
  readonly restart: number;
}

/** What someone wants of an app. */
export interface PlanRequest {
  readonly app: string;
  readonly digest: Digest;
  /** `version` of the spore's manifest, for people. */
  readonly version: string;
  /** Instances that must be there; the plan is refused where budget or nodes cannot hold them. */
  readonly min: number;
  /** Instances that there may be; between `min` and `max` there is one on each node. */
  readonly max: number;
  readonly strategy: Strategy;
  readonly nutrients: Nutrients;
  /** Where the app answers beside `/{app}/`. Default: unchanged. */
  readonly hosts?: readonly HostClaim[];
  /** Those of `hosts` that other apps have are taken from them once the deployment has succeeded. Default: refused. */
  readonly takesHosts?: boolean;
  /** Replace running instances although their digest is the wanted one. Default false. */
  readonly restart?: boolean;
  /** Replaces running instances. Default: unchanged, but for what was set once. */
  readonly configuration?: Configuration;
  /** It keeps data: on the machine on which it runs already, else on this one. Default: it keeps none. */
  readonly dataOn?: string;
  /** Set in the same transaction, so that a refused plan leaves the old one. Default: unchanged. */
  readonly budget?: Omit<Budget, 'app'>;
  /** Where it says no commit, that of an earlier deployment of the same digest is taken. Default: it is not known. */
  readonly origin?: Origin;
  /** The generation whose code this is again. Default: it is no rollback. */
  readonly rollbackTo?: number;
  /** Default: unchanged. */
  readonly ties?: Ties;
  /** Deployed with it, from its package; its other processes stop when all have succeeded. Default: they are left alone. */
  readonly processes?: readonly ProcessRequest[];
}

export type ProcessRequest = Pick<PlanRequest, 'app' | 'min' | 'max' | 'strategy'>;

/** The desired state of one app. The newest generation wins; older work in flight is cancelled. */
export interface Plan extends Revision {
  readonly app: string;
  /** Previous + 1, from 1. */
  readonly generation: number;
  readonly version: string;
  readonly min: number;
  readonly max: number;
  readonly strategy: Strategy;
  readonly nutrients: Nutrients;
  /** `stop` keeps the app known, with no instance. */
  readonly intent: 'run' | 'stop';
  /** Set where this plan was made to undo that generation. */
  readonly revertOf: number | null;
  readonly publishedAtMs: number;
  /** For who has just published it; not stored. Absent: none. */
  readonly warnings?: readonly string[];
  /** Absent: none. */
  readonly hosts?: readonly HostClaim[];
  /** Absent: none. */
  readonly ties?: Ties;
}

export type Outcome = 'pending' | 'succeeded' | 'reverted' | 'failed' | 'superseded' | 'stopped';

/** Why a deployment ended as it did: what an operator needs to see first. */
export interface Reason {
  /** An error code of this project. */
  readonly code: string;
  readonly message: string;
  readonly node?: string;
  readonly instance?: string;
  readonly exitCode?: number | null;
  readonly signal?: string | null;
  /** What the last health probe saw. */
  readonly lastProbe?: string | null;
  /** At most the last 20 lines, each cut at 1,000 characters. */
  readonly logTail?: readonly string[];
}

/** One row of `mesh history`: a plan that someone published, and how it ended. */
export interface Deployment {
  readonly app: string;
  readonly generation: number;
  readonly digest: Digest;
  readonly version: string;
  readonly restart: number;
  readonly min: number;
  readonly max: number;
  readonly strategy: Strategy;
  readonly outcome: Outcome;
  readonly reason: Reason | null;
  readonly startedAtMs: number;
  readonly endedAtMs: number | null;
  /** Absent where nobody said it, and for deployments of earlier releases. */
  readonly origin?: Origin;
  /** The most telling one first; empty for the same again. Absent for deployments of earlier releases. */
  readonly changes?: readonly Change[];
}

/**
 * What a slot is allowed to do. `hold`: change nothing yet. `launch`: start a candidate, and leave
 * the traffic where it is. `serve`: a candidate that is ready takes the traffic.
 */
export type Permission = 'hold' | 'launch' | 'serve';

/** One place for one instance (two during a switch) of an app on a node. */
export interface Slot {
  readonly app: string;
  readonly node: string;
  /** From 0, per app and node. */
  readonly ordinal: number;
}

/** What the agent of a node shall bring about in one slot. */
export interface Assignment extends Slot, Revision {
  readonly generation: number;
  readonly version: string;
  readonly strategy: Strategy;
  readonly permission: Permission;
}

export type SlotState =
  | 'pending'
  | 'launching'
  | 'candidate_ready'
  | 'serving'
  | 'backing_off'
  | 'crash_looping'
  | 'failed'
  | 'draining'
  | 'stopped';

/** What the agent says of a slot, for the generation that it was last assigned. */
export interface SlotReport extends Slot {
  readonly generation: number;
  readonly state: SlotState;
  readonly reason: Reason | null;
  /** Respawns of the active instance since it was first launched. */
  readonly restarts: number;
  readonly updatedAtMs: number;
}

/** How long a node is kept without a heartbeat: two of them may be lost. */
export const LEASE_MS = 15_000;
export const HEARTBEAT_MS = 5_000;

/** The machine of a mesh that runs on one machine only. */
export const ONLY_MACHINE = 'local';

/** Where data is whose machine was removed. No machine has this name, so the app runs nowhere. */
export const REMOVED_MACHINE = '(removed)';

/** The machine on which an app keeps its data: its instances run nowhere else. */
export interface DataHome {
  /** The name of the data, which is that of its app unless several share it. */
  readonly app: string;
  readonly machine: string;
  /** Where the data is being moved to; no instance runs meanwhile. */
  readonly next: string | null;
  /** Who has it moved. */
  readonly origin?: Origin;
}

/** What a node may give to instances; 0 = no limit. */
export interface NodeCapacity {
  readonly node: string;
  readonly cpuMilli: number;
  readonly memoryMb: number;
}

/** A node's agent, as the fabric knows it. */
export interface NodeRecord extends NodeCapacity {
  /** Whose node it is: no other machine removes it while it is alive. */
  readonly machine: string;
}

/** Where an instance is reached. It goes with its instance, or with its node. */
export interface Endpoint {
  readonly app: string;
  /** `http://127.0.0.1:PORT`; the scheme is `https`, `h2c`, `tcp` or `worker` where the manifest says so. */
  readonly url: string;
  readonly node: string;
  readonly instance: string;
  readonly generation: number;
}
