/**
 * A request is a command that a server has accepted and that has not published its plan yet. These
 * rules order the requests of one app. Every list is oldest first.
 */
import { formatDeployer } from './changes.ts';
import type { Origin, PlanRequest, Reason } from './plan.ts';

/**
 * - `deployment` and `rollback` decide the version.
 * - `adjustment` keeps the version: `scale`, `restart`, `env` and `secret`.
 * - `project` is a deployment with further commands as its steps: `apply`.
 * - `data` replaces a volume, in steps. It waits for earlier deployments, and later ones wait for it.
 * - `removal` is `rm`.
 */
export type RequestKind = 'deployment' | 'rollback' | 'adjustment' | 'project' | 'data' | 'removal';

/** The version that a release command belongs to. */
export type ReleaseClaim = Pick<
  PlanRequest,
  'digest' | 'version' | 'min' | 'max' | 'strategy' | 'nutrients' | 'gate'
> & { readonly sinceMs: number };

export type WantedClaim = Omit<ReleaseClaim, 'sinceMs'>;

export function claimOf(plan: WantedClaim): WantedClaim {
  const { digest, version, min, max, strategy, nutrients, gate } = plan;
  return { digest, version, min, max, strategy, nutrients, ...(gate && { gate }) };
}

export interface OpenRequest {
  readonly id: string;
  readonly kind: RequestKind;
  /** The server that carries it out. */
  readonly server: string;
  readonly sinceMs: number;
  readonly origin?: Origin;
  /** The request that this one is a step of. */
  readonly stepOf?: string;
  /** What a newer command has done to it. A `stopped` request leaves a stopped app stopped. */
  readonly fate?: 'cancelled' | 'stopped';
  readonly isQueued?: boolean;
  /** Set from the start of its release command until the request is closed. */
  readonly claim?: ReleaseClaim;
  /** The package whose release command has succeeded for a deployment that this request has overlapped. */
  readonly released?: string;
  /** The variables, secrets and instance ranges that newer adjustments have changed. This request leaves them as they are. */
  readonly adjusted?: readonly string[];
  /** A failure that is not in the history yet. */
  readonly failure?: Reason;
}

/** What a request may do next. With `stale`, the app has changed since the request was drafted. */
export type Admission = 'admitted' | 'queued' | 'stale' | 'cancelled';

export type Decision = 'version' | 'stop' | 'removal';

/** What a newer decision does to each kind of request. */
const FATES: Record<RequestKind, Partial<Record<Decision, OpenRequest['fate']>>> = {
  deployment: { version: 'cancelled', stop: 'cancelled', removal: 'cancelled' },
  rollback: { version: 'cancelled', stop: 'cancelled', removal: 'cancelled' },
  project: { version: 'cancelled', stop: 'cancelled', removal: 'cancelled' },
  adjustment: { stop: 'stopped', removal: 'cancelled' },
  data: { stop: 'stopped', removal: 'stopped' },
  removal: {},
};

function overtaken(request: OpenRequest, decision: Decision): OpenRequest {
  const fate = FATES[request.kind][decision];
  return fate === undefined || request.fate === 'cancelled' ? request : { ...request, fate };
}

/** The requests that were accepted before `own`. A step has the place of the request that it belongs to. */
function earlierThan(all: readonly OpenRequest[], own: OpenRequest): readonly OpenRequest[] {
  const at = all.findIndex(({ id }) => id === (own.stepOf ?? own.id));
  return all.slice(0, Math.max(0, at));
}

/** Applies the decision of `by` to the earlier requests. Without `by`, all requests are earlier. */
export function afterDecision(
  all: readonly OpenRequest[],
  decision: Decision,
  by?: OpenRequest,
): readonly OpenRequest[] {
  const earlier = by ? earlierThan(all, by) : all;
  return all.map((one) => (earlier.includes(one) ? overtaken(one, decision) : one));
}

/** The name of an app's instance range in `adjusted`. No variable has a space in its name. */
export const rangeName = (app: string): string => `range of ${app}`;

/**
 * Records the values that `by` has changed in the earlier deployments and adjustments, unless `by` is a step of a
 * project. Without `by`, all requests are earlier. Changed variables are also recorded in later projects, whose undo
 * would otherwise restore the former values.
 */
export function afterAdjustment(
  all: readonly OpenRequest[],
  names: readonly string[],
  by?: OpenRequest,
): readonly OpenRequest[] {
  const isOfProject = all.some(({ id, kind }) => id === by?.stepOf && kind === 'project');
  if (isOfProject || names.length === 0) return all;
  const earlier = by ? earlierThan(all, by) : all;
  const variables = names.filter((name) => !name.startsWith(rangeName('')));
  const namesFor = (one: OpenRequest): readonly string[] => {
    if (!earlier.includes(one)) return one.kind === 'project' ? variables : [];
    return FATES[one.kind].version || one.kind === 'adjustment' ? names : [];
  };
  return all.map((one) =>
    namesFor(one).length > 0
      ? { ...one, adjusted: [...new Set([...(one.adjusted ?? []), ...namesFor(one)])] }
      : one,
  );
}

/** The values that the request `id` must leave as they are. A step has those of its project, while that is open. */
export function adjustedFor(all: readonly OpenRequest[], id?: string): readonly string[] {
  const own = all.find((one) => one.id === id);
  return (all.find((one) => one.id === own?.stepOf) ?? own)?.adjusted ?? [];
}

const DECIDED_AT_OPENING: Partial<Record<RequestKind, Decision>> = {
  project: 'version',
  removal: 'removal',
};

/**
 * Adds a request. A deployment cancels nothing until it has passed its checks. The result is
 * undefined if the request is cancelled from the start.
 */
export function withRequest(
  all: readonly OpenRequest[],
  request: OpenRequest,
): readonly OpenRequest[] | undefined {
  const at = all.findIndex(({ id }) => id === request.stepOf);
  const { fate, released, adjusted } = all[at] ?? {};
  if (request.stepOf !== undefined && (at === -1 || fate === 'cancelled')) return undefined;
  const inheriting = { ...(released && { released }), ...(adjusted && { adjusted }), ...request };
  const own = fate ? overtaken(inheriting, 'stop') : inheriting;
  const added = at === -1 ? [...all, own] : all.toSpliced(at + 1, 0, own);
  // A project that takes back its new app keeps the settings, so earlier adjustments go on.
  const isUndo = own.kind === 'removal' && all[at]?.kind === 'project';
  const decision = isUndo ? 'stop' : DECIDED_AT_OPENING[own.kind];
  return decision ? afterDecision(added, decision, own) : added;
}

const isReleasing = ({ claim, failure }: OpenRequest): boolean =>
  claim !== undefined && failure === undefined;

export const isDeploying = ({ kind, fate }: OpenRequest): boolean =>
  FATES[kind].version !== undefined && fate === undefined;

/** The request that `own` has to wait for. `releases` is true if it wants to run a release command. */
export function blockerOf(
  all: readonly OpenRequest[],
  own: OpenRequest,
  releases: boolean,
): OpenRequest | undefined {
  const waitsForRelease = releases || own.kind === 'removal' || own.kind === 'data';
  const release = all.find((one) => waitsForRelease && one !== own && isReleasing(one));
  // During a volume swap, an adjustment is stored at once but starts nothing.
  // A swap that was stopped starts nothing either, so it would lose a newer start.
  const isStoredAtOnce = (swap: OpenRequest): boolean =>
    own.kind === 'adjustment' && !releases && (swap.fate === undefined || own.fate !== undefined);
  const goesFirst = (one: OpenRequest): boolean =>
    one.kind === 'removal' ||
    (one.kind === 'data' && !isStoredAtOnce(one)) ||
    (own.kind === 'data' && isDeploying(one));
  // A swap does not wait for an earlier adjustment, whose release command needs the volume.
  const swap = own.kind === 'adjustment' && releases ? swapBeside(all, own) : undefined;
  return release ?? swap ?? earlierThan(all, own).find(goesFirst);
}

/** The volume swap that has begun, unless `own` is one of its steps. Only the oldest has begun. */
function swapBeside(all: readonly OpenRequest[], own: OpenRequest): OpenRequest | undefined {
  const swap = all.find(({ kind }) => kind === 'data');
  return swap?.id === own.stepOf ? undefined : swap;
}

/** Whether an adjustment must not start its app, because of a newer stop or a volume swap. */
export const leavesStopped = (all: readonly OpenRequest[], own: OpenRequest): boolean =>
  own.fate === 'stopped' || swapBeside(all, own) !== undefined;

/** Whether `request` keeps one of `others` from going on, or from starting its app. */
export const isInTheWay = (
  all: readonly OpenRequest[],
  request: OpenRequest,
  others: readonly OpenRequest[],
): boolean =>
  others.some((one) => blockerOf(all, one, false) === request || swapBeside(all, one) === request);

/** An entry of `requests` in the status of an app. */
export interface RequestView {
  /** The state in the `rollout` machine. `checking` includes the other short steps. */
  readonly state: 'checking' | 'queued' | 'releasing' | 'recording';
  readonly kind: RequestKind;
  /** The version whose release command runs or has failed. */
  readonly version?: string;
  /** True if a newer command has replaced it. Its release command still runs to its end. */
  readonly isCancelled: boolean;
  /** When it was accepted or, with `version`, when the release command started. RFC 3339. */
  readonly since: string;
  readonly machine: string;
  /** Set while the server of its release command is unreachable: when the mesh stops waiting for that. RFC 3339. */
  readonly expires?: string;
  readonly origin?: Origin;
}

export function requestView(request: OpenRequest): RequestView {
  const { kind, claim, failure, isQueued, fate, server, origin } = request;
  return {
    state: failure ? 'recording' : claim ? 'releasing' : isQueued ? 'queued' : 'checking',
    kind,
    ...(claim && { version: claim.version }),
    isCancelled: fate === 'cancelled',
    since: new Date((claim ?? request).sinceMs).toISOString(),
    machine: server,
    ...(origin && { origin }),
  };
}

const WAITS: Readonly<Record<RequestView['state'], (version: string) => string>> = {
  checking: () => 'a command is in progress',
  queued: () => 'a command waits for an earlier one',
  releasing: (version) => `the release command of ${version} is running`,
  recording: (version) => `the deployment of ${version} has failed`,
};

/** Explains the wait for a request that has `expires`. */
export const formatLost = ({ version = '', machine, expires = '' }: RequestView): string =>
  `The release command of ${version} may still be running on ${machine}, which is unreachable. ` +
  `The next release command, \`mesh rm\` and data imports wait for it until ${expires.replace(/\.\d+/, '')}. ` +
  `Start that server. If it is permanently gone, run: mesh node rm ${machine}`;

/** `releasing: the release command of 2.0.0 is running` */
export function formatRequest(request: RequestView): string {
  const { state, version = '', isCancelled, origin, machine, expires } = request;
  const by = formatDeployer(origin);
  const notes = [...(by ? [`by ${by}`] : []), ...(isCancelled ? ['cancelled'] : [])];
  const wait = expires
    ? `the release command of ${version} was started on ${machine}, which is unreachable`
    : WAITS[state](version);
  return `${state}: ${wait}${notes.length > 0 ? ` (${notes.join(', ')})` : ''}`;
}

/** Overrides the strategy of an app or a process if it is one of `apps`. */
export const withStopFirst = <Wanted extends Pick<PlanRequest, 'app' | 'strategy'>>(
  wanted: Wanted,
  apps: readonly string[] = [],
): Wanted => (apps.includes(wanted.app) ? { ...wanted, strategy: 'stop_first' } : wanted);
