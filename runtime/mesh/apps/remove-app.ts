/** `mesh rm`: removes an app from the fabric and from every server. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { ConfigurationChange, Origin, Plan } from '../../../machines/workload/plan.ts';
import { isDeploying } from '../../../machines/workload/requests.ts';
import { forgetAnnouncement } from '../../workload/actor-files.fs.ts';
import { dataNameIn, usersOf } from '../../workload/data/names.ts';
import { removeData } from '../../workload/data/records.ts';
import type { MeshParts } from '../compose.ts';
import { rescueDatabases } from '../data/rescue.ts';
import { instanceRows, unknownApp } from './mesh-view.ts';
import { pruneVersions } from './orphans.ts';
import { processesOf } from './processes.ts';

/**
 * Most instances exit within seconds. If draining takes longer than this, the user has to repeat
 * the command.
 */
const REMOVE_TIMEOUT_MS = 330_000;
const REMOVE_POLL_MS = 20;
/** How long another server may take to see a change in the fabric. */
const PROPAGATION_TIMEOUT_MS = 800;

/**
 * Stops an app, waits for its processes to exit, and removes it and its logs. `withData` also
 * deletes its volume. Its variables and secrets stay as long as the volume, whose data they may open.
 */
export async function removeApp(
  mesh: MeshParts,
  app: string,
  withData = false,
  keepsSettings: boolean | Pick<ConfigurationChange, 'env' | 'remove'> = false,
  origin?: Origin,
  signal?: AbortSignal,
): Promise<void> {
  const { fabric, clock, ports, paths, servers } = mesh;
  const isDeployed = (await fabric.requests(app)).some(isDeploying);
  const find = async () => {
    const plan = await fabric.plan(app);
    const home = (await fabric.dataHomes()).find((one) => one.app === app);
    const hasData = home !== undefined || existsSync(join(paths.data, app));
    const hasLeftovers = hasData || (await fabric.configuration(app)) !== null;
    if (plan === null && !isDeployed && !(withData && hasLeftovers)) throw unknownApp(app);
    const processes = (await processesOf(mesh, app)).map((one) => one.app);
    if (withData) await refuseSharedData(mesh, app, [app, ...processes]);
    return { plan, home, hasData, processes };
  };
  // A removal that is refused cancels nothing.
  const apps = [app, ...(await find()).processes];
  await using request = await mesh.requests.open(apps, 'removal', origin);
  if ((await fabric.plan(app)) !== null)
    await fabric.stopApp(app, undefined, { stepOf: request.id });
  await request.awaitTurn(app, { signal });

  const { plan, home, hasData, processes } = await find();
  const step: Origin = { request: request.id };
  await attemptAll(processes, (process) => removeApp(mesh, process, false, false, step));
  const deadline = clock.monotonicNow() + REMOVE_TIMEOUT_MS;
  while ((await instanceRows(mesh, { app, withJobs: true })).length > 0) {
    if (clock.monotonicNow() > deadline) throw stillRunning(app);
    await pause(clock, REMOVE_POLL_MS);
  }
  // A process keeps its directory if its copy fails, and must not block `--data` for its app.
  if (!withData && plan?.ties?.partOf === undefined) await rescueDatabases(mesh, app);
  const leavesVolume =
    !withData && hasOwnSettings(plan) && (hasData || plan?.ties?.dataName !== undefined);
  if (plan !== null || withData || (isDeployed && origin === undefined))
    await fabric.removeApp(app, keepsSettings || leavesVolume);
  if (withData && home !== undefined) await fabric.putDataHome(home, null);
  await servers?.claims
    .forget(app)
    .catch((error: unknown) => ports.warn(`removing the job claims of ${app}`, error));
  const path = `/forget/${app}${withData ? '?data' : ''}`;
  for (const server of servers?.others() ?? [])
    await servers?.links.json(server, path, { method: 'POST' }).catch((error: unknown) => {
      ports.warn(`removing the files of ${app} on ${server}`, error);
    });
  await forgetApp(mesh, app, withData);
}

/** A Procfile process, also a former one, has its volume and its secrets from its app. */
const hasOwnSettings = (plan: Plan | null): boolean =>
  plan?.ties?.partOf === undefined && plan?.ties?.keep === undefined;

const stillRunning = (app: string): Error =>
  fabricError(
    'MESH_ERR_FABRIC_APP_RUNNING',
    `${app} was stopped, but not all of its processes have exited yet.`,
    { details: { app } },
  );

/** A volume can be deleted only under its own name, and only if no remaining app uses it. */
async function refuseSharedData(
  { fabric }: MeshParts,
  app: string,
  removed: readonly string[],
): Promise<void> {
  const name = await dataNameIn(fabric, app);
  const others = (await usersOf(fabric, name)).filter((one) => !removed.includes(one));
  if (name === app && others.length === 0) return;
  throw fabricError(
    'MESH_ERR_FABRIC_APP_RUNNING',
    `Cannot remove ${app}: the volume ${name} is ${others.length > 0 ? `also used by ${others.join(', ')}` : 'shared'}. Nothing was removed.`,
    { hint: `Remove the apps without --data, then delete the volume: mesh rm ${name} --data` },
  );
}

/**
 * Cleans up a removed app at the request of another server, which may have seen the removal
 * slightly before this one.
 */
export async function forgetRemoved(
  mesh: MeshParts,
  app: string,
  withData: boolean,
): Promise<void> {
  const { fabric, clock } = mesh;
  const isKnown = async (): Promise<boolean> =>
    (await fabric.plan(app)) !== null ||
    (withData && (await fabric.dataHomes()).some((home) => home.app === app));
  const deadline = clock.monotonicNow() + PROPAGATION_TIMEOUT_MS;
  while (await isKnown()) {
    if (clock.monotonicNow() > deadline)
      throw fabricError('MESH_ERR_FABRIC_APP_RUNNING', `${app} was not removed.`);
    await pause(clock, REMOVE_POLL_MS);
  }
  await forgetApp(mesh, app, withData);
}

/** Deletes what this server stores for a removed app. */
async function forgetApp(mesh: MeshParts, app: string, withData: boolean): Promise<void> {
  const { ports, accessLog, services, paths } = mesh;
  await mesh.jobRuns.forget(app);
  await ports.logs.discard(app);
  await mesh.guardedFiles.forget(app, withData);
  await forgetAnnouncement(paths, app);
  for (const name of [app, ...(await services.forget(app))]) await accessLog?.discard(name);
  if (withData) await removeData(paths, app);
  await mesh.packages.forget(app, withData);
  await pruneVersions(mesh, app);
}
