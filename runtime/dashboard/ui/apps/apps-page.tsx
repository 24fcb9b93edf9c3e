import { useRef, useState } from 'preact/hooks';
import { linkTo, now, route, seesAll } from '../../../library/inspector/ui/store.ts';
import { views } from '../store.ts';
import { figure, when } from '../../../library/inspector/ui/names.ts';
import { axisMax, CHART_MS, positionOf } from '../spark-path.ts';
import type { Series, ServerAgents, WorkloadLine, WorkloadsView } from '../views.types.ts';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';
import { Unavailable } from '../unavailable.tsx';
import { isFailing, versionOf } from './app-labels.ts';
import { AppPage } from './app-page.tsx';
import { AppRow, hasColumns } from './app-row.tsx';
import { Spark, Ticks, YAxis } from './marks.tsx';

const FILTERS = {
  All: () => true,
  Failing: isFailing,
  Deploying: ({ state }: WorkloadLine) => state === 'deploying',
} as const;
type Filter = keyof typeof FILTERS;
type Known = Extract<WorkloadsView, { available: true }>;

/** The list of apps, with failing apps first. */
export function AppsPage() {
  const { subject } = route.value;
  if (subject !== null) return <AppPage key={subject} name={subject} />;
  const view = views.value.workloads;
  if (view === undefined || !view.available)
    return (
      <section class="panel" aria-label="Apps">
        <Unavailable what="apps" availability={view} />
      </section>
    );
  return view.apps.length === 0 ? <NoApps /> : <Apps view={view} />;
}

const NoApps = () => (
  <section class="panel" aria-label="Apps">
    {seesAll.value ? (
      <div class="empty first">
        <h2>No apps yet</h2>
        <code class="command">mesh run shop ./shop</code>
        <p>./shop can be a Node, Python or Java program, a binary, or static files.</p>
      </div>
    ) : (
      <div class="empty first">
        <h2>No apps to show</h2>
        <p>
          An app appears here once it is deployed and an administrator has granted you access to it.
        </p>
      </div>
    )}
  </section>
);

/** The most incidents to show. `mesh alerts ls` lists all of them. */
const PROBLEMS_MAX = 5;

const rank = (app: WorkloadLine): number =>
  isFailing(app) ? 0 : app.state === 'deploying' ? 1 : 2;

/**
 * Sorts failing and deploying apps first. The order is frozen while the table has the pointer or
 * focus.
 */
function useOrder(apps: readonly WorkloadLine[]) {
  const table = useRef<HTMLTableElement>(null);
  const order = useRef<readonly string[]>([]);
  const sorted = apps.toSorted((a, b) => rank(a) - rank(b) || (a.app < b.app ? -1 : 1));
  const positions = new Map(order.current.map((app, index) => [app, index]));
  const isTouched = table.current?.matches(':hover, :focus-within') === true;
  const shown = isTouched
    ? sorted.toSorted(
        (a, b) => (positions.get(a.app) ?? Infinity) - (positions.get(b.app) ?? Infinity) || 0,
      )
    : sorted;
  order.current = shown.map(({ app }) => app);
  return { table, shown };
}

function Apps({
  view: { apps, servers = [], unreachable, troubles: problems },
}: {
  readonly view: Known;
}) {
  const [filter, setFilter] = useState<Filter>('All');
  const [text, setText] = useState('');
  const { table, shown } = useOrder(apps);
  const matching = shown.filter(
    (app) => FILTERS[filter](app) && app.app.includes(text.trim().toLowerCase()),
  );

  return (
    <>
      <div class="title">
        <h2>Apps</h2>
        <div class="tabs" role="group" aria-label="Filter by state">
          {(Object.keys(FILTERS) as Filter[]).map((name) => (
            <button
              key={name}
              type="button"
              aria-pressed={filter === name}
              onClick={() => setFilter(name)}
            >
              {name} {apps.filter(FILTERS[name]).length}
            </button>
          ))}
        </div>
        <span class="push">
          {unreachable.length > 0 && (
            <a class="chip plain bad" href={linkTo('nodes')}>
              <Icon name="warning" />{' '}
              {unreachable.length === 1
                ? `${unreachable[0]} is unreachable`
                : `${unreachable.length} servers are unreachable`}
            </a>
          )}
        </span>
        <label class="search">
          <Icon name="search" />
          <span class="sr">Find an app</span>
          <input
            type="search"
            placeholder="Find an app"
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
          <kbd>/</kbd>
        </label>
      </div>

      {problems.slice(0, PROBLEMS_MAX).map(({ text, command }) => (
        <p key={text} class="trouble">
          <Icon name="warning" />
          <bdi>{text}</bdi>
          <code>{command}</code>
        </p>
      ))}
      <Traffic apps={apps} />

      <section class="panel" aria-label="Apps">
        {/* The roles are explicit because the card layout on narrow screens removes the implicit ones. */}
        <table class="list-of-apps" role="table" ref={table}>
          <Head servers={servers} />
          {matching.map((app, index) => (
            <AppRow key={app.app} app={app} servers={servers} index={index} />
          ))}
        </table>
        {matching.length === 0 && <p class="foot">No apps match.</p>}
        {seesAll.value && (
          <p class="foot">
            Run another app: <code>mesh run NAME ./folder</code>
          </p>
        )}
      </section>
    </>
  );
}

const Head = ({ servers }: { readonly servers: readonly ServerAgents[] }) => (
  <>
    <colgroup>
      {Array.from({ length: 10 }, (_, index) => (
        // oxlint-disable-next-line react/no-array-index-key -- columns have no other id
        <col key={index} />
      ))}
    </colgroup>
    <thead role="rowgroup">
      <tr role="row">
        {['app', 'state', 'version'].map((name) => (
          <th key={name} role="columnheader" scope="col">
            {name}
          </th>
        ))}
        <th role="columnheader" scope="col">
          {!hasColumns(servers) ? (
            'instances'
          ) : (
            <>
              <span class="sr">instances</span>
              <span class="places" aria-hidden="true">
                {servers.map(({ name }) => (
                  <span key={name} title={name}>
                    {name}
                  </span>
                ))}
              </span>
            </>
          )}
        </th>
        {['requests', 'p95', 'CPU', 'memory', 'disk', 'deployed'].map((name) => (
          <th key={name} role="columnheader" scope="col" class="num">
            {name}
          </th>
        ))}
      </tr>
    </thead>
  </>
);

/** Sums the series point by point. A point is null if no series has a value for it. */
function sumOf(all: readonly Series[]): Series {
  const length = Math.max(0, ...all.map((one) => one.length));
  return Array.from({ length }, (_, index) => {
    const values = all.flatMap((one) => one.at(index - length) ?? []);
    return values.length === 0 ? null : values.reduce((sum, value) => sum + value, 0);
  });
}

/** The total request rate over the last 30 minutes, with deployment markers. */
function Traffic({ apps }: { readonly apps: readonly WorkloadLine[] }) {
  const rateOf = (name: 'requestsPerSecond' | 'failuresPerSecond'): number =>
    apps.reduce((sum, { usage }) => sum + (usage?.[name] ?? 0), 0);
  const seriesOf = (name: 'requestsPerSecond' | 'failuresPerSecond'): Series =>
    sumOf(apps.flatMap(({ trend }) => (trend ? [trend[name]] : [])));
  const [requests, failures] = [seriesOf('requestsPerSecond'), seriesOf('failuresPerSecond')];
  const box = { points: CHART_MS / 60_000, width: 1_000, height: 56, isWide: true };
  const max = axisMax(requests);
  const failing = rateOf('failuresPerSecond');
  return (
    <section class="panel traffic" aria-label="All requests, last 30 minutes">
      <p>
        <span class="unit">requests</span>
        <b>
          {figure(rateOf('requestsPerSecond'))} <span class="unit">/s</span>
        </b>
        {failing > 0 && <span class="failed">{figure(failing)} failed /s</span>}
      </p>
      <div class="plot">
        <YAxis max={max} unit="/s" />
        <Spark series={requests} max={max} {...box} />
        {failures.some((value) => (value ?? 0) > 0) && (
          <Spark series={failures} kind="bad" max={max} {...box} />
        )}
        <Deployed apps={apps} />
      </div>
      <div class="axis" aria-hidden="true">
        <Ticks fromMs={now.value - CHART_MS} toMs={now.value} />
      </div>
    </section>
  );
}

/** The minimum distance between labels, in percent. Closer markers only get a tooltip. */
const SPACING = 12;
/** Only the last deployment in each ten-second slot is drawn. */
const slotOf = (atMs: number): number => Math.floor(atMs / 10_000);

function Deployed({ apps }: { readonly apps: readonly WorkloadLine[] }) {
  const marks = apps
    .flatMap(({ app, deployments }) =>
      deployments.flatMap((one) => {
        const { startedAtMs } = one;
        const x = positionOf(startedAtMs, now.value);
        return x === null ? [] : [{ text: `${app} ${versionOf(one)}`, startedAtMs, x }];
      }),
    )
    .toSorted((a, b) => a.startedAtMs - b.startedAtMs)
    .filter(
      ({ startedAtMs }, at, all) => slotOf(startedAtMs) !== slotOf(all[at + 1]?.startedAtMs ?? 0),
    );
  let last = -Infinity;
  return (
    <>
      {marks.map(({ text, x, startedAtMs }) => {
        const isNamed = x - last >= SPACING && x < 100 - SPACING;
        if (isNamed) last = x;
        return (
          <i
            key={text + startedAtMs}
            style={{ left: `${x}%` }}
            title={`${text}, ${when(startedAtMs, now.value)}`}
          >
            {isNamed && <span>{text}</span>}
          </i>
        );
      })}
    </>
  );
}
