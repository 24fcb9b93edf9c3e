import { useState } from 'preact/hooks';
import { runJob } from '../api.ts';
import {
  counted,
  day,
  due,
  duration,
  figure,
  timeOfDay,
  when,
} from '../../../library/inspector/ui/names.ts';
import { mayChangeApps, now } from '../../../library/inspector/ui/store.ts';
import type { JobLine, WorkloadLine } from '../views.types.ts';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';
import { Panel, Table } from '../../../library/inspector/ui/parts/panel.tsx';
import { Badge } from '../../../library/inspector/ui/parts/status.tsx';
import { scheduleText } from './app-row.tsx';

type Run = JobLine['runs'][number];

const Result = ({ run: { tookMs, isFailed, outcome } }: { readonly run: Run }) =>
  tookMs === null ? (
    <Badge severity="busy" text="running" />
  ) : (
    <Badge severity={isFailed ? 'bad' : outcome === 'stopped' ? 'idle' : 'good'} text={outcome} />
  );

/** A job's schedule, its next and last run, and the button that runs it now. */
export function Schedule({ app: { app, job } }: { readonly app: WorkloadLine }) {
  if (job === null) return <p class="fine">This job is not scheduled to run.</p>;
  const { schedule, timeZone, nextMs, runs } = job;
  const last = runs.at(-1);
  const words = scheduleText(schedule);
  return (
    <div class="schedule">
      <dl class="flags">
        <div>
          <dt>Schedule</dt>
          <dd class="mono">{schedule}</dd>
          <dd class="soft">{words === schedule ? timeZone : `${words}, ${timeZone}`}</dd>
        </div>
        <div>
          <dt>Next run</dt>
          <dd>{nextMs === null ? 'never' : due(nextMs, now.value)}</dd>
          {nextMs !== null && <dd class="soft">in your time zone</dd>}
        </div>
        <div>
          <dt>Last run</dt>
          <dd>{last ? <Result run={last} /> : 'none yet'}</dd>
          {last && <dd class="soft">{when(last.startedAtMs, now.value)}</dd>}
        </div>
      </dl>
      <RunNow app={app} />
    </div>
  );
}

function RunNow({ app }: { readonly app: string }) {
  const [isStarting, setStarting] = useState(false);
  const start = async (): Promise<void> => {
    setStarting(true);
    await runJob(app);
    setStarting(false);
  };
  return (
    <div class="run-now">
      <button
        type="button"
        class={mayChangeApps.value ? 'primary' : ''}
        disabled={isStarting || !mayChangeApps.value}
        onClick={() => void start()}
      >
        <Icon name="play" />
        Run now
      </button>
      {!mayChangeApps.value && (
        <span class="soft">
          This dashboard is read-only. Use <code>{`mesh job run ${app}`}</code>.
        </span>
      )}
    </div>
  );
}

const tookText = (ms: number): string =>
  ms >= 1_000 && ms < 600_000 ? `${figure(ms / 1_000)} s` : duration(ms);

/** A job's most recent runs, newest first. */
export function Runs({ job: { runs } }: { readonly job: JobLine }) {
  const failed = runs.filter(({ isFailed }) => isFailed).length;
  const tally = `${counted(runs.length, 'recent run')}, ${failed} failed`;
  return (
    <Panel name="Runs" class="runs" aside={runs.length > 0 && <span class="soft">{tally}</span>}>
      {runs.length === 0 ? (
        <p class="soft fine">This job has not run yet.</p>
      ) : (
        <Table class="plain-table" columns={['started', 'trigger', 'result', '#duration']}>
          {runs.toReversed().map((run) => (
            <tr key={run.instance}>
              <th scope="row" title={run.instance}>
                {day(run.startedAtMs).split(' ')[0]} {timeOfDay(run.startedAtMs)}
              </th>
              <td>{run.isManual ? 'manual' : 'schedule'}</td>
              <td>
                <Result run={run} />
              </td>
              <td class="count">
                {tookText(run.tookMs ?? Math.max(0, now.value - run.startedAtMs))}
              </td>
            </tr>
          ))}
        </Table>
      )}
    </Panel>
  );
}
