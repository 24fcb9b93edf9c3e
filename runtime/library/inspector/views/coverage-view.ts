import type { Chart } from '../../charts/chart.ts';
import { chartHash, countsOf, coverageIn, coverageOf } from '../../charts/coverage.ts';
import type { CoverageView } from '../ui/views.types.ts';

/** Reads a statechart's coverage from the files in some directories. Throws MESH_ERR_CHART_COVERAGE. */
export async function coverageView(
  chart: Chart,
  ...folders: readonly string[]
): Promise<CoverageView> {
  const files = (await Promise.all(folders.map((folder) => coverageIn(folder, chart.name)))).flat();
  const hash = chartHash(chart);
  const isCurrent = files.some((file) => file.hash === hash);
  if (files.length === 0) {
    const hint = `Run \`mesh machine test FILE --guess --coverage\` with the file of the machine, or let \`modelTests\` write a coverage file to \`${folders[0]}\`.`;
    return { available: false, why: `No test run has recorded coverage for ${chart.name}.`, hint };
  }
  const { transitions } = isCurrent
    ? coverageOf(chart, countsOf(chart, files))
    : (files[0] ?? coverageOf(chart, new Map()));
  return {
    available: true,
    machine: chart.name,
    isCurrent,
    covered: transitions.filter(({ count }) => count > 0).length,
    total: transitions.length,
    transitions: transitions.map(({ source, event, index, count }) => ({
      id: `${source}|${event}|${index}`,
      count,
    })),
  };
}
