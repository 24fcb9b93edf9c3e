/** Pins time and randomness while a machine takes a step, so that an exploration is repeatable. */
import nodeCrypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { resetStandIns } from './behaviour/stand-in.ts';
import { withPresent } from './present.ts';

/** The time of a step and the seed of its random numbers. */
export interface Moment {
  readonly nowMs: number;
  readonly seed: number;
  /** Set when the step reads either of them. */
  isRead?: boolean;
}

/** A request for more bytes may fill a library's pool, which would hand them out after the step. */
const PINNED_BYTES_MAX = 127;

/** The global is a getter, which is slow. */
const { crypto } = globalThis;
const ORIGINAL = {
  random: Math.random,
  uuid: crypto.randomUUID,
  values: crypto.getRandomValues,
  node: {
    randomUUID: nodeCrypto.randomUUID,
    randomInt: nodeCrypto.randomInt,
    randomBytes: nodeCrypto.randomBytes,
  },
};
let current: { readonly moment: Moment; state: number } | undefined;

/** The Mulberry32 generator. Returns a number from 0 up to 1, and advances `source`. */
export function nextRandom(source: { state: number }): number {
  let bits = (source.state = (source.state + 0x6d2b79f5) | 0);
  bits = Math.imul(bits ^ (bits >>> 15), bits | 1);
  bits ^= bits + Math.imul(bits ^ (bits >>> 7), bits | 61);
  return ((bits ^ (bits >>> 14)) >>> 0) / 2 ** 32;
}

function random(): number {
  if (!current) return ORIGINAL.random();
  current.moment.isRead = true;
  return nextRandom(current);
}

function now(): number {
  const { moment } = current!;
  moment.isRead = true;
  return moment.nowMs;
}

const randomUUID = (): ReturnType<typeof crypto.randomUUID> =>
  current
    ? ('xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx'.replace(/x/g, () =>
        Math.floor(random() * 16).toString(16),
      ) as never)
    : ORIGINAL.node.randomUUID();

function withPinnedBytes<View extends ArrayBufferView>(view: View): View {
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  if (current && bytes.length <= PINNED_BYTES_MAX) bytes.set(bytes.map(() => random() * 256));
  return view;
}

const getRandomValues: typeof crypto.getRandomValues = (view) =>
  withPinnedBytes(ORIGINAL.values.call(crypto, view) as typeof view);

/** Each calls the original first, which checks the arguments. With a callback, that returns nothing. */
const NODE_FUNCTIONS = {
  randomUUID,
  randomInt(...args: [number, number?]): unknown {
    const real: unknown = Reflect.apply(ORIGINAL.node.randomInt, undefined, args);
    const [min, max] = args[1] === undefined ? [0, args[0]] : [args[0], args[1]];
    return current && real !== undefined ? min + Math.floor(random() * (max - min)) : real;
  },
  randomBytes(...args: [number]): unknown {
    const real: Buffer | undefined = Reflect.apply(ORIGINAL.node.randomBytes, undefined, args);
    return real && withPinnedBytes(real);
  },
};

/** Runs one synchronous step. A random function that the user's test has mocked stays mocked. */
export function pinned<Result>(moment: Moment | undefined, step: () => Result): Result {
  if (moment === undefined || current) return step();
  const real = { random: Math.random, uuid: crypto.randomUUID, values: crypto.getRandomValues };
  // A loaded file may have stand-ins for the browser's globals, and their limit applies to one step.
  resetStandIns();
  current = { moment, state: Math.imul(moment.seed, 0x9e3779b1) };
  if (Math.random === ORIGINAL.random) Math.random = random;
  if (crypto.randomUUID === ORIGINAL.uuid) crypto.randomUUID = randomUUID;
  if (crypto.getRandomValues === ORIGINAL.values) crypto.getRandomValues = getRandomValues;
  try {
    return withPresent(now, step);
  } finally {
    Math.random = real.random;
    crypto.randomUUID = real.uuid;
    crypto.getRandomValues = real.values;
    current = undefined;
  }
}

/**
 * Makes `pinned` also apply to the random functions of `node:crypto`. Updating the bindings of a
 * module is too slow to do for each step.
 */
export function withPinnedImports<Result>(explore: () => Result): Result {
  const names = (Object.keys(NODE_FUNCTIONS) as (keyof typeof NODE_FUNCTIONS)[]).filter(
    (name) => nodeCrypto[name] === ORIGINAL.node[name],
  );
  if (names.length === 0) return explore();

  const use = (functions: Record<(typeof names)[number], unknown>): void => {
    for (const name of names) Reflect.set(nodeCrypto, name, functions[name]);
    syncBuiltinESMExports();
  };
  use(NODE_FUNCTIONS);
  try {
    return explore();
  } finally {
    use(ORIGINAL.node);
  }
}
