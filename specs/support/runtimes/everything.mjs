// Uses each part of mycelium-actors, and prints what it saw. A second run continues from the journal of the first.
import { startTree, threadLogic } from 'mycelium-actors';
import { startTestTree, testMachine } from 'mycelium-actors/testing';
import { fromCallback } from 'xstate';
import { counter, fail } from './counter.mjs';

const nextStart = (tree, path) =>
  new Promise((resolve) => tree.watch(path, ({ type }) => type === 'up' && resolve()));

export async function useEverything(journal) {
  const inThread = threadLogic({
    module: new URL('counter.mjs', import.meta.url),
    export: 'counter',
  });
  const durable = { logic: counter, resume: 'snapshot' };
  const children = [
    { id: 'plain', logic: counter },
    { id: 'durable', ...durable },
    { id: 'thread', logic: inThread, placement: 'thread' },
    {
      id: 'keyed',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [{ id: 'one', ...durable }],
    },
  ];
  const options = { journal, inspect: true, logger: () => {} };
  const tree = await startTree({ id: 'top', intensity: 9, children }, options);
  const seen = {};
  for (const id of ['plain', 'durable', 'thread', 'keyed/a']) {
    const path = `top/${id}`;
    await tree.ask(path, { type: 'add' }, { timeoutMs: 50_000 });
    const up = nextStart(tree, path);
    await tree.ask(path, { type: 'crash' }, { timeoutMs: 50_000 }).catch(() => {});
    // A stored actor rejects the event instead.
    if (id === 'plain' || id === 'thread') await up;
    seen[id] = (await tree.ask(path, { type: 'add' }, { timeoutMs: 50_000 })).n;
  }
  seen.page = (await fetch(tree.inspector.url)).status;
  await tree.stop();

  const test = await startTestTree({ id: 'top', children: [children[0]] });
  await test.crash('top/plain');
  seen.testTree = test.describe().children[0].restarts;
  await test.stop();
  seen.modelTest = testMachine(counter, { serialize: () => 0 }).failures.length;
  return seen;
}

/** Counts the restarts after errors outside of a step: an unawaited rejection, or an exception in a timer. */
export async function restartsAfter(errors) {
  const logic = fromCallback(({ receive }) =>
    receive(({ type }) =>
      type === 'throw' ? setTimeout(fail) : void Promise.resolve().then(fail),
    ),
  );
  const spec = { id: 'top', intensity: 9, children: [{ id: 'a', logic }] };
  const tree = await startTree(spec, { logger: () => {} });
  // With nothing else to wait for, Deno exits before it reports a rejection.
  const alive = setInterval(() => {}, 1000);
  for (const type of errors) {
    tree.send('top/a', { type });
    await nextStart(tree, 'top/a');
  }
  clearInterval(alive);
  const [{ restarts }] = tree.describe().children;
  await tree.stop();
  return restarts;
}
