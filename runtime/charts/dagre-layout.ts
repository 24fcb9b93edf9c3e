/**
 * Lays out a chart with dagre. Dagre does not support edges into nested nodes, so each state is
 * laid out separately, innermost first, with the edges between its children. Each edge is then
 * extended to its real endpoints.
 */
import { Graph, layout } from '@dagrejs/dagre';
import type { ElkEdge, ElkNode } from './elk-graph.ts';
import type { Box, Point } from './geometry.ts';

const SPACING = { rankdir: 'TB', nodesep: 30, edgesep: 18, ranksep: 36 };

/**
 * A node with its children and the edges between them, positioned relative to the node's top left
 * corner.
 */
interface Inner {
  readonly node: ElkNode;
  readonly parts: readonly { readonly inner: Inner; readonly at: Point }[];
  readonly edges: readonly {
    readonly edge: ElkEdge;
    readonly points: readonly Point[];
    readonly label?: Point;
  }[];
  readonly width: number;
  readonly height: number;
}

const numberIn = (text: string, name: string): number =>
  Number(new RegExp(`${name}=(\\d+)`).exec(text)?.[1] ?? 0);

/**
 * Returns the graph with absolute positions for all nodes, edges and labels, in the output format
 * of elkjs.
 */
export function placeGraph(graph: ElkNode): ElkNode {
  const parentOf = new Map<string, ElkNode>();
  const note = (node: ElkNode): void => {
    for (const child of node.children ?? []) {
      parentOf.set(child.id, node);
      note(child);
    }
  };
  note(graph);
  /** The node followed by its ancestors. */
  const around = (id: string): string[] => {
    const parent = parentOf.get(id);
    return parent === undefined ? [id] : [id, ...around(parent.id)];
  };
  // Each edge belongs to the smallest node that contains both endpoints, which may be one of the
  // endpoints.
  const owned = Map.groupBy(graph.edges ?? [], ({ sources: [from = ''], targets: [to = ''] }) => {
    const ofTarget = new Set(from === to ? around(to).slice(1) : around(to));
    return around(from).find((id) => ofTarget.has(id)) ?? graph.id;
  });

  const layOut = (node: ElkNode): Inner => {
    const { children = [], width = 0, height = 0, layoutOptions = {} } = node;
    if (children.length === 0) return { node, parts: [], edges: [], width, height };
    const inner = new Map(children.map((child) => [child.id, layOut(child)]));
    const edges = owned.get(node.id) ?? [];
    const partOf = (id = ''): string | undefined => around(id).find((one) => inner.has(one));
    // If an endpoint is the containing node, a placeholder point inside the node represents it.
    const endsOf = ({ id, sources, targets }: ElkEdge) =>
      [partOf(sources[0]) ?? `${id}|end`, partOf(targets[0]) ?? `${id}|end`] as const;
    const placed = new Graph({ multigraph: true });
    placed.setGraph({ ...SPACING });
    for (const [id, { width, height }] of inner) placed.setNode(id, { width, height });
    for (const edge of edges) {
      const [from, to] = endsOf(edge);
      const { width = 0, height = 0 } = edge.labels?.[0] ?? {};
      for (const end of [from, to])
        if (!inner.has(end)) placed.setNode(end, { width: 1, height: 1 });
      placed.setEdge(from, to, { width, height, labelpos: 'c' }, edge.id);
    }
    layout(placed);
    const padding = layoutOptions['elk.padding'] ?? '';
    const [left, top] = [numberIn(padding, 'left'), numberIn(padding, 'top')];
    const move = ({ x, y }: Point): Point => ({ x: x + left, y: y + top });
    const [, least = '0'] = /\((\d+),/.exec(layoutOptions['elk.nodeSize.minimum'] ?? '') ?? [];
    const size = placed.graph() as { readonly width?: number; readonly height?: number };
    return {
      node,
      parts: [...inner].map(([id, part]) => {
        const { x, y } = placed.node(id) as Point;
        return { inner: part, at: move({ x: x - part.width / 2, y: y - part.height / 2 }) };
      }),
      edges: edges.map((edge) => {
        const { points, x, y } = placed.edge(...endsOf(edge), edge.id) as Point & {
          readonly points: readonly Point[];
        };
        return {
          edge,
          points: points.map(move),
          ...(x !== undefined && { label: move({ x, y }) }),
        };
      }),
      width: Math.max(Number(least), left + (size.width ?? 0) + numberIn(padding, 'right')),
      height: top + (size.height ?? 0) + numberIn(padding, 'bottom'),
    };
  };

  const boxes = new Map<string, Box>();
  const edges: ElkEdge[] = [];
  const put = ({ node, parts, edges: own, width, height }: Inner, at: Point): ElkNode => {
    boxes.set(node.id, { ...at, width, height });
    const move = ({ x, y }: Point): Point => ({ x: x + at.x, y: y + at.y });
    const children = parts.map(({ inner, at }) => put(inner, move(at)));
    for (const { edge, points, label } of own)
      edges.push(routed(edge, points.map(move), label && move(label), boxes));
    return { ...node, ...at, width, height, children };
  };
  return { ...put(layOut(graph), { x: 0, y: 0 }), edges };
}

function routed(
  edge: ElkEdge,
  points: readonly Point[],
  at: Point | undefined,
  boxes: ReadonlyMap<string, Box>,
): ElkEdge {
  const {
    sources: [from = ''],
    targets: [to = ''],
    labels = [],
  } = edge;
  const [first = { x: 0, y: 0 }, last = first] = [points[0], points.at(-1)];
  const [startPoint, endPoint] = [borderOf(boxes.get(from), first), borderOf(boxes.get(to), last)];
  return {
    ...edge,
    labels: labels.map((label) =>
      at === undefined
        ? label
        : { ...label, x: at.x - (label.width ?? 0) / 2, y: at.y - (label.height ?? 0) / 2 },
    ),
    sections: [
      {
        startPoint,
        bendPoints: points.filter((one) => !isNear(one, startPoint) && !isNear(one, endPoint)),
        endPoint,
      },
    ],
  };
}

const isNear = (one: Point, other: Point): boolean =>
  Math.hypot(one.x - other.x, one.y - other.y) < 1;

/** The point on the border of a box that is nearest to the given point. */
function borderOf(box: Box | undefined, { x, y }: Point): Point {
  if (box === undefined) return { x, y };
  const [right, bottom] = [box.x + box.width, box.y + box.height];
  const inside = {
    x: Math.min(Math.max(x, box.x), right),
    y: Math.min(Math.max(y, box.y), bottom),
  };
  if (inside.x !== x || inside.y !== y) return inside;
  const sides = [
    [y - box.y, { x, y: box.y }],
    [bottom - y, { x, y: bottom }],
    [x - box.x, { x: box.x, y }],
    [right - x, { x: right, y }],
  ] as const;
  return sides.reduce((near, side) => (side[0] < near[0] ? side : near))[1];
}
