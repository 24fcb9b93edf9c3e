/** What the Actors tab of an app adds to the Cluster page. */
import { useErrorBoundary, useMemo } from 'preact/hooks';
import { linkTo, seesAll, type DrawnChart } from '../../../library/inspector/ui/store.ts';
import type { ClusterView } from '../../../library/inspector/ui/views.types.ts';
import { ChartFrame } from '../../../library/inspector/ui/parts/chart/chart-frame.tsx';
import { Panel } from '../../../library/inspector/ui/parts/panel.tsx';

type Known = Extract<ClusterView, { available: true }>;

export const Crumbs = ({ name, tab }: { readonly name: string; readonly tab?: 'actors' }) => (
  <>
    <a class="crumb" href={linkTo('apps')}>
      Apps
    </a>
    <span class="crumb" aria-hidden="true">
      /
    </span>
    <h2>{name}</h2>
    {seesAll.value && (
      <nav class="app-tabs" aria-label={`Views of ${name}`}>
        <a href={linkTo('apps', name)} aria-current={tab ? undefined : 'page'}>
          Overview
        </a>
        <a href={linkTo('cluster', `@${name}`)} aria-current={tab && 'page'}>
          Actors
        </a>
      </nav>
    )}
  </>
);

/** The chart that the running release has stored. The app wrote it, so it may be malformed. */
export function StoredChart({ path, chart, counts }: NonNullable<Known['charts']>[number]) {
  const [error] = useErrorBoundary() as [unknown, unknown];
  // Every poll brings a copy, which must not be laid out again.
  const drawn = useMemo(() => ({ chart }) as DrawnChart, [JSON.stringify(chart)]);
  const active = Object.keys(counts);
  const leaves = active.filter((one) => !active.some((other) => other.startsWith(`${one}.`)));
  const light = {
    active,
    taken: [],
    counts: new Map(leaves.map((one) => [one, counts[one] ?? 0])),
  };
  return (
    <Panel name={`Statechart of ${path}`} class="wide stored-chart">
      {error ? (
        <p class="fine">The stored statechart is invalid.</p>
      ) : (
        <ChartFrame drawn={drawn} light={light} />
      )}
    </Panel>
  );
}
