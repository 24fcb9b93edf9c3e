/** Decides which transitions become arrows. The others are listed inside their state. */
import { statesOf, type ChartState, type ChartTransition } from '../chart.ts';

/** If this many states go to one target for the same reason, the arrows would only add clutter. */
const FAN_MIN = 3;
/** The same for a target of this many states, whatever their reasons. */
const HUB_MIN = 5;

/** All transitions from one state to another. */
export interface Arrow {
  readonly from: string;
  readonly to: string;
  readonly transitions: readonly ChartTransition[];
  readonly isMain?: boolean;
}

/** `most` leaves out repeated arrows, and `main` keeps only the main paths. */
export type Arrows = 'all' | 'most' | 'main';

export const transitionsIn = (root: ChartState): ChartTransition[] =>
  [...statesOf(root)].flatMap(({ transitions }) => transitions);

/** Maps each state's id to the state and its ancestors, outermost first. A key may contain dots, so ids cannot tell. */
export function lineagesOf(state: ChartState, above: readonly ChartState[] = []): Lineages {
  const own = [...above, state];
  return new Map([[state.id, own], ...state.states.flatMap((one) => [...lineagesOf(one, own)])]);
}
export type Lineages = ReadonlyMap<string, readonly ChartState[]>;

/** Whether the state `id` is `outer` or one of its descendants. */
export const isWithin = (lineages: Lineages, id: string, outer: string): boolean =>
  lineages.get(id)?.some((state) => state.id === outer) ?? false;

export function arrowsOf(transitions: readonly ChartTransition[]): Arrow[] {
  const ends = transitions.flatMap((one) => one.targets.map((to) => ({ one, to })));
  return [...Map.groupBy(ends, ({ one, to }) => `${one.source}\n${to}`).values()].map((same) => ({
    from: same[0]?.one.source ?? '',
    to: same[0]?.to ?? '',
    transitions: same.map(({ one }) => one),
  }));
}

/** The states `pinned` keep all their arrows. In a part of a chart, a transition to a missing state has none. */
export function planOf(root: ChartState, wanted: Arrows, pinned: readonly string[] = []): Arrow[] {
  const lineages = lineagesOf(root);
  const all = arrowsOf(transitionsIn(root)).filter(
    ({ from, to }) => lineages.has(to) && !isWithin(lineages, from, to),
  );
  const isInward = ({ from, to }: Arrow): boolean => isWithin(lineages, to, from);
  const reasonOf = ({ kind, event, id }: ChartTransition): string =>
    kind === 'error' ? kind : kind === 'event' ? event : id;
  const sources = Map.groupBy(all, ({ to }) => to);
  const sourcesOf = ({ to }: Arrow) => sources.get(to) ?? [];
  const isFan = (arrow: Arrow): boolean =>
    arrow.transitions.every(
      (one) =>
        sourcesOf(arrow).filter(({ transitions }) =>
          transitions.some((other) => reasonOf(other) === reasonOf(one)),
        ).length >= FAN_MIN,
    );
  const isOnly = (kind: string, { transitions }: Arrow) =>
    transitions.every((t) => t.kind === kind);
  const order = new Map([...lineages.keys()].map((id, index) => [id, index]));
  // The higher the rank, the less likely an arrow is to be part of the normal course of events.
  // People define states in that order, so a short step forward in the definition is the likeliest.
  const rankOf = (one: Arrow): number => {
    const step = (order.get(one.to) ?? 0) - (order.get(one.from) ?? 0);
    const signs = [
      isInward(one),
      isOnly('error', one),
      step < 0,
      step > 1 && (isFan(one) || isOnly('after', one)),
    ];
    return signs.reduce((sum, sign) => 2 * sum + Number(sign), 0) * order.size + Math.abs(step);
  };
  const ranks = new Map(all.map((one) => [one, rankOf(one)]));
  const ranked = all.toSorted((a, b) => (ranks.get(a) ?? 0) - (ranks.get(b) ?? 0));
  const main = spanningTree(lineages, ranked);
  // A state also keeps its likeliest exit, so that no path seems to end there.
  for (const [from, [exit]] of Map.groupBy(ranked, (one) => one.from)) {
    const isInitial = lineages.get(from)?.at(-2)?.initial === from;
    if (exit && !isInward(exit) && (isInitial || !isOnly('error', exit))) main.add(exit);
  }
  const isWanted = (one: Arrow): boolean =>
    wanted === 'all' ||
    pinned.includes(one.from) ||
    (wanted === 'most' && !isFan(one) && sourcesOf(one).length < HUB_MIN);
  return ranked
    .filter((one) => main.has(one) || (!isInward(one) && isWanted(one)))
    .map((one) => ({ ...one, isMain: main.has(one) }));
}

/** Returns the best of the `ranked` arrows into every state that is not entered with its parent (Prim's algorithm). */
function spanningTree(lineages: Lineages, ranked: readonly Arrow[]): Set<Arrow> {
  const [tree, reached] = [new Set<Arrow>(), new Set<string>()];
  const enter = (id: string): void => {
    for (const state of lineages.get(id) ?? []) {
      if (reached.has(state.id)) continue;
      reached.add(state.id);
      for (const child of state.states)
        if (child.type !== 'history' && (state.type === 'parallel' || child.id === state.initial))
          enter(child.id);
    }
  };
  for (const id of lineages.keys())
    for (let next: string | undefined = id; next !== undefined;) {
      enter(next);
      const best = ranked.find(({ from, to }) => reached.has(from) && !reached.has(to));
      if (best) tree.add(best);
      next = best?.to;
    }
  return tree;
}
