/** Prints the events of `runtime/deploy` as notes and progress lines. */
import { logLineText } from '../../../machines/kernel/terminal-text.ts';
import type { DeployEvent, OnProgress } from '../../deploy/deploy-context.ts';
import { deploymentName } from '../../deploy/deployment.ts';
import type { DeploymentProgress } from '../../mesh/control/mesh-control.ts';
import { failureDetails } from './failure-details.ts';
import type { Output } from '../../library/commands/output/output.ts';
import { createByteProgress, createProgress, type Progress } from './progress.ts';

/** Disposing of the printer removes a progress line that is still shown. */
export function eventPrinter(out: Output): OnProgress & Disposable {
  let packing: ReturnType<typeof createByteProgress> | undefined;
  let fetching: typeof packing;
  let deploying: Progress | undefined;
  let waitedFor: string | undefined;
  const endLines = (): void => {
    fetching?.end();
    packing?.end();
    deploying?.end();
    fetching = packing = deploying = undefined;
  };
  const print = (event: DeployEvent): void => {
    if (event.type === 'fetching.progressed') {
      fetching ??= createByteProgress(out, `Fetching ${event.path}`);
      fetching.onProgress(event.doneBytes, event.totalBytes);
    } else if (event.type === 'packing.progressed') {
      if (fetching) endLines();
      packing ??= createByteProgress(out, `Packing ${event.path}`);
      packing.onProgress(event.doneBytes, event.totalBytes);
    } else if (event.type === 'deployment.progressed') {
      const { deployment, wanted, serving, waiting } = event.progress;
      if (waiting !== undefined && waiting !== waitedFor) {
        endLines();
        out.note(`${deploymentName(deployment)} is waiting. ${waiting}`);
      }
      waitedFor = waiting;
      deploying ??= createProgress(out);
      deploying.update(formatStep(event.progress), wanted === 0 ? 1 : serving / wanted);
    } else {
      endLines();
      // A note may be a line of a build's log.
      if (event.type === 'note') out.colouredNote(event.message);
      else if (event.type === 'warning') out.warn(event.message);
      else if (event.type === 'release.succeeded') {
        out.note(`Ran the release command of ${event.app}.`);
        for (const line of event.logTail) out.colouredNote(`  ${logLineText(line)}`);
      } else if (!out.json) for (const line of failureLines(event)) out.colouredNote(line);
    }
  };
  return Object.assign(print, { [Symbol.dispose]: endLines });
}

/** With `--json`, the details of the error contain the same facts. */
function failureLines(event: DeployEvent): readonly string[] {
  if (event.type === 'release.failed') return event.logTail.map((line) => `  ${logLineText(line)}`);
  if (event.type !== 'deployment.ended' || event.progress.deployment.outcome === 'succeeded')
    return [];
  return failureDetails(event.progress);
}

function formatStep({ deployment, wanted, ready, serving }: DeploymentProgress): string {
  const total = String(wanted);
  const isWatched = deployment.outcome === 'pending' && wanted > 0 && serving === wanted;
  return (
    `${deploymentName(deployment)} (${deployment.version}): ${String(ready)}/${total} ready, ` +
    `${String(serving)}/${total} serving, ${isWatched ? 'checking that it stays healthy' : deployment.outcome}`
  );
}
