import { useMemo } from 'preact/hooks';
import { linkTo, now } from '../../../library/inspector/ui/store.ts';
import { counted, day, duration, when } from '../../../library/inspector/ui/names.ts';
import type { FailureLine, JobLine, Series, ServerAgents, WorkloadLine } from '../views.types.ts';
import { useInView } from '../in-view.ts';
import { Badge } from '../../../library/inspector/ui/parts/status.tsx';
import { APP_STATES, isFailing, servedBefore, versionOf } from './app-labels.ts';
import { Marks, markOf, marksText, Memory, Value, Bars, Spark } from './marks.tsx';
import { Steps, StatusReason } from './status-reason.tsx';

/** Whether instances are shown in one column per server. */
export const hasColumns = ({ length }: readonly ServerAgents[]): boolean =>
  length > 1 && length <= 6;
const BOX = { points: 30, width: 72, height: 22 };

/** Returns the class that hides an empty value in the card layout. */
const noneFor = (value: number | null | undefined): string =>
  typeof value === 'number' ? '' : 'none';

interface RowProps {
  readonly app: WorkloadLine;
  readonly servers: readonly ServerAgents[];
}

/** The height of a healthy app's row, in pixels. */
const ROW_HEIGHT = 55;

/**
 * An off-screen row renders only its name, so that browser search and keyboard navigation still
 * work.
 */
export function AppRow({ app, servers, index }: RowProps & { readonly index: number }) {
  const { ref, height } = useInView<HTMLTableSectionElement>(index, ROW_HEIGHT);
  const rows = useMemo(
    () => <Rows app={app} servers={servers} height={height} />,
    [height ?? app, JSON.stringify(servers)],
  );
  return (
    <tbody role="rowgroup" ref={ref}>
      {rows}
    </tbody>
  );
}

/** An app's row, plus a second row for its failure or deployment progress. */
function Rows({ app, servers, height }: RowProps & { readonly height: number | null }) {
  const isDrawn = height === null;
  const below = isFailing(app) ? (
    <StatusReason app={app} />
  ) : app.state === 'deploying' ? (
    <Steps app={app} />
  ) : (
    app.requests?.[0]
  );
  return (
    <>
      <tr role="row" class={isDrawn ? '' : 'unseen'} style={isDrawn ? '' : `height: ${height}px`}>
        <th role="rowheader" scope="row" class="name">
          <a href={linkTo('apps', app.app)}>{app.app}</a>
          {isDrawn && <Address app={app} />}
        </th>
        {isDrawn && <Cells app={app} servers={servers} />}
      </tr>
      {isDrawn && below && (
        <tr role="row" class="more">
          <td role="cell" colSpan={10}>
            {below}
          </td>
        </tr>
      )}
    </>
  );
}

function Cells({ app, servers }: RowProps) {
  const { state, usage, deployments, job } = app;
  const [last] = deployments;
  const before = state === 'deploying' ? servedBefore(app) : undefined;
  return (
    <>
      <td role="cell" class="state">
        {job && state === 'scheduled' ? (
          <Badge severity="time" text={nextText(job)} />
        ) : (
          <Badge {...APP_STATES[state]} />
        )}
        {!isFailing(app) && app.failure && <PastFailure failure={app.failure} />}
      </td>
      <td role="cell" class="version">
        {before && before.digest !== app.digest ? (
          <>
            {versionOf(before)} <span class="next">→ {versionOf(app)}</span>
          </>
        ) : (
          versionOf(app)
        )}
      </td>
      <td role="cell" class="on">
        {job ? (
          <span class="soft">{runsText(job)}</span>
        ) : (
          <InstancesByServer app={app} servers={servers} />
        )}
      </td>
      {job ? <Runs job={job} /> : <Requests app={app} />}
      <Trend name="p95" series={app.trend?.p95Ms} value={usage?.p95Ms} unit="ms" kind="quiet" />
      <td role="cell" class={`num cpu ${noneFor(usage?.cpuPercent)}`}>
        <Value value={usage?.cpuPercent} unit="%" />
      </td>
      <td role="cell" class={`num memory ${noneFor(usage?.memoryBytes)}`}>
        <Memory bytes={usage?.memoryBytes} />
      </td>
      <td role="cell" class="num">
        <Memory bytes={app.diskBytes} />
      </td>
      <td role="cell" class="num deployed">
        {last && <time title={day(last.startedAtMs)}>{when(last.startedAtMs, now.value)}</time>}
      </td>
    </>
  );
}

/** A small marker for a past failure that the app has recovered from. */
const PastFailure = ({ failure }: { readonly failure: FailureLine }) => {
  const text = `${failure.what} ${when(failure.lastMs, now.value)}`;
  return (
    <span class="once" title={text}>
      <span class="sr">{text}</span>
    </span>
  );
};

export const shortUrl = (url: string): string => url.replace(/^\w+:\/\//, '').replace(/\/$/, '');

function Address({ app: { kind, address, job } }: { readonly app: WorkloadLine }) {
  if (address?.startsWith('http') === true)
    return (
      <a class="address" href={address} target="_blank" rel="noreferrer">
        {shortUrl(address)}
      </a>
    );
  const text = job ? `cron job, ${scheduleText(job.schedule)}` : (address ?? kind);
  return <span class="address soft">{text}</span>;
}

/** Formats a simple daily schedule as `daily at 02:00`, in the schedule's own time zone. */
export function scheduleText(schedule: string): string {
  const [, minute = '', hour = ''] = /^(\d+) (\d+) \* \* \*$/.exec(schedule) ?? [];
  return hour === '' ? schedule : `daily at ${hour.padStart(2, '0')}:${minute.padStart(2, '0')}`;
}

const nextText = ({ nextMs }: JobLine): string =>
  nextMs === null ? 'no future runs' : `in ${duration(Math.max(1_000, nextMs - now.value))}`;

function runsText({ runs }: JobLine): string {
  const failed = runs.filter((run) => run.isFailed).length;
  if (runs.length === 0) return 'no runs yet';
  return `${counted(runs.length, 'run')}${failed > 0 ? `, ${failed} failed` : ''}`;
}

/** A bar chart of run durations. */
function Runs({ job: { runs } }: { readonly job: JobLine }) {
  const last = runs.findLast(({ tookMs }) => tookMs !== null)?.tookMs ?? null;
  return (
    <td role="cell" class={`num rate ${last === null ? 'none' : ''}`}>
      <div class="trend">
        <Bars
          values={runs.map(({ tookMs }) => tookMs ?? 0)}
          isBad={(index) => runs[index]?.isFailed === true}
          width={72}
          height={20}
        />
        <span class="value">
          <Value value={last === null ? null : last / 1_000} unit="s" />
        </span>
      </div>
    </td>
  );
}

/** The request rate, in red if some requests fail. */
function Requests({ app: { trend, usage, state } }: { readonly app: WorkloadLine }) {
  const isBad = (usage?.failuresPerSecond ?? 0) > 0 || APP_STATES[state].severity === 'bad';
  return (
    <Trend
      name=""
      series={trend?.requestsPerSecond}
      value={usage?.requestsPerSecond}
      unit="/s"
      kind={isBad ? 'bad' : undefined}
    />
  );
}

interface TrendProps {
  readonly name: string;
  readonly series: Series | undefined;
  readonly value: number | null | undefined;
  readonly unit: string;
  readonly kind: 'quiet' | 'bad' | undefined;
}

const Trend = ({ name, series = [], value, unit, kind }: TrendProps) => {
  const isKnown = series.some((one) => one !== null);
  return (
    <td role="cell" class={`num ${name === '' ? 'rate' : name} ${isKnown ? '' : noneFor(value)}`}>
      <div class="trend">
        {isKnown && <Spark series={series} kind={kind} {...BOX} />}
        <span class="value">
          {name !== '' && (
            <span class="unit phone" aria-hidden="true">
              {name}{' '}
            </span>
          )}
          <Value value={value} unit={unit} />
        </span>
      </div>
    </td>
  );
};

/** An app's instances, with one column per server if there are few servers. */
function InstancesByServer({ app: { instances, state }, servers }: RowProps) {
  if (instances.length === 0) return <span class="soft">none</span>;
  const byServer = Map.groupBy(
    instances,
    ({ node: agent }) => servers.find(({ nodes: agents }) => agents.includes(agent))?.name ?? agent,
  );
  const text = [...byServer]
    .map(([name, own]) => `${marksText(own.map((one) => markOf(one, state)))} on ${name}`)
    .join(', ');
  return (
    <>
      <span class="sr">{text}</span>
      {!hasColumns(servers) ? (
        <span class="marks" aria-hidden="true">
          <Marks instances={instances} app={state} />
        </span>
      ) : (
        <span class="places" aria-hidden="true">
          {servers.map(({ name }) => (
            <span key={name}>
              <Marks instances={byServer.get(name) ?? []} app={state} />
            </span>
          ))}
        </span>
      )}
    </>
  );
}
