/** The text in a chart's boxes. Sizes assume a monospace font, so no browser is needed to measure it. */
import {
  guardOf,
  rowsOf,
  triggerOf,
  type ChartState,
  type ChartTransition,
  type OrderedTransition,
} from '../chart.ts';
import type { Line, PlacedLine, Size } from '../geometry.ts';

/** Only `full` shortens no text. From `tight` on, each level saves space: smaller gaps, and then no actions. */
export type Detail = 'full' | 'roomy' | 'tight' | 'brief';

/** Character width and line height, in SVG user units. */
export const TITLE = { width: 7.3, height: 18 } as const;
const NOTE = { width: 6.1, height: 12 } as const;
const PADDING = 8;
/** A longer line is wrapped before its guard or target. */
const WRAP_AT = 30;
/** A part that is still longer is truncated. The page shows all of it in a tooltip. */
const CHARACTERS_MAX = 44;

/** The names of an invocation's computed inputs say little, so only a tooltip and a full chart have them. */
const COMPUTED_INPUT = /\(input [^:()]*\)/g;

export const cut = (text: string, detail?: Detail): string =>
  text.length > CHARACTERS_MAX && detail !== 'full'
    ? `${text.slice(0, CHARACTERS_MAX - 1).toWellFormed()}…`
    : text;

/** East Asian characters and emoji take two columns. A guard keeps one free for its ✗ mark. */
const columnsOf = (text: string): number =>
  text.length + (text.match(/[\u1100-\u11ff\u2e80-\ud7af\uf900-\uffef]| \[/g)?.length ?? 0);

/** Breaks a text at spaces or after dots and brackets, and truncates it after a few lines. */
function wrap(text: string, detail: Detail, briefMax = 1): string[] {
  const linesMax = { full: Infinity, roomy: 3, tight: 3, brief: briefMax }[detail];
  const lines: string[] = [];
  for (const word of text
    .trim()
    .replace(/\s+/g, ' ')
    .split(/(?<=[^/] )|(?<=\S{20}[.(])/)) {
    const joined = `${lines.at(-1)}${word}`;
    const fits = lines.length > 0 && joined.trimEnd().length <= WRAP_AT;
    if (fits || lines.length === linesMax) lines[lines.length - 1] = joined;
    else lines.push(word);
  }
  return lines.map((line) => cut(line.trim(), detail));
}

/** Keeps the telling part of a guard's source: its only `return`, without the usual prefixes. */
function shortened(guard: string): string {
  const [, result] = /^\{(?:(?!\breturn\b).)*\breturn ([^;]*);? \}$/.exec(guard) ?? [];
  return (result ? `… ${result}` : guard).replace(
    /(?<![\w.]|[^=]= )(context\.|event\.(?=output|error))/g,
    '',
  );
}

/** A named action's details would enlarge a chart by a third, so only its tooltip has them. */
const withoutDefinition = (action: string): string => action.replace(/^([^({]*) = \w+\(.*/s, '$1');

/** The event name, its order, the guard, the actions and an optional target, on as few lines as is readable. */
export function linesOf(one: OrderedTransition, detail: Detail, target = ''): Line[] {
  const guard = guardOf(one) ?? '';
  const condition = guard.length > WRAP_AT && detail !== 'full' ? shortened(guard) : guard;
  const guardLines = guard ? wrap(`[${condition}]`, detail, 2) : [];

  const texts = [cut(triggerOf(one), detail) + (one.order ?? '')];
  for (const part of [...guardLines.map((text) => ` ${text}`), cut(target, detail)]) {
    const joined = `${texts.at(-1)}${part}`;
    if (part === '' || joined.length <= WRAP_AT) texts[texts.length - 1] = joined;
    else texts.push(part);
  }

  const lines: Line[] = texts.map((text) => ({ text, transition: one.id }));
  if (detail === 'brief' || one.actions.length === 0) return lines;

  const actions = `/ ${one.actions.map(withoutDefinition).join(', ')}`;
  const joined = `${texts.at(-1)} ${actions}`;
  if (joined.length <= WRAP_AT)
    return [...lines.slice(0, -1), { text: joined, transition: one.id }];
  return [
    ...lines,
    ...wrap(actions, detail).map((text): Line => ({
      text: ` ${text}`,
      transition: one.id,
      kind: 'actions',
    })),
  ];
}

/** A state's path: from the parent of `sibling` if it is inside that, and else from the root, after `#`. Only `full` has more than two keys. */
export function nameOf(id: string, sibling?: ChartState, detail?: Detail): string {
  const parent = sibling?.id.replace(/[^.]*$/, '') ?? '';
  const path = id.startsWith(parent) ? id.slice(parent.length) : id && `#${id}`;
  return cut(detail === 'full' ? path : path.split('.').slice(-2).join('.'), detail);
}

/** The lines below a state's name. A brief chart leaves out tags, actions and invocations, and shortens the description. */
export function notesOf(state: ChartState, listed: readonly ChartTransition[], detail: Detail) {
  const targetOf = (id: string): string => nameOf(id, state, detail) || '(root)';
  const endingOf = ({ source, targets }: ChartTransition): string => {
    if (targets.length === 0) return '';
    return targets.join() === source ? ' ↺' : ` → ${targets.map(targetOf).join(', ')}`;
  };
  const indented = (text: string, index: number): Line => ({ text: index > 0 ? ` ${text}` : text });
  const type = /parallel|history/.test(state.type) && !state.history ? `(${state.type}) ` : '';
  const description = wrap(type + (state.description ?? ''), detail === 'full' ? 'roomy' : detail);
  const rows = detail === 'brief' ? [] : rowsOf(state, withoutDefinition);
  return [
    ...description
      .filter(Boolean)
      .map(indented)
      .map((line): Line => ({ ...line, kind: 'description' })),
    ...rows.flatMap((row) =>
      wrap(detail === 'full' ? row : row.replace(COMPUTED_INPUT, ''), detail).map(indented),
    ),
    ...listed.flatMap((one) => linesOf(one, detail, endingOf(one))),
  ];
}

/** Where a state's title starts. `H*` moves to the middle of its circle. */
export const titleLeft = ({ history }: ChartState): number =>
  PADDING - (history === 'deep' ? 3 : 0);

const widthOf = (lines: readonly Line[]): number =>
  Math.ceil(Math.max(0, ...lines.map(({ text }) => columnsOf(text))) * NOTE.width);

/** A box of text. The positions of its lines are relative to its corner. */
export interface Text extends Size {
  readonly lines: readonly PlacedLine[];
}

export const labelOf = (lines: readonly Line[]): Text => ({
  width: widthOf(lines) + 8,
  height: lines.length * NOTE.height + 3,
  lines: lines.map((line, index) => ({ ...line, x: 4, y: (index + 1) * NOTE.height - 1 })),
});

/** A state's name and notes. The notes form columns if `room` is wide enough for several. */
export function headOf(title: string, notes: readonly Line[], room = 0): Text {
  const step = widthOf(notes) + 2 * PADDING;
  const rows = Math.ceil(notes.length / Math.max(1, Math.floor(room / step)));
  let [column, row] = [0, 0];
  const lines = notes.map((line) => {
    // A wrapped line starts with a space, and stays below the line that it continues.
    if (row >= rows && !line.text.startsWith(' ')) [column, row] = [column + 1, 0];
    return { ...line, x: PADDING + column * step, y: TITLE.height + ++row * NOTE.height - 1 };
  });
  return {
    width: Math.max(Math.ceil(columnsOf(title) * TITLE.width) + 2 * PADDING, (column + 1) * step),
    height: Math.max(TITLE.height, ...lines.map(({ y }) => y)) + 6,
    lines,
  };
}
