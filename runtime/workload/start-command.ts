/** Detects how to start the program in a folder. */
import { statSync } from 'node:fs';
import { basename, dirname, extname, join } from 'node:path';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import type { SporeManifestSource } from '../../machines/workload/manifest.schema.ts';
import {
  FOLDER_PLACEHOLDER as DIR,
  PORT_PLACEHOLDER as PORT,
} from '../../machines/workload/placeholders.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import {
  FOLDER_MANIFEST,
  NO_VERSION,
  checked,
  patched,
  readManifest,
  versionOf,
} from './folder-manifest.ts';
import { PHP_ROUTER_SETTING, phpUploadLimits } from './php-router.ts';
import { procfileIn, readProcfile } from './procfile.ts';
import {
  BEFORE_PROGRAM,
  PHP_SESSIONS,
  pythonEnv,
  rubyEnv,
  runtimeOf,
  startedBy,
  withLanguageEnv,
  withPortVariables,
} from './start-line.ts';
import {
  cannotStart,
  has,
  inFolder,
  matches,
  notBuilt,
  only,
  textIn,
  type Found,
  type FoundStart,
  type Runtime,
} from './start/found.ts';
import { fromDeno, fromPackage, fromScript, fromSources } from './start/node.ts';
import {
  checkInstalled,
  languagesOf,
  missingIn,
  missingNote,
  plugAndPlayOf,
} from './start/packages.ts';
import { fromPython } from './start/python.ts';
import { isBinary, isExecutable, isScript, runnable } from './start/script.ts';
import { builtSite, fromSite, siteBuildOf } from './start/site.ts';
import { packageIn, scriptOf, workspacesOf } from './workspace.ts';

export type { FoundStart };

/**
 * Detects a folder's start command. Looks, in order, for `mesh.json`, `Procfile`, `config.ru`,
 * `package.json`, a Node or Python script, `index.php`, a jar, a single executable and static
 * files. Anything that `mesh.json` omits is still detected. `process` selects a Procfile line.
 * Throws MESH_ERR_SPORE_UNREADABLE, listing what was searched for, if there is nothing to start.
 */
export function findStart(folder: string, app: string, process?: string): FoundStart {
  const own = process === undefined ? readManifest(folder) : undefined;
  const identity = { name: app, version: versionOf(folder) };
  if (own?.runtime?.command !== undefined) {
    const manifest = checked(folder, { ...identity, ...own });
    const { runtime, notes } = withScript(folder, ownRuntime(folder, own.runtime, own.port));
    const procfile = procfileIn(folder);
    if (procfile !== undefined)
      notes.push(
        `No process of ${procfile} runs, because ${FOLDER_MANIFEST} sets runtime.command.`,
      );
    const more = listed({ notes, needed: archivesOf(folder, runtime) });
    return { from: FOLDER_MANIFEST, manifest: { ...manifest, runtime }, ...more };
  }
  const { from, runtime, only, notes = [], needed = [], ...rest } = foundIn(folder, app, process);
  const manifest = {
    ...manifestOf(folder, app, withLanguageEnv(folder, runtime)),
    ...identity,
    ...rest,
  };
  const unrun =
    own === undefined && !from.startsWith('Procfile') ? migrationsOf(folder, runtime) : [];
  const more = listed({
    notes: [...notes, ...unrun],
    needed: [...needed, ...archivesOf(folder, runtime)],
  });
  if (own === undefined) return { from, manifest, ...(only && { only }), ...more };
  const both = checked(folder, patched(manifest, own));
  return { from: `${FOLDER_MANIFEST}, ${from}`, manifest: both, ...more };
}

/** An app with a fixed port may be meant for other computers, so its address is left alone. */
const ownRuntime = (folder: string, runtime: Runtime, port: unknown): Runtime =>
  withLanguageEnv(folder, port === undefined ? withPortVariables(folder, runtime) : runtime);

const archivesOf = (folder: string, { env }: Runtime): readonly string[] =>
  env?.['NODE_OPTIONS']?.includes('.pnp.') === true ? (plugAndPlayOf(folder)?.needed ?? []) : [];

/** Drops empty lists. */
const listed = (lists: Pick<FoundStart, 'notes' | 'needed'>): typeof lists =>
  Object.fromEntries(Object.entries(lists).filter(([, list]) => list.length > 0));

function foundIn(folder: string, app: string, process: string | undefined): Found {
  const found =
    fromProcfile(folder, process) ??
    fromRack(folder) ??
    fromPackage(folder) ??
    fromDeno(folder) ??
    fromScript(folder) ??
    fromPython(folder) ??
    fromPhp(folder) ??
    fromJar(folder) ??
    fromExecutable(folder, app) ??
    fromDotnet(folder) ??
    fromRubyScript(folder) ??
    (compilerOf(folder) === undefined ? fromSite(folder) : builtSite(folder)) ??
    fromSources(folder);
  if (found === undefined) throw nothingToStart(folder, app);
  return found;
}

/** Migration commands, and the files that indicate each. */
const MIGRATORS = [
  [['manage.py', '*/migrations/0*.py'], 'python3 manage.py migrate'],
  [['migrations/alembic.ini'], 'flask db upgrade'],
  [['{alembic,migrations}/env.py'], 'alembic upgrade head'],
  [['Rakefile', 'db/migrate'], 'bundle exec rake db:migrate'],
  [['artisan', 'database/migrations'], 'php artisan migrate --force'],
] as const;

const firstOf = (folder: string, all: readonly (readonly [readonly string[], string])[]) =>
  all.find(([files]) => files.every((pattern) => matches(folder, pattern).length > 0))?.[1];

/**
 * Warns about migrations that nothing runs. Such an app usually starts, then fails on the first
 * request that needs a table.
 */
function migrationsOf(folder: string, { command = '', args = [] }: Runtime): string[] {
  const migrate = /^(?:python|bundle|php)/.test(command) && firstOf(folder, MIGRATORS);
  if (!migrate) return [];
  const line = [command, ...args]
    .join(' ')
    .replaceAll(PORT, () => '$PORT')
    .replaceAll(DIR, '.');
  return [
    `Nothing runs the app's migrations. To run them, add this line to a Procfile: web: ${migrate} && exec ${line}`,
  ];
}

/** Build commands, and the files that indicate each. */
const COMPILERS = [
  [['go.mod', 'main.go'], 'go build'],
  [['go.mod', 'cmd/{,*/}*.go'], 'go build -o bin/ ./cmd/...'],
  [['go.mod', '*.go'], 'go build'],
  [['go.mod'], 'go build -o bin/ ./...'],
  [['{main,server}.go'], 'go build -o server *.go'],
  [['Cargo.toml'], 'cargo build --release'],
  [['pom.xml', 'mvnw'], 'sh mvnw -DskipTests package'],
  [['pom.xml'], 'mvn -DskipTests package'],
  [['build.gradle*', 'gradlew'], 'sh gradlew assemble'],
  [['build.gradle*'], 'gradle assemble'],
  [['*.{cs,fs}proj'], 'dotnet publish -c Release'],
  [['CMakeLists.txt', '{.,src}/*.{c,cc,cpp}'], 'cmake -B build && cmake --build build'],
  [['{Makefile,makefile,GNUmakefile}', '{.,src}/*.{c,cc,cpp}'], 'make'],
] as const;

/**
 * HTML files next to compilable sources belong to the program, unless it was compiled to
 * WebAssembly.
 */
function compilerOf(folder: string): string | undefined {
  const command = firstOf(folder, COMPILERS);
  return command === undefined || matches(folder, '{,*/}*.wasm').length > 0 ? undefined : command;
}

const MAKEFILES = ['Makefile', 'makefile', 'GNUmakefile'];

/** The maximum number of apps listed in a hint. */
const APPS_MAX = 8;

function nothingToStart(folder: string, app: string): CodedError {
  const naming = (paths: readonly string[]): CodedError | undefined => {
    const apps = paths.filter((path) => isApp(join(folder, path)));
    if (apps[0] === undefined) return undefined;
    const names = apps.slice(0, APPS_MAX).join(', ') + (apps.length > APPS_MAX ? ', …' : '');
    return cannotStart(folder, `the folder itself is not an app, but it contains ${names}`, {
      hint: `Run each app from its own folder: mesh run ${app} ${shellWord(join(folder, apps[0]))}`,
    });
  };
  const ofWorkspaces = naming(workspacesOf(folder));
  if (ofWorkspaces !== undefined) return ofWorkspaces;
  const built = matches(folder, '*', ...COMPILED).filter((path) => isBinary(join(folder, path)));
  if (built.length > 1)
    return cannotStart(
      folder,
      `it has several programs (${plainText(built.slice(0, APPS_MAX).join(', '))})`,
      {
        hint: `Put the one to run in ${shellWord(join(folder, 'Procfile'))}: web: ./PROGRAM ARGUMENTS`,
      },
    );
  const compiler = compilerOf(folder);
  if (compiler !== undefined) return notBuilt(folder, 'its program', compiler);
  const build = siteBuildOf(folder);
  if (build !== undefined && !has(folder, 'dist', 'build')) return notBuilt(folder, 'it', build);
  checkInstalled(folder, 'node');
  const below = naming(matches(folder, '*/').filter((name) => name !== 'node_modules'));
  if (below !== undefined) return below;
  const [page] = matches(folder, '*.{html,htm,php}');
  if (page !== undefined && !has(folder, ...MAKEFILES, 'Dockerfile'))
    return cannotStart(folder, 'it has pages but no index page', {
      hint: `Copy the start page to that name: ${inFolder(folder, `cp ${shellWord(page)} index${extname(page)}`)}`,
    });
  const example = commandOfImage(folder) ?? 'PROGRAM --port $PORT';
  const procfile = `${shellWord(join(folder, 'Procfile'))}, such as: web: ${example}`;
  return cannotStart(
    folder,
    'it has no mesh.json with a command, Procfile, package.json with a start script, config.ru, ' +
      'server.js, Python program, index.php, jar, executable or index.html',
    {
      hint: `${has(folder, ...MAKEFILES) ? 'Build it, for example with `make`, or put' : 'Put'} the start command in ${procfile}`,
    },
  );
}

/**
 * Returns the Dockerfile's start command. Its paths may refer to the image, so it is only shown as
 * an example.
 */
function commandOfImage(folder: string): string | undefined {
  const text = textIn(folder, 'Dockerfile').replaceAll(/(?:(?<!\s)\s+)?\\\n\s*/g, ' ');
  const words = ['ENTRYPOINT', 'CMD'].flatMap((name) => {
    const line = [...text.matchAll(new RegExp(`^${name} +(.*)`, 'gim'))].at(-1)?.[1] ?? '';
    if (!line.startsWith('[')) return line === '' ? [] : [line];
    return [...line.matchAll(/"([^"]*)"/g)].map(([, word = '']) => shellWord(word));
  });
  return words.length === 0 ? undefined : plainText(words.join(' '));
}

/** Whether a folder looks like an app, not like a library. */
function isApp(folder: string): boolean {
  const packageJson = packageIn(folder);
  const isLibrary = packageJson.main !== undefined || packageJson.exports !== undefined;
  return (
    scriptOf(packageJson, 'start') !== undefined ||
    (scriptOf(packageJson, 'dev') !== undefined && !isLibrary) ||
    has(folder, FOLDER_MANIFEST, 'Procfile', 'server.js', 'manage.py', 'app.py', 'main.py') ||
    has(folder, 'config.ru', 'index.php', 'go.mod', 'pom.xml', 'Cargo.toml') ||
    (has(folder, 'index.html') && basename(folder) !== 'templates')
  );
}

/**
 * Like `findStart`, for a single file. Returns undefined if the file is not recognized as a
 * program.
 */
export function findStartOfFile(path: string, app: string): FoundStart | undefined {
  const packedPath = `${DIR}/${basename(path)}`;
  const byNode = { command: 'node', args: [packedPath], env: { NODE_ENV: 'production' } };
  const runtimes: Readonly<Record<string, Runtime>> = {
    '.cjs': byNode,
    '.js': byNode,
    '.mjs': byNode,
    '.jar': { command: 'java', args: ['-jar', packedPath] },
    '.py': { command: 'python3', args: [packedPath], env: pythonEnv(undefined) },
  };
  const known = runtimes[extname(path)];
  // On a Windows file system, every file is executable.
  const isItself = known
    ? isScript(path) && isExecutable(path)
    : statSync(path).isFile() && (isScript(path) || isExecutable(path));
  const wanted = isItself ? { command: packedPath, ...(known?.env && { env: known.env }) } : known;
  if (wanted === undefined) return undefined;
  const { runtime, notes } = withScript(dirname(path), wanted);
  const from = [wanted.command, ...(wanted.args ?? [])].join(' ').replaceAll(`${DIR}/`, '');
  return { from, manifest: manifestOf(dirname(path), app, runtime), ...listed({ notes }) };
}

function withScript(folder: string, runtime: Runtime): { runtime: Runtime; notes: string[] } {
  const notes: string[] = [];
  const words = [runtime.command ?? '', ...(runtime.args ?? [])];
  const found = runnable(folder, words, (text) => notes.push(text));
  const [command = '', ...args] = found;
  return { runtime: found === words ? runtime : { ...runtime, command, args }, notes };
}

const manifestOf = (folder: string, app: string, runtime: Runtime): SporeManifestSource => ({
  name: app,
  version: NO_VERSION,
  runtime: withPortVariables(folder, runtime),
  // Any response to `/` shows that the app is serving. mesh.json can set a dedicated health path.
  health: { path: '/' },
});

function fromProcfile(folder: string, wanted: string | undefined): Found | undefined {
  const procfile = readProcfile(folder);
  if (procfile === undefined) {
    if (wanted === undefined) return undefined;
    const path = join(folder, 'Procfile');
    throw sporeError(
      'MESH_ERR_SPORE_UNREADABLE',
      `Cannot find the process ${wanted}: ${path} does not exist.`,
    );
  }
  const { path, processes, release, notes } = procfile;
  const names = [...processes.keys()];
  const name = wanted ?? (names.includes('web') ? 'web' : only(names));
  const command = processes.get(name ?? '');
  if (name === undefined || command === undefined)
    throw sporeError(
      'MESH_ERR_SPORE_UNREADABLE',
      `Reading ${path}: it has no line "${wanted ?? 'web'}: COMMAND".`,
      {
        hint:
          names.length > 0
            ? `Choose one with --process: ${names.join(', ')}.`
            : 'Add one, such as: web: PROGRAM --port $PORT',
      },
    );
  checkCompiled(folder, command);
  // This program comes from Heroku's buildpack. Its last argument is the folder to serve.
  const [isOfHeroku, root = '.'] =
    /^\S*heroku-php-\w+(?: -\w \S+)*(?: +(\S+?)\/?)?$/.exec(command) ?? [];
  const found = isOfHeroku ? byPhp(folder, root) : startedBy(folder, 'Procfile', command);
  const missing = isOfHeroku
    ? []
    : languagesOf(command).flatMap((one) => missingIn(folder, one) ?? []);
  return {
    ...found,
    notes: [...notes, ...missing.map((one) => missingNote(folder, one)), ...(found.notes ?? [])],
    ...(name !== 'web' && { type: 'worker' }),
    ...(name === 'web' && release !== undefined && { release: argumentsOf(folder, release) }),
  };
}

/** Throws MESH_ERR_SPORE_UNREADABLE if the line runs a program that has not been compiled yet. */
function checkCompiled(folder: string, line: string): void {
  const compiler = compilerOf(folder);
  if (compiler === undefined || /[;&|]/.test(line)) return;
  const [program = ''] = line.replace(BEFORE_PROGRAM, '').split(' ');
  const [, module] = /^module +(?:\S*\/)?(\S+)/m.exec(textIn(folder, 'go.mod')) ?? [];
  const made = program === 'java' ? /\s((?:target|build)\/\S*jar)\b/.exec(line)?.[1] : program;
  if (made === undefined || !(made === module || /^[\w.][\w.*-]*\/[\w./*-]+$/.test(made))) return;
  if (matches(folder, made, `bin/${made}`).length > 0) return;
  throw notBuilt(
    folder,
    made,
    compiler === 'go build' ? `go build -o ${shellWord(made)}` : compiler,
  );
}

/**
 * Returns the error for a `release:` line in the folder's Procfile that none of these `releases` runs.
 * `setting` formats the line that would run it.
 */
export function unrunRelease(
  folder: string,
  releases: readonly (readonly string[] | undefined)[],
  setting = (json: string) => `set this in ${join(folder, FOLDER_MANIFEST)}:\n  "release": ${json}`,
): CodedError | undefined {
  const { path, release } = readProcfile(folder) ?? {};
  if (release === undefined) return undefined;
  const line = JSON.stringify(argumentsOf(folder, release));
  if (releases.some((one) => JSON.stringify(one) === line)) return undefined;
  return cannotStart(folder, `the "release:" line of ${path} would not run`, {
    hint: `If the app does not need that line, delete it. To run it, ${setting(line)}`,
  });
}

function argumentsOf(folder: string, commandLine: string): string[] {
  const { command = '', args = [] } = runtimeOf(folder, commandLine);
  return [command, ...args];
}

/** Starts a Rack app as Heroku's buildpack does: https://devcenter.heroku.com/articles/rack */
function fromRack(folder: string): Found | undefined {
  if (!has(folder, 'config.ru')) return undefined;
  const gems = textIn(folder, 'Gemfile.lock');
  // Since Rack 3, rackup is a separate gem.
  const isByPuma = /^ +puma \(/m.test(gems) && !/^ +(?:rackup \(|rack \([12]\.)/m.test(gems);
  return byRuby(
    folder,
    'config.ru',
    isByPuma
      ? ['puma', '-b', `tcp://127.0.0.1:${PORT}`, 'config.ru']
      : ['rackup', 'config.ru', '-o', '127.0.0.1', '-p', PORT],
  );
}

function fromRubyScript(folder: string): Found | undefined {
  const withText = (pattern: RegExp): string | undefined =>
    only(matches(folder, '*.rb').filter((name) => pattern.test(textIn(folder, name))));
  const ofSinatra = withText(/^require ["']sinatra["']/m);
  if (ofSinatra !== undefined)
    return byRuby(folder, ofSinatra, ['ruby', ofSinatra, '-o', '127.0.0.1', '-p', PORT]);
  const main = withText(/\brun!|\b(?:HTTP|TCP)Server\.new\b/);
  return main === undefined ? undefined : byRuby(folder, main, ['ruby', main]);
}

function byRuby(folder: string, file: string, words: readonly string[]): Found {
  checkInstalled(folder, 'ruby');
  const line = has(folder, 'Gemfile') ? ['bundle', 'exec', ...words] : words;
  const [command = '', ...args] = line;
  return { from: `${file}: ${line.join(' ')}`, runtime: { command, args, env: rubyEnv(folder) } };
}

function fromPhp(folder: string): Found | undefined {
  const root = ['public', '.', 'web', 'www', 'public_html'].find((name) =>
    has(folder, `${name}/index.php`),
  );
  return root === undefined ? undefined : byPhp(folder, root);
}

/** Uses PHP's built-in server, which routes paths that are not files to `index.php`. */
function byPhp(folder: string, root: string): Found {
  const notes = checkInstalled(folder, 'php');
  const served = root === '.' ? DIR : `${DIR}/${root}`;
  const settings = [...PHP_SESSIONS, ...phpUploadLimits(textIn(folder, `${root}/.user.ini`))];
  const args = ['-S', `127.0.0.1:${PORT}`, '-t', served, ...settings, '-d', PHP_ROUTER_SETTING];
  // With PHP's default of one process, a slow page stalls every visitor.
  const env = { PHP_CLI_SERVER_WORKERS: '4' };
  return {
    from: `${join(root, 'index.php')}: php -S`,
    runtime: { command: 'php', args, env },
    notes,
  };
}

/** Jar locations: the folder itself, and the output folders of Quarkus, Maven and Gradle. */
const JARS = ['*.jar', 'target/quarkus-app/quarkus-run.jar', 'target/*.jar', 'build/libs/*.jar'];

function fromJar(folder: string): Found | undefined {
  for (const pattern of JARS) {
    // Build tools also produce jars that are not runnable.
    const jars = matches(folder, pattern).filter(
      (path) => !/-(?:plain|sources|javadoc|tests)\.jar$|\/original-/.test(path),
    );
    const whole = jars.filter((path) => /-(?:all|fat|runner|with-dependencies)\.jar$/.test(path));
    const jar = only(whole) ?? only(jars);
    if (jar === undefined) continue;
    const runtime = { command: 'java', args: ['-jar', `${DIR}/${jar}`] };
    const needed = jar.includes('/')
      ? matches(folder, 'target/{quarkus-app,lib,libs,dependency}')
      : [];
    return { from: `${jar}: java -jar`, runtime, needed };
  }
  return undefined;
}

function fromDotnet(folder: string): Found | undefined {
  const file = only(matches(folder, '{.,publish,bin/Release/*/publish}/*.runtimeconfig.json'));
  if (file === undefined) return undefined;
  const program = file.replace(/runtimeconfig\.json$/, 'dll');
  const runtime = { command: 'dotnet', args: [`${DIR}/${program}`] };
  return { from: `dotnet ${program}`, runtime };
}

/** The output folders of Cargo, Go, CMake and Zig. */
const COMPILED = ['target/release/*', 'bin/*', 'build/*', 'zig-out/bin/*'];
/** Script names that start an app (STARTS), and names of tools that do not (TOOLS). */
const STARTS = /^(?:start|run|serve|server)(?:\.sh)?$/i;
const TOOLS = /^(?:gradlew|mvnw|configure|(?:build|deploy|install|publish|setup|test)\.sh)$/;

function fromExecutable(folder: string, app: string): Found | undefined {
  const among = (paths: readonly string[]): string | undefined =>
    paths.find((path) => basename(path).replaceAll('_', '-') === app) ??
    only(paths) ??
    only(paths.filter((path) => STARTS.test(basename(path))));
  const isSite = has(folder, 'index.html');
  const programs = matches(folder, '*').filter((name) => {
    const path = join(folder, name);
    if (!isScript(path)) return isBinary(path);
    if (STARTS.test(name)) return isExecutable(path) || !isSite;
    return isExecutable(path) && (name === app || !(isSite || TOOLS.test(name)));
  });
  const compiled = () =>
    matches(folder, ...COMPILED).filter((path) => isBinary(join(folder, path)));
  const name = among(programs) ?? among(compiled());
  if (name === undefined) return undefined;
  const from = `the executable ${name}`;
  // Programs that use dotenv usually exit without a `.env`, which is never packed. An empty file is
  // harmless.
  if (
    /dotenv/.test(textIn(folder, 'go.mod') + textIn(folder, 'Cargo.toml')) &&
    isBinary(join(folder, name))
  )
    return {
      from,
      runtime: { command: 'sh', args: ['-c', 'touch .env; exec "$0"', `${DIR}/${name}`] },
    };
  return { from, ...withScript(folder, { command: `${DIR}/${name}` }) };
}
