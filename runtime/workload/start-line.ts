/**
 * Converts a command from a Procfile or package.json to a program, arguments and environment
 * variables.
 */
import { existsSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import {
  FOLDER_PLACEHOLDER as DIR,
  PORT_PLACEHOLDER as PORT,
  SITE_PLACEHOLDER,
} from '../../machines/workload/placeholders.ts';
import { phpHidingArgs } from './php-router.ts';
import { PATH_DEFAULT } from './process/program.ts';
import { has, matches, textIn, type Found, type Runtime } from './start/found.ts';
import { loopbackOptions, onLoopback } from './start/loopback.ts';
import { GEMS, languagesOf, plugAndPlayOf, sitePackagesOf } from './start/packages.ts';
import { isBinary, runnable, type Note } from './start/script.ts';
import { packageIn, scriptOf, type Package } from './workspace.ts';

/** Matches a command with no shell syntax. */
const PLAIN = /^[\w@%+=:,./-]+(?: +[\w@%+=:,./-]+)*$/;

const LOOPBACK = '127.0.0.1';

/** The variables that make a framework listen on loopback at PORT, matched by its start command. */
const PORT_VARIABLES: readonly (readonly [RegExp, Readonly<Record<string, string>>])[] = [
  [
    /\bjava\b/,
    // Spring Boot, Quarkus, Micronaut.
    { SERVER_PORT: PORT, QUARKUS_HTTP_PORT: PORT, MICRONAUT_SERVER_PORT: PORT },
  ],
  // The standalone server of Next.js.
  [/\.next\/standalone\//, { HOSTNAME: LOOPBACK }],
  // Nuxt, Astro, Remix and React Router.
  [
    /\bnux[it] (?:start|preview)\b|\.output\/server\/index|dist\/server\/entry\.mjs|\b(?:remix|react-router)-serve\b/,
    { HOST: LOOPBACK },
  ],
  [
    /\b(?:python[\d.]*|flask|uvicorn|gradio)\b/,
    { FLASK_RUN_PORT: PORT, UVICORN_PORT: PORT, GRADIO_SERVER_PORT: PORT },
  ],
  [/\bdotnet\b/, { ASPNETCORE_URLS: `http://127.0.0.1:${PORT}` }],
];

const JAVA_CONFIGS = ['.', 'config', 'src/main/resources'].flatMap((folder) =>
  ['properties', 'yml', 'yaml'].map((type) => `${folder}/application.${type}`),
);
/** In YAML, the key is alone on its line, below `server:` or `http:`. */
const JAVA_ADDRESS =
  /^[ \t]*(?:server\.address|quarkus\.http\.host|micronaut\.server\.host)\b|^([ \t]*)(?:server|http):.*(?:\r?\n\1[ \t].*){0,50}?\r?\n\1[ \t]{1,4}(?:address|host):/m;

/** These variables would override an address in the app's own configuration. */
const javaAddress = (folder: string): Readonly<Record<string, string>> =>
  JAVA_CONFIGS.some((file) => JAVA_ADDRESS.test(textIn(folder, file)))
    ? {}
    : { SERVER_ADDRESS: LOOPBACK, QUARKUS_HTTP_HOST: LOOPBACK, MICRONAUT_SERVER_HOST: LOOPBACK };

export function withPortVariables(folder: string, runtime: Runtime): Runtime {
  const line = [runtime.command, ...(runtime.args ?? [])].join(' ');
  const found = PORT_VARIABLES.filter(([program]) => program.test(line)).map(([, env]) => env);
  if (/\bjava\b/.test(line)) found.push(javaAddress(folder));
  if (found.length === 0) return runtime;
  const env = Object.fromEntries(found.flatMap((variables) => Object.entries(variables)));
  return { ...runtime, env: { ...env, ...runtime.env } };
}

export const pythonEnv = (packages: string | undefined): Record<string, string> => ({
  PYTHONUNBUFFERED: '1',
  PYTHONDONTWRITEBYTECODE: '1',
  ...(packages === undefined ? {} : { PYTHONPATH: `${DIR}/${packages}` }),
});

/**
 * Picks the Python that matches the virtual environment, because native packages are built for one
 * minor version.
 */
export const pythonFor = (packages: string | undefined): string =>
  /\/lib\/(python3[^/]*)\//.exec(packages ?? '')?.[1] ?? 'python3';

export function nodeEnv(folder: string): Record<string, string> {
  const { NODE_OPTIONS } = plugAndPlayOf(folder) ?? {};
  return { NODE_ENV: 'production', ...(NODE_OPTIONS !== undefined && { NODE_OPTIONS }) };
}

/**
 * Without these, Rails before 7.1 logs to a file, does not serve public/, and needs a pid folder
 * that is rarely in Git.
 */
const RAILS_ENV = { RAILS_LOG_TO_STDOUT: '1', RAILS_SERVE_STATIC_FILES: '1', PIDFILE: 'puma.pid' };

export const rubyEnv = (folder: string): Record<string, string> => ({
  RACK_ENV: 'production',
  BUNDLE_PATH: `${DIR}/${GEMS}`,
  BUNDLE_FROZEN: 'true',
  ...(has(folder, 'bin/rails') && RAILS_ENV),
});

const isOfNode = (folder: string, command: string): boolean =>
  languagesOf(command).includes('node') || has(folder, 'package.json', 'deno.json', 'deno.jsonc');

const PATH_WITH_PACKAGES = `${DIR}/node_modules/.bin:${PATH_DEFAULT}`;

/** The variables that the languages of a folder and its command need. */
function languageEnv(folder: string, command: string): Record<string, string> {
  const packages = sitePackagesOf(folder);
  return {
    ...(isOfNode(folder, command) && { ...nodeEnv(folder), ...packageEnv(packageIn(folder)) }),
    ...(packages !== undefined && pythonEnv(packages)),
    ...(languagesOf(command).includes('ruby') && has(folder, GEMS) && rubyEnv(folder)),
    ...(has(folder, 'node_modules/.bin') && { PATH: PATH_WITH_PACKAGES }),
  };
}

/** Gives a program the same variables, however its start command was found. Its own take precedence. */
export function withLanguageEnv(folder: string, runtime: Runtime): Runtime {
  const { command = '', args = [] } = runtime;
  if (args.includes(SITE_PLACEHOLDER)) return runtime;
  const env = { ...languageEnv(folder, [command, ...args].join(' ')), ...runtime.env };
  return Object.keys(env).length === 0 ? runtime : { ...runtime, env };
}

/**
 * Stores PHP sessions in TMPDIR. The system's session folder is read-only for apps, so logins would
 * not persist.
 */
export const PHP_SESSIONS = ['-d', 'session.save_path='];

/** Matches what precedes the program in a shell command: `exec`, `env` and variable assignments. */
export const BEFORE_PROGRAM = /^\s*(?:exec +)?(?:env +)?(?:\w+=(?:"[^"]*"|'[^']*'|[^\s"'])* +)*/;

/** Builds the start description for a command line found in `file`. */
export function startedBy(folder: string, file: string, line: string): Found {
  const notes: string[] = [];
  const runtime = runtimeOf(folder, line, (text) => notes.push(text));
  const patterns = line.split(/\s+/).filter((word) => /^\w[\w./-]*\*[\w.*-]*$/.test(word));
  return { from: `${file}: ${line}`, runtime, notes, needed: matches(folder, ...patterns) };
}

/**
 * Uses a shell only if the command needs one. Executables of installed packages are found by name.
 */
export function runtimeOf(folder: string, written: string, note: Note = () => undefined): Runtime {
  const command = withPlainSpaces(written);
  const packages = sitePackagesOf(folder);
  const packageJson = packageIn(folder);
  // Inline yarn and pnpm scripts: servers rarely have these tools, and Corepack would download them
  // on each start.
  const inlined = withScriptsOf(packageJson, command, /yarn|pnpm/);
  const env = { ...languageEnv(folder, command), PATH: PATH_WITH_PACKAGES };
  const programs = isOfNode(folder, command) ? plugAndPlayOf(folder)?.programs() : undefined;
  const wanted = withoutLocalSetup(inlined, packages);
  const line = wanted.replaceAll(/[^;&|\s][^;&|]*/g, (one) => {
    const [before = ''] = BEFORE_PROGRAM.exec(one) ?? [];
    const bound = boundToLoopback(folder, packageJson, one.slice(before.length), before);
    const own = withOwnProgram(folder, withOwnBin(folder, packageJson, bound), note);
    const served = own.replace(
      /^php(?= +-S )(?!.*session\.save_path)/,
      ['php', ...PHP_SESSIONS].join(' '),
    );
    return before + withArchived(withPython(folder, served, packages), programs);
  });

  const lastCommand = line.split(/&&|;/).at(-1) ?? '';
  const added = phpHidingArgs(lastCommand.replace(BEFORE_PROGRAM, ''));
  const isList = /[;&|\n]/.test(wanted);
  const single = line.replace(/^exec +/, '');
  const [program = '', ...args] = single.split(/ +/);
  if (PLAIN.test(single) && !program.includes('/') && !program.includes('='))
    return { command: program, args: [...args, ...added], env };

  const script = isList ? line : execOf(single);
  const shellArgs = added.length > 0 ? [`${script} "$@"`, 'sh', ...added] : [script];
  return { command: 'sh', args: ['-c', ...shellArgs], env };
}

/** Also handles a server behind `npm start`, which passes extra options on to its script. */
function boundToLoopback(
  folder: string,
  packageJson: Package,
  command: string,
  before: string,
): string {
  const [, name] = /^npm (?:run )?([\w:-]+) *$/.exec(command) ?? [];
  const last = scriptOf(packageJson, name ?? '')
    ?.split(/&&|;/)
    .at(-1)
    ?.trim();
  const options =
    last === undefined || /[|<>#]/.test(last) ? undefined : loopbackOptions(folder, last, before);
  if (options === undefined) return onLoopback(folder, command, before);
  return command.replace(/^npm (?:run )?\S+/, (call) => `${call} -- ${options}`);
}

/**
 * Replaces no-break spaces, which come from pasting web pages. They are kept inside quotes, where
 * they may be intended.
 */
const withPlainSpaces = (line: string): string =>
  line.replaceAll(/"[^"]*"|'[^']*'|[\u00A0\u202F]/g, (found) => (found.length === 1 ? ' ' : found));

/** Limits recursion for scripts that call each other. */
const SCRIPT_DEPTH_MAX = 5;
/** Limits the calls that are replaced, because their number can multiply at each level. */
const SCRIPT_CALLS_MAX = 200;

/** Replaces calls such as `yarn start`, made with one of `tools`, by the script's own command. */
export function withScriptsOf(
  packageJson: Package,
  line: string,
  tools: RegExp,
  depth = 0,
  calls = { count: 0 },
): string {
  if (depth === SCRIPT_DEPTH_MAX) return line;
  const call = new RegExp(`(?<=^|&& )(?:${tools.source}) (?:run )?([\\w:-]+)(?=$| &&)`, 'g');
  return line.replaceAll(call, (whole, name: string) => {
    if (scriptOf(packageJson, name) === undefined || ++calls.count > SCRIPT_CALLS_MAX) return whole;
    const lines = [`pre${name}`, name].flatMap((one) => scriptOf(packageJson, one) ?? []);
    return withScriptsOf(packageJson, lines.join(' && '), tools, depth + 1, calls);
  });
}

/** The variables that the package manager would have set for a script. */
const packageEnv = ({ name, version }: Package): Record<string, string> => ({
  ...(typeof name === 'string' && { npm_package_name: name }),
  ...(typeof version === 'string' && { npm_package_version: version }),
});

/** Resolves a package's own `bin` name, which is not linked into its own node_modules. */
function withOwnBin(folder: string, { name, bin }: Package, command: string): string {
  const bins = typeof bin === 'string' ? { [basename(String(name))]: bin } : { ...bin };
  return command.replace(/^[\w.-]+(?= |$)/, (program) => {
    const file: unknown = Object.hasOwn(bins, program) && bins[program];
    const isOwn =
      typeof file === 'string' && has(folder, file) && !has(folder, `node_modules/.bin/${program}`);
    return isOwn ? shellWord(`./${join(file)}`) : program;
  });
}

/** Makes a script in the folder runnable, or refers to a program built there by its path. */
function withOwnProgram(folder: string, command: string, note: Note): string {
  const [start = '', program = '', next] = /^(\S*)(?: +([\w./-]+)(?= |$))?/.exec(command) ?? [];
  const built = [`bin/${program}`, `./${program}`].find((path) => isBinary(join(folder, path)));
  if (built !== undefined && !program.includes('/')) return built + command.slice(program.length);
  const words = next === undefined ? [program] : [program, next];
  const found = runnable(folder, words, note);
  return found === words ? command : found.map(shellWord).join(' ') + command.slice(start.length);
}

/** Runs the package file named by the first argument from inside a Yarn archive. */
const FROM_ARCHIVE =
  'process.argv[1] = require("pnpapi").resolveToUnqualified(process.argv[1], process.cwd() + "/"), module.constructor.runMain()';

function withArchived(command: string, programs: ReadonlyMap<string, string> | undefined): string {
  return command.replace(/^\S+/, (program) => {
    const file = programs?.get(program);
    return file === undefined ? program : `node -e ${shellWord(FROM_ARCHIVE)} ${shellWord(file)}`;
  });
}

/**
 * Runs virtual environment scripts through Python, because their shebang points to the original
 * location.
 */
function withPython(folder: string, command: string, packages: string | undefined): string {
  const [program = ''] = command.split(' ');
  if (/^(?:(?:\.\/)?\.?venv\/bin\/)?python[\d.]*$/.test(program))
    return pythonFor(packages) + command.slice(program.length);
  const script = ['.venv/bin/', 'venv/bin/']
    .map((bin) => join(bin, basename(program)))
    .find((path) => isPythonScript(join(folder, path)));
  const isInVenv = !program.includes('/') || program.endsWith(script ?? '/');
  return script !== undefined && isInVenv
    ? `${pythonFor(packages)} ${script}${command.slice(program.length)}`
    : command;
}

const isPythonScript = (path: string): boolean =>
  existsSync(path) && /^#!.*(?:python|\/sh\n)/.test(readFileSync(path, 'latin1').slice(0, 1_000));

/** `exec` does not accept variable assignments before the program. */
const execOf = (command: string): string =>
  /^\w+=/.test(command) ? `exec env ${command}` : `exec ${command}`;

/**
 * Matches virtual environment activation. It refers to the original location, and the mesh sets up
 * the environment itself.
 */
const ACTIVATION =
  /^(?:source|\.) +\S*venv\/bin\/activate *(?:&&|;) *|(?<=^|&& )(?:poetry|pipenv|pdm|uv) run +(?!-|\S+\.py\b)/g;

/**
 * Removes activation and `--env-file .env`. That file is never packed, and the mesh supplies the
 * variables.
 */
const withoutLocalSetup = (command: string, packages: string | undefined): string =>
  (packages === undefined ? command : command.replaceAll(ACTIVATION, '')).replaceAll(
    / --env-file(?:=| +)(?:\.\/)?\.env(?:\.local)?(?= |$)/g,
    '',
  );
