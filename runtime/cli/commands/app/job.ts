import { setTimeout as pause } from 'node:timers/promises';
import { connectControl } from '../../../mesh/control/client.ts';
import type { ExecStep, JobRun } from '../../../mesh/control/mesh-control.ts';
import { homePaths } from '../../../system/home.ts';
import { LogSecrets } from '../../../workload/logs/log-secrets.fs.ts';
import type { Invocation, Run } from '../../command.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { withServerWarnings } from '../../output/all-servers.ts';
import { counted, duration } from '../../../library/commands/output/format.ts';
import { onSignals } from '../../../library/commands/signals.ts';

export const ls: Run = async (invocation) => {
  const { args, home, out } = invocation;
  const job = await withServerWarnings(invocation, connectControl(home).job(args['app'] ?? ''));
  const hasServers = job.runs.some(({ machine: server }) => server !== undefined);
  const { table } = await import('../../../library/commands/output/table.ts');
  out.note(`Next run: ${job.next ?? 'never'} (${job.schedule}, ${job.timeZone ?? 'UTC'}).`);
  if (job.runs.length === 0 && !out.json) return;
  out.data(job, ({ runs }) =>
    table(
      ['started', 'took', 'outcome', 'log', ...(hasServers ? ['machine'] : [])],
      runs.map((one) => [
        one.startedAt ?? one.due ?? '-',
        formatDuration(one),
        formatOutcome(one),
        one.instance,
        ...(hasServers ? [one.machine ?? '-'] : []),
      ]),
    ),
  );
};

const formatDuration = ({ startedAt, endedAt }: JobRun): string =>
  startedAt === null || endedAt === null
    ? '-'
    : duration(Date.parse(endedAt) - Date.parse(startedAt));

function formatOutcome({ startedAt, endedAt, exitCode, signal, failure, missed }: JobRun): string {
  if (startedAt === null) return `skipped ${counted(missed, 'time')}`;
  if (endedAt === null) return 'running';
  if (failure !== null) return failure;
  return signal === null ? `exit code ${String(exitCode)}` : `killed by ${signal}`;
}

const POLL_MS = 20;

/** Runs a job and exits with the job's exit code. */
export const runJob: Run = async (invocation) => {
  const app = invocation.args['app'] ?? '';
  const signals = onSignals();
  try {
    const steps = connectControl(invocation.home).runJob(app, signals.signal);
    return await followCommand(invocation, app, steps);
  } catch (error) {
    if (signals.signal.aborted) return signals.exitCode();
    throw error;
  } finally {
    signals.release();
  }
};

/** Streams the command's output and returns its exit code. */
async function followCommand(
  { home, out }: Pick<Invocation, 'home' | 'out'>,
  app: string,
  steps: AsyncIterable<ExecStep>,
): Promise<ExitCode> {
  const reading = steps[Symbol.asyncIterator]();
  const first = await reading.next();
  const instance = first.done === true ? '' : first.value.instance;
  const output = new LogSecrets(homePaths(home)).outputOf(app, instance);
  const copyOutput = async (isEnd: boolean): Promise<void> => {
    if (!out.json) for await (const chunk of output(isEnd)) process.stdout.write(chunk);
  };
  // If the job runs on another server, its output arrives with the steps.
  const lastStep = async (): Promise<ExecStep | undefined> => {
    for (;;) {
      const { value: step } = (await reading.next()) as { readonly value?: ExecStep };
      if (step?.output === undefined) return step;
      if (!out.json) process.stdout.write(step.output);
    }
  };
  const ended = lastStep();
  let isFinished = false;
  // A failure is rethrown below, after the remaining output is printed.
  const end = ended.finally(() => (isFinished = true)).catch(() => undefined);
  while (!isFinished) {
    await copyOutput(false);
    await Promise.race([pause(POLL_MS), end]);
  }
  await copyOutput(true);
  const last = await ended;
  if (out.json) out.data(last, () => '');
  if (typeof last?.signal === 'string') out.note(`The job was killed by ${last.signal}.`);
  return (last?.exitCode ?? EXIT.failed) as ExitCode;
}
