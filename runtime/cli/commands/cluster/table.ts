/** The library's `journal` and `cluster` commands, with `--app`. */
import { CLUSTER_COMMANDS } from '../../../library/commands/cluster/table.ts';
import { JOURNAL_COMMANDS } from '../../../library/commands/journal/table.ts';
import type { CommandSpec, OptionSpec } from '../../command.ts';

const APP_OPTION: OptionSpec = {
  flags: '--app <name>',
  summary: 'use the journal of this app; a file is then in its volume',
};

const APP_EXAMPLES: Readonly<Record<string, (examples: readonly string[]) => string[]>> = {
  'cluster ls': (examples) => ['mesh cluster ls --app shop', ...examples],
  'cluster import': (examples) => [...examples, 'mesh cluster import shop.sqlite --app shop'],
};

const WITHOUT_APP = new Set(['journal ls', 'journal restore', 'journal backup']);

function withApp(spec: CommandSpec): CommandSpec {
  const examples = APP_EXAMPLES[spec.name]?.(spec.examples ?? []);
  return {
    ...spec,
    ...(examples && { examples }),
    // The help lists it before --schema, which is last.
    options: (spec.options ?? []).toSpliced(-1, 0, APP_OPTION),
    async load() {
      const [run, { withAppCaller }] = await Promise.all([spec.load(), import('./app-client.ts')]);
      return (invocation) => run(withAppCaller(invocation));
    },
  };
}

/** The command then counts its operands itself, because the optional one comes first. */
function withOptionalFile(spec: CommandSpec): CommandSpec {
  const afterPath = spec.args?.slice(2) ?? [];
  const args = [
    { name: '[file]', summary: 'journal file; optional with --app' },
    { name: '[path]', summary: 'path of the actor (required)' },
    ...afterPath.map(({ name, summary }) => ({ name: `[${name.slice(1, -1)}]`, summary })),
  ];
  return { ...spec, args };
}

export const STORAGE_COMMANDS: readonly CommandSpec[] = [
  ...JOURNAL_COMMANDS.map((spec) =>
    WITHOUT_APP.has(spec.name) ? spec : withApp(withOptionalFile(spec)),
  ),
  ...CLUSTER_COMMANDS.map(withApp),
];
