/**
 * Runs source files that are written for a bundler. jiti compiles them and loads their packages. They
 * are linked here, because jiti knows no assets, has one tsconfig, and copies the values of live bindings.
 */
import { Console } from 'node:console';
import { readFileSync } from 'node:fs';
import { isBuiltin, Module as NodeModule } from 'node:module';
import { dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { runInThisContext } from 'node:vm';
import { createJiti } from 'jiti';
import * as xstate from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import { resetStandIns, standIn } from '../../testing/behaviour/stand-in.ts';
import { defineConstants } from './constants.ts';
import { factoryMachines, type Path } from './factories.ts';
import { exportAll, withLinkPhase } from './link-phase.ts';
import { placeOf, replace, replaced } from './placeholders.ts';
import { folderWith, resolveImport, viteEnvironment, xstateMajor } from './project.ts';

const CODE = /\.([cm]?[jt]sx?|json|node)$/;
/** A build plugin provides these, so they need not exist as files. */
const GENERATED =
  /\?|\.(css|svg|png)$|^(virtual|astro|cloudflare):|^(\$app|\$env|~icons|next\/font)\/|^(server|client)-only$/;
/** Only a list can tell these from misspelt variables, which must stay errors. */
const BROWSER_GLOBAL =
  /\b(window|self|document|location|history|screen|matchMedia|indexedDB|customElements|chrome|(local|session)Storage|requestAnimationFrame|Audio(Context)?|Image|XMLHttpRequest|FileReader|DOMParser|Notification|getComputedStyle|Element|Worker|HTML\w*Element|(Mutation|Resize|Intersection)Observer)\b/g;

interface Module {
  exports: Record<string, unknown>;
  code?: string;
  /** Evaluates code in the module's scope. */
  evaluate?: (code: string) => unknown;
  /** Runs a module that is linked, but has not started. */
  start?: (() => Promise<void>) | undefined;
  isFinished?: boolean;
}

export interface LoadOptions {
  /** Gets the URL of each imported file. */
  readonly onFile?: ((url: string) => void) | undefined;
  /** The machines are only shown, so any import that fails can be replaced. */
  readonly isForChart?: boolean | undefined;
}

/** Those of the latest entry. `replacingFor` is its path, once it has failed to load with all its imports. */
let options: LoadOptions & { readonly replacingFor?: string } = {};

const modules = new Map<string, Module>();
/** The exports of the loaded files that jiti or Node has run, by path. */
const packages = new Map<string, unknown>();
/** By path and source. A file may run in several tries, and a project without packages has no cache on disk. */
const codes = new Map<string, string>();
const lastImporters = new Map<string, string>();
/** For an error, the import that led to it. */
const failedImports = new WeakMap<object, string>();

/** The imported files that a test or a check could not run. */
export const replacedFiles = new Set<string>();

export const failedImport = (error: unknown): string | undefined =>
  failedImports.get(Object(error));

/** What a file has exported so far. */
export const exportsSoFar = (path: string): object | undefined => modules.get(path)?.exports;

/** An asset is its own name. Anything else that only a build can provide is a stand-in. */
function placeholder(specifier: string, importer: string): unknown {
  const isText = /\.\w+(\?(raw|url|inline))?$/.test(specifier) && !specifier.includes('.module.');
  if (options.isForChart && (!isText || /\.(ya?ml|toml|json.)$/.test(specifier)))
    return replace(specifier, specifier, importer);

  const fixed = { __esModule: true, ...(isText && { default: specifier }) };
  return new Proxy(fixed, {
    get: (_, key) =>
      key in fixed || key === 'then' ? Reflect.get(fixed, key) : standIn(String(key)),
  });
}

/** Stand-ins for the browser's globals, except those that the file checks for. Packages never see them. */
function browserGlobals(source: string): Record<string, unknown> {
  const storage = { getItem: () => null, setItem() {}, removeItem() {}, clear() {} };
  const fixed = Object.fromEntries(
    ['localStorage', 'sessionStorage'].flatMap((name) => [
      [name, storage],
      [`window.${name}`, storage],
    ]),
  );
  const names = [...new Set(source.match(BROWSER_GLOBAL))].filter(
    (name) => !new RegExp(`typeof ${name} *[!=]=`).test(source),
  );
  return Object.fromEntries(names.map((name) => [name, standIn(name, fixed)]));
}

/** Top-level code may pass elements to a library that checks them, such as a router. Without React, they are plain objects. */
function jsxFor(path: string): object {
  const react = () =>
    resolveImport('react', path) ? (jitiFor(path)('react') as Record<string, unknown>) : undefined;
  const plain = (type: unknown, props: unknown) => ({ type, props });
  const create = (...args: unknown[]): unknown =>
    Reflect.apply(Object(react()?.['createElement'] ?? plain), undefined, args);
  return Object.defineProperty(create, 'Fragment', { get: () => react()?.['Fragment'] });
}

function jitiFor(path: string, isCached = true) {
  // The default cache is in a folder that other users can write to.
  const root = folderWith(path, 'node_modules');
  return createJiti(path, {
    fsCache: isCached && root !== undefined && join(root, 'node_modules/.cache/jiti'),
  });
}

export function compile(path: string, source: string, isCached = true): string {
  const code = jitiFor(path, isCached).transform({
    source: source.replace(/\bimport\.meta\b/g, '__importMeta'),
    filename: path,
    ts: /\.[cm]?tsx?$/.test(path),
    jsx: !path.endsWith('ts') && {
      throwIfNamespace: false,
      pragma: '__jsx',
      pragmaFrag: '__jsx.Fragment',
    },
    async: true,
  });
  const [, failure] = /^exports\.__JITI_ERROR__ = (.*)/s.exec(code) ?? [];
  if (failure !== undefined) {
    const { message, line, column } = JSON.parse(failure);
    throw new SyntaxError(`${message.trim()} (${path}:${line}:${column + 1})`);
  }

  // The prefix lets a chart show a guard's text without the compiler's names for imports.
  const imports = new Set(code.match(/(?<=var )_\w+(?= = (\w+\( ?)?await jitiImport)/g));
  return code.replace(/(?<=\.\.\.|[^\w$.'"`/-])_\w+(?=[.,;)[]| = )/g, (name) =>
    imports.has(name) ? `__import${name}` : name,
  );
}

/** The machines that the functions and classes of a file create. `importEntry` must have begun to load it. */
export function machinesInFunctions(path: string): ReturnType<typeof factoryMachines> {
  const code = modules.get(path)?.code ?? '';
  const calls: Path[] = [];
  // This pass only parses. It stops before jiti's own plugins change the tree.
  const pre = ({ path: program }: { path: { traverse(visitor: object): void } }): void => {
    program.traverse({ CallExpression: (call: Path) => void calls.push(call) });
    throw new Error('The file has been parsed.');
  };
  jitiFor(path, false).transform({ source: code, filename: path, babel: { plugins: [{ pre }] } });
  return factoryMachines({ code, calls, read: (name) => modules.get(path)?.evaluate?.(name) });
}

async function link(specifier: string, importer: string): Promise<unknown> {
  if (isBuiltin(specifier)) return jitiFor(importer).import(specifier);
  const rawFile =
    specifier.endsWith('?raw') && resolveImport(specifier.replace('?raw', ''), importer);
  if (rawFile) return { __esModule: true, default: readFileSync(rawFile, 'utf8') };
  if (GENERATED.test(specifier)) return placeholder(specifier, importer);

  const path = resolveImport(specifier, importer);
  if (path === undefined) {
    // A chart needs none of the project's packages, if ours is the XState that it asks for.
    if (specifier === 'xstate' && options.isForChart && !/[46]/.test(xstateMajor(importer) ?? ''))
      return { __esModule: true, ...xstate };
    // The folder changes when the file is created.
    if (specifier.startsWith('.'))
      options.onFile?.(pathToFileURL(join(dirname(importer), specifier, '..')).href);
    throw new Error('It is not a file, a path alias or an installed package.');
  }
  if (!CODE.test(path)) return placeholder(specifier, importer);

  options.onFile?.(pathToFileURL(path).href);
  lastImporters.set(path, importer);
  if (replaced.has(path)) return replaced.get(path)?.exports;
  if (isSource(path, importer))
    return importSource(path).catch((error: unknown) => withoutBrowser(path, error));

  try {
    packages.set(path, await jitiFor(importer).import(path));
    return packages.get(path);
  } catch (error) {
    // An installed package is replaced as a whole. In the user's own code, only the file that fails is.
    if (!options.replacingFor || path.includes('/node_modules/')) throw error;
    return importSource(path);
  }
}

/** Returns a placeholder for an import that has thrown `error`, or throws that. */
function failed(specifier: string, importer: string, error: unknown): object {
  if (!failedImport(error)) failedImports.set(Object(error), placeOf(specifier, importer));
  if (!options.replacingFor) throw error;
  const path = resolveImport(specifier, importer);
  if (path === options.replacingFor) throw error;

  const key = path ?? (specifier.startsWith('.') ? join(dirname(importer), specifier) : specifier);
  const exports = replace(key, specifier, importer, error ?? 'It threw');
  // An `export *` or a cycle of imports is already linked to the file's own exports.
  const linked = modules.get(key)?.exports ?? {};
  for (const name of Object.keys(linked))
    Reflect.defineProperty(linked, name, { get: () => Reflect.get(exports, name) });
  return exports;
}

function requireOr(require: (specifier: string) => unknown, specifier: string, importer: string) {
  try {
    return require(specifier);
  } catch (error) {
    if (importer.includes('/node_modules/')) throw error;
    return failed(specifier, importer, error);
  }
}

function isSource(path: string, importer: string): boolean {
  const isOwn = folderWith(path, 'package.json') === folderWith(importer, 'package.json');
  return /\.([cm]?ts|[jt]sx)$/.test(path) || (isOwn && /\.m?js$/.test(path));
}

/** What an import provides before it has run. It runs nothing. */
function peek(specifier: string, importer: string): Module | undefined {
  const finished = (exports: unknown): Module | undefined =>
    exports ? { exports: { default: exports, ...exports }, isFinished: true } : undefined;
  if (isBuiltin(specifier)) return finished(process.getBuiltinModule(specifier));

  try {
    const path = GENERATED.test(specifier) ? undefined : resolveImport(specifier, importer);
    if (path === undefined) return undefined;
    return isSource(path, importer) ? instantiate(path) : finished(packages.get(path));
  } catch {
    // The import fails again in its turn, and is reported then.
    return undefined;
  }
}

/** Takes the place of an import until that has run. As in an ES module, reading a variable too early throws. */
function earlyImport(find: () => Module | undefined): object {
  const get = (_: object, name: string | symbol): unknown => {
    const module = find();
    const value: unknown = module && Reflect.get(module.exports, name);
    if (value !== undefined || module?.isFinished || typeof name === 'symbol') return value;
    throw new ReferenceError(`Cannot access '${name}' before initialization`);
  };
  return new Proxy(
    {},
    {
      get,
      has: (_, name) => name in (find()?.exports ?? {}),
      ownKeys: () => Object.keys(find()?.exports ?? {}),
      getOwnPropertyDescriptor: (_, name) => {
        const own = Reflect.getOwnPropertyDescriptor(find()?.exports ?? {}, name);
        return own && { ...own, configurable: true };
      },
    },
  );
}

/** A tested machine may import the file that starts the app, in which a package needs a real browser. That file becomes a placeholder. */
function withoutBrowser(path: string, error: unknown): unknown {
  const [, name] = /^(\w+) is not defined$/.exec(errorMessage(error)) ?? [];
  if (options.isForChart || !name?.match(BROWSER_GLOBAL)) throw error;

  const exports = placeholder('', path) as Module['exports'];
  modules.set(path, { exports });
  replacedFiles.add(relative('', path));
  process.stderr.write(
    `${plainText(relative('', path))} needs a browser (${name}), so its exports are placeholders.\n`,
  );
  return exports;
}

/** `path` is a real path. Nothing is replaced in the first try, because the code may have a fallback for an import. */
export async function importEntry(path: string, given: LoadOptions = {}): Promise<object> {
  options = given;
  try {
    return await importInAnyOrder(path);
  } catch (error) {
    if (!given.isForChart || !failedImport(error)) throw error;
  }

  options = { ...given, replacingFor: path };
  modules.clear();
  replaced.clear();
  // Node has no hook for a module that throws.
  const require = Reflect.get(NodeModule.prototype, 'require');
  NodeModule.prototype.require = function (this: NodeModule, specifier: string) {
    return requireOr(require.bind(this), specifier, this.filename);
  };
  return importInAnyOrder(path).finally(() => (NodeModule.prototype.require = require));
}

async function importInAnyOrder(path: string): Promise<object> {
  try {
    return await importSource(path);
  } catch (error) {
    // A cycle of imports may work only in the app's order, which starts at the machine's user.
    const importer = lastImporters.get(path);
    if (importer === undefined) throw error;

    modules.clear();
    replaced.clear();
    await importSource(importer).catch(() => Promise.reject(error));
    return importSource(path);
  }
}

async function importSource(path: string): Promise<object> {
  const module = instantiate(path);
  const { start } = module;
  if (!start) return module.exports;

  module.start = undefined;
  try {
    await start();
    module.isFinished = true;
    return module.exports;
  } catch (error) {
    if (!options.replacingFor || path === options.replacingFor) modules.delete(path);
    throw error;
  }
}

/** Compiles and links a file, but does not run it. */
function instantiate(path: string): Module {
  const known = modules.get(path);
  if (known) return known;

  const source = readFileSync(path, 'utf8');
  const compiled = codes.get(path + source) ?? compile(path, source);
  codes.set(path + source, compiled);
  const module: Module = { exports: {}, code: compiled };
  const turn = Promise.withResolvers<void>();
  const jiti = jitiFor(path);
  const scope = {
    ...browserGlobals(source),
    // A command's output must stay valid, and the command must end.
    console: new Console(process.stderr),
    setInterval: (run: (...args: unknown[]) => void, ms?: number, ...args: unknown[]) =>
      setInterval(run, ms, ...args).unref(),
    module,
    exports: module.exports,
    require: Object.assign((specifier: string) => requireOr(jiti, specifier, path), jiti),
    __filename: path,
    __dirname: dirname(path),
    __importMeta: /\bimport\.meta\b/.test(source) && {
      env: viteEnvironment(path),
      glob: () => ({}),
      url: pathToFileURL(path).href,
      filename: path,
      dirname: dirname(path),
      resolve: (specifier: string) => jiti.esmResolve(specifier),
    },
    __module: module,
    __turn: turn.promise,
    __earlyImport: (specifier: string) => earlyImport(() => peek(specifier, path)),
    __exportAll: (from: object) => exportAll(module.exports, from),
    __jsx: jsxFor(path),
    jitiImport: (specifier: string) =>
      link(specifier, path)
        .catch((error: unknown) => failed(specifier, path, error))
        .finally(() => options.isForChart && resetStandIns()),
  };

  const { code, stars } = withLinkPhase(compiled);
  const wrapped = `({${Object.keys(scope).join()}}) => async () => {${code}\n}`;
  const end: Promise<void> = runInThisContext(wrapped, { filename: path })(scope)();
  module.start = () => {
    defineConstants(path, source);
    turn.resolve();
    return end;
  };

  modules.set(path, module);
  for (const specifier of stars) exportAll(module.exports, peek(specifier, path)?.exports ?? {});
  return module;
}
