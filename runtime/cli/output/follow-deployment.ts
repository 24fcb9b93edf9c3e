/** Shows a deployment from its published plan to its outcome. */
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import {
  deploymentName,
  TIMEOUT_MS_DEFAULT,
  waitForDeployment,
  type WaitOptions,
} from '../../deploy/deployment.ts';
import { TIMEOUT_MS_MAX } from '../../deploy/script-call.ts';
import type { DeploymentProgress, MeshControl } from '../../mesh/control/mesh-control.ts';
import type { Invocation } from '../command.ts';
import { EXIT, type ExitCode } from '../exit-code.ts';
import { count } from '../../library/commands/option-values.ts';
import { onSignals, type Signals } from '../../library/commands/signals.ts';
import { noteAddress } from './app-address.ts';
import { eventPrinter } from './deploy-events.ts';
import { duration, shortDigest } from '../../library/commands/output/format.ts';

/** The value of `--timeout`. */
export const timeoutMsOf = (invocation: Pick<Invocation, 'options'>): number =>
  1_000 *
  (count(invocation, 'timeout', { min: 1, max: TIMEOUT_MS_MAX / 1_000 }) ??
    TIMEOUT_MS_DEFAULT / 1_000);

/** Follows the deployment of `plan` unless `--detach` was given. Rejects as `waitForDeployment` does. */
export async function followDeployment(
  invocation: Invocation,
  control: MeshControl,
  plan: Plan,
): Promise<ExitCode> {
  const { options, out } = invocation;
  if (options['detach'] !== true)
    return showDeployment(invocation, control, (wait) => waitForDeployment(control, plan, wait));
  using print = eventPrinter(out);
  const { app, releaseOutput } = plan;
  if (releaseOutput) print({ type: 'release.succeeded', app, logTail: releaseOutput });
  for (const warning of plan.warnings ?? []) out.note(warning);
  out.data(plan, () => String(plan.generation));
  out.note(
    `Deploying generation ${String(plan.generation)}. To check its progress: mesh status ${plan.app}`,
  );
  return EXIT.ok;
}

/** Prints the progress and the result of `deploy`. Once the deployment has started, Ctrl-C only stops the waiting. */
export async function showDeployment(
  invocation: Invocation,
  control: MeshControl,
  deploy: (options: WaitOptions) => Promise<DeploymentProgress>,
): Promise<ExitCode> {
  const { options, out } = invocation;
  const isStreamed = options['follow'] === true && out.json;
  const interrupted = new AbortController();
  let signals: Signals | undefined;
  let last: DeploymentProgress;
  try {
    using print = eventPrinter(out);
    last = await deploy({
      timeoutMs: timeoutMsOf(invocation),
      signal: interrupted.signal,
      onProgress: (event) => {
        if (event.type === 'deployment.started') signals = onSignals(interrupted);
        if (event.type === 'deployment.progressed' && isStreamed)
          out.data(event.progress, () => '');
        print(event);
      },
    });
  } catch (error) {
    if (!signals?.signal.aborted || !(error instanceof CodedError)) throw error;
    if (out.json) out.error(error);
    else out.note(`${error.message} ${error.hint}`);
    return signals.exitCode();
  } finally {
    signals?.release();
  }
  const { deployment, serving, wanted } = last;
  const tookMs = (deployment.endedAtMs ?? deployment.startedAtMs) - deployment.startedAtMs;
  if (!isStreamed)
    out.data(
      deployment,
      ({ version, digest }) =>
        `${deploymentName(deployment)} succeeded: ${version} ${shortDigest(digest)}`,
    );
  if (wanted > 0)
    out.note(
      `${String(serving)} of ${String(wanted)} instances are healthy after ${duration(tookMs)}.`,
    );
  // The app may have been removed in the meantime, but the deployment still succeeded.
  if (!out.json) await noteAddress(invocation, control, deployment.app).catch(() => undefined);
  return EXIT.ok;
}
