/** Learns the shape of a value that nobody described, by watching what a machine does with it. */
import { types } from 'node:util';

/** `sized` is text or an array, `sum` is text or a number, and `key` is converted to text. */
type Use =
  | 'array'
  | 'text'
  | 'sized'
  | 'number'
  | 'sum'
  | 'boolean'
  | 'key'
  | 'date'
  | 'call'
  | 'ref'
  | 'object';

/** A value that a shape can have. */
export interface Choice {
  /** A primitive or a date. With `items` or `isBuilt`, the value is made from the shape instead. */
  readonly value?: unknown;
  readonly items?: number;
  readonly isBuilt?: true;
  /** Whether the value is written in the machine's code. */
  readonly isLiteral?: true;
  /** 0: the type allows it. 1: it is a placeholder. 2: the type probably does not allow it. */
  readonly doubt: 0 | 1 | 2;
}

export class Shape {
  readonly key: string;
  /** The key, and the names of the context fields in which the value was stored. */
  readonly names: Set<string>;
  readonly fields = new Map<string, Shape>();
  readonly uses = new Set<Use>();
  /** Replaces the placeholders, because the machine threw on them. */
  accepted: Choice | undefined;

  #item: Shape | undefined;

  constructor(key: string) {
    this.key = key;
    this.names = new Set([key]);
  }

  /** The items of an array, or the result of a function. */
  get item(): Shape {
    return (this.#item ??= new Shape('[]'));
  }

  field(key: string): Shape {
    const field = this.fields.get(key) ?? new Shape(key);
    this.fields.set(key, field);
    return field;
  }

  summary(): string {
    const fields = [...this.fields.values(), this.#item].map((field) => field?.summary());
    return `${[...this.names, ...this.uses, Boolean(this.accepted)].join()}(${fields.join()})`;
  }
}

const shapes = new WeakMap<object, Shape>();
const OWNERS: readonly [Use, object][] = [
  ['text', Object('1')],
  ['array', []],
  ['number', Object(1)],
  ['date', new Date(0)],
];

/**
 * Returns a proxy that acts like `plain` where it can, and like anything else where it must.
 * `inner` makes the value of a field, and `mentioned` lists the fields that a copy may need.
 */
export function spyOn(
  shape: Shape,
  plain: unknown,
  inner: (field: Shape) => unknown,
  mentioned: () => readonly string[],
): unknown {
  const isObject = typeof plain === 'object' && plain !== null && !(plain instanceof Date);
  const known = (isObject ? plain : {}) as Record<string, unknown>;
  const items = (): unknown[] => (shape.uses.add('array'), [inner(shape.item)]);
  // A name such as `filter` or `link` is a method only if it is called.
  const call = (key: string, [kind, owner]: [Use, object], args: unknown[]): unknown => {
    shape.fields.delete(key);
    if (key in Object.prototype) shape.uses.add('key');
    else shape.uses.add(kind === 'text' && key in [] ? 'sized' : kind);
    const self = kind === 'array' ? items() : key in Object(plain) ? Object(plain) : owner;
    return Reflect.apply(Reflect.get(self, key), self, args);
  };
  const get = (_: unknown, key: string | symbol): unknown => {
    if (key === Symbol.iterator) return () => items().values();
    if (key === Symbol.toPrimitive)
      return (hint: string) => {
        shape.uses.add(hint === 'string' ? 'key' : hint === 'number' ? 'number' : 'sum');
        return typeof plain === 'number' ? plain : 1;
      };
    if (key === 'toJSON') return () => plain;
    if (key === 'constructor') return Object;
    if (typeof key === 'symbol' || /^(then$|xstate\$|__|\$\$)/.test(key)) return undefined;
    if (key === 'length' && !isObject)
      return (shape.uses.add('sized'), typeof plain === 'string' ? plain.length : 1);
    if (/^\d+$/.test(key) && !isObject) return items()[0];
    const value = Object.hasOwn(known, key) ? known[key] : (known[key] = inner(shape.field(key)));
    const owner = isObject ? undefined : OWNERS.find(([, one]) => key in one);
    if (!owner || typeof value !== 'function') return value;
    return new Proxy(value, { apply: (_target, _this, args) => call(key, owner, args) });
  };
  // Reads of a copy cannot be seen, so a spread yields the fields that the code mentions.
  const ownKeys = (): string[] => {
    shape.uses.add('object');
    return [...new Set([...Object.keys(known), ...mentioned()])];
  };
  const spy = new Proxy(isObject ? Object.create(Object.getPrototypeOf(plain)) : () => {}, {
    get,
    ownKeys,
    has: (_, key) => (
      shape.uses.add('object'),
      typeof key === 'string' && get(_, key) !== undefined
    ),
    set: (_, key, value) => Reflect.set(known, key, value),
    getOwnPropertyDescriptor: () => ({ enumerable: true, configurable: true, writable: true }),
    apply: (_, __, [args]): unknown => {
      // XState calls a target, an id or a delay that is a function, and a spy looks like one.
      if (!shapes.has(args) && args?.self && args.system) return spy;
      shape.uses.add('call');
      return inner(shape.item);
    },
  }) as object;
  shapes.set(spy, shape);
  return spy;
}

const USES: Readonly<Record<string, Use>> = {
  string: 'text',
  number: 'number',
  boolean: 'boolean',
};

/** XState only passes some parameters on, so no spy sees how they are used later. */
export function learnFromAction(type: string, params: object): void {
  if (type === 'xstate.stopChild') {
    // An id needs no real child.
    shapes.get(params)?.fields.delete('id');
    return;
  }

  const { to, delay, event } = Object(params);
  shapes.get(to)?.uses.add('ref');
  shapes.get(delay)?.uses.add('number');
  shapes.get(event)?.field('type').uses.add('key');
}

/** A spy that is stored in the context takes the name of its field, and the type of the old value. */
export function learnFromContext(value: unknown, old: unknown, key = '', depth = 4): void {
  const shape = shapes.get(value as object);
  if (shape) {
    if (!/^\d*$/.test(key)) shape.names.add(key);
    const use = Array.isArray(old) ? 'array' : old instanceof Date ? 'date' : USES[typeof old];
    if (use) shape.uses.add(use);
  } else if (typeof value === 'object' && value !== null && value !== old && depth > 0) {
    if (types.isProxy(value) || 'send' in value) return;
    const before = (types.isProxy(old) ? {} : Object(old)) as Record<string, unknown>;
    for (const [name, field] of Object.entries(value))
      learnFromContext(field, before[name], name, depth - 1);
  }
}
