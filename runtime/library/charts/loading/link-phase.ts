/**
 * An ES module is linked before any module runs, so a cycle of imports can use its hoisted functions
 * and its re-exports. Compiled code binds an import only once that import has run.
 */

/** What the compiler puts before the first import. It declares the exports, and runs none of the user's code. */
const DECLARATIONS =
  /^(?:["'][^"'\n]*["'];|\/\/.*\n|\/\*[^]*?\*\/|\s)*(?:Object\.defineProperty\(exports, "__esModule", \{ value: true \}\);(?:var _exportNames = \{.*?\};|exports[.[][^;\n]* = (?:void 0|[\w$]+);|Object\.defineProperty\(exports, "[^"]*", \{ enumerable.*?\} \}\);)*)?/;
/** The variable, the specifier, and the statements that name or export the whole namespace. */
const IMPORT =
  /\bvar ([\w$]+) = (?:\w+\(\s*)?await jitiImport\(\s*("[^"\n]*"|'[^'\n]*')\)+;((?:(?:var [\w$]+|exports[.[][^;\n]*) = \1;)*)/g;
const EXPORT_ALL =
  /Object\.keys\(([\w$]+)\)\.forEach\(function \(key\) \{if \(key === "default" \|\| key === "__esModule"\).*?\} \}\);\}\);/g;

/**
 * Makes compiled code declare its exports and bind its imports at once, and then wait for `__turn`.
 * `stars` has the specifier of each `export *`. All lines keep their numbers.
 */
export function withLinkPhase(compiled: string): { code: string; stars: string[] } {
  const imports = [...compiled.matchAll(IMPORT)];
  const bindings = imports.map(
    ([, name, specifier, exported]) => `var ${name} = __earlyImport(${specifier});${exported}`,
  );
  const stars: string[] = [];
  const code = compiled.replace(EXPORT_ALL, (loop, variable: string) => {
    const specifier = imports.find(([, name]) => name === variable)?.[2];
    if (specifier === undefined) return loop;
    stars.push(specifier.slice(1, -1));
    return `__exportAll(${variable});`;
  });

  // `evaluate` comes first, because a module that starts a tree never gets to its end.
  const linking = `__module.evaluate = (__code) => eval(__code);${bindings.join('')}await __turn;`;
  return { code: code.replace(DECLARATIONS, (declarations) => declarations + linking), stars };
}

/** For each module's exports, the exports of the modules that have an `export *` from it. */
const reexporters = new WeakMap<object, Set<object>>();

/** Gives `target` the names that `source` has, and those that it gets from its own `export *` later. */
export function exportAll(target: object, source: object): void {
  reexporters.set(source, (reexporters.get(source) ?? new Set<object>()).add(target));
  for (const name of Object.keys(source))
    if (name !== 'default' && name !== '__esModule')
      reexport(target, name, () => Reflect.get(source, name));
}

function reexport(target: object, name: string, get: () => unknown): void {
  if (Object.hasOwn(target, name)) return;
  Object.defineProperty(target, name, { enumerable: true, get });
  // A placeholder lists only itself, and provides every name that no other module has.
  if (name.startsWith('<')) Object.setPrototypeOf(target, get() as object);
  for (const next of reexporters.get(target) ?? []) reexport(next, name, get);
}
