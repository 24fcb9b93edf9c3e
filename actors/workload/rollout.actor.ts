/**
 * The deployment controller starts a rollout for each pending deployment and expires leases that
 * are not renewed. The fabric places a plan's slots when the plan is published.
 */
import { fromCallback, fromPromise } from 'xstate';
import { pause } from '../../machines/kernel/clock.ts';
import { crash } from '../../machines/kernel/unbound.ts';
import { isDeployedWith } from '../../machines/workload/changes.ts';
import { DEFAULT_SETTINGS } from '../../machines/workload/instance-rules.ts';
import type { Deployment, Outcome, Plan } from '../../machines/workload/plan.ts';
import {
  rolloutMachine,
  type NextStep,
  type RolloutEvent,
  type Step,
} from '../../machines/workload/rollout.machine.ts';
import { childSpec, type SupervisorSpec } from '../../supervisor/index.ts';
import { ROLLOUTS, rolloutId } from './paths.ts';
import { isUnavailable, type AppView, type Fabric, type Unsubscribe } from './ports/fabric.ts';
import type { WorkloadPorts } from './ports/instance.ts';

/** The effects of `preparing` for one command. */
export interface RequestSteps {
  check(): Promise<void>;
  rescue(): Promise<void>;
  awaitTurn(signal: AbortSignal): Promise<NextStep>;
  release(): Promise<void>;
  publish(): Promise<NextStep>;
  record(): Promise<Outcome>;
}

/** The commands that this server has accepted. They hold secrets, so they stay out of snapshots. */
export interface RequestPort {
  /** Undefined once the command has ended, as it has after a restart of its actor. */
  stepsOf(id: string): RequestSteps | undefined;
  /** Closes the requests that nobody carries out any more. */
  sweep(): Promise<void>;
}

/** Leases last fifteen seconds, so one-second precision is enough. */
const SWEEP_INTERVAL_MS = 1_000;

/**
 * Runs until stopped. It crashes on unexpected store errors, and watches the plans again after a
 * restart.
 */
export const createDeploymentController = (ports: WorkloadPorts, requests?: RequestPort) =>
  fromPromise<void>(async ({ signal }) => {
    const stopWatching = watchPlans(ports);
    try {
      await sweepLeases(ports, requests, signal);
    } finally {
      stopWatching();
    }
  });

/**
 * Starts rollouts only on the leader. A started rollout finishes even if leadership moves, because
 * the fabric applies each step only once.
 */
function watchPlans(ports: WorkloadPorts): () => void {
  const { fabric, warn } = ports;
  /** Plans whose deployment has finished. Every update contains all plans, so these are skipped. */
  let settled = new Set<string>();
  const startRollouts = (plans: readonly Plan[]): void => {
    const keyOf = (plan: Plan): string => `${plan.app} ${plan.generation} ${plan.publishedAtMs}`;
    settled = settled.intersection(new Set(plans.map(keyOf)));
    for (const plan of plans)
      if (plan.intent === 'run' && plan.revertOf === null && !settled.has(keyOf(plan)))
        startRollout(ports, plan).then(
          (isPending) => isPending || settled.add(keyOf(plan)),
          (error: unknown) => warn(`starting the rollout of ${plan.app}`, error),
        );
  };
  let stopPlans = (): void => {};
  const stopLeading = fabric.watchLeading((isLeading) => {
    stopPlans();
    stopPlans = isLeading ? fabric.watchPlans(startRollouts) : () => {};
  });
  return () => {
    stopLeading();
    stopPlans();
  };
}

/** Resolves to whether its deployment is pending. */
async function startRollout(ports: WorkloadPorts, plan: Plan): Promise<boolean> {
  // Skip running rollouts, or every update would read the history of every app being deployed.
  const path = `${ROLLOUTS}/${rolloutId(plan.app, plan.generation)}`;
  if (ports.tree.snapshotOf(path)?.status === 'active') return true;
  const history = await ports.fabric.history(plan.app);
  const [newest] = history;
  if (newest?.generation !== plan.generation || newest.outcome !== 'pending') return false;
  const stableMs = await trialMsOf(ports, plan.digest, history);
  await ports.tree.startChild(ROLLOUTS, rolloutChild(plan, stableMs));
  return true;
}

/** Whether the pending deployment may have other variables, secrets or ties than `earlier`. */
function isReconfigured(history: readonly Deployment[], earlier: Deployment): boolean {
  const [newest] = history;
  if (newest?.outcome !== 'pending' || newest.restart === earlier.restart) return false;
  const since = history.filter(
    (one) => one.generation > earlier.generation && one.outcome !== 'reverted',
  );
  // Settings that were saved while the app was stopped show only in the entry of the stop.
  if (since.some((one) => one.outcome === 'stopped' && one.restart !== earlier.restart))
    return true;

  const kinds = since.flatMap(({ changes = [] }) => changes.map(({ kind }) => kind));
  // Changed ties, such as another volume, show only as a restart that nobody requested.
  return kinds.includes('variables') || kinds.includes('secrets') || !kinds.includes('restart');
}

/**
 * How long to watch a version after the switch. A version that has succeeded with the same
 * configuration needs no trial when it is scaled, restarted or rolled back to.
 */
export async function trialMsOf(
  { files }: Pick<WorkloadPorts, 'files'>,
  digest: Plan['digest'],
  history: readonly Deployment[],
): Promise<number> {
  const succeeded = history.find((one) => one.digest === digest && one.outcome === 'succeeded');
  if (succeeded && !isReconfigured(history, succeeded)) return 0;
  // An unreadable spore fails at launch, so the rollout must still start and report that.
  const { stableMs } = await files.settings(digest).catch(() => DEFAULT_SETTINGS);
  return stableMs;
}

/** Keeps retrying while the store is unavailable, because nothing else depends on the sweep. */
async function sweepLeases(
  { fabric, clock, warn }: Pick<WorkloadPorts, 'fabric' | 'clock' | 'warn'>,
  requests: RequestPort | undefined,
  signal: AbortSignal,
): Promise<void> {
  let isFailing = false;
  for (;;) {
    await pause(clock, SWEEP_INTERVAL_MS, signal);
    if (signal.aborted) return;
    try {
      const lost = await fabric.sweep();
      if (lost.length > 0) warn('lost', `no heartbeat from ${lost.join(', ')}`);
      await requests?.sweep();
      isFailing = false;
    } catch (error) {
      if (!isUnavailable(error)) throw error;
      if (!isFailing) warn('looking for lost nodes', error);
      isFailing = true;
    }
  }
}

export const deploymentControllerChildSpec = (
  logic: ReturnType<typeof createDeploymentController>,
) =>
  childSpec({
    id: 'deployment-controller',
    logic,
    restart: 'permanent',
    // The root allows five restarts in five seconds.
    backoff: { minMs: 1_000, maxMs: 30_000, factor: 2, jitter: 0.2, resetAfterMs: 60_000 },
  });

type Provided = NonNullable<Parameters<typeof rolloutMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

/** A removed app has no deployments, and counts as stopped. */
const outcomeOf = (deployments: readonly Deployment[], generation: number): Outcome =>
  deployments.find((one) => one.generation === generation)?.outcome ?? 'stopped';

/** Whether a pending deployment has a slot that does not serve its generation yet. */
function isStarting({ plan, deployments, assignments, reports }: AppView): boolean {
  if (deployments[0]?.outcome !== 'pending') return false;
  const serving = reports.filter(
    ({ generation, state }) => generation === plan.generation && state === 'serving',
  );
  return serving.length < assignments.length || (assignments.length === 0 && plan.max > 0);
}

/** Reports an app's view, and whether a process that is deployed together with it is still starting. */
function watchTogether(
  fabric: Fabric,
  app: string,
  listener: (view: AppView | null, isAhead: boolean) => void,
): Unsubscribe {
  let plans: readonly Plan[] = [];
  fabric.watchPlans((all) => (plans = all))();
  const parent = plans.find((plan) => plan.app === app)?.ties?.partOf ?? app;
  const others = plans.filter(
    (plan) => plan.app !== app && (plan.ties?.partOf ?? plan.app) === parent,
  );

  const views = new Map<string, AppView | null>();
  const isMember = (view: AppView | null | undefined): view is AppView =>
    view?.plan.app === parent ||
    isDeployedWith(view?.deployments[0] ?? {}, views.get(parent)?.plan.generation ?? 0);
  const stops = [...others.map((plan) => plan.app), app].map((name) =>
    fabric.watchApp(name, (view) => {
      views.set(name, view);
      const own = views.get(app);
      if (own === undefined) return;
      const members = isMember(own) ? [...views.values()].filter(isMember) : [];
      listener(
        own,
        members.some((member) => member !== own && isStarting(member)),
      );
    }),
  );
  return () => stops.forEach((stop) => stop());
}

export function createRolloutLogic({
  fabric,
  requests,
}: {
  readonly fabric: Fabric;
  readonly requests?: RequestPort;
}) {
  const step = <Output>(run: (steps: RequestSteps, signal: AbortSignal) => Promise<Output>) =>
    fromPromise<Output, Step>(async ({ input, signal }) => {
      const steps = requests?.stepsOf(input.request ?? '');
      if (steps === undefined) throw new Error('The command has ended.');
      return run(steps, signal);
    });
  const actors: Bindings = {
    crash,
    checkRequest: step((steps) => steps.check()),
    rescueDatabases: step((steps) => steps.rescue()),
    awaitTurn: step((steps, signal) => steps.awaitTurn(signal)),
    runRelease: step((steps) => steps.release()),
    publishPlan: step((steps) => steps.publish()),
    recordFailure: step((steps) => steps.record()),
    watchSlots: fromCallback<RolloutEvent, { app: string; generation: number }>(
      ({ input: { app, generation }, sendBack }) =>
        watchTogether(fabric, app, (view, isAhead) => {
          const outcome = outcomeOf(view?.deployments ?? [], generation);
          if (view === null || outcome !== 'pending')
            sendBack({ type: 'deployment.ended', outcome });
          else
            sendBack({
              type: 'slots.changed',
              assignments: view.assignments,
              reports: view.reports,
              ...(view.assignments.length === 0 && view.plan.max > 0 && { isUnplaced: true }),
              ...(isAhead && { isAhead }),
            });
        }),
    ),
    permitSlots: fromPromise(({ input: { app, generation, slots, permission } }) =>
      fabric.permit(app, generation, slots, permission),
    ),
    endDeployment: fromPromise(async ({ input: { app, generation, outcome, reason } }) => {
      const ended = await fabric.endDeployment(app, generation, outcome, reason);
      // The request is ignored if the deployment already has another outcome.
      return ended?.outcome ?? outcomeOf(await fabric.history(app), generation);
    }),
  };
  return rolloutMachine.provide({ actors });
}

/** One child per command and per pending deployment, removed when it finishes. */
export const rolloutsSpec = (logic: ReturnType<typeof createRolloutLogic>): SupervisorSpec => ({
  id: 'rollouts',
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  // On a full disk, every rollout keeps crashing. Each has a backoff.
  intensity: Infinity,
  children: [
    {
      id: 'rollout',
      logic,
      // The fabric holds everything except the phase deadlines. Up to a second of those may be
      // lost, and after one failed resume the rollout starts from scratch.
      resume: {
        from: 'snapshot',
        remember: false,
        durability: { everyMs: 1_000, everyEvents: 100 },
        failuresMax: 1,
      },
      backoff: { minMs: 20, maxMs: 5_000, factor: 2, jitter: 0.2, resetAfterMs: 30_000 },
    },
  ],
});

export const rolloutChild = (
  { app, generation, strategy }: Pick<Plan, 'app' | 'generation' | 'strategy'>,
  stableMs = DEFAULT_SETTINGS.stableMs,
) => ({ id: rolloutId(app, generation), input: { app, generation, strategy, stableMs } });

export const requestChild = (app: string, request: string) => ({
  id: `${app}@request-${request}`,
  input: { app, request, generation: 0, strategy: 'blue_green', stableMs: 0 },
});
