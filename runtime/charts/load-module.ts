/** Imports a user's module to get its machines, without starting the trees that it defines. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { registerHooks } from 'node:module';
import { resolve } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type { AnyStateMachine } from 'xstate';
import { START_HOOK, type StartHook } from '../../supervisor/start-hook.ts';
import { chartError } from './errors.ts';

/** The time that a module's top-level code may take. */
const LOAD_TIMEOUT_MS = 30_000;

interface LoadedModule {
  /** If the module awaits the start of a tree, only what it has exported before that. */
  readonly exports: Record<string, unknown>;
  /** The specs of the trees that it tried to start. */
  readonly specs: readonly unknown[];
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
 * begins or settles. `onFile` gets the URL of each imported module. Throws MESH_ERR_CHART_MODULE.
 */
export async function loadModule(name: string, path: string, onFile?: (url: string) => void) {
  const { href } = pathToFileURL(resolve(path));
  const loaded = modules.get(href) ?? load(href, onFile);
  modules.set(href, loaded);
  return loaded.catch((cause: unknown) => {
    modules.delete(href);
    throw chartError('MESH_ERR_CHART_MODULE', `Loading ${name} failed.`, { cause });
  });
}

async function load(href: string, onFile?: (url: string) => void): Promise<LoadedModule> {
  const shared = Object.assign(globalThis, { [START_HOOK]: onStart }) as Record<symbol, unknown>;
  // `import()` returns nothing until a module has finished, so a cyclic import hands over its exports earlier.
  const key = `exports of ${href}`;
  const handover = `import * as all from ${JSON.stringify(href)};globalThis[Symbol.for(${JSON.stringify(key)})]=all`;
  const ending = `\nimport ${JSON.stringify(`data:text/javascript,${encodeURIComponent(handover)}`)};`;
  let entry: string | undefined;
  let hasEnding = false;
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const found = next(specifier, context);
      if (specifier === href) entry = found.url;
      return found;
    },
    load(url, context, next) {
      onFile?.(url);
      const found = next(url, context);
      if (url !== entry || !found.format?.startsWith('module')) return found;
      hasEnding = true;
      return { ...found, source: Buffer.from(found.source as string).toString() + ending };
    },
  });
  const [specs, { promise, resolve, reject }] = [[] as unknown[], Promise.withResolvers<object>()];
  const late = new Error(`its top-level code did not finish within ${LOAD_TIMEOUT_MS / 1_000} s`);
  const timer = setTimeout(() => reject(late), LOAD_TIMEOUT_MS);
  const collect = (spec: unknown): void => {
    specs.push(spec);
    void nextTurn().then(() => resolve(shared[Symbol.for(key)] ?? {}));
  };
  // A syntax error may quote or blame the ending. Parsing the file again without it gives the real one.
  const reparse = async (cause: unknown): Promise<never> => {
    if (!(cause instanceof SyntaxError) || !hasEnding || Symbol.for(key) in shared) throw cause;
    await import(`${href}?unchanged`).catch((real: Error) => {
      throw Object.assign(real, { stack: real.stack?.replace('?unchanged', '') });
    });
    throw cause;
  };
  try {
    loading.run(collect, () => import(href).catch(reparse)).then(resolve, reject);
    return { exports: initialized(await promise), specs };
  } finally {
    clearTimeout(timer);
    hooks.deregister();
  }
}

const initialized = (namespace: object): Record<string, unknown> =>
  Object.fromEntries(
    Object.getOwnPropertyNames(namespace).flatMap((name) => {
      try {
        return [[name, Reflect.get(namespace, name) as unknown]];
      } catch {
        // The module has not reached this declaration.
        return [];
      }
    }),
  );

/** Checks the shape, so that machines from another copy of XState are recognized too. */
function isMachine(value: unknown): value is AnyStateMachine {
  const { root, config, implementations } = (value ?? {}) as Partial<AnyStateMachine>;
  return root?.states !== undefined && config !== undefined && implementations !== undefined;
}

function machinesOfSpec(spec: unknown): (readonly [string, AnyStateMachine])[] {
  const { id, logic, children, templates } = (spec ?? {}) as Record<string, unknown>;
  const below = [children, templates].flatMap((list): unknown[] =>
    Array.isArray(list) ? list : [],
  );
  return [
    ...(isMachine(logic) ? [[String(id), logic] as const] : []),
    ...below.flatMap(machinesOfSpec),
  ];
}

/**
 * Loads `PATH` or `PATH#NAME`, and returns at least one machine by name: the exported ones, or if there
 * are none, those in the module's trees by child id. Throws MESH_ERR_CHART_MODULE.
 */
export async function machinesOfModule(name: string, onFile?: (url: string) => void) {
  const [path = '', wanted] = name.split('#');
  const { exports, specs } = await loadModule(name, path, onFile);
  const exported = Object.entries(exports).flatMap(([key, one]) =>
    isMachine(one) ? [[key, one] as const] : [],
  );
  const used = specs.flatMap(machinesOfSpec);
  const distinct = used.filter(
    ([, one], at) => used.findIndex(([, other]) => other === one) === at,
  );
  for (const all of [exported, wanted === undefined ? distinct : used]) {
    const found = all.filter(([key]) => key === (wanted ?? key));
    if (found.length > 0) return new Map<string, AnyStateMachine>(found);
  }
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `${name} does not export a machine${wanted === undefined ? '' : ' with that name'}` +
      `${specs.length > 0 ? ' before it starts its tree, and the tree has none' : ''}.`,
  );
}
