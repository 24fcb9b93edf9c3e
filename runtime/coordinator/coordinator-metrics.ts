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
    'Always 1. The label is the current state.',
    ['state'],
    ({ state }) => [[{ state }, 1]],
    view,
  ),
  read(
    Gauge,
    'generation',
    'Generation of the manifest in memory, or 0 if there is none.',
    [],
    ({ generation }) => [[{}, generation ?? 0]],
    view,
  ),
  read(
    Gauge,
    'warnings',
    'Number of warnings that need attention. `mesh coordinator status` lists them.',
    [],
    ({ warnings }) => [[{}, warnings.length]],
    view,
  ),
  read(
    Counter,
    'certificates_issued_total',
    'Certificates issued since startup.',
    [],
    ({ connections }) => [[{}, connections.issued]],
    view,
  ),
  read(
    Counter,
    'refusals_total',
    'Connections that received no certificate, by reason.',
    ['reason'],
    ({ connections }) =>
      Object.entries(connections.refusals).map(([reason, count]) => [{ reason }, count]),
    view,
  ),
  read(
    Gauge,
    'collateral_timestamp_seconds',
    'When each AMD or Intel collateral file was downloaded, or 0 if it is missing.',
    ['document'],
    ({ collateral }) =>
      collateral.map(({ name, fetchedAtMs }) => [{ document: name }, (fetchedAtMs ?? 0) / 1_000]),
    view,
  ),
];
