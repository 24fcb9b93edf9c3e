/** Reports the progress of a deployment until the outcome of its change is known. */
import type { AppView } from '../../../actors/workload/ports/fabric.ts';
import { isDeployedWith } from '../../../machines/workload/changes.ts';
import type { RequestKind } from '../../../machines/workload/requests.ts';
import {
  carrierOf,
  hasChange,
  isKeptByStop,
  setsVersion,
} from '../../../machines/workload/unfinished.ts';
import type { MeshParts } from '../compose.ts';
import type { DeploymentProgress } from '../control/mesh-control.ts';
import { progressOf, viewOf } from './mesh-view.ts';
import { processesOf } from './processes.ts';

/**
 * Yields the current progress and then each change, until the deployment finishes. Intermediate
 * states may be skipped. If the change lives on in a later generation, that one is followed.
 */
export async function* followDeployment(
  mesh: MeshParts,
  app: string,
  generation: number,
  signal?: AbortSignal,
): AsyncGenerator<DeploymentProgress> {
  viewOf(mesh, app);
  let wake = Promise.withResolvers<void>();
  const stops = new Map<string, () => void>();
  const abort = (): void => wake.resolve();
  signal?.addEventListener('abort', abort, { once: true });
  try {
    while (signal?.aborted !== true) {
      const processes = (await processesOf(mesh, app)).map((one) => one.app);
      for (const one of [app, ...processes])
        if (!stops.has(one))
          stops.set(
            one,
            mesh.fabric.watchApp(one, () => wake.resolve()),
          );
      wake = Promise.withResolvers<void>();
      if (signal?.aborted) return;

      const view = viewOf(mesh, app);
      const carrier = carrierOf(view.deployments, generation);
      const progress = carrier && (await progressWith(mesh, view, carrier.generation, processes));
      if (!progress) return;
      const { outcome } = progress.deployment;
      if (outcome === 'succeeded') yield await withWarning(mesh, progress);
      else
        yield outcome === 'stopped' ? await afterStop(mesh, view, generation, progress) : progress;
      if (outcome !== 'pending') return;
      await wake.promise;
    }
  } finally {
    for (const stop of stops.values()) stop();
    signal?.removeEventListener('abort', abort);
  }
}

/** A change that a stop has kept has succeeded, although its rollout was ended. */
async function afterStop(
  mesh: MeshParts,
  { plan, deployments }: AppView,
  generation: number,
  progress: DeploymentProgress,
): Promise<DeploymentProgress> {
  const own = deployments.find((one) => one.generation === generation);
  const requests = await mesh.requests.inProgress(plan.ties?.partOf ?? plan.app);
  const isOpen = (kind: RequestKind): boolean => requests.some((one) => one.kind === kind);
  const swap = requests.find(({ kind, fate }) => kind === 'data' && fate === undefined);
  const last = swap && deployments.find(({ startedAtMs }) => startedAtMs < swap.sinceMs);
  // An `apply` stops the first version that it cancels, and a volume swap stops a running app. Both then start it.
  const isStep =
    isOpen('project') || (last && last.outcome !== 'failed' && !hasChange(last, 'stop'));
  const isKept = own && (isKeptByStop(own, plan) || (isStep && !setsVersion(own)));
  if (!isKept || isOpen('removal')) return progress;
  return {
    ...progress,
    deployment: { ...own, outcome: 'succeeded' },
    warning: `${plan.app} is stopped. The change applies at its next start.`,
  };
}

/**
 * A deployment's progress, including the processes deployed with it. It succeeds only when all of
 * them have.
 */
async function progressWith(
  mesh: MeshParts,
  view: AppView,
  generation: number,
  processes: readonly string[],
): Promise<DeploymentProgress | null> {
  // Read all views synchronously, so that they are consistent.
  const others = processes.flatMap((process) => {
    const seen: (AppView | null)[] = [];
    mesh.fabric.watchApp(process, (one) => seen.push(one))();
    const [one] = seen;
    const found = one?.deployments.find((deployment) => isDeployedWith(deployment, generation));
    return one && found ? [progressOf(mesh, one, found.generation)] : [];
  });
  const [own, ...parts] = await Promise.all([progressOf(mesh, view, generation), ...others]);
  if (own === null) return null;
  const sum = (count: 'wanted' | 'ready' | 'serving'): number =>
    parts.reduce((all, one) => all + (one?.[count] ?? 0), own[count]);
  const isWaiting =
    own.deployment.outcome === 'succeeded' &&
    parts.some((one) => one?.deployment.outcome === 'pending');
  return {
    ...own,
    ...(isWaiting && { deployment: { ...own.deployment, outcome: 'pending', endedAtMs: null } }),
    wanted: sum('wanted'),
    ready: sum('ready'),
    serving: sum('serving'),
  };
}

/** Adds the warning from the release check of the deployment's instances on this server. */
async function withWarning(
  { fabric, ports }: MeshParts,
  progress: DeploymentProgress,
): Promise<DeploymentProgress> {
  const { app, generation } = progress.deployment;
  for (const one of await fabric.instances({ app })) {
    const report =
      one.generation === generation ? await ports.actorFiles?.report(one.instance) : null;
    if (report?.warning) return { ...progress, warning: report.warning };
  }
  return progress;
}
