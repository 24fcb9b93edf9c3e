import type { InstanceLine, WorkloadLine, Series } from '../views.types.ts';
import { figure } from '../../../library/inspector/ui/names.ts';
import { sparkPaths, type SparkBox } from '../spark-path.ts';
import { ticksOf } from '../time-axis.ts';

/** An instance's status. Each status has its own marker shape. */
type MarkKind = 'good' | 'next' | 'bad' | 'gone' | 'unknown';

const BAD: ReadonlySet<string> = new Set([
  'unhealthy',
  'failed',
  'unresponsive',
  'stuck',
  'gone',
  'crash looping',
]);

const WORDS: Readonly<Record<MarkKind, string>> = {
  good: '',
  next: 'new version',
  bad: 'failing',
  gone: 'stopping',
  unknown: 'unknown',
};

export type Marked = Pick<InstanceLine, 'instance' | 'role' | 'state'>;

/** No instance of a crash-looping app is marked as healthy. */
export function markOf({ role, state }: Marked, app?: WorkloadLine['state']): MarkKind {
  if (state === 'unattended' || state === 'unknown') return 'unknown';
  if (BAD.has(state) || app === 'crash_looping') return 'bad';
  if (role === 'retired') return 'gone';
  return role === 'active' ? 'good' : 'next';
}

/** Summarizes markers as text: `2, 1 new version`. */
export function marksText(kinds: readonly MarkKind[]): string {
  const groups = Map.groupBy(kinds, (kind) => kind);
  return [...groups].map(([kind, all]) => `${all.length} ${WORDS[kind]}`.trim()).join(', ');
}

/** One marker per instance. Callers add `marksText` for screen readers. */
export const Marks = ({
  instances,
  app,
}: {
  readonly instances: readonly Marked[];
  readonly app?: WorkloadLine['state'] | undefined;
}) => (
  <>
    {instances.map((one) => (
      <i
        key={one.instance}
        class={`dot ${markOf(one, app)}`}
        title={`${one.instance}: ${one.state}`}
      />
    ))}
  </>
);

interface ValueProps {
  readonly value: number | null | undefined;
  readonly unit: string;
}

/** A rounded number with its unit, or a dash if there is no value. */
export const Value = ({ value, unit }: ValueProps) =>
  value === null || value === undefined ? (
    <span class="soft">–</span>
  ) : (
    <>
      {figure(value)} <span class="unit">{unit}</span>
    </>
  );

const UNITS = ['MiB', 'GiB', 'TiB'] as const;

/** Converts bytes to the most readable binary unit. */
export function sized(bytes: number): { readonly value: number; readonly unit: string } {
  let value = bytes / 1_048_576;
  let index = 0;
  for (; value >= 1_000 && index < UNITS.length - 1; index++) value /= 1_024;
  return { value, unit: UNITS[index] ?? '' };
}

export const Memory = ({ bytes }: { readonly bytes: number | null | undefined }) =>
  bytes === null || bytes === undefined ? <span class="soft">–</span> : <Value {...sized(bytes)} />;

interface SparkProps extends SparkBox {
  readonly series: Series;
  /** Defaults to the traffic colour. */
  readonly kind?: 'quiet' | 'bad' | undefined;
  /** Whether the chart fills the available width. */
  readonly isWide?: boolean;
}

/** A sparkline. */
export function Spark({ series, kind, isWide = false, ...box }: SparkProps) {
  const { line, area } = sparkPaths(series, box);
  return (
    <svg
      class={`spark ${kind ?? ''}`}
      viewBox={`0 0 ${box.width} ${box.height}`}
      width={isWide ? '100%' : box.width}
      height={box.height}
      preserveAspectRatio="none"
      aria-hidden="true"
    >
      <path class="area" d={area} />
      <path class="line" d={line} />
    </svg>
  );
}

/** The time labels below a chart. They are clamped so that none overflows a narrow chart. */
export const Ticks = ({ fromMs, toMs }: { readonly fromMs: number; readonly toMs: number }) => (
  <>
    {ticksOf(fromMs, toMs).map(({ percent, text }) => (
      <span
        key={text}
        style={{ left: `clamp(${text.length / 2}ch, ${percent}%, 100% - ${text.length / 2}ch)` }}
      >
        {text}
      </span>
    ))}
  </>
);

const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 2 });

/** Grid lines with labels at zero and at `max`. It fills its positioned parent. */
export const YAxis = ({ max, unit }: { readonly max: number; readonly unit: string }) => (
  <span class="y-axis" aria-hidden="true">
    <span>{`${COMPACT.format(max)} ${unit}`.trim()}</span>
    <span>0</span>
  </span>
);

interface BarsProps {
  /** The value at the top. Default: the largest value. */
  readonly max?: number;
  readonly values: readonly number[];
  readonly isBad: (index: number) => boolean;
  readonly width: number;
  readonly height: number;
  readonly isWide?: boolean;
}

/** A bar chart with one bar per value. */
export function Bars({ values, isBad, max = 0, width, height, isWide = false }: BarsProps) {
  const top = Math.max(max, ...values, Number.MIN_VALUE);
  const step = width / values.length;
  return (
    <svg
      class="spark"
      viewBox={`0 0 ${width} ${height}`}
      width={isWide ? '100%' : width}
      height={height}
      preserveAspectRatio="none"
      aria-hidden="true"
    >
      {values.map((value, index) => {
        const tall = value === 0 ? 0 : Math.max(2, (value / top) * (height - 3));
        return (
          <rect
            // oxlint-disable-next-line react/no-array-index-key -- bars have no other id
            key={index}
            class={isBad(index) ? 'bar bad' : 'bar'}
            x={index * step + step * 0.1}
            y={height - tall}
            width={step * 0.8}
            height={tall}
          />
        );
      })}
    </svg>
  );
}
