/** `mesh rollback`: returns to an earlier version, or cancels an unfinished one. */
import { isDeepStrictEqual } from 'node:util';
import { goodDeployments, withRunVariablesOf } from '../../../machines/workload/changes.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { Configuration, Deployment, Origin, Plan } from '../../../machines/workload/plan.ts';
import { isDeploying } from '../../../machines/workload/requests.ts';
import { keptByUndo, setsVersion } from '../../../machines/workload/unfinished.ts';
import type { MeshParts } from '../compose.ts';
import { processesOf } from './processes.ts';
import {
  NO_SETTINGS,
  planOf,
  type Draft,
  type Drafted,
  publish,
  ifChanged,
  restoredGate,
} from './publish.ts';

/** The variables and secrets of instances with the given restart count. */
const settingsAt = async ({ fabric }: MeshParts, app: string, restart: number) =>
  (await fabric.configuration(app, restart)) ?? NO_SETTINGS;

/**
 * Finds the requested generation, or else the newest successful one with a different digest (or,
 * with `withSettings`, different settings).
 */
async function rollbackTarget(
  mesh: MeshParts,
  plan: Plan,
  generation: number | undefined,
  withSettings: boolean,
): Promise<Deployment | undefined> {
  const history = await mesh.fabric.history(plan.app);
  if (generation !== undefined)
    return history.find((one) => one.generation === generation && one.outcome === 'succeeded');
  const now = await settingsAt(mesh, plan.app, plan.restart);
  for (const one of goodDeployments(history)) {
    if (one.digest !== plan.digest) return one;
    if (withSettings && !isDeepStrictEqual(await settingsAt(mesh, plan.app, one.restart), now))
      return one;
  }
  return undefined;
}

export function rollbackApp(
  mesh: MeshParts,
  app: string,
  generation?: number,
  withSettings = false,
  origin?: Origin,
): Promise<Plan> {
  return publish(mesh, { app, kind: 'rollback', origin }, (id) =>
    draftRollback(mesh, { app, id, generation, withSettings, origin }),
  );
}

interface RollbackRequest {
  readonly app: string;
  readonly id: string;
  readonly generation: number | undefined;
  readonly withSettings: boolean;
  readonly origin: Origin | undefined;
}

/** The entry of the version that runs, if a `run` or `apply` before the request `id` is unfinished. */
async function beforeUnfinished({ fabric, requests }: MeshParts, app: string, id: string) {
  const [settled, history] = [await fabric.settled(app), await fabric.history(app)];
  const isGood = ({ outcome }: Deployment): boolean => outcome === 'succeeded';
  const goodUpTo = (generation: number) =>
    history.find((one) => isGood(one) && one.generation <= generation);
  const all = await fabric.requests(app);
  // A lost server may never finish its request.
  const deploying = all
    .slice(
      0,
      all.findIndex((one) => one.id === id),
    )
    .filter((one) => isDeploying(one) && one.kind !== 'rollback' && !requests.isLost(one));
  if (settled === null) return deploying.length > 0 ? history.find(isGood) : undefined;

  const rollback = history.find(setsVersion)?.changes?.find((one) => one.kind === 'rollback');
  if (rollback === undefined) return goodUpTo(settled.base?.generation ?? 0);
  // A second rollback goes further back, as it would after the first one. That of an `apply` is only a step.
  const isStep = deploying.some(({ kind }) => kind === 'project');
  return isStep ? goodUpTo(rollback.generation) : undefined;
}

/** Drafts the version of an earlier entry, with the settings that `change` makes of the current ones. */
async function draftReturn(
  mesh: MeshParts,
  app: string,
  { digest, generation: rollbackTo }: Deployment,
  origin: Origin | undefined,
  change?: { readonly of: (now: Configuration) => Configuration; readonly isForced: boolean },
): Promise<Drafted> {
  const [plan, settled] = [await planOf(mesh, app), await mesh.fabric.settled(app)];
  const { min, max, strategy } = settled ?? plan;
  const now = settled?.configuration ?? (await settingsAt(mesh, app, plan.restart));
  const configuration = change?.of(now) ?? now;
  const request: Draft = {
    app,
    digest,
    min,
    max,
    strategy,
    rollbackTo,
    ...(settled && { hosts: settled.hosts }),
    ...(await restoredGate(mesh, app, settled)),
    ...(change?.isForced ? { configuration } : await ifChanged(mesh, app, configuration)),
    ...(origin && { origin }),
  };
  return { request, cancelsUnfinished: settled !== null };
}

/** Those of an app and its processes that run once its unfinished deployment is cancelled. */
async function runningAfterUndo(mesh: MeshParts, app: string): Promise<string[]> {
  const running: string[] = [];
  for (const plan of [await planOf(mesh, app), ...(await processesOf(mesh, app))]) {
    const base = (await mesh.fabric.settled(plan.app))?.base;
    const kept = base ? keptByUndo(await mesh.fabric.history(plan.app), base.generation) : [];
    const wasStopped = base ? base.outcome === 'stopped' : plan.intent === 'stop';
    if (!wasStopped || kept.length > 0) running.push(plan.app);
  }
  return running;
}

async function draftRollback(
  mesh: MeshParts,
  { app, id, generation, withSettings, origin }: RollbackRequest,
): Promise<Drafted> {
  const plan = await planOf(mesh, app);
  const partOf = plan.ties?.partOf;
  const refusal = (found: string, hint?: string): Error =>
    fabricError('MESH_ERR_FABRIC_NO_ROLLBACK', `Cannot roll back ${app}: ${found}.`, {
      details: { app, generation },
      ...(hint !== undefined && { hint }),
    });
  if (partOf !== undefined)
    throw refusal(
      `it is a process of ${partOf}`,
      `Roll back the whole app: mesh rollback ${partOf}`,
    );
  const running = generation === undefined ? await beforeUnfinished(mesh, app, id) : undefined;
  if (running && !withSettings) {
    const onlyRunning = await runningAfterUndo(mesh, app);
    const warnings = [
      `This rollback only cancels the unfinished deployment of ${app}, which stays at the version of generation ${running.generation}. To go further back, run it again.`,
    ];
    return { ...(await draftReturn(mesh, app, running, origin)), onlyRunning, warnings };
  }
  const target = running ?? (await rollbackTarget(mesh, plan, generation, withSettings));
  if (target === undefined && generation !== undefined)
    throw refusal(`generation ${generation} did not succeed or does not exist`);
  if (target === undefined)
    throw refusal(
      `no earlier deployment with a different package ${withSettings ? 'or different settings ' : ''}succeeded, apart from those already rolled back`,
      (await rollbackTarget(mesh, plan, undefined, true)) === undefined
        ? `To return to a specific generation from \`mesh history ${app}\`, run: mesh rollback ${app} GENERATION`
        : `To undo the last change to its variables and secrets, run: mesh rollback ${app} --settings`,
    );
  const then = await settingsAt(mesh, app, target.restart);
  const of = (now: Configuration) => withRunVariablesOf(then, withSettings ? then : now);
  return draftReturn(mesh, app, target, origin, { of, isForced: withSettings });
}

/** Returns an app to the version that it had before its unfinished deployment. */
export async function cancelUnfinished(
  mesh: MeshParts,
  app: string,
  origin: Origin,
): Promise<void> {
  const settled = await mesh.fabric.settled(app);
  if (settled === null || (await planOf(mesh, app)).ties?.partOf !== undefined) return;
  const { base } = settled;
  if (base === undefined || (await runningAfterUndo(mesh, app)).length === 0)
    await mesh.fabric.stopApp(app, origin, { stepOf: origin.request });
  else
    await publish(mesh, { app, kind: 'rollback', origin }, async () => ({
      ...(await draftReturn(mesh, app, base, origin)),
      onlyRunning: await runningAfterUndo(mesh, app),
    }));
}
