/** Formats a chart as a Mermaid state diagram, which Git hosts and editors can render. */
import {
  captionOf,
  rowsOf,
  statesOf,
  titleOf,
  withOrder,
  type Chart,
  type ChartState,
  type ChartTransition,
} from './chart.ts';

/** Returns a `stateDiagram-v2` with a trailing newline. */
export function mermaidOf({ name, root: unordered }: Chart): string {
  const root = withOrder(unordered);
  const aliases = aliasesOf(root);
  const aliasOf = (id: string): string => aliases.get(id) ?? '';
  const blockOf = (state: ChartState): string[] => {
    const head = `state "${stateText(titleOf(state))}" as ${aliasOf(state.id)}`;
    const inside = state.states.flatMap((child, index) => [
      ...(state.type === 'parallel' && index > 0 ? ['--'] : []),
      ...blockOf(child),
      ...(child.type === 'final' ? [`${aliasOf(child.id)} --> [*]`] : []),
    ]);
    if (state.initial !== undefined) inside.unshift(`[*] --> ${aliasOf(state.initial)}`);
    const [alias, notes] = [aliasOf(state.id), notesOf(state).map(stateText)];
    if (inside.length === 0) return [head, ...notes.map((note) => `${alias} : ${note}`)];
    // A state with children can have only a note, whose entities are decoded before Markdown is read.
    const text = notes
      .join('<br>')
      .replace(/#(?:42|92|95|96);/g, '#92;$&')
      .replaceAll('#36;', '$<wbr>');
    const sideNote = text === '' ? [] : [`note right of ${alias} : ${text}`];
    return [`${head} {`, ...inside.map((line) => `  ${line}`), '}', ...sideNote];
  };
  const arrows = [...statesOf(root)]
    .flatMap((state) => state.transitions)
    .flatMap((one) =>
      one.targets.map(
        (to) => `${aliasOf(one.source)} --> ${aliasOf(to)} : ${stateText(effectOf(one))}`,
      ),
    );
  // The title is YAML, in which a JSON string is always valid. A directive would be read before it.
  const quoted = JSON.stringify(name).replace(
    /[#%<\u007f-\u009f]/g,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
  const title = /^(?!null$|true$|false$)[a-z(][\w().-]*$/i.test(name) ? name : quoted;
  const body = [...blockOf(root), ...arrows].map((line) => `  ${line}\n`);
  return `---\ntitle: ${title}\n---\nstateDiagram-v2\n${body.join('')}`;
}

/** Mermaid's keywords, its own ids, and the ids that it would look up on a plain object. */
const RESERVED =
  /^(?:state|statediagram|note|end|as|class|classdef|style|click|href|default|scale|hide|acctitle|accdescr|root|constructor|tostring|valueof|hasownproperty|__proto__)$|direction$|_(?:start|end)$/i;

/** Gives each state an id that Mermaid accepts, and that stays as close to its own as possible. */
function aliasesOf(root: ChartState): Map<string, string> {
  const taken = new Set<string>();
  return new Map(
    statesOf(root).map(({ id }) => {
      const stem = id.replaceAll('.', '__').replace(/\W/g, '_') || 'root';
      let alias = stem;
      for (let nth = 1; RESERVED.test(alias) || taken.has(alias); nth++)
        alias = `${stem}_${nth > 1 ? nth : ''}`;
      taken.add(alias);
      return [id, alias];
    }),
  );
}

const entityOf = (sign: string): string => `#${sign.codePointAt(0)};`;

/** Escapes what would end a statement, or start an entity, a comment, HTML or a formula. */
export const escaped = (text: string): string =>
  text.replace(/[\s\p{Cc}]+/gu, ' ').replace(/[#;<]|&(?=[\w#])|([%$])(?=\1)/g, entityOf);

/** In a state diagram, text is also Markdown, may be quoted, and must not look like a directive. */
export const stateText = (text: string): string =>
  escaped(text)
    .replace(
      /["`*\\:{}~]|\[(?=\[)|(?<=\])\(|(?<![^\W_])_|_(?![^\W_])|(?<=direction) |^[-+>=]|(?<=^\d+)[.)]/gi,
      entityOf,
    )
    .trim() || '#32;';

/** One line for the description, each kind of action, and each targetless transition of a state. */
export function notesOf(state: ChartState): string[] {
  const { type, history, states } = state;
  // Otherwise the title or the dividers between regions show the type.
  const isUnmarked = type === 'history' ? !history : type === 'parallel' && states.length < 2;
  return [
    ...(isUnmarked ? [`(${type})`] : []),
    ...(state.description ? [state.description] : []),
    ...rowsOf(state),
    ...state.transitions.filter(({ targets }) => targets.length === 0).map(effectOf),
  ];
}

const effectOf = (one: ChartTransition): string =>
  one.actions.length === 0 ? captionOf(one) : `${captionOf(one)} / ${one.actions.join(', ')}`;
