import { Counter, Gauge, type Metric } from 'prom-client';
import type { CoordinatorView } from './coordinator-view.ts';

type Read = () => Promise<CoordinatorView>;
type Labels = Readonly<Record<string, string>>;

/** Creates a metric that is read from the view on every scrape. */
const read = (
  Kind: typeof Counter | typeof Gauge,
  name: string,
  help: string,
  labelNames: readonly string[],
  values: (view: CoordinatorView) => readonly (readonly [Labels, number])[],
  view: Read,
): Metric =>
  new Kind({
    name: `mesh_coordinator_${name}`,
    help,
    labelNames: [...labelNames],
    registers: [],
    async collect() {
      this.reset();
      for (const [labels, value] of values(await view())) this.inc(labels, value);
    },
  });

/**
 * Creates a Coordinator's metrics. The labels are states, error codes and collateral file names.
 */
export const coordinatorMetrics = (view: Read): Metric[] => [
  read(
    Gauge,
    'state',
    'Always 1; the label is the state.',
    ['state'],
    ({ state }) => [[{ state }, 1]],
    view,
  ),
  read(
    Gauge,
    'generation',
    'Generation of the manifest in memory; 0 without one.',
    [],
    ({ generation }) => [[{}, generation ?? 0]],
    view,
  ),
  read(
    Gauge,
    'warnings',
    'Things that need an operator; `mesh coordinator status` says which.',
    [],
    ({ warnings }) => [[{}, warnings.length]],
    view,
  ),
  read(
    Counter,
    'certificates_issued_total',
    'Certificates issued since the start.',
    [],
    ({ connections }) => [[{}, connections.issued]],
    view,
  ),
  read(
    Counter,
    'refusals_total',
    'Connections that got no certificate, by reason.',
    ['reason'],
    ({ connections }) =>
      Object.entries(connections.refusals).map(([reason, count]) => [{ reason }, count]),
    view,
  ),
  read(
    Gauge,
    'collateral_timestamp_seconds',
    'When a document of AMD or Intel was fetched; 0 where it is missing.',
    ['document'],
    ({ collateral }) =>
      collateral.map(({ name, fetchedAtMs }) => [{ document: name }, (fetchedAtMs ?? 0) / 1_000]),
    view,
  ),
];
