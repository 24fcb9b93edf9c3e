/**
 * An instance is on trial while its deployment can still be reverted. Its keyed actors then check
 * the release against the stored state, and leave the work to the previous release. The mesh checks
 * that it writes no database outside its volume.
 */
import { pause } from '../../machines/kernel/clock.ts';
import { isDeployedWith } from '../../machines/workload/changes.ts';
import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import type { PreparedFiles } from '../../machines/workload/instance-rules.ts';
import {
  isSameRevision,
  type Deployment,
  type Revision,
  type Slot,
} from '../../machines/workload/plan.ts';
import { instancePath } from './paths.ts';
import type { Fabric } from './ports/fabric.ts';
import type { WorkloadPorts } from './ports/instance.ts';

/** Only instances on trial poll. The interval adds to the pause in which their actors move. */
const REVIEW_MS = 200;
/** A search of the instance's files costs more, so it is part of only every fifth review. */
const REVIEWS_PER_SEARCH = 5;

interface Revisions {
  readonly app: string;
  readonly history: readonly Deployment[];
  /** The revision that a revert would return to. */
  readonly accepted: Revision | undefined;
}

/**
 * The revisions of `app`, followed by those of the apps from the same Procfile. Their deployments
 * can be reverted until all of them have succeeded.
 */
async function revisionsOf(fabric: Fabric, app: string): Promise<Revisions[]> {
  const parentApp = (await fabric.plan(app))?.ties?.partOf ?? app;
  const others = parentApp === app ? [] : [parentApp];
  for (const name of await fabric.apps())
    if (name !== app && name.startsWith(`${parentApp}-`))
      if ((await fabric.plan(name))?.ties?.partOf === parentApp) others.push(name);
  // Read `app` last, so that a revert in between cannot look like the success of all.
  const histories = new Map<string, readonly Deployment[]>();
  for (const name of [...others, app]) histories.set(name, await fabric.history(name));
  const generation = histories.get(parentApp)?.[0]?.generation ?? 0;
  const together = [...histories.values()]
    .flatMap((history) => history.slice(0, 1))
    .filter((one) => one.app === parentApp || isDeployedWith(one, generation));
  const open = together.some(({ outcome }) => outcome === 'pending') ? together : [];
  return [...histories].toReversed().map(([name, history]) => ({
    app: name,
    history,
    accepted: history.find((one) => one.outcome === 'succeeded' && !open.includes(one)),
  }));
}

/** Whether any server runs the accepted revision. A revert has no entry in the history. */
async function isServing(fabric: Fabric, { app, history, accepted }: Revisions): Promise<boolean> {
  return (await fabric.endpoints(app)).some(({ generation }) => {
    const deployment = history.find((one) => one.generation === generation);
    return deployment === undefined || isSameRevision(accepted, deployment);
  });
}

/** Adds the trial's files and `MESH_TRIAL_FILE`, unless the revision is the accepted one. */
export async function withTrial(
  { fabric, actorFiles }: WorkloadPorts,
  record: InstanceRecord,
  files: PreparedFiles,
): Promise<PreparedFiles> {
  if (actorFiles === undefined) return files;
  const revisions = await revisionsOf(fabric, record.app);
  if (isSameRevision(revisions[0]?.accepted, record)) return files;
  const earlier = revisions.filter(({ accepted }) => accepted !== undefined);
  if (earlier.length === 0) return actorFiles.beginTrial(record.instance, files, null);
  const hasStandby =
    ((files.settings.type ?? 'web') === 'web' || (await actorFiles.hasActors(record.app))) &&
    (await fabric.plan(record.app))?.strategy === 'blue_green' &&
    (await Promise.all(earlier.map((one) => isServing(fabric, one)))).includes(true);
  return actorFiles.beginTrial(record.instance, files, hasStandby ? 'standby' : 'alone');
}

/**
 * Ends the trial when the deployment has succeeded. Calls `stop` if the instance refuses its
 * release, because the app may catch that error and look healthy. All state is in the fabric and in
 * the instance's files, so a runtime that adopts the instance continues the trial.
 */
export async function followTrial(
  { fabric, files, actorFiles, clock, warn }: WorkloadPorts,
  { app, instance }: Pick<InstanceRecord, 'app' | 'instance'>,
  stop: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  let reviews = 0;
  for (let isFailing = false; actorFiles && !signal.aborted; await pause(clock, REVIEW_MS, signal))
    try {
      const report = await actorFiles.report(instance);
      if (report === null) return;
      if (report.refusal !== undefined) return await stop();
      const record = (await fabric.instances({ app })).find((one) => one.instance === instance);
      const [own] = await revisionsOf(fabric, app);
      if (record && isSameRevision(own?.accepted, record))
        return await actorFiles.endTrial(instance);
      // The first health check has searched already, but a worker passes that as soon as it runs.
      if (record?.role === 'active' && reviews++ % REVIEWS_PER_SEARCH === 1)
        await files.checkTrial?.(record);
    } catch (error) {
      if (!isFailing && !signal.aborted) warn(`following the trial of ${instance}`, error);
      isFailing = true;
    }
}

/** Waits while a replaced instance must run keyed actors, because its slot's successor is on trial. */
export async function untilSuccessorTakesOver(
  { fabric, actorFiles, clock, tree }: WorkloadPorts,
  { app, node: agent, ordinal }: Slot,
  instance: string,
): Promise<void> {
  if (!(await actorFiles?.hasActors(app))) return;
  while (tree.snapshotOf(instancePath(agent, instance))?.status === 'active') {
    const records = await fabric.instances({ app, node: agent });
    const own = records.find((one) => one.instance === instance);
    const active = records.find((one) => one.ordinal === ordinal && one.role === 'active');
    const accepted = (await revisionsOf(fabric, app))[0]?.accepted;
    if (!own || !active || !isSameRevision(accepted, own) || isSameRevision(accepted, active))
      return;
    await pause(clock, REVIEW_MS);
  }
}
