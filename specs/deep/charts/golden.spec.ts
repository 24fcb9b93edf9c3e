/** The pictures of every machine, and of random ones. After you change a machine, run `npx vitest run golden --update`. */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { MACHINES } from '../../../runtime/built-in-machines/catalog.ts';
import { detailedChartOf } from '../../../runtime/library/charts/action-text.ts';
import { READABLE, scaleIn } from '../../../runtime/library/charts/geometry.ts';
import { focusOf } from '../../../runtime/library/charts/layout/focus.ts';
import { layoutIn, pictureOf } from '../../../runtime/library/charts/layout/layout.ts';
import { lineagesOf } from '../../../runtime/library/charts/layout/plan.ts';
import { svgOf } from '../../../runtime/library/charts/svg.ts';
import { faultsIn, namedIn, overlapsIn } from '../../support/chart-faults.ts';
import { machineOf, randomChart } from '../../support/random-charts.ts';

/** What a window of 1280×800 leaves for the focus view below an overview. */
const ROOM = { width: 940, height: 400 };

describe.each(Object.entries(MACHINES))('the chart of %s', (name, { load }) => {
  it('matches its golden file, with every transition and without overlaps', async () => {
    const chart = detailedChartOf(await load());
    const layout = pictureOf(chart);
    expect(faultsIn(chart, layout)).toEqual([]);
    await expect(svgOf(chart, layout)).toMatchFileSnapshot(`golden/${name}.svg`);
  });

  it('shows every transition of each state and its ancestors in a readable focus view', async () => {
    const chart = detailedChartOf(await load());
    for (const [id, lineage] of lineagesOf(chart.root)) {
      const layout = focusOf(
        chart,
        lineage.map((state) => state.id),
        ROOM,
      );
      const missing = lineage
        .flatMap(({ transitions }) => transitions)
        .filter((one) => !namedIn(layout).has(one.id));
      expect([...missing, ...overlapsIn(layout)], id).toEqual([]);
      expect(scaleIn(ROOM, layout), id).toBeGreaterThanOrEqual(READABLE);
    }
  });
});

describe('layoutIn', () => {
  it('draws random nested machines with every transition and without overlaps', async () => {
    const property = fc.property(fc.iterator(fc.nat(), { minLength: Infinity }), (numbers) => {
      const root = randomChart((sides) => numbers.next().value % sides);
      const release = {
        clock: undefined,
        log: () => {},
        isNew: () => false,
        declares: () => false,
      };
      const chart = detailedChartOf(machineOf(root, release));
      expect(faultsIn(chart, layoutIn(chart, { width: 940, height: 465 }).layout())).toEqual([]);
    });
    await fc.assert(property, { numRuns: 25, endOnFailure: true });
  });
});
