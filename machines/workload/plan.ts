/**
 * The control plane's records: desired state (budgets, plans), placement (agents, slots) and
 * progress (slot reports, deployments). All are plain JSON. Times are wall-clock milliseconds.
 */
import { everyCase } from '../kernel/every-case.ts';
import type { Digest } from '../kernel/ids.ts';
import type { WrittenGate } from './gate.schema.ts';

/** An app's total resource allowance in steady state, across all agents. 0 means no limit. */
export interface Budget {
  readonly app: string;
  readonly maxInstances: number;
  readonly cpuMilli: number;
  readonly memoryMb: number;
}

/** The resources reserved for one instance, from `nutrients` in its manifest. */
export interface Nutrients {
  readonly cpuMilli: number;
  readonly memoryMb: number;
}

/** A host and path at which an app is served, in addition to `/{app}/`. */
export interface HostClaim {
  /** `shop.example.com`, or `*.example.com` for all names one label below. Lower case. */
  readonly host: string;
  /**
   * `/` for the whole host, or a prefix such as `/api`, which is stripped before the app sees it.
   */
  readonly path: string;
  /** The name of an entry in the manifest's `ports`. Default: the main port. */
  readonly port?: string;
  /** Keeps the host on plain HTTP: it gets no certificate, and is not redirected to HTTPS. */
  readonly scheme?: 'http';
}

/** Returns each host that is not kept on plain HTTP, once. */
export const secureHosts = (claims: readonly HostClaim[]): string[] => [
  ...new Set(claims.filter(({ scheme }) => scheme === undefined).map(({ host }) => host)),
];

/** Formats a claim without its port: `shop.example.com`, or `http://shop.example.com/api`. */
export const claimText = ({ scheme, host, path }: HostClaim): string =>
  (scheme === undefined ? '' : `${scheme}://`) + host + (path === '/' ? '' : path);

/** How an app is related to other apps. */
export interface Ties {
  /** The parent app, if this app is one of its Procfile processes and shares its package. */
  readonly partOf?: string;
  /** The volume's name. Default: the app's name. */
  readonly dataName?: string;
  /**
   * For a former Procfile process: the paths that it keeps in that volume, although its own package
   * declares none.
   */
  readonly keep?: readonly string[];
}

/** An app's environment variables and secrets, which are set separately from its package. */
export interface Configuration {
  readonly env: Readonly<Record<string, string>>;
  /** Secrets by name, encrypted with a key in the state directory. */
  readonly secrets: Readonly<Record<string, string>>;
  /** One-off variables that apply only to the revision they were deployed with. */
  readonly once?: Readonly<Record<string, string>>;
}

/** A partial update of a configuration. */
export interface ConfigurationChange extends Pick<Configuration, 'env' | 'secrets'> {
  /** Names of variables or secrets. */
  readonly remove: readonly string[];
  /** The requester of the change, if known. */
  readonly origin?: Origin;
}

/**
 * The requester of a deployment and its source commit. These are untrusted strings and may contain
 * any character.
 */
export interface Origin {
  /** A `mesh access` user, USER@HOST, or another description of the requester. */
  readonly by?: string;
  /** The user that the requester claims to act for, such as the one who started a CI pipeline. */
  readonly onBehalfOf?: string;
  readonly commit?: string;
  /** The first line of the commit message. */
  readonly subject?: string;
  /** Whether there were uncommitted changes. */
  readonly isChanged?: boolean;
  /** The project whose `mesh apply` made the app. Later deployments inherit it. */
  readonly project?: string;
  /** The short names of the project's services, including those that are not deployed yet. */
  readonly shortNames?: readonly string[];
  /** The name in the `mesh.json` of a folder that a project file deploys under another name. Later deployments inherit it. */
  readonly packageName?: string;
  /** Makes the change a step of a request from `openRequest`. It is not stored in the history. */
  readonly request?: string;
}

/** Names of variables or of secrets, never their values. */
interface NamesChanged {
  readonly set: readonly string[];
  readonly removed: readonly string[];
}

/** One difference between a deployment and the previous desired state. */
export type Change =
  /** New code. `from` is the previous version, or null for the first deployment. */
  | { readonly kind: 'version'; readonly from: string | null }
  /**
   * The code of an earlier generation. `kept` lists variables and secrets that differ from that
   * generation's.
   */
  | { readonly kind: 'rollback'; readonly generation: number; readonly kept: readonly string[] }
  | ({ readonly kind: 'variables' | 'secrets' } & NamesChanged)
  | { readonly kind: 'scale'; readonly min: number; readonly max: number }
  /** The complete new list of hosts. */
  | { readonly kind: 'hosts'; readonly hosts: readonly HostClaim[] }
  | { readonly kind: 'restart' }
  /**
   * A Procfile process deployed with that generation of its parent app. Both succeed or neither
   * does.
   */
  | { readonly kind: 'with'; readonly app: string; readonly generation: number }
  /** A stopped app was started. */
  | { readonly kind: 'start' }
  | { readonly kind: 'stop' }
  /** The app and its volume moved to that server. */
  | { readonly kind: 'move'; readonly machine: string };

/**
 * `blue_green` checks the new instance while the old one keeps serving. `stop_first` is for
 * singletons.
 */
export type Strategy = 'blue_green' | 'stop_first';
export const STRATEGIES = everyCase<Strategy>()('blue_green', 'stop_first');

/**
 * Identifies what an instance runs. Incrementing `restart` forces a replacement, and each `restart`
 * value has its own configuration.
 */
export interface Revision {
  readonly digest: Digest;
  readonly restart: number;
}

export const isSameRevision = (a: Revision | undefined, b: Revision): boolean =>
  a?.digest === b.digest && a.restart === b.restart;

/** A request to change an app's desired state. */
export interface PlanRequest {
  readonly app: string;
  readonly digest: Digest;
  /** The `version` from the spore's manifest, for display. */
  readonly version: string;
  /**
   * The minimum number of instances. The plan is rejected if they exceed the budget or agent
   * capacity.
   */
  readonly min: number;
  /** The maximum number of instances. Between `min` and `max`, each agent gets one. */
  readonly max: number;
  readonly strategy: Strategy;
  readonly nutrients: Nutrients;
  /** Hosts at which the app is served, in addition to `/{app}/`. Default: unchanged. */
  readonly hosts?: readonly HostClaim[];
  /**
   * Take over hosts that belong to other apps once the deployment succeeds. By default a conflict
   * is rejected.
   */
  readonly takesHosts?: boolean;
  /** Replace running instances even if they already run this digest. Default: false. */
  readonly restart?: boolean;
  /**
   * Setting this replaces the running instances. Default: unchanged, except that one-off variables
   * are dropped.
   */
  readonly configuration?: Configuration;
  /**
   * The server for the app's volume, unless the app already runs on another one. Default: no
   * volume.
   */
  readonly dataOn?: string;
  /**
   * Set in the same transaction, so that a rejected plan keeps the old budget. Default: unchanged.
   */
  readonly budget?: Omit<Budget, 'app'>;
  /** If this has no commit, the commit of an earlier deployment of the same digest is used. */
  readonly origin?: Origin;
  /** The target generation, if this is a rollback. */
  readonly rollbackTo?: number;
  /** Default: unchanged. */
  readonly ties?: Ties;
  /** Replaces the app's stored gate. A change replaces the running instances. Default: unchanged. */
  readonly gate?: WrittenGate;
  /**
   * Procfile processes to deploy with the app. Unlisted processes stop once these have all
   * succeeded. Default: processes are unchanged.
   */
  readonly processes?: readonly ProcessRequest[];
}

export type ProcessRequest = Pick<PlanRequest, 'app' | 'min' | 'max' | 'strategy'>;

/** The desired state of one app. The newest generation wins; older work in flight is cancelled. */
export interface Plan extends Revision {
  readonly app: string;
  /** Starts at 1 and increases by 1 with each plan. */
  readonly generation: number;
  readonly version: string;
  readonly min: number;
  readonly max: number;
  readonly strategy: Strategy;
  readonly nutrients: Nutrients;
  /** `stop` keeps the app registered, with no instances. */
  readonly intent: 'run' | 'stop';
  /** The generation that this plan reverts, if any. */
  readonly revertOf: number | null;
  readonly publishedAtMs: number;
  /** Warnings for the caller that published the plan. They are not stored. */
  readonly warnings?: readonly string[];
  /** The last lines that the release command printed, for the same caller. They are not stored. */
  readonly releaseOutput?: readonly string[];
  readonly hosts?: readonly HostClaim[];
  readonly ties?: Ties;
}

export type Outcome = 'pending' | 'succeeded' | 'reverted' | 'failed' | 'superseded' | 'stopped';

/** Why a deployment or an instance failed. */
export interface Reason {
  /** An error code of this project. */
  readonly code: string;
  readonly message: string;
  readonly node?: string;
  readonly instance?: string;
  readonly exitCode?: number | null;
  readonly signal?: string | null;
  /** The result of the last health check. */
  readonly lastProbe?: string | null;
  /**
   * A more specific cause, if one is known, such as `{ code: 'http_status', value: '404' }`. Later
   * releases may add codes.
   */
  readonly diagnosis?: { readonly code: string; readonly value?: string };
  /** At most the last 20 lines, each cut at 1,000 characters. */
  readonly logTail?: readonly string[];
}

/** One row of `mesh history`: a published plan and its outcome. */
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
  /** Absent if unknown, and for deployments that were stored before 0.2.0. */
  readonly origin?: Origin;
  /**
   * Most significant first; empty if nothing changed. Absent for deployments that were stored
   * before 0.2.0.
   */
  readonly changes?: readonly Change[];
}

/**
 * The permission of a slot. `hold`: change nothing yet. `launch`: start a candidate, and leave
 * the traffic where it is. `serve`: a candidate that is ready takes the traffic.
 */
export type Permission = 'hold' | 'launch' | 'serve';

/** A place on an agent for one instance of an app (two during a switch). */
export interface Slot {
  readonly app: string;
  readonly node: string;
  /** From 0, per app and agent. */
  readonly ordinal: number;
}

/** The desired state of one slot, as assigned to an agent. */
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

/** An agent's report on a slot, for the generation that it was last assigned. */
export interface SlotReport extends Slot {
  readonly generation: number;
  readonly state: SlotState;
  readonly reason: Reason | null;
  /** Respawns of the active instance since it was first launched. */
  readonly restarts: number;
  readonly updatedAtMs: number;
}

/** How long an agent stays registered without a heartbeat. Two heartbeats may be lost. */
export const LEASE_MS = 15_000;
export const HEARTBEAT_MS = 5_000;

/** The server name in a single-server mesh. */
export const ONLY_SERVER = 'local';

/**
 * The location of a volume whose server was removed. No server has this name, so the app is not
 * placed anywhere.
 */
export const REMOVED_SERVER = '(removed)';

/** The server that holds an app's volume. The app's instances run only there. */
export interface DataHome {
  /** The volume's name, which is the app's name unless several apps share the volume. */
  readonly app: string;
  readonly machine: string;
  /** The destination of a move in progress. No instance runs during the move. */
  readonly next: string | null;
  /** The requester of the move. */
  readonly origin?: Origin;
}

/** The resources that an agent offers to instances. 0 means no limit. */
export interface AgentCapacity {
  readonly node: string;
  readonly cpuMilli: number;
  readonly memoryMb: number;
}

/** An agent, as the fabric knows it. */
export interface AgentRecord extends AgentCapacity {
  /** The agent's server. Other servers do not remove the agent while that server is alive. */
  readonly machine: string;
}

/** The address of an instance. It is removed with its instance or agent. */
export interface Endpoint {
  readonly app: string;
  /**
   * `http://127.0.0.1:PORT`. Depending on the manifest, the scheme can also be `https`, `h2c`,
   * `tcp` or `worker`.
   */
  readonly url: string;
  readonly node: string;
  readonly instance: string;
  readonly generation: number;
}
