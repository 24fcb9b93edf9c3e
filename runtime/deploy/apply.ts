/** Deploys the steps of a project one after the other, and takes all of them back if one fails. */
import { isDeepStrictEqual } from 'node:util';
import type { Origin, Plan } from '../../machines/workload/plan.ts';
import type { MeshControl } from '../mesh/control/mesh-control.ts';
import { noteRelease } from '../cli/commands/app/run.ts';
import { cliError } from '../cli/errors.ts';
import { deploymentError } from './deployment-error.ts';
import { watchDeployment } from '../cli/output/follow-deployment.ts';
import { asCoded, type Output } from '../cli/output/output.ts';
import { countsIn, hostsIn, settingsIn, type MeshState, type Step } from './steps.ts';

interface Rollout {
  readonly control: MeshControl;
  readonly out: Output;
  readonly origin: Origin;
  readonly before: MeshState;
  /** For each deployment, in seconds. */
  readonly timeoutS: number;
}

/** `signal` counts as a failure. MESH_ERR_CLI_PROJECT_FAILED says what could not be taken back, if anything. */
export async function rollOut(
  rollout: Rollout,
  steps: readonly Step[],
  signal: AbortSignal,
): Promise<void> {
  const { control, out, origin } = rollout;
  const published: Plan[] = [];
  for (const { app, request } of steps)
    try {
      signal.throwIfAborted();
      const plan = await control.run({ ...request, origin });
      published.push(plan);
      await succeeded(rollout, plan, signal);
    } catch (cause) {
      noteRelease(rollout, cause);
      const isInterrupted = signal.aborted;
      const left: string[] = [];
      for (const plan of published.toReversed()) {
        out.note(`Taking back ${plan.app}.`);
        await takeBack(rollout, plan).catch((error: unknown) =>
          left.push(`${plan.app} was not taken back: ${asCoded(error).message}`),
        );
      }
      // The plan of this app may have been published, though no answer came.
      const isKnown = published.at(-1)?.app === app;
      if (!isKnown && /CONTROL_(?!INVALID)|UNAVAILABLE/.test(asCoded(cause).code))
        left.push(`The mesh did not answer: see \`mesh status ${app}\`.`);
      throw cliError(
        'MESH_ERR_CLI_PROJECT_FAILED',
        `Deploying ${app} ${isInterrupted ? 'was interrupted' : 'failed'}. ${left.join(' ') || 'All apps are as they were.'}`,
        { details: { app, left }, ...(!isInterrupted && { cause, hint: asCoded(cause).hint }) },
      );
    }
}

async function succeeded(
  { control, out, timeoutS }: Rollout,
  plan: Plan,
  signal?: AbortSignal,
): Promise<void> {
  for (const warning of plan.warnings ?? []) out.note(warning);
  const deadline = AbortSignal.timeout(timeoutS * 1_000);
  const over = signal ? AbortSignal.any([deadline, signal]) : deadline;
  const last = await watchDeployment(out, control, plan, over).catch((error: unknown) => {
    if (!deadline.aborted) throw error;
    throw cliError('MESH_ERR_CLI_TIMED_OUT', `${plan.app} was not deployed after ${timeoutS} s.`, {
      hint: 'Give it more time with --timeout.',
    });
  });
  if (last?.deployment.outcome !== 'succeeded') throw deploymentError(out, plan, last);
}

async function takeBack(rollout: Rollout, { app, generation }: Plan): Promise<void> {
  const { control, origin, before } = rollout;
  const { plan: now, deployments } = await control.status(app);
  const [newest] = deployments;
  if (newest?.generation !== generation)
    throw cliError('MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN', 'Somebody else has changed it meanwhile.');
  const then = before.plans.get(app);
  const { env } = settingsIn(before, app);
  if (then === undefined) {
    await control.remove(app, false, true);
    const set = Object.keys((await control.settings(app)).env);
    await control.configure({ app, env, remove: set.filter((name) => !Object.hasOwn(env, name)) });
    return;
  }
  // The mesh has brought back the last version itself.
  if (newest.outcome === 'reverted' && then.intent === 'run') return;
  const { digest, min, max, strategy, hosts = [] } = then;
  const request = { app, digest, min, max, strategy, hosts, variables: env, anyName: true, origin };
  const processes = countsIn(before, then);
  const hasProcesses = Object.keys(processes).length > 0;
  const plan = await control.run({ ...request, ...(hasProcesses && { processes }) });
  // Hosts change only with a deployment that succeeds.
  if (then.intent === 'run' || !isDeepStrictEqual(hostsIn(now), hostsIn(then)))
    await succeeded(rollout, plan);
  if (then.intent === 'stop') await control.stopApp(app, origin);
}
