import type { Chart } from '../../charts/chart.ts';
import { countsOf, coverageIn } from '../../charts/coverage.ts';
import type { CoverageView } from '../ui/views.types.ts';

/** Reads a statechart's coverage from the files in some directories. Throws MESH_ERR_CHART_COVERAGE. */
export async function coverageView(
  chart: Chart,
  ...folders: readonly string[]
): Promise<CoverageView> {
  const files = (await Promise.all(folders.map((folder) => coverageIn(folder, chart.name)))).flat();
  const counts = countsOf(chart, files);
  if (!counts) {
    const why =
      files.length === 0
        ? `No test run has recorded coverage for ${chart.name}.`
        : `The saved coverage is of another machine named ${chart.name}, or of another version of this one.`;
    const hint = `Run \`mesh machine test FILE --guess --coverage\` with the file of the machine, or let \`modelTests\` write a coverage file to \`${folders[0]}\`.`;
    return { available: false, why, hint };
  }

  const transitions = [...counts].map(([id, count]) => ({ id, count }));
  const covered = transitions.filter(({ count }) => count > 0).length;
  return { available: true, machine: chart.name, covered, total: counts.size, transitions };
}
