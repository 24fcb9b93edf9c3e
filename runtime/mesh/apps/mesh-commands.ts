/** The commands that change apps. Each publishes a plan, which the agents then carry out. */
import { pause } from '../../../machines/kernel/clock.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { Budget, Origin, Plan } from '../../../machines/workload/plan.ts';
import type { OpenRequest } from '../../../machines/workload/requests.ts';
import type { MeshParts } from '../compose.ts';
import type {
  AppSettings,
  ConfigureRequest,
  MeshControl,
  StepsRequest,
} from '../control/mesh-control.ts';
import { QUEUE_TIMEOUT_MS } from '../control/operations.ts';
import { busyError, overtakenError, QUEUE_POLL_MS } from './requests.ts';
import { NO_LIMITS, runApp } from './run-app.ts';
import { scaleApp, restartApp, configureApp } from './adjust-app.ts';
import { rollbackApp, cancelUnfinished } from './rollback-app.ts';
import { followDeployment } from './follow-deployment.ts';

/** The control operations implemented in this file. */
export const appCommands = (mesh: MeshParts) =>
  ({
    run: (...request) => runApp(mesh, ...request),
    setBudget: (...request) => setBudget(mesh, ...request),
    scale: (...request) => scaleApp(mesh, ...request),
    rollback: (...request) => rollbackApp(mesh, ...request),
    restart: (...request) => restartApp(mesh, ...request),
    configure: (...request) => configureApp(mesh, ...request),
    settings: (...request) => settingsOf(mesh, ...request),
    differingSecrets: (...request) => differingSecrets(mesh, ...request),
    follow: (...request) => followDeployment(mesh, ...request),
    stopApp: (...request) => stopApp(mesh, ...request),
    openRequest: (...request) => openRequest(mesh, ...request),
  }) satisfies Partial<MeshControl>;

async function setBudget(
  { fabric }: MeshParts,
  given: Parameters<MeshControl['setBudget']>[0],
): Promise<Budget> {
  const budget = { ...NO_LIMITS, ...(await fabric.budget(given.app)), ...given };
  await fabric.setBudget(budget);
  return budget;
}

async function settingsOf(
  { fabric }: MeshParts,
  app: string,
  generation?: number,
): Promise<AppSettings> {
  const then =
    generation === undefined
      ? undefined
      : (await fabric.history(app)).find((deployment) => deployment.generation === generation);
  if (generation !== undefined && then === undefined)
    throw fabricError(
      'MESH_ERR_FABRIC_NO_ROLLBACK',
      `Cannot read the settings of ${app}: generation ${generation} is not in its history.`,
      { details: { app, generation } },
    );
  const configuration = await fabric.configuration(app, then?.restart);
  const secrets = Object.keys(configuration?.secrets ?? {}).toSorted();
  const gate = await fabric.gate(app, then?.restart);
  const { env = {}, once } = configuration ?? {};
  return {
    env: { ...env, ...once },
    ...(once && { envParts: { env, once } }),
    secrets,
    ...(Object.keys(gate).length > 0 && { gate }),
  };
}

/** The host of a URL, or the address that replaces it. */
const HOST = /\{address:[a-z0-9-]+\}|(?<=@|\/\/)[\w.-]+(?::\d+)?(?=$|[/?,;\s])/g;

async function differingSecrets(mesh: MeshParts, { app, secrets = {} }: ConfigureRequest) {
  const stored = (await mesh.fabric.configuration(app))?.secrets ?? {};
  return Object.entries(secrets).flatMap(([name, wanted]) => {
    const value = Object.hasOwn(stored, name) ? mesh.secrets.open(stored[name] ?? '') : wanted;
    const isLinked =
      value.includes('{address:') && value.replace(HOST, '') === wanted.replace(HOST, '');
    return value === wanted || isLinked ? [] : name;
  });
}

const isOpen = (all: readonly OpenRequest[], request: string): boolean =>
  all.some(({ id, fate }) => id === request && fate !== 'cancelled');

async function stopApp({ fabric }: MeshParts, app: string, origin?: Origin): Promise<Plan> {
  const { request } = origin ?? {};
  if (request !== undefined) {
    // A process can be newer than the request of its app.
    const parent = (await fabric.plan(app))?.ties?.partOf ?? app;
    const open = [...(await fabric.requests(app)), ...(await fabric.requests(parent))];
    if (!isOpen(open, request)) throw overtakenError(app);
  }
  // The unfinished version is the request's own: `apply` puts a stopped app back this way.
  return fabric.stopApp(
    app,
    origin,
    request === undefined ? {} : { stepOf: request, keepsVersion: true },
  );
}

/** Implements `MeshControl.openRequest`. */
async function* openRequest(
  mesh: MeshParts,
  { apps, kind, origin }: StepsRequest,
  signal: AbortSignal = new AbortController().signal,
) {
  await using request = await mesh.requests.open(apps, kind, origin);
  const step = { ...origin, request: request.id };
  for (const app of kind === 'adjustment' ? [] : apps) {
    await request.awaitTurn(app, { signal });
    if (kind === 'data') await untilSettled(mesh, app, signal);
    else await cancelUnfinished(mesh, app, step);
  }
  yield { id: request.id };

  // The caller must know this before it loses the connection, and the request with it.
  for (const left = new Set(apps); !signal.aborted; await pause(mesh.clock, QUEUE_POLL_MS, signal))
    for (const app of left)
      if (!isOpen(await mesh.fabric.requests(app), request.id)) {
        left.delete(app);
        yield { id: request.id, isCancelled: true, app };
      }
}

async function untilSettled({ fabric, clock }: MeshParts, app: string, signal: AbortSignal) {
  const deadlineMs = clock.monotonicNow() + QUEUE_TIMEOUT_MS;
  while (!signal.aborted && (await fabric.settled(app)) !== null) {
    if (clock.monotonicNow() > deadlineMs) throw busyError(app, 'is being deployed');
    await pause(clock, QUEUE_POLL_MS, signal);
  }
}
