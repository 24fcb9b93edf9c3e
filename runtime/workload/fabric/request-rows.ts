/**
 * The open requests of an app. They are stored as its configuration with the restart count -1, which
 * nothing runs with. Each function runs in its caller's transaction.
 */
import type { Condition } from '../../../actors/workload/ports/fabric.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import {
  afterDecision,
  blockerOf,
  isDeploying,
  withRequest,
  type Admission,
  type OpenRequest,
  type ReleaseClaim,
} from '../../../machines/workload/requests.ts';
import type { Database } from './database.ts';
import { REQUESTS_PER_APP_MAX } from './limits.ts';
import * as rows from './records.ts';

const REQUESTS = -1;

interface Stored {
  readonly requests?: readonly OpenRequest[];
}

/** Oldest first. */
export const requestsOf = (db: Database, app: string): readonly OpenRequest[] =>
  (rows.configurationRow(db, app, REQUESTS) as Stored | undefined)?.requests ?? [];

/** Must follow the transaction's last change to the app's history. */
export function putRequests(db: Database, app: string, requests: readonly OpenRequest[]): void {
  const key = { app, restart: REQUESTS };
  // A server of 0.6.0 cancels the requests if the history has a deployment after `seen`.
  const seen = rows.planRow(db, app)?.generation ?? 0;
  const configuration = { env: {}, secrets: {}, requests, seen };
  if (requests.length > 0) db.put('configurations', { ...key, configuration });
  else db.run('DELETE FROM configurations WHERE app = :app AND restart = :restart', key);
}

export const appsWithRequests = (db: Database): string[] =>
  db
    .all<{ app: string }>(`SELECT app FROM configurations WHERE restart = ${REQUESTS}`)
    .map(({ app }) => app);

/** The name of the app that `app` is a Procfile process of, or else its own. */
export const parentOf = (db: Database, app: string): string =>
  rows.planRow(db, app)?.ties?.partOf ?? app;

/** Returns false, and stores nothing, for a step of a request that was cancelled. */
export function openRequest(db: Database, app: string, given: OpenRequest): boolean {
  const { stepOf, ...alone } = given;
  const open = requestsOf(db, app);
  // The steps for a Procfile process belong to the request of its app.
  const parents = requestsOf(db, parentOf(db, app));
  const ofParent = parents.find(({ id }) => id === stepOf);
  const isOfParent =
    ofParent?.fate === undefined && ofParent && !open.some(({ id }) => id === stepOf);
  // A project cancels the pending deployment, and may then ask for the same version.
  const pending = given.kind === 'project' ? rows.pendingDeployment(db, app) : undefined;
  const request = { ...(isOfParent ? alone : given), ...(pending && { released: pending.digest }) };
  // They also have its place, or they would wait for a later command that waits for their app.
  const later = isOfParent ? parents.slice(parents.indexOf(ofParent) + 1) : [];
  const at = open.findIndex((one) =>
    later.some(({ id, stepOf: of }) => id === one.id && of !== stepOf),
  );
  const placed = withRequest(at === -1 ? open : open.slice(0, at), request);
  if (placed === undefined) return false;
  const all = at === -1 ? placed : [...placed, ...open.slice(at)];
  if (all.length > REQUESTS_PER_APP_MAX)
    throw fabricError(
      'MESH_ERR_FABRIC_FULL',
      `Cannot change ${app}: ${REQUESTS_PER_APP_MAX} commands for it are in progress.`,
    );
  putRequests(db, app, all);
  return true;
}

/** Changes whenever anything changes that a plan for the app is drafted from. */
export function basisOf(db: Database, app: string): string {
  const parent = parentOf(db, app);
  const plans = rows
    .planRows(db)
    .filter((plan) => plan.app === parent || plan.ties?.partOf === parent);
  return JSON.stringify([
    plans.map((plan) => [plan, rows.newestDeployment(db, plan.app)?.outcome]),
    // Before its first deployment, an app's settings change in place.
    rows.configurationRow(db, app, 0),
    rows.budgetOf(db, app),
  ]);
}

/** Whether the request may go on. */
export function admissionOf(
  db: Database,
  app: string,
  { id, basis }: Condition,
  releases = false,
): Admission {
  const all = requestsOf(db, app);
  const own = all.find((one) => one.id === id);
  const isStale = basis !== undefined && basis !== basisOf(db, app);
  if (id === undefined) return isStale ? 'stale' : 'admitted';
  if (own === undefined || own.fate === 'cancelled') return 'cancelled';
  if (releases && own.fate === 'stopped') return 'cancelled';
  if (isStale) return 'stale';
  if (blockerOf(all, own, releases) === undefined) return 'admitted';
  // A step stops waiting once its command has been interrupted.
  const isOrphan = own.stepOf !== undefined && !all.some((one) => one.id === own.stepOf);
  return isOrphan ? 'cancelled' : 'queued';
}

/** Like `admissionOf`, but stores the result. With `claim`, an admitted request may run its release command. */
export function admit(
  db: Database,
  app: string,
  condition: Condition,
  claim?: ReleaseClaim,
): Admission {
  const admission = admissionOf(db, app, condition, claim !== undefined);
  if (admission === 'cancelled' || admission === 'stale') return admission;

  const stored = requestsOf(db, app);
  const own = stored.find(({ id }) => id === condition.id) as OpenRequest;
  if (claim && own.released === claim.digest) return 'stale';
  // The release command of the same version is not repeated, so its request may go first.
  const isJoining = stored.some((one) => claim && one.claim?.digest === claim.digest);
  const decides = isDeploying(own) && claim !== undefined && !isJoining;
  const { isQueued: _wasQueued, ...rest } = own;
  const next = { ...rest, ...(admission === 'queued' ? { isQueued: true } : claim && { claim }) };
  const all = (decides ? afterDecision(stored, 'version', own) : stored).map((one) =>
    one === own ? next : one,
  );
  // A queued request asks again and again.
  if (JSON.stringify(all) !== JSON.stringify(stored)) putRequests(db, app, all);
  return admission;
}
