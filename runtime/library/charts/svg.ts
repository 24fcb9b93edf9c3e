/**
 * Renders a chart as a self-contained SVG with no scripts, external fonts or external styles. It
 * follows the viewer's light or dark mode. States and transitions carry their ids, so that a web
 * page can highlight them.
 */
import type { Chart } from './chart.ts';
import {
  RADIUS,
  fixed,
  historyMarkOf,
  initialMarkOf,
  inset,
  pathOf,
  viewBoxOf,
  xmlText,
} from './geometry.ts';
import type { Box, Layout, PlacedEdge, PlacedLine, PlacedState } from './geometry.ts';
import { TITLE, titleLeft } from './layout/text.ts';

const STYLE = `
svg { --ink: #17202b; --soft: #5b6775; --line: #93a0b0; --box: #fff; --group: #f5f8fc; --bad: #b3261e;
  font: 10px ui-monospace, 'DejaVu Sans Mono', monospace; background: var(--box); }
@media (prefers-color-scheme: dark) { svg { --ink: #e6ebf2; --soft: #a3b0c0; --line: #6d7a8a;
  --box: #161b22; --group: #1c232d; --bad: #ff9d94; } }
.state > rect, .state > circle { fill: var(--box); stroke: var(--line); }
.state.group > rect { fill: var(--group); }
.state.parallel > rect { stroke-dasharray: 5 3; }
.state.final > rect + rect { fill: none; }
.key { fill: var(--ink); font-weight: 700; font-size: 12px; white-space: pre; }
.note { fill: var(--soft); white-space: pre; }
.description { font-style: italic; }
.edge path { fill: none; stroke: var(--line); }
.edge.after path { stroke-dasharray: 4 3; }
.edge.error path { stroke: var(--bad); } .edge.error text { fill: var(--bad); }
.label rect { fill: var(--box); }
.dot, marker path { fill: var(--line); }
`;

const MARKER =
  '<marker id="arrow" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" ' +
  'orient="auto-start-reverse"><path d="M0 0 8 4 0 8Z"/></marker>';

/** Returns the SVG source with a trailing newline. */
export function svgOf(chart: Chart, layout: Layout): string {
  const [width, height] = [Math.ceil(layout.width), Math.ceil(layout.height)];
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="${viewBoxOf(layout)}" width="${width}" height="${height}" role="img" aria-labelledby="chart-title">`,
    `<title id="chart-title">${escaped(`State chart of ${chart.name}`)}</title>`,
    `<style>${STYLE}</style>`,
    `<defs>${MARKER}</defs>`,
    ...layout.states.flatMap(stateMarkup),
    ...layout.edges.map(edgeMarkup),
    '</svg>\n',
  ].join('\n');
}

const textsOf = (box: Box & { readonly lines: readonly PlacedLine[] }): string[] =>
  box.lines.map(({ text, transition, kind, x, y }) => {
    const id = transition === undefined ? '' : ` data-transition="${escaped(transition)}"`;
    return `<text class="note${kind ? ` ${kind}` : ''}"${id} x="${fixed(box.x + x)}" y="${fixed(box.y + y)}">${escaped(text)}</text>`;
  });

function stateMarkup({ state, title, isInitial, ...box }: PlacedState): string[] {
  const { dot, d } = initialMarkOf(box);
  const { cx, cy, r } = historyMarkOf(box);
  const classes = ['state', state.type, ...(state.states.length > 0 ? ['group'] : [])].join(' ');
  return [
    `<g class="${classes}" data-state="${escaped(state.id)}">`,
    state.history ? `${rect(box, r)}<circle cx="${cx}" cy="${cy}" r="${r}"/>` : rect(box),
    ...(state.type === 'final' ? [rect(inset(box))] : []),
    `<text class="key" x="${fixed(box.x + titleLeft(state))}" y="${fixed(box.y + TITLE.height - 2)}">${escaped(title)}</text>`,
    ...textsOf(box),
    '</g>',
    ...(isInitial ? [`<circle class="dot" cx="${dot.cx}" cy="${dot.cy}" r="${dot.r}"/>`] : []),
    ...(isInitial ? [`<g class="edge initial"><path d="${d}" marker-end="url(#arrow)"/></g>`] : []),
  ];
}

const rect = ({ x, y, width, height }: Box, radius = RADIUS): string =>
  `<rect x="${fixed(x)}" y="${fixed(y)}" width="${fixed(width)}" height="${fixed(height)}" rx="${radius}"/>`;

function edgeMarkup({ transitions, points, label }: PlacedEdge): string {
  const path = `<path d="${pathOf(points)}" marker-end="url(#arrow)"/>`;
  const { kind, id = '' } = transitions[0] ?? {};
  return `<g class="edge ${kind}" data-transition="${escaped(id)}">${path}<g class="label">${rect(label)}${textsOf(label).join('')}</g></g>`;
}

const ENTITIES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
};
const escaped = (text: string): string =>
  xmlText(text).replace(/[&<>"]/g, (one) => ENTITIES[one] ?? one);
