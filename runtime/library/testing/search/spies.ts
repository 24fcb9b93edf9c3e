/** A spy takes the place of a placeholder in one step, and learns from its use what kind of value belongs there. */
import { isPlain } from '../behaviour/stand-in.ts';
import { ABSENT, type Shape } from './invented.ts';

const USES_MAX = 2_000;
/** Keys by which the language and libraries ask any value whether it follows their protocol. */
const PROTOCOL = /^(then|toJSON|\$\$.*|xstate\$.*|__(esModule|v_.*))$/;

export const isFieldName = (key: string): boolean =>
  key.length < 60 && !(key in Object.prototype) && !PROTOCOL.test(key);

/** What a call of a method shows. The first row that has the method applies. */
const METHODS: readonly [has: (key: string) => boolean, facts: Parameters<Shape['learn']>[0]][] = [
  [(key) => key in Object.prototype, { isKey: true }],
  [(key) => key in String.prototype && key in Array.prototype, { isSized: true }],
  [(key) => key in String.prototype, { kind: 'text', isSized: true }],
  [(key) => key in Array.prototype, { kind: 'list' }],
  [(key) => key in Number.prototype, { kind: 'number', isCounted: true }],
  [(key) => key in Date.prototype, { kind: 'date' }],
];

/** The spies of one step. */
export class Spies {
  readonly #spies = new Map<Shape, object>();
  readonly #shapes = new Map<unknown, Shape>();
  /** A name such as `filter` or `link` is a field, unless it is called. */
  readonly #uncalled = new Map<object, () => void>();
  readonly #isStopping: () => boolean;
  #uses = 0;

  constructor(isStopping: () => boolean) {
    this.#isStopping = isStopping;
  }

  shapeOf(value: unknown): Shape | undefined {
    return this.#shapes.get(value);
  }

  /** Call this after the step. */
  settle(): void {
    for (const learn of this.#uncalled.values()) learn();
  }

  #field(shape: Shape, key: string): unknown {
    if (shape.learn({ kind: 'object' }).kind === 'text') return undefined;
    return this.of(shape.field(key));
  }

  of(shape: Shape): unknown {
    if (shape.usual === ABSENT) return undefined;
    const spy = this.#spies.get(shape) ?? this.#create(shape);
    this.#spies.set(shape, spy);
    this.#shapes.set(spy, shape);
    return spy;
  }

  #create(shape: Shape): object {
    const item = (): unknown => this.of(shape.learn({ kind: 'list' }).item);
    const get = (_: unknown, key: string | symbol): unknown => {
      if (++this.#uses > USES_MAX) throw new RangeError('A loop over a spy does not end.');
      if (key === Symbol.iterator) return () => [item()].values();
      if (key === Symbol.toPrimitive) return (hint: string) => convert(shape, hint);
      if (key === 'toJSON') return () => convert(shape, 'string');
      if (key === 'constructor') return Object;
      if (typeof key === 'symbol' || PROTOCOL.test(key)) return undefined;
      if (key === 'length') return (shape.learn({ isSized: true }), 8);
      if (/^\d+$/.test(key)) return item();

      const [, facts] = METHODS.find(([has]) => has(key)) ?? [];
      // An id is enough for `stopChild`, which reads the `id` of anything else.
      if (key === 'id' && this.#isStopping()) return undefined;
      if (!facts) return this.#field(shape, key);
      const method = (...args: unknown[]): unknown => {
        this.#uncalled.delete(method);
        // No text takes callbacks as its first argument, but `result.match({ ok, failed })` does.
        const isOwn =
          facts.kind === 'text' &&
          (isPlain(args[0]) || (typeof args[0] === 'function' && !this.#shapes.has(args[0])));
        if (isOwn) return Reflect.apply(Object(this.#field(shape, key)), spy, args);
        shape.learn(facts);
        return spy;
      };
      if (isFieldName(key)) this.#uncalled.set(method, () => this.#field(shape, key));
      return method;
    };

    const spy: object = new Proxy(() => {}, {
      get,
      has: (_, key) => typeof key === 'string' && isFieldName(key) && !!this.#field(shape, key),
      set: () => (shape.learn({ kind: 'object' }), true),
      ownKeys: () => (shape.learn({ kind: 'object', isSpread: true }), []),
      apply: (_, __, args: unknown[]) => {
        const [first] = args;
        // XState calls a target, an id or a delay that is a function, and a spy looks like one.
        if (isPlain(first) && first['self'] && first['system']) return spy;
        for (const [key, one] of Object.entries(isPlain(first) ? first : args))
          if (typeof one === 'function' && !this.#shapes.has(one)) shape.callbacks.add(key);
        return this.of(shape.learn({ kind: 'function' }).item);
      },
    });
    return spy;
  }
}

/** `+` gives no hint. It is taken for a sum, unless the context has shown that the value is text. */
function convert(shape: Shape, hint: string): unknown {
  if (hint === 'string' || (hint === 'default' && (shape.isKey || shape.kind === 'text')))
    return shape.learn({ isKey: true }).key;
  shape.learn({ kind: shape.isSized ? 'text' : 'number', isCounted: true });
  return 1;
}
