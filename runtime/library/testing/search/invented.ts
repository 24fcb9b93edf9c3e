/** The data that the search invents. It is ordinary data, and has only the parts that the machine has read. */
import { inspect } from 'node:util';
import type { AnyEventObject } from 'xstate';
import { isPlain } from '../behaviour/stand-in.ts';

export type Kind = 'text' | 'number' | 'boolean' | 'date' | 'list' | 'object' | 'function';

/** What a shape holds in one step: a value, or one that is built for a kind. Built text is a *placeholder*. */
export interface Choice {
  readonly value?: unknown;
  readonly kind?: Kind;
  readonly items?: number;
  readonly prototype?: object;
  /** The callback that a function calls: the position of an argument, or a field of the first one. */
  readonly calls?: string;
  /** The path in the context that the value is from, or `PRIVATE`. */
  readonly origin?: readonly string[];
  /** Whether the value is an extreme that real data may never have. */
  readonly isOdd?: boolean;
}

/** The origin of a constant that is not spelled in the machine's code, and so may be a secret. */
export const PRIVATE: readonly string[] = [];
export const ABSENT: Choice = { value: undefined };
/** A field that a spread object has only in some variants. */
export const EXTRA: Choice = { value: undefined };

/** The invented data of an event. A shape that is not listed has its usual choice. */
export interface Guess {
  readonly root: Shape;
  readonly choices: ReadonlyMap<Shape, Choice>;
}

/** One value in an invented event. */
export interface Part {
  readonly shape: Shape;
  readonly choice: Choice;
  readonly value: unknown;
  readonly owner: unknown;
}

/** Data that the machine walks recursively ends at these limits. */
const DEPTH_MAX = 8;
const SHAPES_MAX = 150;
const DAY_MS = 86_400_000;

type Facts = Partial<
  Pick<Shape, 'kind' | 'usual' | 'length' | 'isKey' | 'isSized' | 'isSpread' | 'isCounted'>
>;

/** What is known about one place in an event. The start and the results of actors are events too. */
export class Shape {
  readonly key: string;
  readonly root: Shape;
  readonly depth: number;
  readonly fields = new Map<string, Shape>();
  /** The callbacks that the machine passes to it. */
  readonly callbacks = new Set<string>();
  /** The constants that take the machine on another course than a placeholder does. */
  readonly literals = new Set<unknown>();
  /** The choices that have made some function do something new. */
  readonly telling: Choice[] = [];
  kind: Kind | undefined;
  usual: Choice | undefined;
  /** The items that a list usually has. For a number, those of the list of which it is an index. */
  length: number | undefined;
  /** The machine converts it to text, to look it up, parse it or show it. */
  isKey = false;
  /** The machine measures it, or calls a method of text on it. */
  isSized = false;
  /** The machine copies its fields, so those that it needs cannot be seen. */
  isSpread = false;
  /** The machine computes with it. */
  isCounted = false;
  isStored = false;
  /** For a root, the number of facts that have been learned about it. */
  version = 0;
  #size = 0;
  #item: Shape | undefined;

  constructor(key: string, parent?: Shape) {
    this.key = key;
    this.root = parent?.root ?? this;
    this.depth = parent ? parent.depth + 1 : 0;
    if (this.depth > DEPTH_MAX) this.usual = ABSENT;
  }

  /** The items of a list, or the result of a function. */
  get item(): Shape {
    return (this.#item ??= new Shape(this.key, this));
  }

  field(key: string, facts: Facts = {}): Shape {
    const field = this.fields.get(key) ?? Object.assign(new Shape(key, this), facts);
    if (!this.fields.has(key) && field.usual !== EXTRA) field.#count();
    if (facts.usual !== EXTRA) field.require();
    this.fields.set(key, field);
    return field;
  }

  /** Makes an extra field a usual one. */
  require(): void {
    if (this.usual !== EXTRA) return;
    this.usual = undefined;
    this.#count();
  }

  #count(): void {
    this.root.version++;
    if (++this.root.#size > SHAPES_MAX) this.usual = ABSENT;
  }

  /** It is sent messages. */
  learnRef(): void {
    if (this.isKey || this.learn({ kind: 'object' }).kind !== 'object') return;
    this.field('send', { kind: 'function' }).item.learn({ usual: ABSENT });
  }

  /** The first fact stands. Where the machine also needs another kind, the search finds it as a variant. */
  learn(facts: Facts): this {
    for (const [name, fact] of Object.entries(facts)) {
      if (Reflect.get(this, name) || !fact) continue;
      Reflect.set(this, name, fact);
      if (!name.startsWith('is')) this.root.version++;
    }
    return this;
  }

  /** Starts it with the type of a value that the context has in the same place. */
  learnFrom(example: unknown, origin: readonly string[]): void {
    const kind = kindOf(example);
    if (this.kind !== undefined || kind === undefined || this.usual === ABSENT) return;
    this.learn({ kind });
    if (Array.isArray(example)) this.item.learnFrom(example[0], origin);
    else if (isPlain(example))
      for (const key of Object.keys(example).slice(0, 20))
        this.field(key).learnFrom(example[key], [...origin, key]);
    // Such text is often one of a few names, and an instance of a class cannot be built.
    else if (example && /text|object|function/.test(kind))
      this.learn({ usual: { value: example, origin } });
  }
}

export const usualChoice = ({ usual, kind = 'text' }: Shape): Choice => usual ?? { kind };

export function kindOf(value: unknown): Kind | undefined {
  if (value === null || value === undefined) return undefined;
  if (Array.isArray(value)) return 'list';
  if (value instanceof Date) return 'date';
  const type = typeof value;
  if (type === 'string') return 'text';
  return type === 'number' || type === 'boolean' || type === 'function' ? type : 'object';
}

/** Whether the type that the machine's author has in mind may rule the value out. */
export function isDoubtful({ shape, choice, value }: Part): boolean {
  if (choice.isOdd || choice.prototype || choice.calls !== undefined) return true;
  if (choice === shape.usual) return false;
  // A usual value that is not built is one of a few.
  if (shape.usual && !shape.literals.has(value)) return true;
  // Several constants that each have a branch are taken for all the values of a type. One shows the type.
  const [literal, second] = shape.isSized || shape.isCounted ? [] : shape.literals;
  if (literal !== undefined && !shape.literals.has(value))
    if (second !== undefined || (choice.value !== undefined && typeof value !== typeof literal))
      return true;
  // An input is mostly a configuration, in which a size is not zero.
  if (shape.root.key === 'input' && (value === 0 || choice.items === 0)) return true;
  if (typeof value === 'number' && value >= (shape.length ?? Infinity)) return true;
  const kind = kindOf(value);
  if (shape.kind !== undefined || kind === undefined) return kind !== shape.kind || !kind;
  return kind !== 'text' && (shape.isStored || shape.isKey || Object(value) === value);
}

export class Inventor {
  readonly #roots = new Map<string, Guess>();
  readonly #built = new WeakMap<Guess, { version: number; data: object; parts: Part[] }>();
  /** The shape of each invented object and function, and of each placeholder. */
  readonly #objects = new WeakMap<object, Shape>();
  readonly #placeholders = new Map<unknown, Shape>();
  readonly #texts = new Map<Shape, string[]>();
  readonly #nowMs: number;

  constructor(nowMs: number) {
    this.#nowMs = nowMs;
  }

  /** Grows with every fact that changes an invented value. */
  get version(): number {
    return this.#roots.values().reduce((sum, { root }) => sum + root.version, 0);
  }

  /** The guess without choices. For the start and for a result, `field` is the only one to invent. */
  guessFor(name: string, field = ''): Guess {
    const key = `${field} ${name}`;
    let guess = this.#roots.get(key);
    if (guess) return guess;
    guess = { root: new Shape(field).learn({ kind: 'object' }), choices: new Map() };
    if (field === 'error') guess.root.field(field, { kind: 'object', usual: { kind: 'object' } });
    this.#roots.set(key, guess);
    return guess;
  }

  shapeOf(value: unknown): Shape | undefined {
    return this.#objects.get(value as object) ?? this.#placeholders.get(value);
  }

  /** The parts stay the same until something is learned. The first is the event itself. */
  build(guess: Guess): { readonly data: object; readonly parts: readonly Part[] } {
    const { root, choices } = guess;
    let built = this.#built.get(guess);
    if (built?.version !== root.version) {
      const parts: Part[] = [];
      const data = this.#value(root, { choices, parts, numbers: 0 }, undefined, 0) as object;
      this.#built.set(guess, (built = { version: root.version, data, parts }));
    }
    return built;
  }

  eventOf(guess: Guess, bare: AnyEventObject): AnyEventObject {
    const event = { ...bare, ...this.build(guess).data };
    this.#objects.set(event, guess.root);
    return event;
  }

  /** `nth` is the position in a list. Items differ, so that their ids do. */
  #value(shape: Shape, build: Build, owner: unknown, nth: number): unknown {
    const choice = build.choices.get(shape) ?? usualChoice(shape);
    const part = { shape, choice, value: choice.value, owner };
    build.parts.push(part);
    const inner = (other: Shape, at = nth) => this.#value(other, build, part.value, at);

    if (choice.kind === 'text') return (part.value = this.#placeholder(shape, nth));
    if (choice.kind === 'number')
      return (part.value = ++build.numbers % (shape.length ?? Infinity));
    if (choice.kind === 'boolean') return (part.value = true);
    if (choice.kind === 'date') return (part.value = new Date(this.#nowMs + DAY_MS));
    if (choice.kind === undefined) return part.value;

    if (choice.kind === 'list') {
      const list: unknown[] = (part.value = []);
      const length = choice.items ?? shape.length ?? (shape.depth > 3 ? 1 : 2);
      for (let at = 0; at < length; at++) list.push(inner(shape.item, nth * length + at));
    } else if (choice.kind === 'function') {
      part.value = functionOf(() => result, choice.calls);
      const result = inner(shape.item);
    } else {
      const isError = shape.depth === 1 && shape.root.key === 'error' && choice === shape.usual;
      part.value = objectOf(choice.prototype ?? (isError ? Error.prototype : Object.prototype));
      for (const [key, field] of shape.fields) {
        const value = inner(field);
        const enumerable = key !== 'message' || !(part.value instanceof Error);
        if (value !== undefined)
          Object.defineProperty(part.value, key, { value, ...CHANGEABLE, enumerable });
      }
    }
    this.#objects.set(part.value as object, shape);
    return part.value;
  }

  /** Each has its own text, by which it is recognized wherever the machine has put it. */
  #placeholder(shape: Shape, nth: number): string {
    const texts = this.#texts.get(shape) ?? [];
    this.#texts.set(shape, texts);
    for (let count = 1; texts[nth] === undefined; count++) {
      const text = `${shape.key}-${count}`;
      if (!this.#placeholders.has(text)) this.#placeholders.set((texts[nth] = text), shape);
    }
    return texts[nth];
  }
}

interface Build {
  readonly choices: Guess['choices'];
  readonly parts: Part[];
  /** The numbers of an event differ, so that swapped fields show. */
  numbers: number;
}

const CHANGEABLE = { writable: true, configurable: true };

const objectOf = (prototype: object): object =>
  prototype === Error.prototype || prototype instanceof Error
    ? Object.setPrototypeOf(new Error('failed'), prototype)
    : Object.create(prototype);

/** It shows its result in a failure message and in the identity of a state. Without `calls`, a behaviour file can store it. */
function functionOf(result: () => unknown, calls?: string): object {
  if (calls !== undefined)
    return (...args: unknown[]) => Object(/^\d$/.test(calls) ? args : args[0])[calls]?.(result());
  return Object.defineProperties(() => result(), {
    toJSON: { value: () => [result()] },
    [inspect.custom]: { value: () => `() => ${inspect(result(), { breakLength: Infinity })}` },
  });
}
