// calls.mjs make|look JOURNAL: managed calls and the other data that 0.5.0 added to a journal, left by a killed process.
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { callOf, expose, keyed, reply, startTree } from 'mycelium-mesh';
import { assign, createMachine, fromPromise, sendTo, setup, spawnChild } from 'xstate';

const [, , what, journal] = process.argv;
const isMaking = what === 'make';
const isSqlite = journal.endsWith('.sqlite');
const KEYS_FILE = isSqlite ? 'sqlite-keys.json' : 'postgres-keys.json';
const DAY_MS = 86_400_000;
const PATIENT = { timeoutMs: 120_000 };
const LINES = Array.from({ length: 1_000 }, (_, at) => `line ${at}`);
const CALLERS = ['order/running', 'order/waiting', 'order/failed', ...(isSqlite ? ['single'] : [])];

async function until(holds) {
  for (let tries = 0; !(await holds()); tries++) {
    if (tries === 2_400) throw new Error(`Timed out waiting for ${holds}`);
    await setTimeout(50);
  }
}

function failWhileMaking(message) {
  if (isMaking) throw new Error(message);
}

const calls = {};
const charge = fromPromise(async ({ self, input: caller }) => {
  calls[caller] = callOf(self);
  if (isMaking && /running|single/.test(caller)) await setTimeout(DAY_MS);
  failWhileMaking(caller);
});

/** Only the stored input can give the later field `name` its value. */
const courier = createMachine({
  id: 'courier',
  context: isMaking ? { stops: 0 } : ({ input }) => ({ stops: 0, name: input.name }),
  on: {
    halt: { actions: assign({ stops: ({ context }) => context.stops + 1 }) },
    report: { actions: reply(({ context }) => ({ type: 'reported', context })) },
  },
});

const order = setup({ actors: { charge, courier } }).createMachine({
  id: 'order',
  context: { lines: [], online: null },
  on: {
    fill: { actions: assign({ lines: LINES }) },
    ship: { actions: spawnChild('courier', { id: 'courier', input: ({ event }) => event }) },
    forward: { actions: sendTo(({ system }) => system.get('shop/receiver'), { type: 'poison' }) },
    poison: { actions: assign(() => failWhileMaking('on purpose')) },
    'mesh.joined': { actions: assign({ online: ({ event }) => event.user }) },
    'mesh.left': { actions: assign({ online: ({ event }) => `${event.user} has left` }) },
  },
  initial: 'open',
  states: {
    open: { on: { pay: 'charging', break: 'broken' } },
    charging: { invoke: { src: 'charge', input: ({ event }) => event.caller, onDone: 'paid' } },
    broken: { on: { 'mesh.resume': { actions: () => failWhileMaking('on purpose') } } },
    paid: {},
  },
});

const policy = {
  timeoutMs: DAY_MS,
  backoff: { minMs: 1, maxMs: 1 },
  isFinal: (error) => error.message === 'order/failed',
  retryAfterMs: (error) => (error.message === 'order/waiting' ? DAY_MS : undefined),
};
const child = {
  logic: order,
  resume: { from: 'snapshot', parts: true },
  calls: { charge: policy },
};
const orders = keyed({
  id: 'order',
  ...child,
  fields: { lines: ({ context }) => context.lines.length },
  log: { keepMs: 30 * DAY_MS },
});
// PostgreSQL stores only keyed actors.
const others = isSqlite ? ['single', 'receiver', 'crashing'].map((id) => ({ id, ...child })) : [];

const tree = await startTree(
  { id: 'shop', type: 'supervisor', children: [orders, ...others] },
  { journal, onReport: () => {} },
);
const { cluster } = tree;
const handler = expose(tree, 'shop/order', {
  events: {},
  view: () => ({}),
  presence: { graceMs: 500 },
});
const send = (path, event, options = { until: 'applied' }) =>
  tree.sendDurably(`shop/${path}`, event, { ...PATIENT, ...options });
const read = (path) => tree.read(`shop/${path}`);
const pathsOf = async (filter) =>
  (await cluster.list('shop/order', filter)).map(({ path }) => path);

async function make() {
  await send('order/large', { type: 'fill' });
  await send('order/shipped', { type: 'ship', name: 'ann' });
  await cluster.pause('shop/order/shipped');
  await send('order/shipped//courier', { type: 'halt' }, {});

  const stream = await handler.handle(new Request('http://shop.test'), {
    key: 'seen',
    user: 'bob',
  });
  void stream.body.pipeTo(new WritableStream());
  await until(async () => (await read('order/seen'))?.context.online === 'bob');

  if (isSqlite) {
    await send('single', { type: 'forward' });
    await send('crashing', { type: 'break' });
    tree.send('shop/crashing', { type: 'poison' });
    await until(() => tree.describe().children[3].suspended);
  }

  for (const caller of CALLERS) await send(caller, { type: 'pay', caller });
  await until(() => CALLERS.every((caller) => caller in calls));
  await until(async () => (await cluster.get('shop/order/failed')).suspended);
  await until(async () => (await cluster.get('shop/order/waiting')).calls[0].error);
  writeFileSync(KEYS_FILE, JSON.stringify(calls));
  process.kill(process.pid, 'SIGKILL');
}

async function look() {
  const untilPaid = (caller) => until(async () => (await read(caller)).value === 'paid');
  await untilPaid('order/running');
  const waiting = await pathsOf({ calls: true });
  const suspended = await pathsOf({ suspended: true });

  for (const key of ['waiting', 'failed']) await cluster.retry(`shop/order/${key}`);
  for (const caller of CALLERS) await untilPaid(caller);
  const before = JSON.parse(readFileSync(KEYS_FILE, 'utf8'));

  await cluster.resume('shop/order/shipped');
  await until(async () => (await read('order/seen')).context.online !== 'bob');
  return {
    waiting,
    suspended,
    attempts: CALLERS.map((caller) => calls[caller].attempt),
    changedKeys: CALLERS.filter((caller) => calls[caller].key !== before[caller].key),
    isWhole: String((await read('order/large')).context.lines) === String(LINES),
    found: await pathsOf({ where: { lines: LINES.length } }),
    log: await cluster.events('shop/order/large'),
    courier: (await tree.ask('shop/order/shipped//courier', { type: 'report' }, PATIENT)).context,
    online: (await read('order/seen')).context.online,
    crashing: isSqlite && tree.snapshotOf('shop/crashing')?.value,
  };
}

console.log(JSON.stringify(await (isMaking ? make() : look())));
await tree.stop();
