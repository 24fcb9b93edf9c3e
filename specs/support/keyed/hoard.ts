/**
 * Keyed actors whose states together are several times the heap. It runs as a process of its own, as
 * `hoard.ts JOURNAL SCENARIO ACTORS`, and prints what it has counted.
 */
import { assign, createMachine, fromPromise } from 'xstate';
import { keyed, postgresJournal, startTree } from '../../../runtime/actors.ts';

const [place, scenario, count] = process.argv.slice(2);
const keys = Array.from({ length: Number(count) }, (_, key) => key);
const APPLIED = { until: 'applied', timeoutMs: 600_000 };
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

const DAY_MS = 86_400_000;
const timers = new Set();
let skippedMs = 0;
/** The system's clock, which `skipDay` moves forward. */
const clock = {
  now: () => Date.now() + skippedMs,
  monotonicNow: () => performance.now(),
  setTimeout(callback, delayMs) {
    const timer = { fire: () => (clock.clearTimeout(timer), callback()), delayMs };
    timer.id = setTimeout(timer.fire, delayMs);
    timers.add(timer);
    return timer;
  },
  clearTimeout: (timer) => timers.delete(timer) && clearTimeout(timer.id),
};

function skipDay() {
  skippedMs += DAY_MS;
  for (const { fire, delayMs } of timers) if (delayMs > DAY_MS / 2) fire();
}

const textOf = (key, chars) => Buffer.alloc(chars, `${key} `).toString();
const DATA = {
  none: () => [],
  /** 20 kB. */
  notes: (key) => Array.from({ length: 20 }, () => ({ text: `’${textOf(key, 1000)}` })),
  /** 200 kB. */
  book: (key) => textOf(key, 200_000),
  /** 20 kB of JSON, and twenty times as much in the heap. */
  cells: () => Array.from({ length: 7000 }, () => ({})),
  /** A few characters of JSON. V8 keeps the 500 kB from which they were cut. */
  excerpt: (key) => textOf(key, 500_000).slice(0, 20),
};

let fired = 0;
const fill = assign(({ event: { key, text, data, later = null, dueAtMs = 0 } }) => ({
  key,
  data: text ?? DATA[data](key),
  later,
  dueAtMs,
}));
const machineWith = (context = { key: 0, data: null, later: null, dueAtMs: 0 }) =>
  createMachine({
    context,
    initial: 'idle',
    on: { fill: { actions: fill }, arm: { target: '.armed', actions: fill }, work: '.working' },
    states: {
      idle: {},
      armed: { after: { due: 'working' } },
      working: {
        entry: assign({
          data: ({ context }) => DATA[context.later]?.(context.key) ?? context.data,
        }),
        invoke: { src: 'work', onDone: { target: 'idle', actions: () => fired++ } },
      },
    },
  }).provide({
    delays: { due: ({ context }) => Math.max(0, context.dueAtMs - clock.now()) },
    actors: { work: fromPromise(() => pause(scenario === 'busy' ? 1000 : 0)) },
  });

function start({ id = 'app', kinds = ['a'], logic = machineWith() } = {}) {
  const journal = place.includes('://')
    ? postgresJournal({ url: place, schema: id })
    : `${place}-${id}`;
  const children = kinds.map((kind) => keyed({ id: kind, logic }));
  return startTree(
    { id, children },
    { journal, clock, logger: ({ message }) => console.error(message) },
  );
}

/** Sends a thousand events at a time. */
async function sendAll(tree, eventOf, supervisor = 'app/a') {
  for (let from = 0; from < keys.length; from += 1000)
    await Promise.all(
      keys
        .slice(from, from + 1000)
        .map((key) => tree.sendDurably(`${supervisor}/${key}`, { key, ...eventOf(key) }, APPLIED)),
    );
  return keys.length;
}

async function allFired() {
  while (fired < keys.length) await pause(50);
  return fired;
}

const fillWith = (data) => async () => sendAll(await start(), () => ({ type: 'fill', data }));

/** Sets a timer in each actor. All are due at the same moment. */
function arm(tree, fields) {
  const dueAtMs = clock.now() + DAY_MS;
  return sendAll(tree, () => ({ type: 'arm', dueAtMs, ...fields }));
}

async function fireAll(fields) {
  const tree = await start();
  await arm(tree, fields);
  skipDay();
  // The owner may be waiting for an actor's time to sleep, which has not come any closer.
  tree.send('app/a/last', { type: 'fill', data: 'none' });
  return allFired();
}

const SCENARIOS = {
  book: fillWith('book'),
  cells: fillWith('cells'),
  excerpt: fillWith('excerpt'),
  timers: () => fireAll({ data: 'notes' }),
  busy: () => fireAll({ data: 'book' }),
  growingTimers: () => fireAll({ data: 'none', later: 'book' }),
  async restart() {
    const tree = await start();
    await arm(tree, { data: 'notes' });
    await tree.stop();
    skipDay();
    await start();
    return allFired();
  },
  async growth() {
    const tree = await start();
    await sendAll(tree, () => ({ type: 'fill', data: 'none' }));
    return sendAll(tree, () => ({ type: 'fill', data: 'book' }));
  },
  async initial() {
    const tree = await start({ logic: machineWith(() => ({ own: DATA.book(Math.random()) })) });
    return sendAll(tree, () => ({ type: 'fill', data: 'none' }));
  },
  async trees() {
    for (const id of ['one', 'two', 'three', 'four', 'five']) {
      const tree = await start({ id, kinds: ['a', 'b'] });
      const event = () => ({ type: 'fill', data: 'book' });
      await Promise.all(['a', 'b'].map((kind) => sendAll(tree, event, `${id}/${kind}`)));
    }
    return keys.length;
  },
  async reads() {
    const tree = await start();
    await sendAll(tree, (key) => ({ type: 'fill', data: key % 2 ? 'book' : 'cells' }));
    const isRead = async (key) => (await tree.read(`app/a/${key}`)).context.key === key;
    return (await Promise.all(keys.map(isRead))).filter(Boolean).length;
  },
  /** Each event is either applied or a dead letter. */
  async largeEvents() {
    const tree = await start();
    const isAccepted = (key) =>
      tree.send(`app/a/${key}`, { type: 'fill', key, text: textOf(key, 900_000) });
    const accepted = keys.filter(isAccepted);
    while ((await tree.read(`app/a/${accepted.at(-1)}`)) === undefined) await pause(50);
    return accepted.length + tree.deadLetters.count;
  },
};

console.log(await SCENARIOS[scenario]());
process.exit(0);
