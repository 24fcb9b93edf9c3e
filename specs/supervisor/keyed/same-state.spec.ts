import { describe, expect, it } from 'vitest';
import { isSameState } from '../../../supervisor/keyed/same-state.ts';
import { itemsOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const timer = (leftMs, more) => ({ of: [], event: { type: 'a' }, dueAtMs: 9, leftMs, ...more });
const recordOf = ({ version = '1', savedAtMs = 5, context = {}, ...rest }) =>
  JSON.stringify({ format: 1, version, savedAtMs, snapshot: { context }, ...rest });

describe('isSameState', () => {
  it.each([
    [true, {}, { savedAtMs: 1234 }],
    [true, { deadlines: [timer(8)] }, { deadlines: [timer(10)] }],
    [false, {}, { version: '2' }],
    [false, { context: { savedAtMs: 1 } }, { context: { savedAtMs: 2 } }],
    [false, { context: { deadlines: [timer(1)] } }, { context: { deadlines: [timer(2)] } }],
    [false, { deadlines: [timer(1)] }, { deadlines: [timer(1, { dueAtMs: 8 })] }],
    [false, { deadlines: [timer(1)] }, { deadlines: [timer(1)], failures: 1 }],
    [false, { deadlines: [timer(1)] }, {}],
  ])('is %s for %j and %j', (isSame, a, b) => {
    expect(isSameState(recordOf(a), recordOf(b))).toBe(isSame);
    expect(isSameState(recordOf(b), recordOf(a))).toBe(isSame);
  });
});

it('keeps the due time of a timer when its actor wakes, although the clock advances meanwhile', async () => {
  await using world = clusterWorld();
  const { tree } = await world.start('a', (clock) => {
    let ticks = 0;
    clock.now = () => world.clock.now() + ticks++;
    return shopOf({ keyed: { sleepAfterMs: 10 } });
  });
  const path = 'shop/order/1';
  const stored = async () => (await world.store.load([{ path, rev: 0 }]))[0];
  tree.send(path, { type: 'wait' });
  await world.run(500);
  const before = await stored();
  await Promise.all([itemsOf(tree, path), world.run(500)]);
  expect([before.record.includes('dueAtMs'), await stored()]).toEqual([true, before]);
});
