/** Servers keep the tenant or trace of a request in AsyncLocalStorage. No actor may work in another request's context. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import {
  createActor,
  createMachine,
  forwardTo,
  fromPromise,
  fromTransition,
  sendTo,
  setup,
} from 'xstate';
import { startTree } from '../../runtime/library/start-tree.ts';
import { nodeAttribution } from '../../runtime/system/attribution.node.ts';
import { scratchPerSpec } from '../support/scratch-per-spec.ts';
import { until } from '../support/until.ts';

const USERS = ['ann', 'bob', 'cy'];
const dir = scratchPerSpec();
const request = new AsyncLocalStorage<string>();
let seen: string[];
beforeEach(() => void (seen = []));
const note = (what: string): void => void seen.push(`${what} in ${request.getStore() ?? 'none'}`);
const seenAll = async (count: number): Promise<string[]> => {
  await until(() => seen.length >= count);
  return seen.splice(0).toSorted();
};

const logic = setup({
  actors: { save: fromPromise(async ({ input }) => note(`promise ${input as string}`)) },
}).createMachine({
  id: 'cart',
  on: {
    hit: { actions: ({ event }) => note(`action ${event.user}`) },
    pass: {
      actions: sendTo(
        ({ event, system }) => system.get(event.to),
        ({ event }) => ({ ...event, type: 'hit' }),
      ),
    },
  },
  initial: 'idle',
  states: {
    idle: { on: { save: 'saving' } },
    saving: { invoke: { src: 'save', input: ({ event }) => event.user, onDone: 'idle' } },
  },
});

async function start(spec, options = {}) {
  const tree = await startTree(spec, options);
  onTestFinished(() => tree.stop());
  return tree;
}

const shop = (more = {}) => ({
  id: 'shop',
  type: 'supervisor' as const,
  children: USERS.map((id) => ({ id, logic, ...more })),
});
const eachRequest = (send: (user: string) => unknown): void =>
  USERS.forEach((user) => request.run(user, send, user));
const each = (what: string, context = (user: string) => user): string[] =>
  USERS.map((user) => `${what} ${user} in ${context(user)}`);

it('nodeAttribution recognizes an unchanged async context, so that events can share a scope', () => {
  const [first, second] = request.run('ann', () => [
    nodeAttribution.current(),
    nodeAttribution.current(),
  ]);
  expect(second).toBe(first);
  expect(request.run('bob', nodeAttribution.current)).not.toBe(first);
});

describe.each(['fresh', 'snapshot'])('a tree whose children resume: %s', (resume) => {
  it('runs actions and promises in the context of the request that sent the event', async () => {
    const tree = await start(shop({ resume }), { journal: dir.file('journal.sqlite') });
    eachRequest((user) => tree.send('shop/ann', { type: 'hit', user }));
    expect(await seenAll(3)).toEqual(each('action'));
    eachRequest((user) => tree.send(`shop/${user}`, { type: 'save', user }));
    expect(await seenAll(3)).toEqual(each('promise'));
  });

  it('propagates the context to other actors, unless the event goes through the journal', async () => {
    const tree = await start(shop({ resume }), { journal: dir.file('journal.sqlite') });
    eachRequest((user) => tree.send(`shop/${user}`, { type: 'pass', user, to: 'shop/ann' }));
    expect(await seenAll(3)).toEqual(
      each('action', (user) => (resume === 'fresh' ? user : 'none')),
    );
  });
});

it('a child starts in the async context of its caller, and restarts without a context', async () => {
  const starter = (id: string) => ({
    id,
    logic: createMachine({ entry: () => note(`start ${id}`) }),
  });
  const spec = { id: 'shop', type: 'supervisor' as const, children: [starter('first')] };
  const tree = await request.run('boot', () => start(spec, { logger: () => {} }));
  expect(await seenAll(1)).toEqual(['start first in boot']);
  // The queue is busy with the crash, so the three starts have to wait.
  void request.run('killer', () => tree.kill('shop/first'));
  eachRequest((user) => tree.startChild('shop', starter(user)));
  expect(await seenAll(4)).toEqual([...each('start'), 'start first in none']);
});

it('a subscriber is notified in the async context of the sender, as with createActor', async () => {
  const tree = await start(shop());
  for (const actor of [createActor(logic).start(), tree.actor('shop/ann')]) {
    request.run('subscriber', () => actor.subscribe(() => note('snapshot')));
    request.run('ann', () => actor.send({ type: 'hit', user: 'ann' }));
    expect(seen.splice(0)).toEqual(['action ann in ann', 'snapshot in ann']);
  }
});

it('keyed actors run without an async context, even if a request started their tree', async () => {
  const template = { id: 'cart', logic, resume: 'snapshot' };
  const carts = {
    id: 'shop',
    type: 'supervisor',
    strategy: 'simple_one_for_one',
    keyed: {},
    children: [template],
  };
  const tree = await request.run('boot', () =>
    start(carts, { journal: dir.file('journal.sqlite') }),
  );
  // The second time, the actors are awake.
  for (const type of ['hit', 'save']) {
    eachRequest((user) => tree.send(`shop/${user}`, { type, user }));
    expect(await seenAll(3)).toEqual(each(type === 'hit' ? 'action' : 'promise', () => 'none'));
  }
});

it('an invoked actor handles events that it sends to itself before subscribers are notified', async () => {
  const steps = fromTransition(
    (count, { type }, { self }) => (type === 'first' && self.send({ type: 'second' }), count + 1),
    0,
  );
  const starting = createMachine({
    entry: ({ self }) => self.send({ type: 'go' }),
    initial: 'new',
    states: { new: { on: { go: 'started' } }, started: {} },
  });
  const parent = createMachine({
    invoke: { id: 'steps', src: steps },
    initial: 'idle',
    states: {
      idle: { on: { first: { target: 'busy', actions: forwardTo('steps') } } },
      busy: { invoke: { id: 'starting', src: starting } },
    },
  });
  const tree = await start({
    id: 'app',
    type: 'supervisor',
    children: [{ id: 'a', logic: parent }],
  });
  for (const actor of [createActor(parent).start(), tree.actor('app/a')]) {
    let last;
    actor.subscribe(({ children }) => {
      last = [children.steps.getSnapshot().context, children.starting.getSnapshot().value];
    });
    actor.send({ type: 'first' });
    expect(last).toEqual([2, 'started']);
  }
});
