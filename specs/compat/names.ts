/** The names that programs, scripts and configuration files can use with this checkout. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { API, SymbolFlags, SignatureKind } from 'typescript/sync';
import { parseManifestSource } from '../../machines/workload/manifest.schema.ts';
import actorsPackage from '../../.ci/actors/package.json' with { type: 'json' };
import meshPackage from '../../package.json' with { type: 'json' };
import { ALIASES, synonymsOf } from '../../runtime/cli/aliases.ts';
import { COMMANDS, GLOBAL_OPTIONS } from '../../runtime/cli/command-table.ts';
import { mergeSettings, variableOf } from '../../runtime/cli/config.schema.ts';
import { ERROR_CATALOG } from '../../runtime/cli/error-catalog.ts';
import { ACTORS_PROGRAM } from '../../runtime/library/commands/actors-program.ts';
import { SOURCE_CONDITION } from '../support/run-folder.ts';
import { ROOT } from './releases.ts';

/** The names of each owner, such as `--json` of `mesh`, or `log.redact` of `type KeyedOptions`. */
type Names = Map<string, Set<string>>;
type Add = (owner: string, ...names: string[]) => void;

const entriesOf = ({ name, exports }, folder: string) =>
  Object.entries(exports)
    .filter(([, targets]) => targets[SOURCE_CONDITION])
    .map(([at, targets]) => [name + at.slice(1), join(folder, targets[SOURCE_CONDITION])]);

const ENTRIES = [
  ...entriesOf(meshPackage, ROOT),
  ...entriesOf(actorsPackage, join(ROOT, '.ci/actors')),
];
/** The type of each configuration file, and its module. */
const FILES = [
  ['mesh.json', 'SporeManifestSource', join(ROOT, 'machines/workload/manifest.schema.ts')],
  ['mesh.toml', 'ProjectFile', join(ROOT, 'runtime/cli/config.schema.ts')],
  ['apps.toml', 'ProjectApp', join(ROOT, 'runtime/deploy/apps-file.ts')],
];

/** The states, events and contexts of the built-in machines may change between releases. */
const isOwn = (symbol) =>
  symbol?.declarations.some(({ path }) => !/\/node_modules\/|built-in\.types/.test(path));
const NAMED_TYPE = SymbolFlags.Class | SymbolFlags.Interface | SymbolFlags.TypeAlias;

/** Members are listed as far as `log.redact`. */
const DEPTH_MAX = 2;

/** Adds the exports, and the members and string values of every type that they lead to. */
function addTypes(add: Add, repeatsMembers: boolean): void {
  using api = new API({ cwd: ROOT });
  const { options } = api.parseConfigFile(join(ROOT, 'tsconfig.json'));
  const files = [...ENTRIES, ...FILES].map((row) => row.at(-1));
  const { checker } = api.createProgram(files, options).getProject();
  const exportsOf = (file) => checker.getExportsOfModule(checker.getSymbolOfSourceFile(file));
  const named = new Set();

  function visit(type, owner: string, path: string[] = [], above = []): void {
    if (type === undefined || above.includes(type)) return;
    const inner = (next, ...steps) => visit(next, owner, [...path, ...steps], [...above, type]);
    const symbol = type.getAliasSymbol() ?? type.getSymbol();
    const isNamed = isOwn(symbol) && symbol.flags & NAMED_TYPE;

    if (isNamed) named.add(symbol);
    if (isNamed && above.length > 0 && !repeatsMembers) return;

    if (type.isStringLiteralType()) add(owner, `${path.join('.')}='${type.value}'`);
    else if (type.isUnionType() || type.isIntersectionType())
      for (const part of type.getTypes()) inner(part);
    else if (type.isTypeParameter() || type.isConditionalType())
      inner(checker.getBaseConstraintOfType(type));
    else if (type.isObjectType()) {
      // The items of a list, the result of a promise, and the like.
      if (type.isTypeReference() && !isNamed)
        for (const argument of checker.getTypeArguments(type)) inner(argument);
      for (const { valueType } of checker.getIndexInfosOfType(type)) inner(valueType);

      for (const call of checker.getSignaturesOfType(type, SignatureKind.Call)) {
        for (const parameter of call.getParameters()) inner(checker.getTypeOfSymbol(parameter));
        inner(call.getReturnType());
      }

      for (const member of path.length < DEPTH_MAX ? checker.getPropertiesOfType(type) : []) {
        if (!isOwn(member) || !/^[a-z]\w*$/i.test(member.name)) continue;
        add(owner, [...path, member.name].join('.'));
        inner(checker.getTypeOfSymbol(member), member.name);
      }
    }
  }

  for (const [entry, file] of ENTRIES)
    for (const one of exportsOf(file)) {
      const symbol = one.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one;
      add(`export ${entry}`, one.name);
      if (symbol.flags & NAMED_TYPE) named.add(symbol);
      else visit(checker.getTypeOfSymbol(symbol), `value ${one.name}`);
    }
  for (const [owner, name, file] of FILES) {
    const symbol = exportsOf(file).find((one) => one.name === name);
    visit(checker.getDeclaredTypeOfSymbol(symbol), owner);
  }
  for (const symbol of named) visit(checker.getDeclaredTypeOfSymbol(symbol), `type ${symbol.name}`);
}

function addCommands(add: Add, program: string, { commands, globalOptions }): void {
  const isShown = ({ isHidden }) => !isHidden;
  const flagsOf = (options = []) =>
    options.filter(isShown).flatMap(({ flags, choices = [] }) => {
      const names = flags.match(/(?<!\S)-[\w-]+/g);
      return [...names, ...choices.map((choice) => `${names.at(-1)}='${choice}'`)];
    });

  add(program, ...flagsOf(globalOptions));
  for (const { name, options } of commands.filter(isShown)) {
    const [first, second] = name.split(' ');
    add(program, first, ...(program === 'mesh' ? synonymsOf(first) : []));
    if (second) add(`${program} ${first}`, second);
    add(`${program} ${name}`, ...flagsOf(options));
  }
}

/** Each default as `PATH=JSON`. */
const defaultsIn = (values: object, prefix = ''): string[] =>
  Object.entries(values).flatMap(([key, value]) =>
    value?.constructor === Object
      ? defaultsIn(value, `${prefix}${key}.`)
      : [`${prefix}${key}=${JSON.stringify(value)}`],
  );

function addDefaults(add: Add): void {
  const {
    name: _,
    version: __,
    ...manifest
  } = parseManifestSource({ name: 'a', version: '1.0.0' });
  add('mesh.json default', ...defaultsIn(manifest));

  const given = { flags: {}, environment: {}, project: {}, projectFolder: '/', projectFile: null };
  const { edge, ...others } = mergeSettings(given);
  const inSnakeCase = (key) => key.replaceAll(/[A-Z]/g, '_$&').toLowerCase();
  const settings = defaultsIn({ ...edge, ...others }).filter((one) => !/^(home|sources)/.test(one));
  add('mesh.toml default', ...settings.map((one) => one.replace(/^[^=]+/, inSnakeCase)));
}

const textOf = (...patterns: string[]): string =>
  globSync(patterns, { cwd: ROOT })
    .map((path) => readFileSync(join(ROOT, path), 'utf8'))
    .join('\n');

/**
 * With `repeatsMembers`, the members of a named type are also listed wherever that type is used. So no name is lost if an
 * inline type gets a name.
 */
export function currentNames({ repeatsMembers }): Names {
  const names: Names = new Map();
  const add: Add = (owner, ...more) =>
    more.forEach((name) => names.getOrInsertComputed(owner, () => new Set()).add(name));

  addTypes(add, repeatsMembers);
  addCommands(add, 'mesh', { commands: COMMANDS, globalOptions: GLOBAL_OPTIONS });
  addCommands(add, 'mycelium-actors', ACTORS_PROGRAM);
  add('mesh', ...Object.keys(ALIASES));
  add('error', ...ERROR_CATALOG.keys());

  const settings = [...names.get('mesh.toml')].filter((name) => /^\w+$/.test(name));
  const sources = textOf('{actors,machines,runtime,supervisor}/**/*.ts');
  add(
    'variable',
    ...settings.map(variableOf),
    ...sources.match(/\bMESH_(?!ERR_|SERVICE_)\w*[A-Z]\b/g),
  );
  add('metric', ...sources.match(/(?<=['`])mesh_\w+/g));

  addDefaults(add);
  return names;
}

/** The text of `names.txt`: one line for each owner, with those of its names that the manual shows. */
export function documentedNames(): string {
  const words = new Set(textOf('README.md', 'docs/**/*.md').match(/\w+/g));
  const isShown = (text) => text.match(/\w+/g).every((word) => words.has(word));
  return [...currentNames({ repeatsMembers: false })]
    .map(([owner, names]) => [
      owner,
      [...names].filter((one) => !one.includes(' ') && isShown(one)),
    ])
    .filter(([owner, names]) => isShown(owner) && names.length > 0)
    .map(([owner, names]) => `${owner}: ${names.toSorted().join(' ')}\n`)
    .toSorted()
    .join('');
}
