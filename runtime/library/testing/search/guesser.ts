/**
 * Makes sample values from what is known about their shapes. Add no heuristics: each changes the
 * cases that users have, and forced steps reach what these miss.
 */
import { inspect } from 'node:util';
import { Shape, spyOn, type Choice } from './shape.ts';
import type { SourceText } from './source-text.ts';

/** One guessed input, event, output or error. A shape that is not listed has its first choice. */
export interface Guess {
  readonly shape: Shape;
  readonly choices: ReadonlyMap<Shape, Choice>;
  /** The type, if the guess is an event. */
  readonly type?: string;
}

/** A guess as ordinary data, and the choices that it was made from. */
interface Built {
  readonly value: unknown;
  readonly chosen: ReadonlyMap<Shape, Choice>;
}

/** A spy equals no literal, but shows whether a literal belongs to another field with the same name. */
export type Spied = 'placeholders' | 'literals';

/** Each sample multiplies the states. Rarer combinations are tried only for a missed transition. */
const SAMPLES_MAX = 10;
const DEPTH_MAX = 7;
const LENGTH_MAX = { array: 30, text: 2_000 };
const BUILT: Choice = { isBuilt: true, doubt: 0 };

const certain = (...values: unknown[]): Choice[] => values.map((value) => ({ value, doubt: 0 }));
const uncertain = (...values: unknown[]): Choice[] => values.map((value) => ({ value, doubt: 1 }));

export class Guesser {
  /** The initial context. Its fields are examples for values with the same name. */
  context: Readonly<Record<string, unknown>> | undefined;
  readonly #roots = new Shape('');
  readonly #source: SourceText;
  readonly #eventTypes: ReadonlySet<unknown>;
  readonly #nowMs: number;
  #choices = new Map<Shape, readonly Choice[]>();
  #built = new WeakMap<Guess, Built>();

  constructor(source: SourceText, eventTypes: readonly string[], nowMs: number) {
    this.#source = source;
    this.#eventTypes = new Set(eventTypes);
    this.#nowMs = nowMs;
  }

  /** Changes whenever something is learned. */
  summary(): string {
    return this.#roots.summary();
  }

  /** Applies what has been learned. Until then, guesses keep their values. */
  refresh(): void {
    this.#choices = new Map();
    this.#built = new WeakMap();
  }

  /** Varies all fields together, and then one field at a time. */
  samples(kind: 'input' | 'event' | 'output' | 'error', name: string): Guess[] {
    const shape = this.#roots.field(name).field(kind);
    const guessOf = (choices: (readonly [Shape, Choice])[]): Guess => ({
      shape,
      choices: new Map(choices),
      ...(kind === 'event' && { type: name }),
    });
    const shapes = [...this.build(guessOf([])).chosen.keys()];
    const varied = shapes.filter((one) => this.choicesOf(one).length > 1);
    const nth = (index: number) =>
      varied.map((one) => [one, this.choicesOf(one)[index % this.choicesOf(one).length]] as never);
    const count = Math.max(1, ...varied.map((one) => this.choicesOf(one).length));
    const together = Array.from({ length: count }, (_, index) => nth(index));
    const single = varied.length > 1 ? together.slice(1, 3).toReversed().flat() : [];
    return [...together, ...single.map((one) => [one])].slice(0, SAMPLES_MAX).map(guessOf);
  }

  build(guess: Guess): Built {
    let built = this.#built.get(guess);
    if (built) return built;
    const chosen = new Map<Shape, Choice>();
    this.#built.set(guess, (built = { value: this.#value(guess, guess.shape, chosen), chosen }));
    return built;
  }

  /** The same value, with spies in place of its objects and of some other values. */
  spy(guess: Guess, spied: Spied): unknown {
    return this.#value(guess, guess.shape, spied);
  }

  /** `nth` is the position in an array. Items differ, so that their ids do. */
  #value(
    guess: Guess,
    shape: Shape,
    mode: Map<Shape, Choice> | Spied,
    depth = 0,
    nth = 0,
  ): unknown {
    const chosen = typeof mode === 'string' ? undefined : mode;
    if (depth > DEPTH_MAX) return void chosen?.set(shape, { doubt: 2 });
    const inner = (field: Shape, at = nth) => this.#value(guess, field, mode, depth + 1, at);
    const choice = guess.choices.get(shape) ?? this.choicesOf(shape)[0] ?? BUILT;
    chosen?.set(shape, choice);
    if (choice.items !== undefined)
      return Array.from({ length: choice.items }, (_, at) => inner(shape.item, at));
    let { value } = choice;
    if (choice.isBuilt && shape.uses.has('call')) return functionOf(inner(shape.item));
    if (choice.isBuilt) {
      const fields = [...shape.fields].map(([key, field]) => [key, inner(field)]);
      if (shape.uses.has('ref')) fields.push(['send', functionOf(undefined)]);
      const base = depth > 0 ? {} : shape.key === 'error' ? new Error('failed') : {};
      const type = depth === 0 && guess.type !== undefined && { type: guess.type };
      value = Object.assign(base, type, Object.fromEntries(fields), type);
    } else if (nth > 0 && !choice.isLiteral && typeof value === 'number') value += nth;
    else if (nth > 0 && !choice.isLiteral && typeof value === 'string') value += String(nth);
    const isKnown = choice.isLiteral || choice === shape.accepted || typeof value === 'boolean';
    const isUnused = depth === 0 && value === undefined;
    if (
      chosen ||
      !(choice.isBuilt || isUnused || (mode === 'literals' ? choice.isLiteral : value && !isKnown))
    )
      return value;
    return spyOn(shape, value, inner, () => this.#source.fieldsOf(shape));
  }

  choicesOf(shape: Shape): readonly Choice[] {
    let choices = this.#choices.get(shape);
    if (choices) return choices;
    choices = this.#derive(shape);
    if (shape.accepted && shape.fields.size === 0)
      choices = [shape.accepted, ...choices.filter(({ isLiteral }) => isLiteral)];
    this.#choices.set(shape, choices);
    return choices;
  }

  #derive(shape: Shape): Choice[] {
    const { key, uses, fields } = shape;
    const isRoot = (kind: string) => key === kind && this.#isRoot(shape);
    const types = this.#source.typesOf(shape);
    const lengths = (max: number) =>
      this.#source
        .compared(shape, String.raw`(?:\??\.trim\(\))?\??\.length`)
        .filter((one) => Number.isInteger(one) && Number(one) > 0 && Number(one) <= max)
        .map(Number);
    if (uses.has('call') || isRoot('event') || isRoot('error')) return [BUILT];
    const isList = uses.has('sized') && !uses.has('text') && /(s|list)$/i.test(key);
    if (uses.has('array') || (fields.size === 0 && (isList || types.includes('array'))))
      return [...new Set([2, 1, 0, ...lengths(LENGTH_MAX.array)])].map((items) => ({
        items,
        doubt: 0,
      }));
    if (uses.has('object') || fields.size > 0 || types.includes('object')) return [BUILT];
    if (uses.has('boolean')) return certain(true, false);
    const isNumber = uses.has('number') || uses.has('sum');
    const isText = uses.has('text') || uses.has('sized') || types.includes('string');
    const compared = this.#source.compared(shape).filter((one) => !this.#eventTypes.has(one));
    const written = [...new Set(isText ? compared.map(String) : compared)].filter(
      (one) => one !== '' && (typeof one !== 'string' || isText || !uses.has('number')),
    );
    const literals = written.map((value): Choice => ({ value, isLiteral: true, doubt: 0 }));
    if (isNumber && typeof written[0] === 'number')
      literals.push(...certain(...[1, 100].filter((one) => !written.includes(one))));
    // One literal implies another value. Several may be all the values of a union.
    if (literals.length > 0)
      return literals.length > 1 ? literals : [...literals, ...uncertain('1')];
    if (uses.has('date'))
      return certain(new Date(this.#nowMs + 864e5), new Date(this.#nowMs - 864e5));
    const long = lengths(LENGTH_MAX.text).map((length) => '1'.repeat(length));
    const example = [...shape.names].map((name) => this.context?.[name]).find(Boolean);
    if (typeof example === 'string' && long.length === 0 && !/^\d+$/.test(example))
      return [{ value: example, isLiteral: true, doubt: 0 }, ...uncertain('1', '')];
    if (isText) return [...uncertain(...new Set([...long, '1', '2'])), ...certain('')];
    if (types.includes('boolean')) return certain(true, false);
    if (isNumber || types.includes('number')) return certain(1, 2, 0, 100, 1_000);
    if (uses.has('key')) return uncertain('1', '2', '0', '3', '4');
    if (/^(is|has|can|should)[A-Z]/.test(key)) return uncertain(true, false);
    return isRoot('input') && shape.names.size === 1 ? certain(undefined) : uncertain('1', '2', '');
  }

  #isRoot(shape: Shape): boolean {
    return this.#roots.fields.values().some(({ fields }) => fields.get(shape.key) === shape);
  }
}

/** A function that shows its result in a failure message and in the identity of a state. */
const functionOf = (result: unknown): unknown =>
  Object.defineProperties(() => result, {
    toJSON: { value: () => [result] },
    [inspect.custom]: { value: () => `() => ${inspect(result, { breakLength: Infinity })}` },
  });
