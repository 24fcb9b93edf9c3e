/** Generates `docs/commands.md` from the command table. */
import type { CommandSpec, OptionSpec } from '../../../runtime/cli/command.ts';
import { COMMANDS, GLOBAL_OPTIONS, TOPICS } from '../../../runtime/cli/command-table.ts';
import { ALIASES, synonymsOf } from '../../../runtime/cli/aliases.ts';

/** The text above this marker is written by hand and is preserved. */
const MARK =
  '<!-- The rest is generated from the command table: vitest run specs/docs.spec.ts --update -->';

const isShown = ({ isHidden }: { readonly isHidden?: true }): boolean => isHidden !== true;
const cell = (text: string): string => text.replaceAll('|', String.raw`\|`);

/** The manual says `mesh alerts`, and lists `mesh notify` as its alias. */
const titleOf = (name: string): string => name.replace(/^notify\b/, 'alerts');

const rows = (of: readonly (readonly [string, string])[]): string[] =>
  of.map(([name, does]) => `| \`${cell(name)}\` | ${cell(does)} |`);

const optionRow = ({
  flags,
  summary,
  choices,
  isRequired,
}: OptionSpec): readonly [string, string] => [
  flags,
  summary +
    (choices === undefined ? '' : `: ${choices.join(', ')}`) +
    (isRequired === true ? ' (required)' : ''),
];

function entry({ name, args = [], summary, options = [], examples = [] }: CommandSpec): string {
  const words = args.map((arg) => arg.name);
  const [first = '', ...rest] = name.split(' ');
  const title = titleOf(name);
  const others = [
    name,
    ...synonymsOf(first).map((word) => [word, ...rest].join(' ')),
    ...Object.keys(ALIASES).filter((word) => ALIASES[word] === name),
  ].filter((other) => other !== title);
  const table = rows([
    ...args.map((arg) => [arg.name, arg.summary] as const),
    ...options.filter(isShown).map(optionRow),
  ]);
  return [
    `### mesh ${title}`,
    `\`${['mesh', title, ...words].join(' ')}\`: ${summary}.`,
    ...(table.length > 0
      ? [['| Argument or option | Description |', '|---|---|', ...table].join('\n')]
      : []),
    ...(examples.length > 0 ? [['```text', ...examples, '```'].join('\n')] : []),
    ...(others.length > 0
      ? [`Aliases: ${others.map((word) => `\`mesh ${word}\``).join(', ')}.`]
      : []),
  ].join('\n\n');
}

/** Returns the whole page. `before` is its current text. */
export function commandsPage(before: string): string {
  const shown = COMMANDS.filter(isShown);
  const topics = Object.entries(TOPICS).flatMap(([topic, words]) => {
    const entries = shown.filter(({ name }) => words.includes(name.split(' ')[0] ?? ''));
    const index = entries.map(
      ({ name, summary }) =>
        `| [\`mesh ${titleOf(name)}\`](#mesh-${titleOf(name).replaceAll(' ', '-')}) | ${cell(summary)} |`,
    );
    return entries.length === 0
      ? []
      : [
          `## ${topic}`,
          ['| Command | Description |', '|---|---|', ...index].join('\n'),
          ...entries.map(entry),
        ];
  });
  const everywhere = [
    '| Option | Description |',
    '|---|---|',
    ...rows(GLOBAL_OPTIONS.filter(isShown).map(optionRow)),
  ];
  const head = before.split(MARK)[0]?.trimEnd() ?? '';
  return `${[head, MARK, '## Global options', everywhere.join('\n'), ...topics].join('\n\n')}\n`;
}
