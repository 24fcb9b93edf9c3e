/** Indexes a statechart's states and transitions by id, for drawing. */
import { statesOf, type Chart, type ChartState, type ChartTransition } from '../../charts/chart.ts';
import { CHARACTERS_MAX, cut, linesOf } from '../../charts/elk-graph.ts';

/** A line of text below a state's name, with the id of the transition it describes, if any. */
export interface NoteLine {
  readonly text: string;
  readonly transition?: string;
}

interface DrawnState {
  readonly state: ChartState;
  readonly notes: readonly NoteLine[];
}

export interface ChartIndex {
  readonly states: readonly DrawnState[];
  /** A transition with several targets is also indexed by the id of each additional arrow. */
  readonly transitions: ReadonlyMap<string, ChartTransition>;
}

/** Builds the index. Call it once per machine definition. */
export function indexOf({ root }: Chart): ChartIndex {
  const states = [...statesOf(root)];
  const all = states.flatMap(({ transitions }) => transitions);
  return {
    states: states.map((state) => ({ state, notes: notesOf(state) })),
    transitions: new Map(
      all.flatMap((one) => [
        [one.id, one] as const,
        ...one.targets.slice(1).map((_, index) => [`${one.id}|${index + 1}`, one] as const),
      ]),
    ),
  };
}

/** Targetless transitions are the last lines of their state. */
function notesOf(state: ChartState): NoteLine[] {
  const lines = linesOf(state).map(cut);
  const staying = state.transitions.filter(({ targets }) => targets.length === 0);
  const first = lines.length - staying.length;
  return lines.map((text, index) => {
    const transition = staying[index - first]?.id;
    return transition === undefined ? { text } : { text, transition };
  });
}

/** Splits `event [guard]` so that the two parts can be styled separately. */
export function labelParts(text: string): { readonly event: string; readonly guard: string } {
  const place = text.indexOf(' [');
  return place < 0 || place > CHARACTERS_MAX
    ? { event: text, guard: '' }
    : { event: text.slice(0, place), guard: text.slice(place) };
}

export interface Frame {
  readonly x: number;
  readonly y: number;
  readonly width: number;
  readonly height: number;
}

/** Returns the bounding box of the deepest active states, or undefined if none is drawn. */
export function frameOf(
  active: readonly string[],
  boxes: Readonly<Record<string, Frame>>,
): Frame | undefined {
  const leaves = active.filter((id) => !active.some((other) => other.startsWith(`${id}.`)));
  const found = leaves.flatMap((id) => boxes[id] ?? []);
  if (found.length === 0) return undefined;
  const x = Math.min(...found.map((box) => box.x));
  const y = Math.min(...found.map((box) => box.y));
  return {
    x,
    y,
    width: Math.max(...found.map((box) => box.x + box.width)) - x,
    height: Math.max(...found.map((box) => box.y + box.height)) - y,
  };
}
