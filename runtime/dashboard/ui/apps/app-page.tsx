import { linkToActor, views } from '../store.ts';
import { mayChangeApps, now, seesAll } from '../../../library/inspector/ui/store.ts';
import { counted, duration, when, day } from '../../../library/inspector/ui/names.ts';
import type {
  AppDisk,
  AppView,
  InstanceLine,
  VariableLine,
  WorkloadLine,
  DeploymentLine,
} from '../views.types.ts';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';
import type { Severity } from '../../../library/inspector/ui/parts/severity.ts';
import { Unavailable } from '../unavailable.tsx';
import { Badge } from '../../../library/inspector/ui/parts/status.tsx';
import { Panel } from '../../../library/inspector/ui/parts/panel.tsx';
import { APP_STATES, isFailing, versionOf, sentence, versionsBefore } from './app-labels.ts';
import { Crumbs } from './app-actors.tsx';
import { AppLog } from './app-log.tsx';
import { shortUrl } from './app-row.tsx';
import { Runs, Schedule } from './job.tsx';
import { markOf, Memory, Value } from './marks.tsx';
import { Meters } from './meters.tsx';
import { CurrentState } from './current-state.tsx';
import { Changes, RollBack } from './changes.tsx';
import { Steps, failureText } from './status-reason.tsx';

type Known = Extract<AppView, { available: true }>;

/** An app's page: its status, metrics, logs, instances and deployment history. */
export function AppPage({ name }: { readonly name: string }) {
  const view = views.value[`app/${name}`];
  if (view === undefined || !view.available)
    return (
      <>
        <div class="title">
          <Crumbs name={name} />
        </div>
        <section class="panel" aria-label={`App ${name}`}>
          <Unavailable what="app" availability={view} />
        </section>
      </>
    );
  const { app } = view;
  return (
    <>
      <Head app={app} />
      <section class="panel" aria-label="Status">
        {isFailing(app) && (
          <p class="because">
            <Icon name="warning" />
            <span>
              {failureText(app)} {sinceText(app)}
            </span>
          </p>
        )}
        {app.state === 'deploying' && (
          <div class="under-way">
            <Steps app={app} />
          </div>
        )}
        {app.requests?.map((text, index) => (
          <p key={index} class="under-way">
            {text}
          </p>
        ))}
        {app.kind === 'job' ? <Schedule app={app} /> : <Meters view={view} />}
      </section>
      <Changes app={app} />
      <div class="two">
        <div class="column">
          {app.job && <Runs job={app.job} />}
          <AppLog entries={view.log} />
          <div class="side-by-side">
            {(app.kind !== 'job' || app.instances.length > 0) && <Instances view={view} />}
            {view.environment && <Environment app={name} rows={view.environment} />}
          </div>
        </div>
        <div class="column">
          <CurrentState app={name} />
          <Deployments app={app} />
          {view.disk && <Disk disk={view.disk} />}
        </div>
      </div>
    </>
  );
}

const Head = ({ app }: { readonly app: WorkloadLine }) => (
  <div class="title">
    <Crumbs name={app.app} />
    <Badge {...APP_STATES[app.state]} />
    <span class="soft">{versionOf(app)}</span>
    {app.address?.startsWith('http') === true && (
      <a class="address" href={app.address} target="_blank" rel="noreferrer">
        {shortUrl(app.address)}
      </a>
    )}
    <div class="does">
      {!mayChangeApps.value && seesAll.value && app.kind !== 'job' && (
        <code class="command-line">{`mesh restart ${app.app}`}</code>
      )}
      {isFailing(app) && <RollBack app={app} />}
    </div>
  </div>
);

/** Describes how long after the deployment the first failure occurred. */
function sinceText(app: WorkloadLine): string {
  const { failure, deployments, generation } = app;
  const present = deployments.find((one) => one.generation === generation);
  if (failure === null || present === undefined || failure.firstMs < present.startedAtMs) return '';
  const after = duration(failure.firstMs - present.startedAtMs);
  return `The first failure was ${after} after ${versionOf(present)} was deployed.`;
}

const SEVERITIES: Readonly<Record<ReturnType<typeof markOf>, Severity>> = {
  good: 'good',
  next: 'next',
  bad: 'bad',
  gone: 'idle',
  unknown: 'idle',
};

/** Formats an instance's state: `healthy for 3 min`, `crash looping for 12 s`. */
function stateText({ state, sinceMs }: InstanceLine, { failure }: WorkloadLine): string {
  // Each restart is a new process, so a crash loop is timed from the first failure.
  const startMs = state === 'crash looping' ? (failure?.firstMs ?? sinceMs) : sinceMs;
  return `${state} for ${duration(Math.max(0, now.value - startMs))}`;
}

const Instances = ({ view: { app, usage } }: { readonly view: Known }) => (
  <Panel name="Instances">
    {app.instances.length === 0 ? (
      <p class="soft fine">No instances are running.</p>
    ) : (
      <table class="plain-table instances">
        <thead>
          <tr>
            <th scope="col">agent</th>
            <th scope="col">state</th>
            <th scope="col" class="num">
              CPU
            </th>
            <th scope="col" class="num">
              memory
            </th>
            <th scope="col" class="num">
              restarts
            </th>
          </tr>
        </thead>
        <tbody>
          {app.instances.map((row) => (
            <tr key={row.instance}>
              <th scope="row">
                {seesAll.value ? (
                  <a
                    href={linkToActor(row.path, row.node)}
                    title={`${row.instance}, process ${row.pid ?? '–'}`}
                  >
                    {row.node}
                  </a>
                ) : (
                  <span title={row.instance}>{row.node}</span>
                )}
              </th>
              <td title={`since ${when(row.sinceMs, now.value)}`}>
                <Badge severity={SEVERITIES[markOf(row, app.state)]} text={stateText(row, app)} />
              </td>
              <td class="num">
                <Value value={usage[row.instance]?.cpuPercent} unit="%" />
              </td>
              <td class="num">
                <Memory bytes={usage[row.instance]?.memoryBytes} />
              </td>
              <td class="num">{row.restarts}</td>
            </tr>
          ))}
        </tbody>
      </table>
    )}
  </Panel>
);

/** Versions beyond this number are summed in one row. */
const VERSIONS_SHOWN = 10;

function Disk({
  disk: { versions, dataBytes, logsBytes, totalBytes },
}: {
  readonly disk: AppDisk;
}) {
  const sizes = versions.map(({ packageBytes, filesBytes, ...one }) => ({
    key: one.digest,
    name: `version ${versionOf(one)}`,
    bytes: packageBytes + filesBytes,
  }));
  const older = sizes.splice(VERSIONS_SHOWN);
  const olderBytes = older.reduce((sum, { bytes }) => sum + bytes, 0);
  const rows = [
    ...sizes,
    ...(older.length > 0
      ? [{ key: 'older', name: counted(older.length, 'older version'), bytes: olderBytes }]
      : []),
    { key: 'data', name: 'data', bytes: dataBytes },
    { key: 'logs', name: 'logs', bytes: logsBytes },
    { key: 'all', name: 'total', bytes: totalBytes },
  ];
  return (
    <Panel name="Disk">
      <table class="plain-table">
        <tbody>
          {rows.map(({ key, name, bytes }) => (
            <tr key={key}>
              <th scope="row">{name}</th>
              <td class="num">
                <Memory bytes={bytes} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </Panel>
  );
}

interface EnvironmentProps {
  readonly app: string;
  readonly rows: readonly VariableLine[];
}

/** Secrets are shown as dots. Their values are never sent to the browser. */
const Environment = ({ app, rows }: EnvironmentProps) => (
  <Panel name="Environment variables">
    {rows.length === 0 && <p class="soft fine">No environment variables are set.</p>}
    {rows.length > 0 && (
      <table class="plain-table">
        <thead class="sr">
          <tr>
            <th scope="col">name</th>
            <th scope="col">value</th>
          </tr>
        </thead>
        <tbody>
          {rows.map(({ name, value }) => (
            <tr key={name}>
              <th scope="row">
                <code>{name}</code>
              </th>
              <td>
                {value === null ? (
                  <span class="secret" role="img" aria-label="secret">
                    ••••••••
                  </span>
                ) : (
                  <code class="breaks">{value}</code>
                )}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    )}
    <p class="foot">
      <code>{`mesh env set ${app} NAME=VALUE`}</code>
    </p>
  </Panel>
);

const OUTCOME_SEVERITIES: Readonly<Record<DeploymentLine['outcome'], string>> = {
  pending: 'busy',
  succeeded: 'good',
  reverted: 'bad',
  failed: 'bad',
  superseded: 'idle',
  stopped: 'idle',
};

/** The deployment history, newest first, with each outcome and failure reason. */
function Deployments({ app }: { readonly app: WorkloadLine }) {
  return (
    <Panel name="Deployments" class="grows">
      <ol class="timeline">
        {app.deployments.map((row) => (
          <Deployment key={row.generation} app={app} row={row} />
        ))}
      </ol>
    </Panel>
  );
}

interface DeploymentProps {
  readonly app: WorkloadLine;
  readonly row: DeploymentLine;
}

function Deployment({ app, row }: DeploymentProps) {
  const { generation, outcome, reason, startedAtMs, by, commit, changes } = row;
  const isPresent = generation === app.generation;
  const severity = isPresent && isFailing(app) ? 'bad' : OUTCOME_SEVERITIES[outcome];
  return (
    <li class={severity}>
      <div>
        <b>{versionOf(row)}</b>
        <time class="soft" title={day(startedAtMs)}>
          {when(startedAtMs, now.value)}
        </time>
        <span class="soft">generation {generation}</span>
        {mayChangeApps.value && versionsBefore(app).includes(row) && (
          <RollBack app={app} to={row} />
        )}
      </div>
      {/* <bdi> keeps right-to-left user input from reordering the surrounding text. */}
      {(by ?? commit ?? changes) !== null && (
        <div>
          {changes !== null && <bdi>{row.isStop ? 'Stopped' : sentence(changes)}</bdi>}
          {by !== null && (
            <>
              {' '}
              by <bdi class="who">{by}</bdi>
            </>
          )}
          {commit !== null && (
            <div class="breaks">
              <bdi>{commit}</bdi>
            </div>
          )}
        </div>
      )}
      {!row.isStop && <div class="soft">{outcomeText(app, row)}</div>}
      {reason && (
        <div class="reason">
          {sentence(reason.message)}
          {reason.logTail.length > 0 && (
            <pre tabIndex={0} role="region" aria-label={`Last log lines of ${versionOf(row)}`}>
              {reason.logTail.join('\n')}
            </pre>
          )}
        </div>
      )}
    </li>
  );
}

function outcomeText(app: WorkloadLine, row: DeploymentLine): string {
  const { generation, outcome, endedAtMs } = row;
  const older = app.deployments.find(
    (one) => one.generation < generation && one.outcome === 'succeeded',
  );
  switch (outcome) {
    case 'pending':
      return 'deploying';
    case 'succeeded': {
      if (generation === app.generation) return formatCurrentState(app);
      // Find the next successful deployment, or the stop that ended this one.
      const next = app.deployments.findLast(
        (one) => one.generation > generation && ['succeeded', 'stopped'].includes(one.outcome),
      );
      // A deployment serves until its successor has taken over.
      const untilMs = next?.endedAtMs ?? now.value;
      return `served for ${duration(Math.max(0, untilMs - (endedAtMs ?? untilMs)))}`;
    }
    case 'reverted':
      return older ? `never went live, ${versionOf(older)} kept serving` : 'never went live';
    case 'failed':
      return 'never went live';
    case 'superseded':
      return 'superseded before it completed';
    case 'stopped':
      return 'stopped before it completed';
  }
}

function formatCurrentState({ state, failure }: WorkloadLine): string {
  if (state === 'crash_looping' && failure)
    return `crash looping for ${duration(Math.max(1_000, now.value - failure.firstMs))}`;
  if (state === 'stopped') return 'stopped';
  return state === 'running' ? 'serving' : state.replaceAll('_', ' ');
}
