import { useEffect, useState } from 'preact/hooks';
import {
  charts,
  chosenMachine,
  coverages,
  go,
  hasCluster,
  isPaused,
  linkTo,
  machineRows,
} from '../../store.ts';
import { counted } from '../../names.ts';
import { loadChart, loadCoverage } from '../../api.ts';
import type { MachineRow } from '../../wire.types.ts';
import { ChartFrame } from '../chart/chart-frame.tsx';
import { Empty, Hint, Panel, Table } from '../panel.tsx';
import { Icon } from '../icon.tsx';

type Painting = 'standing' | 'coverage';

/** Keeps only leaf states, because an actor in `up.healthy` is also counted in `up`. */
const deepest = ({ standing: stateCounts }: MachineRow): [string, number][] =>
  Object.entries(stateCounts).filter(
    ([state]) => !Object.keys(stateCounts).some((other) => other.startsWith(`${state}.`)),
  );

function Share({ value }: { readonly value: number }) {
  return (
    <span class="share">
      <span class="track" aria-hidden="true">
        <span style={{ width: `${value * 100}%` }} />
      </span>
      {Math.floor(value * 100)} %
    </span>
  );
}

/** The share of a machine's transitions that specs cover, or a dash if there is no data. */
function Covered({ machine }: { readonly machine: string }) {
  const found = coverages.value.get(machine);
  if (!found?.available) return <span class="soft">–</span>;
  return <Share value={found.total === 0 ? 1 : found.covered / found.total} />;
}

function List({ rows, chosen }: { readonly rows: readonly MachineRow[]; readonly chosen: string }) {
  return (
    <div class="scrolled" tabIndex={0} role="region" aria-label="Scrollable machines">
      <Table columns={['machine', '#actors', 'states', 'coverage']}>
        {rows.map((row) => (
          <tr key={row.key} class={row.key === chosen ? 'selected' : ''}>
            <th scope="row">
              <a href={linkTo('machines', row.key)} aria-current={row.key === chosen}>
                {row.key}
              </a>
            </th>
            <td class="count">{row.actors}</td>
            <td>
              {deepest(row).map(([state, count]) => (
                <span class="stand" key={state}>
                  {state} <b>{count}</b>
                </span>
              ))}
            </td>
            <td>
              <Covered machine={row.key} />
            </td>
          </tr>
        ))}
      </Table>
    </div>
  );
}

function CoverageWords({ machine }: { readonly machine: string }) {
  const found = coverages.value.get(machine);
  if (found === undefined) return <p class="then">No coverage data is available.</p>;
  if (!found.available)
    return (
      <p class="then">
        <b>No coverage yet.</b> <Hint text={`${found.why} ${found.hint}`} />
      </p>
    );
  const missed = found.total - found.covered;
  return (
    <p class="then">
      <b>
        {found.covered} of {found.total}
      </b>{' '}
      transitions are covered by specs.{' '}
      {missed === 0 ? 'None are missing.' : `${missed} not covered (dashed, with a cross).`}
    </p>
  );
}

interface ChosenProps {
  readonly row: MachineRow;
  readonly painting: Painting;
  readonly onPaint: (painting: Painting) => void;
}

function Bar({ row, painting, onPaint }: ChosenProps) {
  return (
    <div class="bar">
      <h2>{row.key}</h2>
      <span class="soft tally">{counted(row.actors, 'actor')}</span>
      <div class="tabs push" role="group" aria-label="Overlay">
        <button
          type="button"
          aria-pressed={painting === 'standing'}
          onClick={() => onPaint('standing')}
        >
          Current states
        </button>
        <button
          type="button"
          aria-pressed={painting === 'coverage'}
          onClick={() => onPaint('coverage')}
        >
          Coverage
        </button>
      </div>
      <button
        type="button"
        onClick={() => go({ page: 'actors', subject: null, filter: `machine:${row.key}` })}
      >
        <Icon name="search" />
        Show actors
      </button>
    </div>
  );
}

function Chosen(props: ChosenProps) {
  const { row, painting } = props;
  const drawn = charts.value.get(row.key);
  const found = coverages.value.get(row.key);
  useEffect(() => {
    void loadChart(row.key);
  }, [row.key]);
  const counted = found?.available
    ? new Map(found.transitions.map(({ id, count }) => [id, count] as const))
    : undefined;
  return (
    <section class="panel view" aria-label="Statechart">
      <Bar {...props} />
      {drawn ? (
        <ChartFrame
          drawn={drawn}
          light={
            painting === 'standing'
              ? { active: Object.keys(row.standing), taken: [], counts: new Map(deepest(row)) }
              : { active: [], taken: [], coverage: counted }
          }
        >
          {painting === 'coverage' && <CoverageWords machine={row.key} />}
        </ChartFrame>
      ) : (
        <div class="frame">
          <Empty title="Loading the statechart…" />
        </div>
      )}
    </section>
  );
}

/** Lists every machine definition with its coverage and the number of actors in each state. */
export function MachineList() {
  const [painting, setPainting] = useState<Painting>('standing');
  const rows = machineRows.value;
  const chosen = chosenMachine.value;
  const keys = rows?.map(({ key }) => key).join('\n') ?? '';
  useEffect(() => {
    for (const key of keys.split('\n').filter(Boolean)) void loadCoverage(key);
  }, [keys]);
  if (!rows || !chosen)
    return (
      <section class="panel" aria-label="Machines">
        <Empty title={rows ? 'No state machines are running' : 'Loading state machines…'} />
      </section>
    );
  return (
    <>
      <Panel
        name="Machines"
        aside={<span class="soft tally">{counted(rows.length, 'definition')}</span>}
      >
        <List rows={rows} chosen={chosen.key} />
        {isPaused.value && hasCluster.value && (
          <p class="foot">A pause counts only the keyed actors that were awake in this process.</p>
        )}
      </Panel>
      <Chosen row={chosen} painting={painting} onPaint={setPainting} />
    </>
  );
}
