/**
 * Reduces the specs of a release to the tests that a user could have written, and connects them to another checkout.
 * An import of a public name goes to that checkout's entry point. Whatever depends on any other name is blanked out, so
 * the remaining tests keep their text and their line numbers.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { parseAst } from 'vitest/node';
import { put } from '../../support/scratch.ts';
import { walk } from '../../support/tidy/syntax.ts';
import { SOURCES, checkOut, filesIn, frozen } from '../releases.ts';

/** Internal names that specs use as equipment, such as a clock or a client. They come from the release itself. */
const TOOLS = new Set([
  'VirtualClock',
  'settle',
  'systemClock',
  'systemRandom',
  'freePort',
  'protocolsOf',
  'unboundAction',
  'canMark',
  'findControlGroups',
]);
/** The markup of our pages is internal, so tests that drive a browser are too. */
const BROWSER = 'playwright-core';
/** The helpers in compat/ load the sources of other releases, so they count as internal. */
const HELPER = /^specs\/(?!compat\/)/;
const COMMAND = 'runtime/cli/main.ts';
/** Compiles programs against the checkout that it is in. */
const COMPILER = 'specs/support/types/compile.ts';

interface Module {
  /** The names of the declarations that were removed. */
  readonly internal: Set<string>;
  tests: number;
  usesProduct: boolean;
  isWhole: boolean;
}

/** Maps each entry point, such as `mycelium-mesh/testing`, to its source file. */
function entryPoints(checkout: string): Map<string, string> {
  const { name, exports } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
  const entries = Object.entries(exports)
    .map(([path, target]) => [name + path.slice(1), target['mycelium-source']])
    .filter(([, file]) => file !== undefined)
    .map(([entry, file]) => [entry, join(file)]);
  return new Map([...entries, ['mycelium-actors', 'runtime/actors.ts']]);
}

/** The variables that a node mentions, without the names of properties. */
function variablesIn(node): string[] {
  const properties = new Set();
  const names = [];
  walk(node, (inner) => {
    if (!inner.computed && !inner.shorthand) properties.add(inner.key ?? inner.property);
    if (inner.type === 'Identifier' && !properties.has(inner)) names.push(inner.name);
  });
  return names;
}

function declaredBy(statement): string[] {
  const node = statement.declaration ?? statement;
  return (node.declarations ?? [node]).flatMap(({ id }) => (id ? variablesIn(id) : []));
}

/** The first word of a call: `it` for `it.each(rows)(title, body)`. */
const calledBy = (node): string | undefined =>
  node && (node.name ?? calledBy(node.expression ?? node.callee ?? node.object));

const isType = (node): boolean =>
  [node.importKind, node.exportKind].includes('type') || node.type.startsWith('TS');

class Reducer {
  readonly #modules = new Map<string, Module>();
  readonly #folder: string;
  /** The source file of the entry point that exports each public name. */
  readonly #exports: Map<string, string>;
  readonly #linked: Set<string>;
  readonly #hasFastCheck4: boolean;

  constructor(folder: string, exports: Map<string, string>, linked: Set<string>) {
    this.#folder = folder;
    this.#exports = exports;
    this.#linked = linked;
    const { devDependencies } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
    this.#hasFastCheck4 = devDependencies['fast-check'].startsWith('4.');
  }

  /** Rewrites a file below specs/, and the files that it loads. */
  reduce(path: string): Module {
    if (this.#modules.has(path)) return this.#modules.get(path);
    const module = { internal: new Set(), tests: 0, usesProduct: false, isWhole: true };
    this.#modules.set(path, module);

    const text = readFileSync(join(this.#folder, path), 'utf8');
    const body = parseAst(text, { lang: 'ts' }, path).body.filter((node) => !isType(node));
    const file = { path, module, edits: new Map() };
    for (const node of body.filter(({ source }) => source)) this.#connect(file, node);
    const statements = body.filter(({ source }) => !source);
    module.tests = this.#reduceBlock(file, statements, module.internal);

    writeFileSync(join(this.#folder, path), edited(text, file.edits));
    return module;
  }

  /** Points each name of an import or a re-export to its new source, or marks it as internal. */
  #connect({ path, module, edits }, node): void {
    const specifier = node.source.value;
    const target = join(dirname(path), specifier);
    // Specs for fast-check 4 do not await `fc.assert`, so with a later version their properties could not fail.
    if (specifier === 'fast-check' && this.#hasFastCheck4) edits.set(node.source, "'fast-check-4'");
    if (specifier === BROWSER) for (const name of variablesIn(node)) module.internal.add(name);
    module.isWhole &&= specifier !== BROWSER;
    if (specifier.startsWith('mycelium-') || this.#linked.has(target)) module.usesProduct = true;
    if (!/^\..*\.ts$/.test(specifier) || this.#linked.has(target)) return;

    const helper = HELPER.test(target) ? this.reduce(target) : undefined;
    module.usesProduct ||= helper?.usesProduct;
    if (helper?.isWhole) return;

    const sourceOf = (name) => {
      if (helper) return name === undefined || helper.internal.has(name) ? undefined : target;
      module.usesProduct ||= this.#exports.has(name);
      return this.#exports.get(name) ?? (TOOLS.has(name) ? join('release', target) : undefined);
    };
    const isImport = node.type === 'ImportDeclaration';
    const lines = [];
    for (const { imported, local, exported } of node.specifiers?.filter((it) => !isType(it)) ??
      []) {
      const name = (isImport ? imported : local)?.name;
      const alias = (exported ?? local).name;
      const source = sourceOf(name);
      if (source === undefined) module.internal.add(alias);
      else
        lines.push(
          `${isImport ? 'import' : 'export'} { ${name} as ${alias} } from './${relative(dirname(path), source)}';`,
        );
    }
    module.isWhole &&= module.internal.size === 0;
    edits.set(node, lines.join(' '));
  }

  /** Whether a node has the path of the repository, of an internal file, or of a program that imports one. */
  #hasInternalPath({ path, module }, node): boolean {
    const targets = [];
    walk(node, ({ type, callee, arguments: args, source }) => {
      const isRelativeUrl = callee?.name === 'URL' && args[1]?.object?.type === 'MetaProperty';
      const { value } = isRelativeUrl ? args[0] : type === 'ImportExpression' ? source : {};
      if (value !== undefined) targets.push(join(dirname(path), value));
    });

    return targets.some((target) => {
      module.usesProduct ||= this.#linked.has(target);
      if (this.#linked.has(target)) return false;
      if (!target.startsWith('specs/')) return ['.', ...SOURCES].includes(target.split('/')[0]);
      if (!target.endsWith('.ts') || !existsSync(join(this.#folder, target))) return false;
      const program = this.reduce(target);
      module.usesProduct ||= program.usesProduct;
      return !program.isWhole;
    });
  }

  /** Removes the statements that depend on something internal, and returns the number of remaining `it` calls. */
  #reduceBlock(file, statements, internal: Set<string>): number {
    const isInternal = (node) =>
      variablesIn(node).some((name) => internal.has(name)) || this.#hasInternalPath(file, node);
    const remove = (node) => {
      file.edits.set(node, ';');
      file.module.isWhole = false;
      for (const name of declaredBy(node)) internal.add(name);
    };

    const declarations = statements.filter((node) => declaredBy(node).length > 0);
    const nextInternal = () => declarations.find((it) => !file.edits.has(it) && isInternal(it));
    for (let node = nextInternal(); node; node = nextInternal()) remove(node);

    const others = statements.filter((node) => !declarations.includes(node));
    const lacksSetup = others.some(
      (node) => calledBy(node)?.startsWith('before') && isInternal(node),
    );
    let tests = 0;
    for (const node of others) {
      const call = node.expression;
      const suite = calledBy(node) === 'describe' && call.arguments.at(-1).body?.body;
      const parts = suite ? [call.callee, ...call.arguments.slice(0, -1)] : [node];
      if (lacksSetup || parts.some(isInternal)) remove(node);
      else if (suite) tests += this.#reduceBlock(file, suite, new Set(internal));
      else if (variablesIn(node).includes('it')) tests += 1;
    }
    return tests;
  }
}

function edited(text: string, edits: Map<{ start: number; end: number }, string>): string {
  const lastFirst = [...edits].toSorted(([a], [b]) => b.start - a.start);
  return lastFirst.reduce((result, [{ start, end }, replacement]) => {
    const lineBreaks = text.slice(start, end).replaceAll(/./g, '');
    return result.slice(0, start) + replacement + lineBreaks + result.slice(end);
  }, text);
}

/** Writes the specs of `release` into `folder`. Returns those files of `patterns` that have tests for `checkout`. */
export function writePublicSpecs({ release, checkout, folder, patterns }): string[] {
  checkOut(release, folder, ['package.json', '.ci/debian.json', 'specs', ':!specs/compat']);
  checkOut(release, join(folder, 'release'));

  const entries = entryPoints(folder);
  const current = entryPoints(checkout);
  for (const [entry, path] of entries)
    put(folder, { [path]: `export * from ${JSON.stringify(join(checkout, current.get(entry)))};` });
  for (const path of [COMMAND, COMPILER]) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    rmSync(join(folder, path), { force: true });
    symlinkSync(join(checkout, path), join(folder, path));
  }

  const listing = readFileSync(frozen(release, 'public.txt'), 'utf8');
  const exports = listing
    .matchAll(/^export (\S+): (\w+)$/gm)
    .map(([, entry, name]) => [name, entries.get(entry)]);
  const linked = new Set([...entries.values(), COMMAND, COMPILER]);
  const reducer = new Reducer(folder, new Map(exports), linked);
  return filesIn(folder, patterns).filter((path) => {
    const { tests, usesProduct } = reducer.reduce(path);
    return tests > 0 && usesProduct;
  });
}
