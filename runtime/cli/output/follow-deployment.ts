/** From a published plan to its end: shows how far it is, and says how it ended. */
import { setTimeout as pause } from 'node:timers/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import type { DeploymentProgress, MeshControl } from '../../mesh/control/mesh-control.ts';
import type { Invocation } from '../command.ts';
import { cliError } from '../errors.ts';
import { EXIT, type ExitCode } from '../exit-code.ts';
import { count } from '../option-values.ts';
import { onSignals } from '../signals.ts';
import { noteAddress } from './app-address.ts';
import { deploymentError } from '../../deploy/deployment-error.ts';
import { duration, shortDigest } from './format.ts';
import type { Output } from './output.ts';
import { createProgress } from './progress.ts';

/** Long enough for a few instances to start one after the other, each within its own deadline. */
const TIMEOUT_S_DEFAULT = 600;
const DAY_S = 86_400;

/** For another runtime to answer, after `mesh upgrade` or a restart. */
const REPLACED_MS = 10_000;
const RETRY_MS = 100;
const AWAY = new Set(['MESH_ERR_CONTROL_DISCONNECTED', 'MESH_ERR_CONTROL_UNREACHABLE']);

/** Of `--timeout`, in seconds. */
export const timeoutOf = (invocation: Pick<Invocation, 'options'>): number =>
  count(invocation, 'timeout', { min: 1, max: DAY_S }) ?? TIMEOUT_S_DEFAULT;

/**
 * Follows the deployment of `plan` unless `--detach` was given. Rejects with
 * MESH_ERR_CLI_DEPLOYMENT_* where it did not succeed, and with MESH_ERR_CLI_TIMED_OUT; Ctrl-C ends
 * the following alone.
 */
export async function followDeployment(
  invocation: Invocation,
  control: MeshControl,
  plan: Plan,
): Promise<ExitCode> {
  const { options, out } = invocation;
  for (const warning of plan.warnings ?? []) out.note(warning);
  if (options['detach'] === true) {
    out.data(plan, () => String(plan.generation));
    out.note(
      `Generation ${String(plan.generation)} is being deployed. See how it goes: mesh status ${plan.app}`,
    );
    return EXIT.ok;
  }
  const timeoutS = timeoutOf(invocation);
  const deadline = AbortSignal.timeout(timeoutS * 1_000);
  const interrupted = onSignals();
  let last: DeploymentProgress | undefined;
  try {
    const signal = AbortSignal.any([deadline, interrupted.signal]);
    last = await watchDeployment(out, control, plan, signal, (step) => {
      if (options['follow'] === true && out.json) out.data(step, () => '');
    });
  } catch (thrown) {
    if (!deadline.aborted && !interrupted.signal.aborted) throw thrown;
  } finally {
    interrupted.release();
  }
  if (interrupted.signal.aborted) return detached(invocation, plan, interrupted.exitCode());
  if (deadline.aborted)
    throw cliError(
      'MESH_ERR_CLI_TIMED_OUT',
      `The deployment ${nameOf(plan)} was not complete after ${String(timeoutS)} s.`,
      { details: { app: plan.app, generation: plan.generation } },
    );
  const exitCode = report(invocation, plan, last);
  // Somebody may have removed it meanwhile; it was deployed all the same.
  if (!out.json) await noteAddress(invocation, control, plan.app).catch(() => undefined);
  return exitCode;
}

/** The steps of a deployment, which goes on where the runtime is replaced meanwhile. */
async function* stepsOf(
  control: Pick<MeshControl, 'follow'>,
  { app, generation }: Pick<Plan, 'app' | 'generation'>,
  signal: AbortSignal,
): AsyncGenerator<DeploymentProgress> {
  for (let awayMs = Infinity; ;)
    try {
      for await (const step of control.follow(app, generation, signal)) {
        awayMs = Infinity;
        yield step;
      }
      return;
    } catch (error) {
      awayMs = Math.min(awayMs, performance.now());
      const isOver = signal.aborted || performance.now() - awayMs > REPLACED_MS;
      if (isOver || !AWAY.has(codeOf(error) ?? '')) throw error;
      await pause(RETRY_MS, undefined, { signal });
    }
}

/** Shows each step on stderr, and resolves to the last one; rejects when `signal` aborts. */
export async function watchDeployment(
  out: Output,
  control: Pick<MeshControl, 'follow'>,
  plan: Pick<Plan, 'app' | 'generation'>,
  signal: AbortSignal,
  onStep: (step: DeploymentProgress) => void = () => undefined,
): Promise<DeploymentProgress | undefined> {
  const progress = createProgress(out);
  let last: DeploymentProgress | undefined;
  try {
    for await (last of stepsOf(control, plan, signal)) {
      onStep(last);
      progress.update(stepOf(last), last.wanted === 0 ? 1 : last.serving / last.wanted);
    }
  } finally {
    progress.end();
  }
  signal.throwIfAborted();
  return last;
}

const nameOf = ({ app, generation }: Pick<Plan, 'app' | 'generation'>): string =>
  `${app} generation ${String(generation)}`;

function stepOf({ deployment, wanted, ready, serving }: DeploymentProgress): string {
  const total = String(wanted);
  const isWatched = deployment.outcome === 'pending' && wanted > 0 && serving === wanted;
  return (
    `${nameOf(deployment)} (${deployment.version}): ${String(ready)}/${total} ready, ` +
    `${String(serving)}/${total} serving, ${isWatched ? 'watched before it counts as deployed' : deployment.outcome}`
  );
}

function detached({ out }: Invocation, plan: Plan, exitCode: ExitCode): ExitCode {
  const error = cliError(
    'MESH_ERR_CLI_DETACHED',
    `Detached: the deployment ${nameOf(plan)} continues.`,
    { hint: `See the result with \`mesh status ${plan.app}\`.` },
  );
  if (out.json) out.error(error);
  else out.note(`${error.message} ${error.hint}`);
  return exitCode;
}

function report({ out, options }: Invocation, plan: Plan, last?: DeploymentProgress): ExitCode {
  if (last === undefined || last.deployment.outcome !== 'succeeded')
    throw deploymentError(out, plan, last);
  const { deployment } = last;
  const tookMs = (deployment.endedAtMs ?? deployment.startedAtMs) - deployment.startedAtMs;
  if (options['follow'] !== true || !out.json)
    out.data(
      deployment,
      ({ version, digest }) => `${nameOf(plan)} succeeded: ${version} ${shortDigest(digest)}`,
    );
  if (last.wanted > 0)
    out.note(`${String(last.serving)} of ${String(last.wanted)} serve after ${duration(tookMs)}.`);
  return EXIT.ok;
}
