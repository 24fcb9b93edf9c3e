/** Finds likely values in the text of a machine's functions, such as 17, 18 and 19 in `age >= 18`. */
import type { Shape } from './shape.ts';

const LITERAL = String.raw`'[^'\n]*'|"[^"\n]*"|-?\b\d[\d_]*(?:\.\d+)?(?:e\d+|n)?|\btrue\b|\bfalse\b`;

/** The text of the functions and parameters in a definition. Built-in ones keep them in fields. */
export function serialize(value: unknown, seen = new Set<unknown>()): string {
  if (Object(value) !== value || seen.has(value) || 'transition' in (value as object)) return '';
  seen.add(value);
  const isOwn = typeof value === 'function' && !('resolve' in value) && !('check' in value);
  const inner = Object.values(value as object).map((one) => serialize(one, seen));
  return [isOwn ? Function.prototype.toString.call(value) : '', ...inner].join('\n');
}

function valuesOf(text: string, operator = ''): unknown[] {
  if (/^['"]/.test(text)) return [text.slice(1, -1)];
  if (/^[tf]/.test(text)) return [true, false];
  const limit = Number(text.replace(/[_n]/g, ''));
  const near = operator.startsWith('<')
    ? [-1, 0, 1]
    : operator.startsWith('>')
      ? [1, 0, -1]
      : [0, 1];
  return near.map((step) => (text.endsWith('n') ? BigInt(limit + step) : limit + step));
}

/** Every literal in `text`. A constant such as `Status.Paid` often has its own name as its value. */
export function literalsIn(text: string): unknown[] {
  const written = (text.match(new RegExp(LITERAL, 'g')) ?? []).flatMap((one) => valuesOf(one, '>'));
  const constants = text.match(/(?<=\b[A-Z]\w*\.)[A-Z]\w*/g) ?? [];
  const named = constants.flatMap((one) => [one, one.toLowerCase(), one.toUpperCase()]);
  return [...new Set([...written, ...named])];
}

export class SourceText {
  readonly #text: string;
  /** The fields that the machine's `context` function sets. */
  readonly #defaults: readonly string[];
  readonly #found = new Map<string, string[][]>();

  constructor(text: string, contextText: string) {
    this.#defaults = contextText.match(/\w+(?=:)/g) ?? [];
    this.#text = text;
  }

  /** The values with which a shape, or its `length`, is compared. */
  compared(shape: Shape, suffix = ''): unknown[] {
    const name = namesOf(shape) + suffix;
    const compared = this.find(String.raw`${name}\)?\s*([!=]==?|[<>]=?)\s*(${LITERAL})`);
    const types = this.typesOf(shape);
    const switches = this.find(String.raw`switch\s*\([^)]*${name}\)([^]*?)(?=\bswitch\b|$)`);
    const lists = this.find(String.raw`\[([^\][]*)\]\.includes\([\w.?]*${name}\)`);
    return [
      ...compared.flatMap(([operator, text = '']) => valuesOf(text, operator)),
      ...switches.flatMap(([body = '']) => literalsIn(body.match(/\bcase [^:]*/g)?.join() ?? '')),
      ...lists.flatMap(([list = '']) => literalsIn(list)),
    ].filter((value) => !types.includes(value as string));
  }

  /** The results of `typeof` that the code expects, and `array` for `Array.isArray`. */
  typesOf(shape: Shape): string[] {
    const name = String.raw`[\w.?]*${namesOf(shape)}`;
    return this.find(String.raw`typeof ${name}\s*[!=]==?\s*['"](\w+)|isArray\(${name}\)`).map(
      ([type = 'array']) => type,
    );
  }

  /** The fields that are read from anything with one of the shape's names. */
  fieldsOf(shape: Shape): string[] {
    if (shape.key === 'event') return [];
    if (shape.key !== 'input')
      return this.find(String.raw`${namesOf(shape)}\??\.(\w+)\b(?!\()`).flat();
    return this.find(String.raw`\bcontext\.(\w+)`)
      .flat()
      .filter((name) => !this.#defaults.includes(name));
  }

  /** The groups of each match. */
  find(pattern: string): string[][] {
    const found =
      this.#found.get(pattern) ??
      [...this.#text.matchAll(new RegExp(pattern, 'g'))].map((match) => match.slice(1));
    this.#found.set(pattern, found);
    return found;
  }
}

const namesOf = ({ names }: Shape): string =>
  String.raw`\b(?:${[...names].map((name) => name.replace(/\W/g, '\\$&')).join('|')})\b`;
