/** Parses the output of `mesh machine graph --format json` from this release or an earlier one. */
import { z } from 'zod';
import { chartError } from '../../charts/errors.ts';
import type { OldChart } from './check-release.ts';

const state = z.object({
  id: z.string(),
  key: z.string(),
  type: z.enum(['atomic', 'compound', 'parallel', 'final', 'history']),
  initial: z.string().optional(),
  transitions: z.array(z.object({ event: z.string() })).optional(),
  get states() {
    return z.array(state);
  },
});
const record = z.looseObject({
  machine: z.string(),
  snapshot: z.looseObject({ status: z.string() }),
});
const shape = z.record(z.string(), z.string());
const schema = z.object({
  name: z.string(),
  root: state,
  saved: z.array(record).optional(),
  finishing: z.array(z.string()).optional(),
  traits: z.record(z.string(), z.looseObject({ shape: shape.optional() })).optional(),
  shapes: z.record(z.string(), shape).optional(),
  childHandlers: z.record(z.string(), z.record(z.string(), z.array(z.string()))).optional(),
});

/** Throws MESH_ERR_CHART_OLD if the text is not a chart. */
export function readChart(path: string, text: string): OldChart {
  try {
    return schema.parse(JSON.parse(text)) as OldChart;
  } catch (cause) {
    throw chartError('MESH_ERR_CHART_OLD', `Reading the chart ${path} failed.`, { cause });
  }
}
