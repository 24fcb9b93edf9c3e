/** Wraps machines in parents, and runs one release after another on the same journal. */
import { assign, createMachine, forwardTo, sendTo, setup, spawnChild } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { VirtualClock } from '../virtual-clock.ts';

export const ACTOR = 'app/a/1';
export const GATE = 'app/gate/1';

export const bug = assign(() => {
  throw new Error('bug');
});
export const log = (entry?) =>
  assign({ log: ({ context, event }) => [...context.log, entry ?? event.type] });
export const askGate = sendTo(
  ({ system }) => system.get(GATE),
  ({ self }) => ({ type: 'wait', from: self }),
);

export const machineOf = (config, actors = {}) =>
  setup({ actors }).createMachine({ id: 'machine', context: { log: [] }, ...config });

/** Each of `levels` is `invoke` or `spawn`, and adds a parent that forwards the events `t.*` to `kid`. */
export const wrapped = (machine, levels) =>
  levels.reduce((kid, how) => {
    const start =
      how === 'invoke'
        ? { invoke: { id: 'kid', src: 'kid' } }
        : { entry: spawnChild('kid', { id: 'kid' }) };
    return machineOf({ id: how, ...start, on: { 't.*': { actions: forwardTo('kid') } } }, { kid });
  }, machine);

/** Answers its oldest caller when it gets `open`. */
const gate = createMachine({
  id: 'gate',
  context: { waiting: [] },
  on: {
    wait: {
      actions: assign({ waiting: ({ context, event }) => [...context.waiting, event.from] }),
    },
    open: {
      guard: ({ context }) => context.waiting.length > 0,
      actions: [
        sendTo(({ context }) => context.waiting[0], { type: 'reply' }),
        assign({ waiting: ({ context }) => context.waiting.slice(1) }),
      ],
    },
  },
});

const RESUME = {
  plain: 'fresh',
  batched: { from: 'snapshot', durability: { everyMs: 1_000, everyEvents: 100 } },
};

/** `kind` is `plain`, `batched`, `durable` or `keyed`. The actor of each machine is at `app/NAME/1`. */
export const specOf = (kind, machines, keyed = {}, child = {}) => ({
  id: 'app',
  type: 'supervisor',
  children: Object.entries({ gate, ...machines }).map(([id, logic]) => ({
    id,
    type: 'supervisor',
    ...(kind === 'keyed' ? { strategy: 'simple_one_for_one', keyed } : { intensity: 1000 }),
    children: [{ id: '1', logic, resume: RESUME[kind] ?? 'snapshot', ...(id !== 'gate' && child) }],
  })),
});

export function releases(kind, { keyed, child, ...options } = {}) {
  const journal = openJournal({ path: ':memory:', clock: new VirtualClock() });
  const app = {
    journal,
    tree: undefined,
    stop: () => app.tree?.[Symbol.asyncDispose](),
    async start(logic) {
      await app.stop();
      app.tree = await startTestTree(specOf(kind, { a: logic }, keyed, child), {
        journal,
        ...options,
      });
      await app.tree.settle();
    },
    /** Sends the events together. */
    async send(path, ...types) {
      for (const type of types) app.tree.send(path, { type });
      await app.tree.advance(0);
    },
    logAt: async (path) => (await app.tree.read(path))?.context.log,
    async [Symbol.asyncDispose]() {
      await app.stop();
      journal.close();
    },
  };
  return app;
}
