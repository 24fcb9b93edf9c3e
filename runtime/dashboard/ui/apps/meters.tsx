import type { ComponentChild } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { loadTraffic } from '../api.ts';
import { counted, day } from '../../../library/inspector/ui/names.ts';
import { axisMax, CHART_MS, perMinute } from '../spark-path.ts';
import { isLive, now } from '../../../library/inspector/ui/store.ts';
import type { AppView, Period, Series, Traffic } from '../views.types.ts';
import { versionOf } from './app-labels.ts';
import { Bars, Memory, Spark, Ticks, Value, YAxis } from './marks.tsx';

type Known = Extract<AppView, { available: true }>;

/** The time ranges, in hours. Null is the live data that the server already pushes. */
const RANGES = { '30 min': null, '24 h': 24, '7 days': 168, '5 weeks': 840 } as const;
type Range = keyof typeof RANGES;
const REFRESH_MS = 60_000;
const BOX = { width: 240, height: 52, isWide: true } as const;

interface Meter {
  readonly name: string;
  readonly value: ComponentChild;
  readonly plot: ComponentChild;
}

const MIB = 1_048_576;
/** The meters that apply only to apps that serve HTTP. */
const HTTP_METERS: ReadonlySet<string> = new Set(['requests', 'errors', 'p95']);

/** A series with the unit `MiB` is given in bytes. */
function line(given: Series = [], points: number, unit: string, kind?: 'quiet' | 'bad') {
  const series = unit === 'MiB' ? given.map((bytes) => bytes && bytes / MIB) : given;
  const max = axisMax(series);
  return (
    <>
      <YAxis max={max} unit={unit} />
      <Spark series={series} kind={kind} points={points} max={max} {...BOX} />
    </>
  );
}

const bars = (values: readonly number[]) => (
  <>
    <YAxis max={axisMax(values)} unit="" />
    <Bars values={values} max={axisMax(values)} isBad={() => true} {...BOX} />
  </>
);

/** The current values, each with a chart of the last 30 minutes. */
function liveMeters({ app: { usage }, trend, restarts }: Known, nowMs: number): readonly Meter[] {
  const moments = restarts.map(({ atMs }) => atMs).filter((atMs) => atMs > nowMs - CHART_MS);
  const meter = (
    name: string,
    of: keyof NonNullable<typeof trend>,
    unit: string,
    kind?: 'quiet' | 'bad',
  ) => ({
    name,
    value: unit === '' ? <Memory bytes={usage?.[of]} /> : <Value value={usage?.[of]} unit={unit} />,
    plot: line(trend?.[of], 180, unit || 'MiB', kind),
  });
  const hasFailed = trend?.failuresPerSecond.some((value) => (value ?? 0) > 0) === true;
  return [
    meter('requests', 'requestsPerSecond', '/s'),
    meter('errors', 'failuresPerSecond', '/s', hasFailed ? 'bad' : 'quiet'),
    meter('p95', 'p95Ms', 'ms', 'quiet'),
    meter('CPU', 'cpuPercent', '%', 'quiet'),
    meter('memory', 'memoryBytes', '', 'quiet'),
    {
      name: 'restarts',
      value: <Value value={moments.length} unit="in 30 min" />,
      plot: bars(perMinute(moments, nowMs)),
    },
  ];
}

/** The values for the whole range, or for the period under the pointer. */
function historyMeters({ periods }: Traffic, shown: Period): readonly Meter[] {
  const of = (
    name: 'requests' | 'p95Ms' | 'cpuPercent' | 'memoryBytes',
    unit: string,
    kind?: 'quiet',
  ) => {
    const series = periods.map((one) => (one.measuredMs + one.requests > 0 ? one[name] : null));
    return line(series, periods.length, unit, kind);
  };
  const count = (name: 'errors' | 'restarts'): Meter => ({
    name,
    value: shown[name].toLocaleString('en-GB'),
    plot: bars(periods.map((one) => one[name])),
  });
  return [
    { name: 'requests', value: shown.requests.toLocaleString('en-GB'), plot: of('requests', '') },
    count('errors'),
    {
      name: 'p95',
      value: <Value value={shown.p95Ms} unit="ms" />,
      plot: of('p95Ms', 'ms', 'quiet'),
    },
    {
      name: 'mean CPU',
      value: <Value value={shown.cpuPercent} unit="%" />,
      plot: of('cpuPercent', '%', 'quiet'),
    },
    {
      name: 'mean memory',
      value: <Memory bytes={shown.memoryBytes} />,
      plot: of('memoryBytes', 'MiB', 'quiet'),
    },
    count('restarts'),
  ];
}

/** Returns the traffic history, an error message, or undefined while loading. */
function useTraffic(app: string, hours: number | null): Traffic | string | undefined {
  const [found, setFound] = useState<{ hours: number; traffic: Traffic | string }>();
  const isConnected = isLive.value;
  useEffect(() => {
    if (hours === null || !isConnected) return undefined;
    let isWanted = true;
    const load = (): void =>
      void loadTraffic(app, hours).then((traffic) => isWanted && setFound({ hours, traffic }));
    const timer = setInterval(load, REFRESH_MS);
    load();
    return () => {
      isWanted = false;
      clearInterval(timer);
    };
  }, [app, hours, isConnected]);
  return found?.hours === hours ? found.traffic : undefined;
}

function sumText(
  { countsVisits, silent: unreachable }: Traffic,
  shown: Period,
  isPointed: boolean,
): string {
  const visits = `: ${counted(shown.visitors, 'visitor')}, ${counted(shown.pages, 'page view')}`;
  const missing =
    unreachable.length === 0 ? '' : `. Data from ${unreachable.join(', ')} is missing`;
  return `${isPointed ? 'From' : 'Since'} ${day(shown.fromMs)}${countsVisits ? visits : ''}${missing}`;
}

/** An app's traffic and resource usage over a selectable time range. */
export function Meters({ view }: { readonly view: Known }) {
  const [range, setRange] = useState<Range>('30 min');
  /** The pointer's position as a fraction of the chart's width. */
  const [pointer, setPointer] = useState<number | null>(null);

  const loaded = useTraffic(view.app.app, RANGES[range]);
  const traffic = typeof loaded === 'object' ? loaded : undefined;
  const periods = traffic?.periods ?? [];
  const pointed =
    pointer === null ? undefined : periods[Math.round(pointer * (periods.length - 1))];

  const toMs = periods.at(-1)?.fromMs ?? now.value;
  const fromMs = periods[0]?.fromMs ?? toMs - CHART_MS;
  const positionOf = (atMs: number): number =>
    Math.min(100, (100 * (atMs - fromMs)) / (toMs - fromMs));
  const [deployment] = view.app.deployments;
  const mark = pointed
    ? positionOf(pointed.fromMs)
    : deployment
      ? positionOf(deployment.startedAtMs)
      : -1;

  const allMeters = traffic
    ? historyMeters(traffic, pointed ?? traffic.total)
    : liveMeters(view, toMs);
  const meters = allMeters.filter(
    ({ name }) => ['web', 'files'].includes(view.app.kind) || !HTTP_METERS.has(name),
  );

  return (
    <>
      <div class="ranges">
        <div class="tabs" role="group" aria-label="Time range">
          {(Object.keys(RANGES) as Range[]).map((name) => (
            <button
              key={name}
              type="button"
              aria-pressed={range === name}
              onClick={() => setRange(name)}
            >
              {name}
            </button>
          ))}
        </div>
        <span class="soft">
          {traffic && sumText(traffic, pointed ?? traffic.total, pointed !== undefined)}
          {typeof loaded === 'string' && loaded}
        </span>
      </div>

      <dl class="meters">
        {meters.map(({ name, value, plot }) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
            <dd
              class="plot"
              onPointerMove={({ currentTarget, clientX }) => {
                const { left, width } = currentTarget.getBoundingClientRect();
                setPointer((clientX - left) / width);
              }}
              onPointerLeave={() => setPointer(null)}
            >
              {plot}
              {mark >= 0 && (
                <i class="since" style={{ left: `${mark.toFixed(1)}%` }}>
                  {name === 'restarts' && deployment && !pointed && mark < 75 && (
                    <span>{versionOf(deployment)}</span>
                  )}
                </i>
              )}
            </dd>
            <dd class="axis" aria-hidden="true">
              <Ticks fromMs={fromMs} toMs={toMs} />
            </dd>
          </div>
        ))}
      </dl>
    </>
  );
}
