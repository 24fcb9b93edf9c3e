import { startTestTree } from 'mycelium-actors/testing';
import { expect, it } from 'vitest';
import { addToCart, shop } from './shop.ts';

it('handles an event after the backoff that follows a crash', async () => {
  await using tree = await startTestTree(shop);
  await tree.crash('shop/checkout');
  addToCart(tree, 500);
  await tree.advance(1000);
  expect(tree.snapshotOf('shop/checkout')?.context.cents).toBe(500);
});
