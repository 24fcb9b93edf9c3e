/**
 * Computes the layout of a chart. Layouts of the built-in machines are precomputed with elkjs and
 * stored in layouts.jsonl, because its licence (EPL or GPL) prevents some users from installing it.
 * Other machines are laid out with dagre.
 */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { statesOf, type Chart } from './chart.ts';
import { elkGraphOf, sizeOf, type ElkEdge, type ElkNode, type LayoutStyle } from './elk-graph.ts';
import type { Box, Layout, PlacedEdge } from './geometry.ts';

/**
 * With some options the engine never terminates. Each built-in machine takes a fraction of a
 * second, so a layout that takes this long is assumed to hang.
 */
const LAYOUT_TIMEOUT_MS = 10_000;
const STYLES: readonly LayoutStyle[] = ['orthogonal', 'plain'];
/** Hashes the whole chart, because another release may draw the same machine differently. */
export const keyOf = (chart: Chart): string =>
  createHash('sha256').update(JSON.stringify(chart)).digest('base64url');

let known: ReadonlyMap<string, Layout> | undefined;

/** The precomputed layouts, keyed by `keyOf`. `specs/deep/charts/golden.spec.ts` regenerates them. */
function knownLayouts(): ReadonlyMap<string, Layout> {
  if (known !== undefined) return known;
  try {
    const lines = readFileSync(new URL('./layouts.jsonl', import.meta.url), 'utf8')
      .trim()
      .split('\n');
    known = new Map(lines.map((line) => JSON.parse(line) as [string, Layout]));
  } catch {
    // The file is missing in a bundled program.
    known = new Map();
  }
  return known;
}

export interface LayoutOptions {
  /** The timeout for each attempt. Default: 10,000. */
  readonly timeoutMs?: number;
}

/** Returns the precomputed layout, or computes one. */
export const layoutOf = async (chart: Chart, options: LayoutOptions = {}): Promise<Layout> =>
  knownLayouts().get(keyOf(chart)) ?? drawLayout(chart, options);

/** Maximum cached layouts. The oldest is evicted. */
const LAYOUTS_MAX = 500;
/** The timeout doubles after each failed attempt, up to this limit. */
const RETRY_TIMEOUT_MS_MAX = 80_000;

interface Drawing {
  readonly layout: Promise<Layout>;
  readonly timeoutMs: number;
  /** Set after a failure. The next attempt is delayed by the length of the timeout. */
  againAtMs: number;
}
const drawings = new Map<string, Drawing>();

/**
 * Returns a chart with its layout, cached for all clients because the engine takes a second to
 * start. Resolves within `waitMs`, falling back to a list. After a failure, a later call retries
 * with a longer timeout.
 */
export async function drawnChart(chart: Chart | undefined, waitMs = LAYOUT_TIMEOUT_MS) {
  if (chart === undefined) return undefined;
  const key = keyOf(chart);
  let drawing = drawings.get(key);
  if (drawing === undefined || drawing.againAtMs <= performance.now()) {
    const timeoutMs = Math.max(
      waitMs,
      Math.min(2 * (drawing?.timeoutMs ?? 0), RETRY_TIMEOUT_MS_MAX),
    );
    // If the worker thread cannot start now, a later attempt may succeed.
    const layout = layoutOf(chart, { timeoutMs }).catch(() => listOf(chart));
    const next = { layout, timeoutMs, againAtMs: Infinity };
    void layout.then(({ isList }) => isList && (next.againAtMs = performance.now() + timeoutMs));
    drawing = next;
    drawings.set(key, next);
  }
  for (const oldest of drawings.keys()) if (drawings.size > LAYOUTS_MAX) drawings.delete(oldest);
  const layout = await Promise.race([drawing.layout, pause(waitMs, undefined, { ref: false })]);
  return { chart, layout: layout ?? listOf(chart) };
}

/**
 * Computes a layout in a worker thread, which is terminated on timeout. Falls back to a simpler
 * style, and finally to a list of states without arrows, so there is always a result.
 */
export async function drawLayout(chart: Chart, options: LayoutOptions = {}): Promise<Layout> {
  const { timeoutMs = LAYOUT_TIMEOUT_MS } = options;
  for (const style of STYLES) {
    const placed = await inThread(elkGraphOf(chart, style), timeoutMs);
    if (placed !== undefined) return layoutFrom(placed);
  }
  return listOf(chart);
}

async function inThread(graph: ElkNode, timeoutMs: number): Promise<ElkNode | undefined> {
  const { promise, resolve } = Promise.withResolvers<ElkNode | undefined>();
  const worker = new Worker(new URL('./layout.worker.ts', import.meta.url), { workerData: graph });
  const timer = setTimeout(() => resolve(undefined), timeoutMs);
  worker.once('message', resolve);
  // If the engine fails, the caller falls back to the next style or to the list.
  worker.once('error', () => resolve(undefined));
  worker.once('exit', () => resolve(undefined));
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
    await worker.terminate();
  }
}

function layoutFrom(picture: ElkNode): Layout {
  const boxes: Record<string, Box> = {};
  const visit = (node: ElkNode): void => {
    boxes[node.id.replace(/^state\|/, '')] = boxOf(node);
    for (const child of node.children ?? []) visit(child);
  };
  for (const child of picture.children ?? []) visit(child);
  return {
    width: picture.width ?? 0,
    height: picture.height ?? 0,
    boxes,
    edges: (picture.edges ?? []).map(edgeFrom),
  };
}

const boxOf = ({ x = 0, y = 0, width = 0, height = 0 }: Partial<Box>): Box => ({
  x,
  y,
  width,
  height,
});

function edgeFrom({ id, sections = [], labels = [] }: ElkEdge): PlacedEdge {
  const points = sections.flatMap(({ startPoint, bendPoints = [], endPoint }) => [
    startPoint,
    ...bendPoints,
    endPoint,
  ]);
  const [label] = labels;
  return {
    id,
    points: points.map(({ x, y }) => ({ x, y })),
    ...(label === undefined ? {} : { label: { ...boxOf(label), text: label.text ?? '' } }),
  };
}

/** Lists the states vertically, indented by depth. */
function listOf(chart: Chart): Layout {
  const boxes: Record<string, Box> = {};
  let [width, y] = [0, 8];
  for (const state of statesOf(chart.root)) {
    const { id } = state;
    const x = 8 + (id === '' ? 0 : id.split('.').length * 24);
    const box = { x, y, ...sizeOf(state) };
    boxes[id] = box;
    y += box.height + 8;
    width = Math.max(width, x + box.width + 8);
  }
  return { width, height: y, boxes, edges: [], isList: true };
}
