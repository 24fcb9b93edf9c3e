/** Detects how to start a JavaScript or TypeScript program with Node, Bun or Deno. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import {
  FOLDER_PLACEHOLDER as DIR,
  PORT_PLACEHOLDER as PORT,
} from '../../../machines/workload/placeholders.ts';
import { nodeEnv, startedBy, withScriptsOf } from '../start-line.ts';
import { packageIn, scriptOf, type Package } from '../workspace.ts';
import {
  cannotStart,
  has,
  inFolder,
  kindOf,
  matches,
  notBuilt,
  only,
  readJson,
  textIn,
  type Found,
} from './found.ts';
import { checkInstalled, checkTools, nodeBuildOf, nodeToolOf } from './packages.ts';
import { builtSite, siteBuildOf } from './site.ts';

/** Matches development servers, which compile sources as they serve them. */
const DEVELOPMENT = new RegExp(
  String.raw`(?:^|&& *)(?:(?:npx|cross-env|\w+=\S*) +)*(?:${[
    String.raw`(?:astro|next|nux[it]|vitepress|vuepress|rsbuild|react-router|vinxi) dev\b`,
    String.raw`(?:react-scripts|react-app-rewired|craco|docusaurus|nest) start\b`,
    String.raw`(?:ng|vue-cli-service|webpack|rspack|ember|hugo) serve`,
    String.raw`(?:@11ty/)?eleventy\b[^&;|]*--serve`,
    String.raw`(?:vite|next)(?= +(?:dev|serve|-)|$)`,
    String.raw`parcel(?: +(?!build)|$)`,
    'webpack-dev-server',
    'gatsby develop',
  ].join('|')})[^&;|]*$`,
);

/**
 * Servers built by frameworks: the entry file, a marker file that identifies the framework, and the
 * variables it needs.
 */
const SERVERS: readonly (readonly [string, string, Readonly<Record<string, string>>?])[] = [
  // SvelteKit rejects form posts if it misjudges its own URL scheme.
  ['build/index.js', 'build/handler.js', { PROTOCOL_HEADER: 'x-forwarded-proto' }],
  // Nitro, as in Nuxt, SolidStart and TanStack Start.
  ['.output/server/index.mjs', '.output/nitro.json'],
  // Astro.
  ['dist/server/entry.mjs', 'dist/client'],
  ['dist/*/server/server.mjs', 'angular.json'],
  ['dist/{,src/}main.js', 'nest-cli.json'],
];

const SCRIPTS = ['server', 'index', 'main', 'app'];
const ANY_SCRIPT = `{${SCRIPTS.join(',')}}`;

const isFile = (folder: string, name: unknown): name is string =>
  typeof name === 'string' && has(folder, name) && statSync(join(folder, name)).isFile();

/** Many projects install with Bun but run their build output with Node. */
const isOfBun = (folder: string, file: string): boolean =>
  (file.endsWith('.ts') && nodeToolOf(folder) === 'bun') ||
  (!/^(?:dist|build|\.output)\//.test(file) &&
    /(?:^|\n)[^/\n]*\bBun\.serve\(/.test(textIn(folder, file)));

function byFile(folder: string, file: string, more: Readonly<Record<string, string>> = {}): Found {
  // Nitro bundles its dependencies into its output.
  if (!file.startsWith('.output/')) checkInstalled(folder, 'node');
  const command = isOfBun(folder, file) ? 'bun' : 'node';
  const env = { ...nodeEnv(folder), ...more };
  return { from: `${command} ${file}`, runtime: { command, args: [`${DIR}/${file}`], env } };
}

function byLine(folder: string, line: string): Found {
  checkInstalled(folder, 'node');
  checkTools(folder, line, DEVELOPMENT.test(line));
  return startedBy(folder, 'package.json', line);
}

function builtServer(folder: string): Found | undefined {
  for (const [pattern, companion, env] of SERVERS) {
    const [file] = has(folder, companion) ? matches(folder, pattern) : [];
    if (file !== undefined) return byFile(folder, file, { HOST: '127.0.0.1', ...env });
  }
  if (!has(folder, '.next/BUILD_ID')) return undefined;
  return isExported(folder) ? builtSite(folder) : byLine(folder, 'next start');
}

/** Next.js with `output: 'export'`, which `next start` refuses. */
const isExported = (folder: string): boolean =>
  /"output": *"export"/.test(textIn(folder, '.next/required-server-files.json'));

export function fromPackage(folder: string): Found | undefined {
  if (!has(folder, 'package.json')) return undefined;
  const packageJson: Package = readJson(join(folder, 'package.json'));
  const start = scriptOf(packageJson, 'start');
  if (start === undefined) {
    const main = mainOf(folder, packageJson);
    const found = main === undefined ? builtServer(folder) : byFile(folder, main);
    return found && main !== undefined ? { ...found, from: `package.json: ${found.from}` } : found;
  }
  // Include prestart, as `npm start` does.
  const line = [scriptOf(packageJson, 'prestart'), start].filter(Boolean).join(' && ');
  const plain = withScriptsOf(packageJson, line, /npm|yarn|pnpm|bun/);
  if (DEVELOPMENT.test(plain)) return insteadOfDevServer(folder, line);
  const exported = plain.startsWith('next start') && isExported(folder) && builtSite(folder);
  if (exported) return exported;
  checkBuilt(folder, plain, buildOf(folder, packageJson));
  return byLine(folder, line.replace(PROCESS_MANAGER, 'node '));
}

/**
 * Matches process managers. They would hide a crash by staying alive, or daemonize the script and
 * exit.
 */
const PROCESS_MANAGER =
  /^(?:nodemon|supervisor|forever(?: start)?|pm2 start) (?=\S+$)(?!.*\.(?:ts|json|ya?ml|config\.c?js)$)/;

/** True if a script appears to start a server. */
const listens = (folder: string, file: string): boolean =>
  /\b(?:listen|serve)\(|createServer\(/.test(textIn(folder, file));

/**
 * Files that indicate a program in another language. A script next to them is for browsers or the
 * build, unless it starts a server.
 */
const OTHER_LANGUAGE_FILES = '{index.{html,htm,php},manage.py,app.py,main.py,go.mod,config.ru}';

const OF_NODE = /\brequire\(|^import\b.*["'][\w@]|process\.env\b/m;

/** True if the file exports something and starts nothing. */
function isLibrary(folder: string, file: string): boolean {
  const text = textIn(folder, file);
  return (
    /^export\b|\bexports\b/m.test(text) &&
    !/^\S.*\blisten\(|^(?:await )?\w+\(\)|require\.main|module\.parent|import\.meta\.main/m.test(
      text,
    )
  );
}

const isForOthers = (folder: string, file: string): boolean =>
  matches(folder, OTHER_LANGUAGE_FILES).length > 0 &&
  !listens(folder, file) &&
  (isLibrary(folder, file) || !OF_NODE.test(textIn(folder, file)));

/** Finds the entry file of a package without a `start` script. */
function mainOf(folder: string, packageJson: Package): string | undefined {
  // Resolve `main` as Node does. `npm init` sets it to index.js whether or not that is the program.
  const named = typeof packageJson.main === 'string' ? packageJson.main : 'server.js';
  const main = [named, `${named}.js`, `${named}/index.js`, 'server.js', 'index.js']
    .filter((name) => isFile(folder, name))
    .find((name) => name === 'server.js' || !isForOthers(folder, name));
  const bins =
    typeof packageJson.bin === 'string' ? { '': packageJson.bin } : (packageJson.bin ?? {});
  const bin =
    only(Object.values(bins)) ??
    bins[String(packageJson.name).replace(/^@.*\//, '')] ??
    only(Object.entries(bins).filter(([name]) => name.includes('serve')))?.[1];
  if (!isFile(folder, bin) || /^#!.*sh\b/.test(textIn(folder, bin))) return main;
  if (main === undefined) {
    const other = builtServer(folder) ?? fromScript(folder) ?? builtSite(folder);
    return (other && packageJson.exports === undefined) || scriptOf(packageJson, 'start:prod')
      ? undefined
      : bin;
  }
  return isLibrary(folder, main) || packageJson.exports !== undefined ? bin : main;
}

/**
 * Runs the build output instead of the development server that `line` starts. Throws
 * MESH_ERR_SPORE_UNREADABLE if there is none.
 */
function insteadOfDevServer(folder: string, line: string): Found | undefined {
  // In these projects, the development server only serves assets for another program.
  if (has(folder, 'manage.py', 'app.py', 'artisan', 'index.php')) return undefined;
  const built = builtServer(folder) ?? builtSite(folder);
  if (built !== undefined)
    return {
      ...built,
      notes: [
        `The start script runs a development server (${line}), so the build output is run instead.`,
      ],
    };
  checkInstalled(folder, 'node');
  checkTools(folder, line, true);
  const build = siteBuildOf(folder) ?? nodeBuildOf(folder);
  throw cannotStart(folder, `its start script runs a development server (${line})`, {
    hint: `Build the app: ${inFolder(folder, build)}. To run the development server anyway, add to ${join(folder, 'Procfile')}:\n  web: NODE_ENV=development ${line}`,
    install: build,
    isBuild: true,
  });
}

/** Captures the file or folder that a single-command line starts. */
const STARTED =
  /^(?:\w+=\S* +)*(?:(?:node|[\w-]+-serve) +|(?=\.\/))(?:\.\/)?([\w.][\w./-]*)[^;&|]*$/;

/** Throws MESH_ERR_SPORE_UNREADABLE if `line` needs build output that does not exist yet. */
function checkBuilt(folder: string, line: string, build: string | undefined): void {
  const made = /^next start\b(?: +-[^;&|]*)?$/.test(line) ? '.next' : STARTED.exec(line)?.[1];
  if (build === undefined || made === undefined || has(folder, made, `${made}.js`)) return;
  // Next.js can be configured to use a different output folder.
  if (made === '.next' && matches(folder, '{*,.*}/BUILD_ID').length > 0) return;
  throw notBuilt(folder, made, build);
}

const buildOf = (folder: string, packageJson: Package): string | undefined =>
  scriptOf(packageJson, 'build') && nodeBuildOf(folder);

/** Next to an index.html, scripts other than `server.js` are assumed to be for browsers. */
export function fromScript(folder: string): Found | undefined {
  const names = readdirSync(folder).filter((name) =>
    /^(?!gulpfile|gruntfile)\w[^.]*\.[cm]?js$/i.test(name),
  );
  const named = (script: string): string | undefined =>
    names.find((name) => name.startsWith(`${script}.`));
  const isSite = has(folder, 'index.html', 'index.htm', 'index.php');
  // Next to a built site, a script with any other name is a build script, unless it starts a
  // server.
  const lone = (): string | undefined =>
    names.length === 1 && !builtSite(folder)
      ? names[0]
      : only(names.filter((name) => listens(folder, name)));
  const main = isSite ? named('server') : (SCRIPTS.map(named).find(Boolean) ?? lone());
  if (main === undefined || (main !== named('server') && isForOthers(folder, main)))
    return undefined;
  return { ...byFile(folder, main), ...kindOf(main) };
}

/** Matches a file-watching command, and captures the program and file to run without watching. */
const WATCHING = /^(?:nodemon|(node|tsx|bun)(?: run)?(?: (?:--watch|--hot|watch))?) +([\w./-]+)$/;

/**
 * The fallback for a package with no conventional start command. Throws MESH_ERR_SPORE_UNREADABLE
 * if it is not built.
 */
export function fromSources(folder: string): Found | undefined {
  const packageJson = packageIn(folder);
  const production =
    scriptOf(packageJson, 'start:prod') ?? scriptOf(packageJson, 'start:production');
  if (production !== undefined) {
    checkBuilt(folder, production, buildOf(folder, packageJson));
    return byLine(folder, production);
  }
  const [built] = has(folder, 'package.json')
    ? matches(folder, `{dist,build}/${ANY_SCRIPT}.{js,mjs,cjs}`)
    : [];
  if (built !== undefined && packageJson.exports === undefined) return byFile(folder, built);
  const [, program = 'node', watched] = WATCHING.exec(scriptOf(packageJson, 'dev') ?? '') ?? [];
  if (isFile(folder, watched)) return byLine(folder, `${program} ${watched}`);
  if (has(folder, '.svelte-kit/output'))
    throw cannotStart(folder, 'it was built with a SvelteKit adapter other than Node', {
      hint: `Build it for Node: ${inFolder(folder, `npx sv add sveltekit-adapter=adapter:node && ${nodeBuildOf(folder)}`)}`,
    });
  if (scriptOf(packageJson, 'build') !== undefined) return undefined;
  const below = has(folder, 'package.json') ? [`src/${ANY_SCRIPT}.{js,mjs,ts}`] : [];
  const main = [packageJson.module, ...matches(folder, `${ANY_SCRIPT}.ts`, ...below)].find((name) =>
    isFile(folder, name),
  );
  if (main === undefined) return undefined;
  const isOfDeno = /\bDeno\.|from ["'](?:jsr|npm|https):/.test(textIn(folder, main));
  return isOfDeno || has(folder, ...DENO_FILES) ? byDeno(folder, main) : byFile(folder, main);
}

const DENO_FILES = ['deno.json', 'deno.jsonc'];

type DenoTask = string | { readonly command?: unknown; readonly dependencies?: unknown } | null;

export function fromDeno(folder: string): Found | undefined {
  const name = DENO_FILES.find((one) => has(folder, one));
  if (name === undefined) return undefined;
  const { tasks } = readJson(join(folder, name)) as { readonly tasks?: Record<string, DenoTask> };
  const task = tasks?.['start'];
  if (task === undefined || task === null) return undefined;
  const { command, dependencies } = typeof task === 'string' ? { command: task } : task;
  const line =
    typeof command === 'string' && dependencies === undefined ? command : 'deno task start';
  checkBuilt(folder, line, tasks?.['build'] ? 'deno task build' : undefined);
  return startedBy(folder, name, line);
}

function byDeno(folder: string, main: string): Found {
  const text = textIn(folder, main);
  const isHandler = /^export default\b/m.test(text) && !/\b(?:serve|listen)\(/.test(text);
  const how = isHandler ? ['serve', '--host', '127.0.0.1', '--port', PORT] : ['run'];
  const runtime = { command: 'deno', args: [...how, '-A', `${DIR}/${main}`], env: nodeEnv(folder) };
  return { from: `deno ${how[0]} -A ${main}`, runtime };
}
