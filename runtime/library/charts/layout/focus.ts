/**
 * Lays out some states with their neighbours: incoming transitions on the left, outgoing ones on the
 * right. It needs no layout engine, so it suits a chart of any size.
 */
import { titleOf, withOrder, type Chart, type ChartState } from '../chart.ts';
import { READABLE, scaleIn } from '../geometry.ts';
import type { Layout, PlacedEdge, PlacedState, Size } from '../geometry.ts';
import { bestOf } from './place.ts';
import { arrowsOf, lineagesOf, transitionsIn, type Arrow } from './plan.ts';
import { headOf, labelOf, linesOf, nameOf, notesOf, type Detail } from './text.ts';

const GAP = 6;
const LEAD = 16;
/** What has arrows. The view shows less until it is readable. Transitions without an arrow are listed. */
const SIDES = ['both', 'outgoing', 'brief', 'none'] as const;
const isBrief = (sides: string): boolean => sides === 'brief' || sides === 'none';
const COLUMNS = [1, 2, 3, 4, 5];

/** `ids` are the states to show, outermost first. */
export function focusOf(chart: Chart, ids: readonly string[], room: Size): Layout {
  const root = withOrder(chart.root);
  const lineages = lineagesOf(root);
  const arrows = arrowsOf(transitionsIn(root)).filter(({ from, to }) => from !== to);
  const rowOf = ({ transitions }: Arrow, id: string, sibling: ChartState, detail: Detail) => {
    const state = lineages.get(id)?.at(-1) ?? root;
    const title = titleOf(state, nameOf(id, sibling) || 'any state');
    const box = { ...headOf(title, []), state, title, isNeighbour: true };
    const label = labelOf(transitions.flatMap((one) => linesOf(one, detail)));
    return { transitions, box, label, height: Math.max(box.height, label.height) + GAP };
  };
  type Row = ReturnType<typeof rowOf>;
  const blockOf = (state: ChartState, sides: (typeof SIDES)[number]) => {
    const { id, transitions } = state;
    const isLeaf = !ids.some((other) => lineages.get(other)?.at(-2) === state);
    // The transitions of ancestors are listed, so that the innermost states stand out.
    const drawn = sides === 'none' || !isLeaf ? [] : arrows;
    const outgoing = drawn.filter(({ from }) => from === id);
    const entered = (to: string) => to === id || lineages.get(to)?.at(-1)?.initial === id;
    const incoming = sides === 'both' ? drawn.filter(({ to }) => entered(to)) : [];
    const listed = transitions.filter((t) => !outgoing.some((one) => one.transitions.includes(t)));
    const title = titleOf(state, nameOf(id) || root.key);
    const detail = isBrief(sides) ? 'brief' : 'tight';
    const notes = notesOf(state, listed, detail);
    const rows = [
      incoming.map((a) => rowOf(a, a.from, state, detail)),
      outgoing.map((a) => rowOf(a, a.to, state, detail)),
    ];
    const heights = rows.map((side) => side.reduce((sum, row) => sum + row.height, 0));
    return { state, title, notes, rows, heights, isLeaf };
  };
  type Block = ReturnType<typeof blockOf>;
  const heightOf = ({ title, notes, heights }: Block, width = 0): number =>
    Math.max(headOf(title, notes, width).height, ...heights);
  const widest = (rows: Row[], part: 'box' | 'label'): number =>
    Math.max(0, ...rows.map((row) => row[part].width + LEAD));

  const draw = (blocks: Block[], count: number): Layout => {
    const states: PlacedState[] = [];
    const edges: PlacedEdge[] = [];

    const ancestors = blocks.filter(({ isLeaf }) => !isLeaf);
    let left = 0;
    let top = 0;
    let bottom = 0;
    // Ancestors share the top rows. One with many notes gets a whole row, and puts them in columns.
    for (const { state, title, notes } of ancestors.filter((block) => block.notes.length > 0)) {
      const { width, height, lines } = headOf(title, notes, notes.length > 4 ? room.width : 0);
      if (left > 0 && left + width > room.width / READABLE) {
        left = 0;
        top = bottom;
      }
      states.push({ state, title, lines, x: left, y: top, width, height });
      left = left + width + GAP;
      bottom = Math.max(bottom, top + height + GAP);
    }

    const leaves = blocks.filter(({ isLeaf }) => isLeaf);
    const total = leaves.reduce((sum, block) => sum + heightOf(block), 0);
    let passed = 0;
    const columns = Map.groupBy(leaves, (block) => {
      passed += heightOf(block);
      return Math.floor(((passed - heightOf(block) / 2) / total) * count);
    });

    left = 0;
    top = bottom + (bottom > 0 ? GAP : 0);
    for (const column of columns.values()) {
      const [ins = [], outs = []] = [0, 1].map((side) => column.flatMap((b) => b.rows[side] ?? []));
      // Without arrows, a long list has room for several columns of its own.
      const spare = ins.length + outs.length === 0 ? room.width / columns.size : 0;
      const width = Math.max(
        ...column.map(
          ({ title, notes }) => headOf(title, notes, notes.length > 8 ? spare : 0).width,
        ),
      );
      const x = left + widest(ins, 'box') + widest(ins, 'label');
      const end = x + width + widest(outs, 'label') + LEAD;

      let y = top;
      for (const block of column) {
        const height = heightOf(block, width);
        const { state, title, notes } = block;
        states.push({
          state,
          title,
          lines: headOf(title, notes, width).lines,
          x,
          y,
          width,
          height,
        });
        for (const [side, rows] of block.rows.entries()) {
          let rowTop = y + (height - (block.heights[side] ?? 0)) / 2;
          for (const { transitions, box, label, height: own } of rows) {
            rowTop += own;
            const middle = rowTop - own / 2;
            const [from, to] =
              side === 0 ? [left + widest(ins, 'box') - LEAD, x] : [x + width, end];
            states.push({
              ...box,
              x: side === 0 ? from - box.width : to,
              y: middle - box.height / 2,
            });
            edges.push({
              transitions,
              points: [from, to].map((at) => ({ x: at, y: middle })),
              label: { ...label, x: from + LEAD - 4, y: middle - label.height / 2 },
            });
          }
        }
        y += height + GAP;
      }
      left = Math.max(x + width, outs.length > 0 ? end + widest(outs, 'box') : 0) + GAP;
    }

    const width = Math.max(...states.map((box) => box.x + box.width));
    const height = Math.max(...states.map((box) => box.y + box.height));
    return { width, height, states, edges, isFocus: true };
  };

  const shown = ['', ...ids].flatMap((id) => lineages.get(id)?.at(-1) ?? []);
  const all = SIDES.flatMap((sides) => {
    const blocks = [...new Set(shown)].map((state) => blockOf(state, sides));
    return COLUMNS.map((count) => ({ ...draw(blocks, count), isBrief: isBrief(sides) }));
  });
  const focus = all.find((layout) => scaleIn(room, layout) >= READABLE);
  return focus ?? bestOf(all, (layout) => scaleIn(room, layout));
}
