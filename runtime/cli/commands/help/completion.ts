import type { Cli, CommandSpec, Invocation, OptionSpec, Run } from '../../command.ts';
import { findHome } from '../../config.ts';
import { cliError } from '../../errors.ts';
import { synonymsOf, withoutSynonym } from '../../aliases.ts';
import { Output } from '../../../library/commands/output/output.ts';

/**
 * Prints a shell completion script. The script calls `mesh complete`, so it never goes out of date.
 */
export const run: Run = async ({ args, out }) => {
  const shell = args['shell'] ?? '';
  const script = Object.hasOwn(SCRIPTS, shell) ? SCRIPTS[shell] : undefined;
  if (script === undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `Completion is not available for "${shell}". Choose one of ${Object.keys(SCRIPTS).join(', ')}.`,
    );
  out.data({ shell, script }, () => script);
  return Promise.resolve();
};

/**
 * Each script falls back to file names. MESH_HOST is cleared so that a key press never waits for
 * SSH.
 */
const SCRIPTS: Readonly<Record<string, string>> = {
  bash: `_mesh() {
  local word
  COMPREPLY=()
  while IFS= read -r word; do
    COMPREPLY+=("\${word%%$'\\t'*}")
  done < <(MESH_HOST= mesh complete -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _mesh mesh`,
  zsh: `#compdef mesh
_mesh() {
  local -a found
  local line
  for line in "\${(@f)$(MESH_HOST= mesh complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
    [[ -n "$line" ]] && found+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}")
  done
  if (( $#found )); then _describe mesh found; else _files; fi
}
if [[ "$funcstack[1]" == _mesh ]]; then _mesh; else compdef _mesh mesh; fi`,
  fish: `function __mesh_complete
  set -l words (commandline -opc)
  set -e words[1]
  set -l found (MESH_HOST= mesh complete -- $words (commandline -ct) 2>/dev/null)
  if test -n "$found"
    printf '%s\\n' $found
  else
    __fish_complete_path (commandline -ct)
  end
end
complete -c mesh -f -a '(__mesh_complete)'`,
};

/** If the mesh does not respond within this time, nothing is completed. */
const RESPONSE_TIMEOUT_MS = 3_000;

/**
 * Prints the completions of the last word, one per line, each followed by a tab and its
 * description.
 */
export const complete: Run = async (invocation) => {
  const { out, cli } = invocation;
  // Do not query a remote server: SSH is too slow for a key press.
  const isRemote = invocation.operands[0] === '--host' && invocation.operands.length > 2;
  const operands = invocation.operands.slice(isRemote ? 2 : 0);
  const current = operands.at(-1) ?? '';
  const found = new Map(
    await candidates(cli, operands.slice(0, -1), current, isRemote ? undefined : invocation),
  );
  const lines = [...found]
    .filter(([word]) => word.startsWith(current))
    .map(([word, summary]) => `${word}\t${summary}`);
  if (lines.length > 0) out.text(lines.join('\n'));
};

type Candidate = readonly [word: string, summary: string];

const isShown = ({ isHidden }: { readonly isHidden?: true }): boolean => isHidden !== true;
const longFlag = ({ flags }: OptionSpec): string => /--[a-z-]+/.exec(flags)?.[0] ?? '';

async function candidates(
  cli: Cli,
  before: readonly string[],
  current: string,
  invocation: Invocation | undefined,
): Promise<readonly Candidate[]> {
  const { words, values, isValue: pendingOption } = parseWords(cli, before);
  if (pendingOption !== undefined)
    return (pendingOption.choices ?? []).map((choice) => [choice, '']);
  const spec = commandOf(cli, words);
  if (current.startsWith('-'))
    return [...(spec?.options ?? []), ...cli.globalOptions]
      .filter(isShown)
      .map((option) => [longFlag(option), option.summary]);
  const next = nextWords(cli, words);
  if (next.length > 0 || spec === undefined) return next;
  const given = words.slice(spec.name.split(' ').length);
  const args = spec.args ?? [];
  const at = Math.min(given.length, args.length - 1);
  const arg = args[at];
  if (arg === undefined || (given.length > at && !arg.name.includes('...'))) return [];
  if (invocation === undefined) return [];
  const { operands, options, settings } = invocation;
  // Avoid the `home` getter, which may prompt for a password.
  const home = await findHome({ ...options, ...values });
  return valuesOf(spec, arg, given[0], { operands, options, settings, home, cli });
}

/** Splits the words into positional words, option values, and the option whose value comes next. */
function parseWords(cli: Cli, before: readonly string[]) {
  let words: string[] = [];
  const values: Record<string, string> = {};
  let pendingOption: OptionSpec | undefined;
  for (const word of before) {
    if (pendingOption !== undefined) values[longFlag(pendingOption).slice(2)] = word;
    else if (!word.startsWith('-')) words = withoutSynonym([...words, word]);
    const options = [...(commandOf(cli, words)?.options ?? []), ...cli.globalOptions];
    const option = options.find(({ flags }) => flags.split(/[ ,]+/).includes(word));
    pendingOption =
      pendingOption === undefined && option?.flags.includes('<') === true ? option : undefined;
  }
  return { words, values, isValue: pendingOption };
}

/** Finds the command with the longest name that is a prefix of these words. */
const commandOf = ({ commands }: Cli, words: readonly string[]): CommandSpec | undefined =>
  commands
    .filter(({ name }) => `${words.join(' ')} `.startsWith(`${name} `))
    .toSorted((one, other) => other.name.length - one.name.length)[0];

/** Lists the top-level commands, or the subcommands of a group. */
function nextWords({ commands, groups }: Cli, words: readonly string[]): readonly Candidate[] {
  const start = words.map((word) => `${word} `).join('');
  return commands
    .filter((spec) => isShown(spec) && spec.name.startsWith(start))
    .flatMap(({ name, summary }) => {
      const [word = '', ...more] = name.slice(start.length).split(' ');
      const description = more.length > 0 ? (groups[word] ?? '') : summary;
      const names = words.length === 0 ? [word, ...synonymsOf(word)] : [word];
      return names.map((one): Candidate => [one, description]);
    });
}

/**
 * Completes an argument by running the list command that its description mentions, as in "name from
 * `mesh node ls`".
 */
async function valuesOf(
  { name }: CommandSpec,
  arg: { readonly name: string; readonly summary: string },
  app: string | undefined,
  invocation: Omit<Invocation, 'args' | 'out'>,
): Promise<readonly Candidate[]> {
  const { cli } = invocation;
  const key = arg.name.replaceAll(/[^a-z]/g, '');
  if (name === 'help') return nextWords(cli, []);
  if (name === 'completion') return Object.keys(SCRIPTS).map((shell) => [shell, '']);
  const [, named] = /from `mesh ([a-z ]+)`/.exec(arg.summary) ?? [];
  const list = cli.commands.find((spec) => spec.name === (key === 'app' ? 'status' : named));
  if (list === undefined) return [];
  setTimeout(() => process.exit(), RESPONSE_TIMEOUT_MS).unref();
  let rows: unknown;
  const out = new Output({ json: true, progress: 'quiet' });
  out.data = (value) => (rows = value);
  try {
    const command = await list.load();
    await command({ ...invocation, out, args: key === 'app' ? {} : { app: app ?? '' } });
  } catch {
    // No mesh is running, so there are no candidates. An error message would disturb the line being
    // typed.
  }
  if (!Array.isArray(rows)) return [];
  return rows.flatMap((row: Readonly<Record<string, unknown>>) => {
    const value = row[key] ?? row['name'];
    const { state, version } = row;
    return typeof value === 'string' || typeof value === 'number'
      ? [[String(value), [version, state].filter((one) => typeof one === 'string').join(' ')]]
      : [];
  });
}
