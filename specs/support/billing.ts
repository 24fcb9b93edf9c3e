/** An order that charges through a provider, which records every attempt. */
import { assign, fromPromise, setup } from 'xstate';
import { callOf, keyed, reply } from '../../runtime/actors.ts';
import { startTestTree } from '../../runtime/library/testing/test-tree.ts';

export const HOUR = 3_600_000;

export const hang = () => new Promise(() => {});

export function fail(fields = {}) {
  throw Object.assign(new Error('503'), fields);
}

const topOf = (actor) =>
  actor._parent?.getSnapshot && actor._parent.logic ? topOf(actor._parent) : actor;

/** `depth` is the number of child machines between the order and its call. */
export function billing(provider, { depth = 0, onError = false, name = 'charge', meta } = {}) {
  const attempts = [];
  let src = name;
  let work = fromPromise(async ({ self, signal }) => {
    attempts.push({ ...callOf(self), signal, order: topOf(self).id });
    return await provider(attempts.at(-1));
  });
  for (let level = 0; level < depth; level++, src = 'inner')
    work = setup({ actors: { [src]: work } }).createMachine({
      id: `level${level}`,
      initial: 'busy',
      states: { busy: { invoke: { src, onDone: 'done' } }, done: { type: 'final' } },
    });

  const failure = {
    target: 'failed',
    actions: assign({ error: ({ event }) => event.error.code ?? event.error.message }),
  };
  const logic = setup({ actors: { [src]: work } }).createMachine({
    id: 'order',
    meta,
    context: { items: 0 },
    initial: 'open',
    on: {
      add: { actions: assign({ items: ({ context }) => context.items + 1 }) },
      get: { actions: reply(({ context }) => ({ type: 'items', ...context })) },
      cancel: '.open',
      '*': {},
    },
    states: {
      open: { on: { pay: 'charging', payTwice: 'deposit', subscribe: 'subscribed' } },
      subscribed: { after: { [HOUR]: 'charging' } },
      deposit: { invoke: { src, onDone: 'charging' } },
      charging: {
        invoke: { src, onDone: 'paid', ...(onError && { onError: failure }) },
        after: { [24 * HOUR]: 'late' },
      },
      paid: {},
      failed: {},
      late: {},
    },
  });
  return { attempts, logic };
}

/** Starts a test tree with `plain`, `durable` or `keyed` orders. */
export async function startBilling(kind, { maxChildren, ...child }, options = {}) {
  const orders =
    kind === 'keyed'
      ? { ...keyed({ id: 'order', ...child }), maxChildren }
      : {
          id: 'order',
          type: 'supervisor',
          children: [{ id: '1', resume: kind === 'durable' ? 'snapshot' : 'fresh', ...child }],
        };
  const tree = await startTestTree({ id: 'shop', children: [orders] }, options);
  return Object.assign(tree, {
    state: async (key = 1) => (await tree.read(`shop/order/${key}`)).value,
    /** Sends an event to the orders 1 to `count`. */
    async tell(type, count = 1) {
      for (let key = 1; key <= count; key++) tree.send(`shop/order/${key}`, { type });
      await tree.advance(1);
    },
  });
}
