import { MACHINES } from '../../../built-in-machines/catalog.ts';
import { chartOf, statesOf } from '../../../library/charts/chart.ts';
import { table } from '../../../library/commands/output/table.ts';
import type { Run } from '../../command.ts';

/** Lists the state machines that are built into this package. */
export const ls: Run = async ({ out }) => {
  const rows = await Promise.all(
    Object.entries(MACHINES).map(async ([name, { summary, load }]) => {
      const states = [...statesOf(chartOf(await load()).root)];
      const transitions = states.flatMap((state) => state.transitions).length;
      return { name, states: states.length - 1, transitions, summary };
    }),
  );
  out.data(rows, (rows) =>
    table(
      ['name', 'states', 'transitions', 'purpose'],
      rows.map((row) => [row.name, row.states, row.transitions, row.summary]),
    ),
  );
};
