/** What people of `mesh access` may type, and how it is read: as the table of commands says, and never more loosely. */
import { parseArgs, type ParseArgsOptionDescriptor } from 'node:util';
import { isName } from '../../../../machines/kernel/ids.ts';
import { accessError } from '../../../mesh/access/errors.ts';
import { refuseOther, type Need, type Person } from '../../../mesh/access/rights.ts';
import { COMMANDS, GLOBAL_OPTIONS } from '../../command-table.ts';
import type { CommandSpec, OptionSpec } from '../../command.ts';
import { nearest } from '../../../../machines/kernel/did-you-mean.ts';
import { isDigestOrBeginning } from '../../../deploy/digests.ts';
import { cliError } from '../../errors.ts';
import { appOfRepository } from '../../../deploy/git/repository.ts';
import type { GitRequest } from '../git/hook.ts';
import { ALIASES } from '../../other-words.ts';

interface Allowed {
  /** Of the app that is the first operand. Null: it is about no app. */
  readonly needs: Need | null;
  /** Whether the app can be left out: then it shows his apps. Default false. */
  readonly isForAll?: true;
  /** Long names. All others are refused: they name files of this machine, or reach beyond the app. */
  readonly options?: readonly string[];
  /** Operands after the app that are refused, with what to say. */
  readonly refuses?: (operands: readonly string[]) => string | undefined;
}

const FOLLOW = ['detach', 'timeout'];
const OF_RUN = 'min max strategy host path env process older origin'.split(' ');
/** They only say how the result is written. */
const OUTPUT = new Set(['json', 'progress']);

/** A path would be one of this machine: it could pack what others keep here. */
const refusePath = ([source = '']: readonly string[]): string | undefined =>
  isDigestOrBeginning(source) ? undefined : `deploy "${source}" of this machine`;

/** By name. What is missing here is refused. */
export const ALLOWED: ReadonlyMap<string, Allowed> = new Map<string, Allowed>([
  [
    'run',
    {
      needs: 'change',
      options: [...FOLLOW, 'follow', ...OF_RUN],
      refuses: refusePath,
    },
  ],
  // It checks the app itself, and refuses in a form that `mesh` on the other machine reads.
  ['receive', { needs: null }],
  ['restart', { needs: 'change', options: FOLLOW }],
  ['rollback', { needs: 'change', options: [...FOLLOW, 'settings'] }],
  ['scale', { needs: 'change', options: ['min', 'max', ...FOLLOW] }],
  ['stop', { needs: 'change' }],
  ['env set', { needs: 'change', options: FOLLOW }],
  ['env ls', { needs: 'change' }],
  ['env rm', { needs: 'change', options: FOLLOW }],
  ['secret set', { needs: 'change', options: ['as-file', 'import', ...FOLLOW] }],
  ['exec', { needs: 'change' }],
  ['job run', { needs: 'change' }],
  ['job ls', { needs: 'look' }],
  ['status', { needs: 'look', isForAll: true }],
  ['history', { needs: 'look' }],
  ['traffic', { needs: 'look', options: ['since'] }],
  [
    'logs',
    { needs: 'look', isForAll: true, options: ['access', 'follow', 'lines', 'since', 'instance'] },
  ],
  ['ps', { needs: null }],
  ['top', { needs: null }],
  ['node ls', { needs: null }],
  // For himself alone.
  ['access link', { needs: null }],
  ['access logout', { needs: null }],
  ['help', { needs: null }],
  ['version', { needs: null }],
  ['explain', { needs: null }],
]);

/** What somebody asks sshd for, after his rights were checked. */
type PersonRequest =
  | { readonly kind: 'help' }
  /** For `runCli`, in a form that it reads in one way alone. */
  | { readonly kind: 'mesh'; readonly argv: readonly string[] }
  | { readonly kind: 'git'; readonly service: GitRequest['service']; readonly app: string };

/**
 * `words`: undefined where a shell would do more than split the line. MESH_ERR_ACCESS_REFUSED for what he may not,
 * MESH_ERR_CLI_USAGE for what is no command.
 */
export function requestIn(person: Person, words: readonly string[] | undefined): PersonRequest {
  if (words === undefined)
    throw accessError(
      'MESH_ERR_ACCESS_REFUSED',
      'There is no shell here: write words apart, and quote what has other signs than letters and digits.',
    );
  const [program = '', ...given] = words;
  if (program === 'git-receive-pack' || program === 'git-upload-pack') {
    const app = given.length === 1 ? appOfRepository(given[0] ?? '') : undefined;
    // Who may only look sees no sources.
    checkApp(person, app ?? given.join(' '), 'change');
    return { kind: 'git', service: program, app: app ?? '' };
  }
  if (program === '' || (program === 'mesh' && /^(?:|help)$/.test(given.join(' '))))
    return { kind: 'help' };
  if (program !== 'mesh') throw refusal(person, `run ${program} here, only \`mesh\``);
  const isVersion = /^(?:--version|-V)$/.test(given.join(' '));
  return { kind: 'mesh', argv: isVersion ? ['version'] : argumentsFor(person, given) };
}

function argumentsFor(person: Person, words: readonly string[]): readonly string[] {
  // `mesh --json ps` is `mesh ps --json`.
  let at = 0;
  while (words[at]?.startsWith('-') === true) at += words[at] === '--progress' ? 2 : 1;
  const { spec, given } = commandIn(words.slice(at));
  const allowed = ALLOWED.get(spec.name);
  if (allowed === undefined) throw refusal(person, `use \`mesh ${spec.name}\``);
  const known = [...(spec.options ?? []), ...GLOBAL_OPTIONS];
  const { tokens, positionals } = parsed([...words.slice(0, at), ...given], known);
  const options = tokens.flatMap((token) => (token.kind === 'option' ? [token] : []));
  if (options.some(({ name }) => name === 'help')) return [...spec.name.split(' '), '--help'];
  for (const { name } of options)
    if (!OUTPUT.has(name) && allowed.options?.includes(name) !== true)
      throw refusal(person, `use --${name} with \`mesh ${spec.name}\``);
  if (allowed.needs !== null) {
    const [app, ...operands] = positionals;
    if (app !== undefined) checkApp(person, app, allowed.needs);
    else if (allowed.isForAll !== true)
      throw cliError('MESH_ERR_CLI_USAGE', `Name an app: mesh ${spec.name} APP.`);
    const refused = allowed.refuses?.(operands);
    if (refused !== undefined) throw refusal(person, refused);
  }
  const written = options.map(({ name, value }) =>
    value === undefined ? `--${name}` : `--${name}=${value}`,
  );
  return [...spec.name.split(' '), ...written, '--', ...positionals];
}

function refusal(person: Person, what: string): Error {
  return accessError('MESH_ERR_ACCESS_REFUSED', `${person.name} may not ${what}.`);
}

function checkApp(person: Person, app: string, need: Need): void {
  if (!isName(app)) throw cliError('MESH_ERR_CLI_USAGE', `"${app}" is not the name of an app.`);
  refuseOther(person, app, need);
}

function commandIn(words: readonly string[]): {
  readonly spec: CommandSpec;
  readonly given: readonly string[];
} {
  for (const length of [2, 1]) {
    const word = words.slice(0, length).join(' ');
    const name = Object.hasOwn(ALIASES, word) ? ALIASES[word] : word;
    const spec = COMMANDS.find((one) => one.name === name);
    if (spec !== undefined) return { spec, given: words.slice(length) };
  }
  const [first = ''] = words;
  const near = nearest(first, [...ALLOWED.keys()]);
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `There is no command "${first}".${near === undefined ? '' : ` Did you mean ${near}?`}`,
  );
}

const nameIn = (flags: string): string => /--([\w-]+)/.exec(flags)?.[1] ?? '';

function parsed(args: readonly string[], known: readonly OptionSpec[]) {
  const options: Record<string, ParseArgsOptionDescriptor> = {
    help: { type: 'boolean', short: 'h' },
  };
  for (const { flags } of known) {
    const short = /^-(\w)/.exec(flags)?.[1];
    const type = /[<[]/.test(flags) ? 'string' : 'boolean';
    options[nameIn(flags)] = { type, multiple: true, ...(short !== undefined && { short }) };
  }
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true, tokens: true });
  } catch (error) {
    // What follows the first sentence is about positional arguments that begin with a hyphen.
    const [message = ''] = (error as Error).message.split('. ');
    throw cliError('MESH_ERR_CLI_USAGE', `${message.replace(/\.$/, '')}.`);
  }
}

/** What no shell would change, outside of quotes. */
const PLAIN = /[A-Za-z0-9_@%+=:,./\u0080-\uFFFF-]+/y;
const QUOTED = /'([^']*)'/y;
const ESCAPED = /\\'/y;
const SPACE = /[ \t]+/y;

/**
 * The words of a line as `mesh --host` writes it, and as people type it to ssh(1) (XCU §2.2). Undefined where a shell would do
 * more than split it: expand, redirect, or run something else.
 */
export function wordsIn(line: string): readonly string[] | undefined {
  const words: string[] = [];
  let word: string | undefined;
  let at = 0;
  const next = (pattern: RegExp): string | undefined => {
    pattern.lastIndex = at;
    const found = pattern.exec(line);
    if (found === null) return undefined;
    at = pattern.lastIndex;
    return found[1] ?? found[0];
  };
  while (at < line.length) {
    if (next(SPACE) !== undefined) {
      if (word !== undefined) words.push(word);
      word = undefined;
      continue;
    }
    const part = next(PLAIN) ?? next(QUOTED) ?? (next(ESCAPED) && "'");
    if (part === undefined) return undefined;
    word = (word ?? '') + part;
  }
  if (word !== undefined) words.push(word);
  return words;
}
