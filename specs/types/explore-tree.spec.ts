/** @module-tag slow */
import { expect, it } from 'vitest';
import { compile } from '../support/types/compile.ts';

const PROGRAM = `
import { fromPromise, setup } from 'xstate';
import { keyed, startTree, treeSpec } from 'mycelium-mesh';
import { exploreTree, type ExploreOptions, type ExploreOptionsOf } from 'mycelium-mesh/testing';

const payment = setup({ actors: { charge: fromPromise<string, { cents: number }>(async () => '') } }).createMachine({});
const order = setup({
  types: {} as { context: { cents: number }; events: { type: 'place'; cents: number } },
  actors: { payment },
}).createMachine({ context: { cents: 0 }, initial: 'open', states: { open: {}, paid: {} } });
const door = setup({ types: {} as { events: { type: 'open' } } }).createMachine({});
const shop = treeSpec({ id: 'shop', children: [keyed({ id: 'order', logic: order }), { id: 'door', logic: door }] });
type Options = ExploreOptionsOf<typeof shop, { total: number }>;

await exploreTree(shop, {
  events: [{ to: 'shop/order/1', event: { type: 'place', cents: 1 } }, { to: 'shop/order/1//payment', event: { type: 'any' } }],
  world: { total: 0 },
  effects: { charge: { works: (world, { cents }) => (world.total += cents).toFixed() } },
  always: { paid: ({ actors }) => actors['shop/order/1']?.value === 'paid' || actors['shop/order/1//payment']?.value === 'own' },
} satisfies Options);
export const keyedCall: Options = { effects: { charge: { works: (_world, _input, _send, { key }) => key } } };
await exploreTree(shop, { effects: { charge: { works: (_world, _input, _send, { attempt }) => attempt.toFixed() } } });
declare const exact: Options;
await exploreTree(shop, exact);

export const wrong: Options[] = [
  // @ts-expect-error
  { events: [{ to: 'shop/dor', event: { type: 'open' } }] },
  // @ts-expect-error
  { events: [{ to: 'shop/door', event: { type: 'place', cents: 1 } }] },
  // @ts-expect-error
  { effects: { chrage: {} } },
  // @ts-expect-error
  { effects: { charge: { works: (_, { cents }) => cents } } },
  // @ts-expect-error
  { always: { a: ({ actors }) => actors['shop/order/1']?.context.euros } },
  // @ts-expect-error
  { always: { a: ({ actors }) => actors['shop/order/1']?.value === 'payed' } },
];

declare const path: string;
await exploreTree(shop, {
  events: [{ to: path, event: { type: 'other', more: 1 }, when: ({ world }) => world.total > 0 }, { to: 'shop/door', event: { type: 'slam' } }],
  world: { total: 0 },
  effects: { charge: { works: (world, input) => void (world.total += input.euros) }, other: {} },
  always: {
    a: ({ actors }) => actors['shop/order/1']?.context.cents > actors[path]?.context['other'],
    b: ({ actors }) => Object.values(actors).every((actor) => actor?.value !== 'other'),
  },
});
await exploreTree<{ total: number }>(shop, { always: { a: ({ world }) => world.total > 0 } });
export const pass = <World,>(options: ExploreOptions<World>) => exploreTree(shop, options);

const tree = await startTree(shop);
tree.send(\`shop/order/\${path}//payment\`, { type: 'any' });
await tree.ask('shop/order/1//payment', { type: 'any' });
await tree.read('shop/door//bell');
// @ts-expect-error
tree.send('shop/dor//bell', { type: 'any' });
`;

it('exploreTree checks typed options against the spec, and still takes untyped ones', async () => {
  expect(await compile({ program: PROGRAM })).toEqual({ program: '' });
});
