/** Imports a user's module to get its machines, without starting the trees that it defines. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { extname, resolve } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { START_HOOK, type StartHook } from '../../../supervisor/start-hook.ts';
import { chartError } from './errors.ts';
import type * as Bundler from './loading/bundler.ts';
import { defineConstants } from './loading/constants.ts';
import { isMachine, majorOf, placeholdersOf, recordMachines } from './loading/created-machines.ts';
import { importsThatName, replaced, replacedImports } from './loading/placeholders.ts';

/** The time that a module's top-level code may take. */
const LOAD_TIMEOUT_MS = 30_000;
/** Node would load such a file, and fail only when a guard reads a variable. */
const READS_VITE_ENVIRONMENT = /^(?!\s*(\/?\*|\/\/)).*\bimport\.meta\.env\.\w/m;

const SUPPORTED = /\.[cm]?[jt]sx?$|(^|\/)[^./]*$/;

/** Loaded when a file needs it. */
let bundler: typeof Bundler | undefined;

interface LoadedModule {
  /** If the module awaits the start of a tree, only what it has exported before that. */
  readonly exports: Record<string, unknown>;
  /** The machines that its top-level code created. */
  readonly created: ReadonlyMap<string, AnyStateMachine>;
  /** The specs of the trees that it tried to start. */
  readonly specs: readonly unknown[];
  /** The version of XState that made its machines. */
  readonly major: string | undefined;
}

/** Marks the module's own code, including its later callbacks. The caller can still start trees. */
const loading = new AsyncLocalStorage<(spec: unknown) => void>();
const onStart: StartHook = (spec) => {
  const collect = loading.getStore();
  collect?.(spec);
  return collect && new Promise<never>(() => {});
};
/** A module that waits for its tree would block a second import forever. */
const modules = new Map<string, Promise<LoadedModule>>();

/**
 * Imports `path`, relative to the working directory. Its top-level code runs, but a tree's start never
 * begins or settles. Throws MESH_ERR_CHART_MODULE.
 */
export async function loadModule(
  name: string,
  path: string,
  options: Bundler.LoadOptions = {},
  isCompiled = false,
) {
  const { href } = pathToFileURL(resolve(path));
  const key = `${href} ${isCompiled} ${options.isForChart}`;
  const loaded = modules.get(key) ?? load(href, isCompiled, options);
  modules.set(key, loaded);
  return loaded.catch((cause: unknown) => {
    modules.delete(key);
    if (existsSync(path) && !SUPPORTED.test(path)) throw unsupportedError(path);
    if (Object(cause).code === 'MESH_ERR_CHART_MODULE') throw cause;

    const failed = bundler?.failedImport(cause);
    const place = failed === undefined ? '' : ` at the import of ${failed}`;
    throw chartError('MESH_ERR_CHART_MODULE', `Loading ${name} failed${place}.${suspects()}`, {
      cause,
      hint: "Check the path, install the project's dependencies, and fix the error. If the machine does not need the code that fails, move the machine to its own file.",
    });
  });
}

/** A placeholder that code has used may be the cause of a failure. */
const suspects = (): string =>
  replacedImports(true)
    .map((line) => `\nReplaced the import of ${line}`)
    .join('');

const unsupportedError = (path: string): Error =>
  chartError(
    'MESH_ERR_CHART_MODULE',
    `Cannot load ${path}: ${extname(path)} files are not supported.`,
    {
      hint: 'Move the machine to a JavaScript or TypeScript file.',
    },
  );

/** Whether the error can come from code that is written for a bundler or a browser. */
const mayNeedBundler = (error: unknown): boolean =>
  [SyntaxError, ReferenceError, TypeError].some((kind) => error instanceof kind) ||
  /^(ERR_|MODULE_NOT_FOUND)/.test(Object(error).code);

/** Code for a browser may start work that fails here. That does not affect its machines. */
function warnOfBackgroundFailure(error: unknown): void {
  if (loading.getStore() === undefined) throw error;
  process.stderr.write(`The module threw in the background: ${plainText(errorMessage(error))}\n`);
}

/** Node's advice to add `"type": "module"` is wrong for a project that a bundler builds. */
function withoutTypelessWarning<Result>(run: () => Result): Result {
  const emitWarning = Reflect.get(process, 'emitWarning') as (...args: unknown[]) => void;
  process.emitWarning = (...args: unknown[]) => {
    if (Object(args[1]).code !== 'MODULE_TYPELESS_PACKAGE_JSON') emitWarning(...args);
  };
  try {
    return run();
  } finally {
    process.emitWarning = emitWarning;
  }
}

async function load(
  href: string,
  isCompiled: boolean,
  options: Bundler.LoadOptions,
): Promise<LoadedModule> {
  const path = realpathSync(fileURLToPath(href));
  const shared = Object.assign(globalThis, { [START_HOOK]: onStart }) as Record<symbol, unknown>;
  // `import()` returns nothing until a module has finished, so a cyclic import hands over its exports earlier.
  const key = `exports of ${href}`;
  const handover = `import * as all from ${JSON.stringify(href)};globalThis[Symbol.for(${JSON.stringify(key)})]=all`;
  const ending = `\nimport ${JSON.stringify(`data:text/javascript,${encodeURIComponent(handover)}`)};`;
  let entry: string | undefined;
  let isNative = true;
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const found = next(specifier, context);
      if (specifier === href) entry = found.url;
      return found;
    },
    load(url, context, next) {
      options.onFile?.(url);
      const found = withoutTypelessWarning(() => next(url, context));
      if (!isNative || !/^(module|commonjs)/.test(found.format ?? '') || !found.source)
        return found;
      if (url !== entry && url.includes('/node_modules/')) return found;

      const source = Buffer.from(found.source as string).toString();
      if (url.startsWith('file:')) defineConstants(fileURLToPath(url), source);
      if (found.format?.startsWith('commonjs')) return found;
      if (READS_VITE_ENVIRONMENT.test(source)) throw new SyntaxError(`${url} needs a bundler.`);
      return url === entry ? { ...found, source: source + ending } : found;
    },
  });
  const [specs, { promise, resolve, reject }] = [[] as unknown[], Promise.withResolvers<object>()];
  const late = new Error(`its top-level code did not finish within ${LOAD_TIMEOUT_MS / 1_000} s`);
  const timer = setTimeout(() => reject(late), LOAD_TIMEOUT_MS);
  const collect = (spec: unknown): void => {
    specs.push(spec);
    void nextTurn().then(() =>
      resolve((isNative ? shared[Symbol.for(key)] : bundler?.exportsSoFar(path)) ?? {}),
    );
  };

  const recording = recordMachines(path);
  // Node goes first, so that a file which it can load runs exactly as it does in production.
  const retry = async (cause: unknown): Promise<object> => {
    const mayHelp = options.isForChart || mayNeedBundler(cause);
    if (specs.length > 0 || !mayHelp || !SUPPORTED.test(path)) throw cause;
    return compiled();
  };
  const compiled = async (): Promise<object> => {
    isNative = false;
    recording.clear();
    process.off('unhandledRejection', warnOfBackgroundFailure);
    process.on('unhandledRejection', warnOfBackgroundFailure);
    bundler = await import('./loading/bundler.ts');
    return bundler.importEntry(path, options).catch(async (error: unknown) => {
      const last = recording.last();
      if (last && !last.states) assertRealNames(last);

      // For plain JavaScript, Node words a syntax error better. Its first one may blame the ending.
      const isInvalid = error instanceof SyntaxError && error.message.includes(`(${path}:`);
      if (isInvalid && path.endsWith('.mjs'))
        await import(`${href}?unchanged`).catch((real: Error) => {
          throw Object.assign(real, { stack: real.stack?.replace('?unchanged', '') });
        });
      throw error;
    });
  };

  try {
    loading
      .run(collect, () => (isCompiled ? compiled() : import(href).catch(retry)))
      .then(resolve, reject);
    const exports = initialized(await promise);
    const majors = [...Object.values(exports), recording.last()].map(majorOf);
    return { exports, created: recording.machines(), specs, major: majors.find(Boolean) };
  } finally {
    recording.stop();
    clearTimeout(timer);
    hooks.deregister();
  }
}

const initialized = (namespace: object): Record<string, unknown> =>
  Object.fromEntries(
    Object.getOwnPropertyNames(namespace).flatMap((name) => {
      if (name === '__esModule') return [];
      try {
        return [[name, Reflect.get(namespace, name) as unknown]];
      } catch {
        // The module has not reached this declaration.
        return [];
      }
    }),
  );

type Named = readonly [string, AnyStateMachine];

function machinesOfSpec(spec: unknown): Named[] {
  const { id, logic, children, templates } = (spec ?? {}) as Record<string, unknown>;
  const below = [children, templates].flatMap((list): unknown[] =>
    Array.isArray(list) ? list : [],
  );
  return [
    ...(isMachine(logic) ? [[String(id), logic] as const] : []),
    ...below.flatMap(machinesOfSpec),
  ];
}

const distinct = (machines: Named[], keyOf: (machine: AnyStateMachine) => unknown): Named[] =>
  [...Map.groupBy(machines, ([, machine]) => keyOf(machine)).values()].flatMap((same) =>
    same.slice(0, 1),
  );

/**
 * Loads `PATH` or `PATH#NAME`, and returns at least one machine by name: the exported ones, or else
 * those in the module's trees by child id, or else the others that it creates, or else those in its functions
 * and classes. With `all`, it returns the first three kinds together. Throws MESH_ERR_CHART_MODULE.
 */
export async function machinesOfModule(
  name: string,
  options: Bundler.LoadOptions & { all?: boolean } = {},
): Promise<{ machines: Map<string, AnyStateMachine>; replaced: string[] }> {
  const machines = await findMachines(name, options).catch(async (error: Error) => {
    const [path = ''] = name.split('#');
    const major =
      existsSync(path) && (await import('./loading/project.ts')).xstateMajor(resolve(path));
    // A project of XState 4 may have XState 5 under another name.
    const isUnsupported = major === '6' || (major === '4' && replaced.has('xstate'));
    throw isUnsupported ? versionError(path, major, error.cause) : error;
  });
  const lines = replacedImports();
  for (const machine of machines.values()) assertRealNames(machine);
  for (const line of lines) process.stderr.write(`Replaced the import of ${line}\n`);

  const names = [...(bundler?.replacedFiles ?? []), ...lines];
  for (const [key, found] of names.length > 0 ? machines : []) {
    const machine = options.isForChart
      ? (await import('./loading/factories.ts')).runnable(found)
      : found;
    placeholdersOf.set(machine, new Set([...names, ...(placeholdersOf.get(found) ?? [])]));
    machines.set(key, machine);
  }
  return { machines, replaced: lines };
}

function assertRealNames(machine: Partial<AnyStateMachine>): void {
  const lines = importsThatName(machine).join('\n');
  if (lines === '') return;
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `The machine takes states or events from an import that cannot be loaded:\n${lines}`,
    { hint: 'Fix the import, or move what the machine needs to a file that loads without it.' },
  );
}

async function findMachines(
  name: string,
  { all = false, ...options }: Bundler.LoadOptions & { all?: boolean },
): Promise<Map<string, AnyStateMachine>> {
  const [path = '', wanted] = name.split('#');
  const { exports, created, specs, major } = await loadModule(name, path, options);
  const exported = Object.entries(exports).flatMap(([key, value]): Named[] =>
    isMachine(value) ? [[key, value]] : [],
  );
  const supervised = specs.flatMap(machinesOfSpec);
  const known = new Map([...created, ...supervised, ...exported]);
  if (major && known.size === 0) throw versionError(path, major);

  const needsFactories = known.size === 0 || (wanted !== undefined && !known.has(wanted));
  const made = needsFactories ? await factoryMachinesOf(path, wanted, options) : [];
  const everything = [...exported, ...supervised, ...created, ...made];
  if (everything.length === 0) throw noMachineError(path, specs.length > 0);

  const offered = new Map(
    exported.length > 0 ? exported : distinct(supervised, (machine) => machine),
  );
  if (all || offered.size === 0 || wanted !== undefined)
    // `provide` returns another machine with the same definition.
    for (const [key, machine] of distinct(everything, ({ config }) => config))
      if (!offered.has(key)) offered.set(key, machine);
  if (wanted === undefined) return offered;

  const selected = new Map([...made, ...known]).get(wanted);
  if (selected) return new Map([[wanted, selected]]);
  const names = [...offered.keys()].join(', ');
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `${path} has no machine named ${wanted}, only ${names}.`,
  );
}

/** Only a compiled module has a scope in which parts of its functions can be evaluated. */
async function factoryMachinesOf(
  path: string,
  wanted: string | undefined,
  options: Bundler.LoadOptions,
): Promise<Named[]> {
  if (!/\bcreateMachine\b/.test(readFileSync(path, 'utf8'))) return [];
  await loadModule(path, path, options, true);
  const found = (bundler as typeof Bundler)
    .machinesInFunctions(realpathSync(path))
    .map(([name, machine], at, all) => {
      const count = all.slice(0, at).filter(([other]) => other === name).length;
      return [count > 0 ? `${name}${count + 1}` : name, machine] as const;
    });

  const made = found.filter((one): one is Named => isMachine(one[1]));
  const [name, cause] =
    found.find((one) => !isMachine(one[1]) && (made.length === 0 || one[0] === wanted)) ?? [];
  if (name === undefined) return made;
  if (majorOf(cause)) throw versionError(path, majorOf(cause));
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `The machine in ${name} of ${path} cannot be created without real arguments.${suspects()}`,
    {
      cause,
      hint: `Call the factory in a new file, and use that file: \`export const machine = ${name}(…);\`.`,
    },
  );
}

const versionError = (path: string, major?: string, cause?: unknown): Error =>
  chartError(
    'MESH_ERR_CHART_MODULE',
    `${path} uses XState ${major}, which is not supported${major === '6' ? ' yet' : ''}.`,
    { cause, hint: 'Use XState 5.' },
  );

function noMachineError(path: string, hasTree: boolean): Error {
  const fail = (problem: string, hint: string) =>
    chartError('MESH_ERR_CHART_MODULE', `${path} ${problem}.${suspects()}`, { hint });
  if (suspects())
    return fail('has no machine, perhaps because an import failed', 'Fix the import.');
  if (hasTree)
    return fail(
      'does not export a machine before it starts its tree, and the tree has none',
      'Create the machine before the tree starts.',
    );
  return fail('does not export a machine', 'Specify the file that calls `createMachine`.');
}
