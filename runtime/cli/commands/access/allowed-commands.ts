/**
 * The commands that `mesh access` users may run. Parsing follows the command table and is never
 * more lenient than it.
 */
import { parseArgs, type ParseArgsOptionDescriptor } from 'node:util';
import { isName } from '../../../../machines/kernel/ids.ts';
import { accessError } from '../../../mesh/access/errors.ts';
import { assertAllowed, type Permission, type User } from '../../../mesh/access/permissions.ts';
import type { Cli, OptionSpec } from '../../command.ts';
import { nearest } from '../../../../machines/kernel/did-you-mean.ts';
import { isDigestOrPrefix } from '../../../deploy/digests.ts';
import { cliError } from '../../errors.ts';
import { appOfRepository } from '../../../deploy/git/repository.ts';
import type { GitRequest } from '../git/hook.ts';
import { ALIASES, withoutSynonym } from '../../aliases.ts';
import type { TypedCommand } from '../../settings-target.ts';
import { flagOf } from '../../serving-options.ts';

interface AllowedCommand {
  /** The permission required for the app in the first operand. Null if the command takes no app. */
  readonly needs: Permission | null;
  /** Whether the app can be omitted to show all of the user's apps. Default false. */
  readonly isForAll?: true;
  /**
   * Long names of the allowed options. Other options are rejected because they name files on this
   * server or affect more than the app.
   */
  readonly options?: readonly string[];
  /** Checks the operands after the app. Returns a description of the forbidden action, if any. */
  readonly refuses?: (operands: readonly string[]) => string | undefined;
}

const FOLLOW_OPTIONS = ['detach', 'timeout'];
const SETTINGS_OPTIONS = ['exact', ...FOLLOW_OPTIONS];
const RUN_OPTIONS = 'min max strategy host path env process older origin'.split(' ');
/** These options only affect the output format. */
const OUTPUT_OPTIONS = new Set(['json', 'progress']);

/** A path would refer to this server, which would let a user package other users' files. */
const refusePath = ([source = '']: readonly string[]): string | undefined =>
  isDigestOrPrefix(source) ? undefined : `deploy "${source}", which is a path on this server`;

/** Allowed commands by name. Any other command is rejected. */
export const ALLOWED: ReadonlyMap<string, AllowedCommand> = new Map<string, AllowedCommand>([
  [
    'run',
    {
      needs: 'change',
      options: [...FOLLOW_OPTIONS, 'follow', ...RUN_OPTIONS],
      refuses: refusePath,
    },
  ],
  // `receive` checks the app itself, and reports errors in the format that the remote `mesh`
  // expects.
  ['receive', { needs: null }],
  ['restart', { needs: 'change', options: FOLLOW_OPTIONS }],
  ['rollback', { needs: 'change', options: [...FOLLOW_OPTIONS, 'settings'] }],
  ['scale', { needs: 'change', options: ['min', 'max', ...FOLLOW_OPTIONS] }],
  ['stop', { needs: 'change' }],
  ['env set', { needs: 'change', options: SETTINGS_OPTIONS }],
  ['env ls', { needs: 'change', options: ['exact'] }],
  ['env rm', { needs: 'change', options: SETTINGS_OPTIONS }],
  ['secret set', { needs: 'change', options: ['as-file', 'import', ...SETTINGS_OPTIONS] }],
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
  // Users can run these only for their own account.
  ['access link', { needs: null }],
  ['access logout', { needs: null }],
  ['help', { needs: null }],
  ['version', { needs: null }],
  ['explain', { needs: null }],
]);

/** A user's SSH request, after authorization. */
type UserRequest =
  | { readonly kind: 'help' }
  /** Arguments for `runCli`, normalized so that they are unambiguous. */
  | { readonly kind: 'mesh'; readonly argv: readonly string[] }
  | { readonly kind: 'git'; readonly service: GitRequest['service']; readonly app: string };

/** Returns the app that a name refers to in a command. */
type FindApp = (line: TypedCommand, name: string) => string;

/**
 * Parses and authorizes a request. `words` is undefined if the line uses shell features other than
 * word splitting. Throws MESH_ERR_ACCESS_REFUSED for a forbidden command and MESH_ERR_CLI_USAGE for
 * an invalid one.
 */
export function authorizeRequest(
  user: User,
  words: readonly string[] | undefined,
  cli: Cli,
  findApp: FindApp = (_, name) => name,
): UserRequest {
  if (words === undefined)
    throw accessError(
      'MESH_ERR_ACCESS_REFUSED',
      'Shell syntax is not supported. Separate arguments with spaces, and put single quotes around those with special characters.',
    );
  const [program = '', ...given] = words;
  if (program === 'git-receive-pack' || program === 'git-upload-pack') {
    const app = given.length === 1 ? appOfRepository(given[0] ?? '') : undefined;
    // Viewers may not read source code.
    assertAppAllowed(user, app ?? given.join(' '), 'change');
    return { kind: 'git', service: program, app: app ?? '' };
  }
  if (program === '' || (program === 'mesh' && /^(?:|help)$/.test(given.join(' '))))
    return { kind: 'help' };
  if (program !== 'mesh') throw refusedError(user, `run ${program} here, only \`mesh\``);
  const isVersion = /^(?:--version|-V)$/.test(given.join(' '));
  return {
    kind: 'mesh',
    argv: isVersion ? ['version'] : authorizeArguments(user, given, cli, findApp),
  };
}

function authorizeArguments(
  user: User,
  words: readonly string[],
  cli: Cli,
  findApp: FindApp,
): readonly string[] {
  // `mesh --json ps` is `mesh ps --json`.
  let at = 0;
  while (words[at]?.startsWith('-') === true) at += words[at] === '--progress' ? 2 : 1;
  const { spec, given } = findCommand(withoutSynonym(words.slice(at)), cli);
  const allowed = ALLOWED.get(spec.name);
  if (allowed === undefined) throw refusedError(user, `use \`mesh ${spec.name}\``);
  const known = [...(spec.options ?? []), ...cli.globalOptions];
  const { tokens, positionals } = parseOptions([...words.slice(0, at), ...given], known);
  const options = tokens.flatMap((token) => (token.kind === 'option' ? [token] : []));
  if (options.some(({ name }) => name === 'help')) return [...spec.name.split(' '), '--help'];
  for (const { name } of options)
    if (!OUTPUT_OPTIONS.has(name) && allowed.options?.includes(name) !== true)
      throw refusedError(user, `use --${name} with \`mesh ${spec.name}\``);
  if (allowed.needs !== null) {
    const values = Object.fromEntries(options.map(({ name, value }) => [name, value ?? true]));
    const line = { name: spec.name, operands: positionals, options: values };
    if (positionals[0] !== undefined) positionals[0] = findApp(line, positionals[0]);
    const [app, ...operands] = positionals;
    if (app !== undefined) assertAppAllowed(user, app, allowed.needs);
    else if (allowed.isForAll !== true)
      throw cliError('MESH_ERR_CLI_USAGE', `Specify an app: mesh ${spec.name} APP.`);
    const refused = allowed.refuses?.(operands);
    if (refused !== undefined) throw refusedError(user, refused);
  }
  const written = options.map(({ name, value }) =>
    value === undefined ? `--${name}` : `--${name}=${value}`,
  );
  return [...spec.name.split(' '), ...written, '--', ...positionals];
}

function refusedError(user: User, what: string): Error {
  return accessError('MESH_ERR_ACCESS_REFUSED', `${user.name} may not ${what}.`);
}

function assertAppAllowed(user: User, app: string, need: Permission): void {
  if (!isName(app)) throw cliError('MESH_ERR_CLI_USAGE', `"${app}" is not a valid app name.`);
  assertAllowed(user, app, need);
}

function findCommand(words: readonly string[], { commands }: Cli) {
  for (const length of [2, 1]) {
    const word = words.slice(0, length).join(' ');
    const name = Object.hasOwn(ALIASES, word) ? ALIASES[word] : word;
    const spec = commands.find((one) => one.name === name);
    if (spec !== undefined) return { spec, given: words.slice(length) };
  }
  const [first = ''] = words;
  const suggestion = nearest(first, [...ALLOWED.keys()]);
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `Unknown command "${first}".${suggestion === undefined ? '' : ` Did you mean ${suggestion}?`}`,
  );
}

function parseOptions(args: readonly string[], known: readonly OptionSpec[]) {
  const options: Record<string, ParseArgsOptionDescriptor> = {
    help: { type: 'boolean', short: 'h' },
  };
  for (const { flags } of known) {
    const short = /^-(\w)/.exec(flags)?.[1];
    const type = /[<[]/.test(flags) ? 'string' : 'boolean';
    options[flagOf(flags)] = { type, multiple: true, ...(short !== undefined && { short }) };
  }
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true, tokens: true });
  } catch (error) {
    // Keep only the first sentence. The rest is advice about positional arguments that begin with a
    // hyphen.
    const [message = ''] = (error as Error).message.split('. ');
    throw cliError('MESH_ERR_CLI_USAGE', `${message.replace(/\.$/, '')}.`);
  }
}

/** Characters that no shell treats specially outside quotes. */
const PLAIN = /[A-Za-z0-9_@%+=:,./\u0080-\uFFFF-]+/y;
const QUOTED = /'([^']*)'/y;
const ESCAPED = /\\'/y;
const SPACE = /[ \t]+/y;

/**
 * Splits a command line as written by `mesh --host` or typed for ssh(1) (XCU §2.2). Returns
 * undefined if a shell would do more than split it, such as expand, redirect or run another
 * command.
 */
export function splitShellWords(line: string): readonly string[] | undefined {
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
