/** Machines that behave differently get charts that look different. */
import { describe, expect, it } from 'vitest';
import { detailedChartOf } from '../../../runtime/library/charts/action-text.ts';
import { pictureOf } from '../../../runtime/library/charts/layout/layout.ts';
import { mermaidOf } from '../../../runtime/library/charts/mermaid.ts';
import { svgOf } from '../../../runtime/library/charts/svg.ts';
import { lineSchema } from '../../../runtime/library/inspector/recording/line.schema.ts';
import { faultsIn } from '../../support/chart-faults.ts';
import { NOT_SHOWN, chartFamilies } from '../../support/chart-pairs.ts';
import { repetitions } from '../../support/repetitions.ts';

const FIRST_SEED = Number(process.env['MESH_SEED'] ?? 1);
const SEEDS = Array.from({ length: repetitions(1, 30) }, (_, at) => FIRST_SEED + at);

/** Without ids, classes and tooltips. */
const visibleSvg = (svg: string): string =>
  svg.replace(/ (?:data-[\w-]+|class)="[^"]*"|<title.*?<\/title>/gs, '').replace(/\s+/g, ' ');

/** Numbers the aliases of the states, which Mermaid does not show. */
function visibleMermaid(text: string): string {
  const aliases = [...text.matchAll(/" as (\w+)/g)].map(([, alias]) => alias);
  return text.replace(/(?<=" as |--> |note right of |^ +)\w+/gm, (word) =>
    aliases.includes(word) ? `s${aliases.indexOf(word)}` : word,
  );
}

function looksOf(machine) {
  const chart = detailedChartOf(machine);
  const layout = pictureOf(chart);
  expect(faultsIn(chart, layout)).toEqual([]);
  // A recording keeps every fact.
  expect(lineSchema.parse({ type: 'chart', key: '', chart }).chart).toEqual(chart);
  return { svg: visibleSvg(svgOf(chart, layout)), mermaid: visibleMermaid(mermaidOf(chart)) };
}

describe('the SVG and Mermaid of a machine', () => {
  it.each(SEEDS)('change with each fact that decides behaviour (seed %i)', (seed) => {
    const alike = [];
    for (const { fact, machines } of chartFamilies(seed)) {
      const looks = machines.map(looksOf);
      for (const format of ['svg', 'mermaid'])
        for (const [at, look] of looks.entries()) {
          const first = looks.findIndex((other) => other[format] === look[format]);
          if (first < at) alike.push(`${fact}: variants ${first} and ${at} in ${format}`);
        }
    }
    expect(alike).toEqual([]);
  });

  it.each(Object.entries(NOT_SHOWN))('do not show %s', (_, [one, other]) => {
    expect(looksOf(one)).toEqual(looksOf(other));
  });
});
