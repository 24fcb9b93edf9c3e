import { describe, expect, it } from 'vitest';
import { createMachine, sendTo } from 'xstate';
import { exploreTree } from '../../../../../runtime/library/testing/index.ts';

const treeOf = (machines) => ({
  id: 'shop',
  type: 'supervisor',
  children: Object.entries(machines).map(([id, logic]) => ({ id, logic, resume: 'snapshot' })),
});

const timed = (ms) =>
  createMachine({ initial: 'waiting', states: { waiting: { after: { [ms]: 'late' } }, late: {} } });

describe('exploreTree', () => {
  const reserve = sendTo(({ system }) => system.get('shop/stock'), { type: 'resreve' });
  const order = createMachine({
    initial: 'open',
    states: {
      open: { on: { place: 'placed' } },
      placed: { entry: reserve, always: 'sent' },
      sent: {},
    },
  });
  const spec = treeOf({ order, stock: createMachine({ id: 'stock', on: { reserve: {} } }) });
  const sending = (type) => exploreTree(spec, { events: [{ to: 'shop/order', event: { type } }] });

  it('lists a misspelled event, and the transitions that it leaves uncovered', async () => {
    expect(await sending('plcae')).toMatchObject({
      unhandled: ['shop/order: plcae'],
      uncovered: [
        'shop/order: open: place',
        'shop/order: placed: always',
        'shop/stock: stock: reserve',
      ],
    });
  });

  it('lists a misspelt message between actors', async () => {
    expect(await sending('place')).toMatchObject({
      unhandled: ['shop/stock: resreve'],
      uncovered: ['shop/stock: stock: reserve'],
    });
  });

  it.each([
    [true, { slow: timed(60_000), fast: timed(10) }],
    [false, { slow: timed(60_000), order }],
  ])('sets dependsOnTimerOrder to %s', async (dependsOnTimerOrder, machines) => {
    const always = { 'slow waits': ({ actors }) => actors['shop/slow'].value === 'waiting' };
    const found = await exploreTree(treeOf(machines), { always });
    expect(found).toMatchObject({ violation: 'slow waits', dependsOnTimerOrder });
    expect(found.mermaid.includes('timers of different actors')).toBe(dependsOnTimerOrder);
  });

  it('reports a step that never ends', async () => {
    const states = { open: { on: { place: 'a' } }, a: { always: 'b' }, b: { always: 'a' } };
    const { violation } = await exploreTree(
      treeOf({ order: createMachine({ initial: 'open', states }) }),
      {
        events: [{ to: 'shop/order', event: { type: 'place' } }],
      },
    );
    expect(violation).toMatch(/^shop\/order throws: .*10000/);
  });
});
