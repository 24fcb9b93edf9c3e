/** `node features.ts tree|xstate NAME` prints the events per CPU second of one machine. */
import { setImmediate } from 'node:timers/promises';
import { assign, createActor, createMachine, enqueueActions, fromPromise, sendTo } from 'xstate';

const count = assign(({ context }) => ({ ...context, count: context.count + 1 }));
const isOpen = ({ context }) => context.count >= 0;
const toggle = (more = {}) => ({
  initial: 'off',
  states: {
    off: { on: { go: { guard: isOpen, target: 'on', actions: count } } },
    on: { on: { go: { guard: isOpen, target: 'off', actions: count } }, ...more },
  },
});
const charge = fromPromise(async () => 'receipt');
const audit = createMachine({ context: { count: 0 }, on: { added: { actions: count } } });
const tellAudit = sendTo(({ context }) => context.audit, { type: 'added' });

/** Each machine with the events of one round. At `wait`, its promise settles. */
export const FEATURES = {
  'an order with guards, a child, timers and a promise': {
    events: 'add add add checkout wait pack deliver',
    context: ({ spawn }) => ({ count: 0, items: [], total: 0, audit: spawn(audit) }),
    initial: 'cart',
    states: {
      cart: {
        on: {
          add: { guard: isOpen, actions: [count, tellAudit] },
          checkout: { guard: isOpen, target: 'paying' },
        },
      },
      paying: {
        invoke: { src: charge, onDone: { target: 'shipping', actions: count } },
        after: { 30_000: 'cart' },
      },
      shipping: {
        initial: 'packing',
        states: { packing: { on: { pack: 'sent' } }, sent: {} },
        on: { deliver: { target: 'cart', actions: count } },
        after: { 60_000: 'cart' },
      },
    },
  },
  'an invoked promise': {
    events: 'go wait',
    ...toggle({ invoke: { src: charge, onDone: 'off' } }),
  },
  'a timer': toggle({ after: { 60_000: 'off' } }),
  always: toggle({ always: { guard: isOpen, target: 'off' } }),
  enqueueActions: { on: { go: { actions: enqueueActions(({ enqueue }) => enqueue(count)) } } },
  'guards in two parallel regions': { type: 'parallel', states: { a: toggle(), b: toggle() } },
  'a final state with onDone': {
    initial: 'job',
    states: {
      job: { ...toggle({ type: 'final' }), onDone: { target: 'job', reenter: true } },
    },
  },
  history: {
    events: 'go pause back',
    initial: 'job',
    states: {
      job: {
        initial: 'off',
        states: { ...toggle().states, last: { type: 'history' } },
        on: { pause: 'paused' },
      },
      paused: { on: { back: 'job.last' } },
    },
  },
};

const ACTORS = 50;
const EVENTS = 150_000;

async function start(who, logic) {
  const ids = Array.from({ length: ACTORS }, (_, at) => `m${at}`);
  if (who === 'xstate') {
    const actors = ids.map(() => createActor(logic).start());
    return {
      send: (event) => actors.forEach((actor) => actor.send(event)),
      settle: setImmediate,
      snapshot: () => actors.at(-1).getSnapshot(),
    };
  }
  const { startTree } = await import('../../../runtime/index.ts');
  const children = ids.map((id) => ({ id, logic }));
  const tree = await startTree({ id: 't', type: 'supervisor', children });
  const paths = ids.map((id) => `t/${id}`);
  const last = tree.actor(paths.at(-1));
  return {
    send: (event) => paths.forEach((path) => tree.send(path, event)),
    // A send through a ref handles all queued events before it returns.
    settle: async () => {
      last.send({ type: 'flush' });
      await setImmediate();
      last.send({ type: 'flush' });
    },
    snapshot: () => last.getSnapshot(),
  };
}

if (import.meta.main) {
  const [who, name] = process.argv.slice(2);
  const { events = 'go', ...config } = FEATURES[name];
  const types = events.split(' ');
  const { send, settle, snapshot } = await start(
    who,
    createMachine({ context: { count: 0 }, ...config }),
  );
  const perRound = ACTORS * types.filter((type) => type !== 'wait').length;
  const rounds = Math.ceil(EVENTS / perRound);
  const run = async () => {
    const before = process.threadCpuUsage();
    for (let round = 1; round <= rounds; round++) {
      for (const type of types)
        if (type === 'wait') await settle();
        else send({ type });
      if (round % 4 === 0) await settle();
    }
    await settle();
    const { user, system } = process.threadCpuUsage(before);
    return (rounds * perRound * 1e6) / (user + system);
  };
  await run();
  const rate = await run();
  if (snapshot().context.count < 2 * rounds) throw new Error(`${who} has skipped events.`);
  process.stdout.write(String(rate), () => process.exit());
}
