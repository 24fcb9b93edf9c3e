/**
 * What the compiler takes and refuses of a tree: it knows paths, events, inputs and snapshots.
 * @module-tag slow
 */
import { beforeAll, describe, expect, it } from 'vitest';
import { compile } from '../support/types/compile.ts';

const MACHINES_MODULE = `
import { fromPromise, setup } from 'xstate';
import { reply } from 'mycelium-mesh';
import type { Asked } from 'mycelium-mesh';

export const door = setup({
  types: {} as { events: { type: 'open' } | { type: 'close' } },
}).createMachine({ id: 'door', initial: 'closed', states: { closed: {} } });

export const till = setup({
  types: {} as {
    input: { float: number; coins?: number[] };
    context: { cash: number };
    events: { type: 'ring'; amount: number };
    output: { taken: number };
  },
}).createMachine({ id: 'till', context: ({ input }) => ({ cash: input.float }) });

export const bell = setup({
  types: {} as { emitted: { type: 'rang'; times: number } | { type: 'broke' } },
}).createMachine({ id: 'bell' });

export const bar = setup({
  types: {} as {
    context: { total: number };
    events:
      | Asked<{ type: 'bill'; table: number }, { type: 'billed'; total: number }>
      | Asked<{ type: 'close' }, { type: 'closed' }>
      | { type: 'order' };
  },
  actions: {
    tellTotal: reply(({ context }) => ({ type: 'billed', total: context.total })),
  },
}).createMachine({
  id: 'bar',
  context: { total: 0 },
  on: {
    bill: { actions: 'tellTotal' },
    close: { actions: reply(() => ({ type: 'closed' })) },
  },
});

export const fetchPrice = fromPromise<number, { article: string }>(() => Promise.resolve(1));
`;

/** Every program has these at hand. */
const MACHINES = `
import { childSpec, dynamicPath, startTree, threadLogic, treeSpec } from 'mycelium-mesh';
import type { ChildSpec, SupervisorSpec, Tree } from 'mycelium-mesh';
import { bar, bell, door, fetchPrice, till } from './machines.ts';
`;

const TREE_MODULE = `${MACHINES}
export const tree = await startTree({
  id: 'house',
  children: [
    { id: 'door', logic: door },
    { id: 'bell', logic: bell },
    { id: 'bar', logic: bar },
    childSpec({ id: 'garage', logic: door }),
    {
      id: 'shop',
      type: 'supervisor',
      children: [
        { id: 'till', logic: till, input: { float: 5, coins: [1, 2] } },
        { id: 'mixer', placement: 'thread', logic: threadLogic<typeof till>({ module: 'file:///a' }),
          input: { float: 1 } },
      ],
    },
    { id: 'guests', type: 'supervisor' },
    { id: 'tills', type: 'supervisor', strategy: 'simple_one_for_one',
      children: [{ id: 'till', logic: till }] },
  ],
});
`;

const TREE = `${MACHINES} import { tree } from './tree.ts';`;

const specWith = (child: string): string => `${MACHINES}
await startTree({ id: 'house', type: 'supervisor', children: [${child}] });`;

const COMPILES: Readonly<Record<string, string>> = {
  'the names that the declarations of an exported tree and its results need': `
    export type {
      CallAttempt, ChangeResult, ChildCounts, ChildInfo, DeleteChildResult, DurableReceipt,
      DynamicPath, ExitReason, RestartChildResult, StartChildResult, SupervisorHandle,
      TerminateChildResult, ThreadLogic, Threads, TypedChildSpec, TypedTree,
    } from 'mycelium-mesh';`,
  'an inspector that depends on a boolean': `${MACHINES} (await startTree({ id: 'a' }, { inspect: Date.now() > 0 })).inspector?.url.trim();`,
  'refers to children as XState does': `${TREE}
import { waitFor } from 'xstate';
import type { ActorRefFrom } from 'xstate';
const ref: ActorRefFrom<typeof till> = tree.actor('house/shop/till');
ref.send({ type: 'ring', amount: 1 });
const cash: number = (await waitFor(ref, ({ context }) => context.cash > 1)).context.cash;
export { cash };`,
  'takes a child for what `createActor` gives': `${TREE}
import { createActor } from 'xstate';
let actor = createActor(till, { input: { float: 1 } }).start();
actor = tree.actor('house/shop/till').start();
export const cash: number = actor.getSnapshot().context.cash;`,
  'listens to what a child emits, and to its snapshots': `${TREE}
    const stop: () => void = tree.on('house/bell', 'rang', ({ times }) => { const n: number = times; return n; });
    tree.on('house/bell', '*', ({ type }) => { const one: 'rang' | 'broke' = type; return one; });
    tree.subscribe('house/shop/till', ({ context }) => { const cash: number = context.cash; return cash; });
    tree.on(dynamicPath('house/guests/eve'), 'left', ({ type }) => type);
    stop();`,
  'sends to static paths': `${TREE}
    tree.send('house/door', { type: 'open' });
    tree.send('house/garage', { type: 'close' });
    tree.send('house/shop/till', { type: 'ring', amount: 1 });
    tree.send('house/shop/mixer', { type: 'ring', amount: 1 });`,
  'sends below a template': `${TREE}
    const id: string = 'till-1';
    tree.send(\`house/tills/\${id}\`, { type: 'ring', amount: 1 });`,
  'a path that only exists at run time, said to be one': `${TREE}
    tree.send(dynamicPath('house/guests/eve'), { type: 'greet' });
    tree.snapshotOf(dynamicPath('house/guests/eve'));`,
  'snapshots with their context and output': `${TREE}
    const cash: number | undefined = tree.snapshotOf('house/shop/till')?.context.cash;
    const taken: number | undefined = tree.snapshotOf('house/shop/till')?.output?.taken;
    const isUp: boolean | undefined = tree.snapshotOf('house/door')?.matches('closed');
    const mirrored: number | undefined = tree.snapshotOf('house/shop/mixer')?.context.cash;`,
  'asks static paths': `${TREE}
    const { type }: { type: string } = await tree.ask('house/door', { type: 'open' });`,
  'answers as the asked machine declares them': `${TREE}
    const { total } = await tree.ask('house/bar', { type: 'bill', table: 4 });
    const sum: number = total;
    const { type } = await tree.ask('house/bar', { type: 'close' });
    const closed: 'closed' = type;
    export { closed, sum };`,
  'starts children': `${TREE}
    await tree.startChild('house/guests', { id: 'eve', logic: door });
    await tree.startChild('house/tills', { input: { float: 3 } });
    await tree.startChild('house/tills', { id: 'second', input: () => ({ float: 3 }) });`,
  'input made at each start': specWith(
    `{ id: 'a', logic: till, input: () => ({ float: 2 }) },
     childSpec({ id: 'b', logic: till, input: ({ incarnation }) => ({ float: incarnation }) })`,
  ),
  'input where none is declared': specWith(`{ id: 'a', logic: door, input: 5 }`),
  'a typed tree where any tree is asked for': `${TREE}
    const any: Tree = tree;
    any.send('whatever', { type: 'whatever' });`,
  'a computed spec, whose paths are any strings': `${MACHINES}
    const spec = {} as SupervisorSpec;
    const tree = await startTree(spec);
    tree.send('whatever', { type: 'whatever' });`,
  'a computed list of children, whose paths are made of strings': `${MACHINES}
    const ids: readonly string[] = ['a', 'b'];
    const tree = await startTree({ id: 'house', type: 'supervisor',
      children: ids.map((id) => ({ id, logic: door })) });
    tree.send(\`house/\${ids[0] ?? ''}\`, { type: 'open' });`,
  'a spec that a program and its tests share': `${MACHINES}
    import type { TreeOf } from 'mycelium-mesh';
    import { exploreTree, startTestTree } from 'mycelium-mesh/testing';
    const spec = treeSpec({ id: 'house', children: [{ id: 'door', logic: door, backoff: { minMs: 5 } }] });
    const open = (tree: TreeOf<typeof spec>) => tree.send('house/door', { type: 'open' });
    open(await startTree(spec));
    open(await startTestTree(spec));
    await exploreTree(spec);`,
  'a function that passes any supervisor spec on': `${MACHINES}
    import type { CheckedSpec, TreeOf } from 'mycelium-mesh/supervisor';
    export const start = <const S extends SupervisorSpec>(spec: S & CheckedSpec<S>): Promise<TreeOf<S>> =>
      startTree<S>(spec);`,
  'a child spec as a common one': `${MACHINES}
    const spec: ChildSpec = childSpec({ id: 'a', logic: till, input: { float: 1 } });
    await startTree({ id: 'house', type: 'supervisor', children: [spec] });`,
};

const REFUSED: Readonly<Record<string, readonly [program: string, message: RegExp]>> = {
  'a field that the answer does not have': [
    `${TREE} const { tip } = await tree.ask('house/bar', { type: 'bill', table: 4 }); export { tip };`,
    /'tip' does not exist/,
  ],
  'an answer that is not declared': [
    `${MACHINES} import { reply } from 'mycelium-mesh'; import { setup } from 'xstate';
    import type { Asked } from 'mycelium-mesh';
    setup({ types: {} as { events: Asked<{ type: 'count' }, { type: 'counted'; count: number }> } })
      .createMachine({ on: { count: { actions: reply(() => ({ type: 'counted', count: 'two' })) } } });`,
    /'string' is not assignable to type 'number'/,
  ],
  'an event of another child': [
    `${TREE} tree.send('house/door', { type: 'ring', amount: 1 });`,
    /'"ring"' is not assignable to type '("open" \| "close"|"close" \| "open")'/,
  ],
  'an event of another child in a thread': [
    `${TREE} tree.send('house/shop/mixer', { type: 'open' });`,
    /'"open"' is not assignable to type '"ring"'/,
  ],
  'a question that another child takes': [
    `${TREE} await tree.ask('house/door', { type: 'ring', amount: 1 });`,
    /'"ring"' is not assignable/,
  ],
  'an event without its payload': [
    `${TREE} tree.send('house/shop/till', { type: 'ring' });`,
    /Property 'amount' is missing/,
  ],
  'an unknown path': [
    `${TREE} tree.send('house/window', { type: 'open' });`,
    /'"house\/window"' is not assignable/,
  ],
  'an unknown path of a snapshot': [
    `${TREE} tree.snapshotOf('house/shop/window');`,
    /'"house\/shop\/window"' is not assignable/,
  ],
  'an unknown path to watch': [
    `${TREE} tree.watch('house/window', () => {});`,
    /'"house\/window"' is not assignable/,
  ],
  'mail to a supervisor': [`${TREE} tree.send('house/shop', { type: 'open' });`, /not assignable/],
  'a child below a worker': [
    `${TREE} await tree.startChild('house/door', { id: 'a', logic: door });`,
    /'"house\/door"' is not assignable/,
  ],
  'a template child with another input': [
    `${TREE} await tree.startChild('house/tills', { input: { float: 'much' } });`,
    /not assignable/,
  ],
  'a template child without its input': [
    `${TREE} await tree.startChild('house/tills', {});`,
    /Property 'input' is missing/,
  ],
  'a string of unknown content as a path': [
    `${TREE} const path: string = 'house/door'; tree.send(path, { type: 'open' });`,
    /'string' is not assignable/,
  ],
  'input that is missing': [specWith(`{ id: 'a', logic: till }`), /house\/a needs an input/],
  'input that is missing, with options': [
    `${MACHINES} await startTree({ id: 'house', children: [{ id: 'a', logic: till }] }, { inspect: true });`,
    /house\/a needs an input/,
  ],
  'input that is missing in a shared spec': [
    `${MACHINES} treeSpec({ id: 'house', children: [{ id: 'a', logic: till }] });`,
    /house\/a needs an input/,
  ],
  'an unknown path of a shared spec': [
    `${MACHINES} const spec = treeSpec({ id: 'house', children: [{ id: 'a', logic: door }] });
    (await startTree(spec)).send('house/b', { type: 'open' });`,
    /'"house\/b"' is not assignable/,
  ],
  'input of another type': [
    specWith(`{ id: 'a', logic: till, input: { float: 'much' } }`),
    /house\/a takes another input/,
  ],
  'input of another type, made at the start': [
    specWith(`{ id: 'a', logic: fetchPrice, input: () => ({ name: 'pen' }) }`),
    /house\/a takes another input/,
  ],
  'input of a thread that is missing': [
    specWith(
      `{ id: 'a', placement: 'thread', logic: threadLogic<typeof till>({ module: 'a:b' }) }`,
    ),
    /house\/a needs an input/,
  ],
  'input that is missing deep in the tree': [
    specWith(`{ id: 'shop', type: 'supervisor', children: [{ id: 'till', logic: till }] }`),
    /house\/shop\/till needs an input/,
  ],
  'a child spec without its input': [
    `${MACHINES} childSpec({ id: 'a', logic: till });`,
    /Property 'input' is missing/,
  ],
  'a child spec with a predicate on another state': [
    `${MACHINES} childSpec({ id: 'a', logic: door, ready: (snapshot) => snapshot.matches('ajar') });`,
    /'"ajar"' is not assignable/,
  ],
  'a misspelt field of a child': [
    specWith(`{ id: 'a', logic: door, restarts: 'permanent' }`),
    /house\/a has no field restarts/,
  ],
  'a misspelt field of a supervisor': [
    `${MACHINES} await startTree({ id: 'a', type: 'supervisor', intensty: 3 });`,
    /a has no field intensty/,
  ],
  'an unknown restart type': [
    specWith(`{ id: 'a', logic: door, restart: 'always' }`),
    /'"always"' is not assignable/,
  ],
  'an unknown strategy': [
    `${MACHINES} await startTree({ id: 'a', type: 'supervisor', strategy: 'one_for_some' });`,
    /'"one_for_some"' is not assignable/,
  ],
};

let said: Readonly<Record<string, string>> = {};
beforeAll(async () => {
  const refused = Object.entries(REFUSED).map(([name, [program]]) => [name, program] as const);
  said = await compile(
    { ...COMPILES, ...Object.fromEntries(refused) },
    { 'machines.ts': MACHINES_MODULE, 'tree.ts': TREE_MODULE },
  );
});

describe('startTree takes', () => {
  it.each(Object.keys(COMPILES))('%s', (name) => {
    expect(said[name]).toBe('');
  });
});

describe('startTree refuses to compile', () => {
  it.each(Object.entries(REFUSED))('%s', (name, [, message]) => {
    expect(said[name]).toMatch(message);
  });

  it('reports a missing input without printing the types of the machines', () => {
    const names = Object.keys(REFUSED).filter((name) => name.startsWith('input that is missing'));
    for (const name of names) expect(said[name].length, said[name]).toBeLessThan(400);
  });
});
