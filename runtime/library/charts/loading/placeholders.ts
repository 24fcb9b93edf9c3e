/** Placeholders take the place of imports that cannot run here. They must never name a state or an event of a chart. */
import { relative } from 'node:path';
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import { isPlain, standInPath, unknownValue } from '../../testing/behaviour/stand-in.ts';

interface Replaced {
  readonly exports: object;
  readonly specifier: string;
  readonly importer: string;
  /** Undefined for an import that only a build provides. */
  readonly error: unknown;
  /** The exports that code has read. */
  readonly used: Set<string>;
}

const REASON_LENGTH_MAX = 200;

/** By path, or else by specifier. */
export const replaced = new Map<string, Replaced>();

export const placeOf = (specifier: string, importer: string): string =>
  `'${specifier}' in ${relative('', importer)}`;

/** Returns the exports to use instead. */
export function replace(key: string, specifier: string, importer: string, error?: unknown): object {
  const known = replaced.get(key);
  if (known) return known.exports;

  const used = new Set<string>();
  const read = (name: string): object => (used.add(name), unknownValue(name));
  // CommonJS can call what it requires, and any module can list a namespace.
  const exports: object = new Proxy(unknownValue(specifier), {
    get(_, name) {
      if (name === '__esModule') return true;
      if (name === 'then') return undefined;
      if (name === `<${specifier}>`) return exports;
      if (typeof name === 'symbol') return Reflect.get(read(specifier), name);
      return read(name === 'default' ? specifier : name);
    },
    apply: () => read(specifier),
  });
  replaced.set(key, { exports, specifier, importer, error, used });
  return exports;
}

function lineOf({ specifier, importer, error = 'Only a build provides it' }: Replaced): string {
  const text = error instanceof Error ? String(error).replace(/^Error: /, '') : errorMessage(error);
  const reason = text.replaceAll(`${process.cwd()}/`, '').slice(0, REASON_LENGTH_MAX);
  return plainText(`${placeOf(specifier, importer)}: ${reason.replace(/[. ]*(\n.*)?$/s, '.')}`);
}

/** A line for each import. No placeholder can notice `flag ? a : b`, so the line says what the top-level code has read. */
export const replacedImports = (onlyUsed = false): string[] =>
  [...replaced.values()]
    .filter(({ error, used }) => used.size > 0 || (error !== undefined && !onlyUsed))
    .map((one) => {
      const names = plainText([...one.used].join(', '));
      return lineOf(one) + (names && ` Check what top-level code does with ${names}.`);
    });

const BY_NAME = /^(states|on|after)$/;
const STRUCTURE = /^(states|on|after|always|invoke|on[A-Z]\w+|initial|target|type|history)$/;

/** The events that a built-in action sends, and the states that a built-in guard tests. */
function namesInCode(code: unknown): unknown[] {
  if (standInPath(code) !== undefined) return [];
  const { event, stateValue, guards = [] } = Object(code);
  return [event?.type, JSON.stringify(stateValue), ...[guards].flat().flatMap(namesInCode)];
}

/** The keys and values of a configuration that are names, or can contain some. A spread placeholder leaves a key. */
function namesIn(value: unknown, field = ''): unknown[] {
  if (Array.isArray(value)) return value.flatMap((item) => namesIn(item));
  if (!isPlain(value)) return [value];

  return Object.entries(value).flatMap(([key, item]) => {
    // A delay is shown by its name.
    if (BY_NAME.test(field)) return [field === 'after' ? '' : key, ...namesIn(item)];
    if (/^(entry|exit|actions|guard)$/.test(key)) return [item].flat().flatMap(namesInCode);
    return STRUCTURE.test(key) ? namesIn(item, key) : [key];
  });
}

/** The lines of the imports that name a state or an event of `machine`, which may be half constructed. */
export function importsThatName({ config, implementations }: Partial<AnyStateMachine>): string[] {
  if (replaced.size === 0) return [];
  const code = Object.values({ ...implementations?.actions, ...implementations?.guards });
  const text = [...namesIn(config), ...code.flatMap(namesInCode)].join('\n');
  const occurs = (name: string): boolean =>
    new RegExp(`<${RegExp.escape(name)}[.(>]`, 'i').test(text);

  return [...replaced.values()]
    .filter(({ specifier, used }) => [specifier, ...used].some(occurs))
    .map(lineOf);
}
