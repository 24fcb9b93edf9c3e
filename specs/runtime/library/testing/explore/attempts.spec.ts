import { describe, expect, it } from 'vitest';
import { exploreTree } from '../../../../../runtime/library/testing/explore/explore-tree.ts';
import { billing, fail, hang } from '../../../../support/billing.ts';

const ONCE = 'the order is charged once';
const succeeds = (world) => void world.keys.push('');
const deduplicates = (world, _input, _send, { key }) =>
  void (world.keys = [...new Set([...world.keys, key])]);
const chargesAndFails = (world) => (succeeds(world), fail({ status: 402 }));

function explore(charge, outcome, { type = 'pay', ...options } = {}) {
  const { logic } = billing(hang, { depth: 1 });
  return exploreTree(
    { id: 'shop', children: [{ id: 'order', logic, resume: 'snapshot', calls: { charge } }] },
    {
      events: [{ to: 'shop/order', event: { type }, id: '1' }],
      world: { keys: [] },
      effects: { charge: { outcome } },
      always: { [ONCE]: ({ world }) => world.keys.length <= 1 },
      crashes: 0,
      earlyTimers: 0,
      ...options,
    },
  );
}

describe('exploreTree without calls', () => {
  it.each([
    ['keeps the key of a promise after a crash', 'pay', undefined],
    ['gives the next promise another key', 'payTwice', ONCE],
  ])('%s', async (_, type, violation) => {
    const result = await explore(undefined, deduplicates, { type, crashes: 1 });
    expect(result.violation).toBe(violation);
  });
});

describe('exploreTree with calls', () => {
  it.each([
    ['a time-out', {}, succeeds, {}],
    ['an error', { timeoutMs: Infinity }, chargesAndFails, {}],
    ['a second call, which has its own key', {}, deduplicates, { type: 'payTwice' }],
  ])('finds the second charge after %s', async (_, charge, outcome, options) => {
    const { violation, steps } = await explore(charge, outcome, options);
    expect(violation).toBe(ONCE);
    expect((await explore(charge, outcome, { ...options, replay: steps })).steps).toEqual(steps);
  });

  it.each([
    ['an idempotency key', {}, deduplicates, 1],
    ['one attempt', { attempts: 1 }, succeeds, 1],
    [
      'a final error',
      { timeoutMs: Infinity, isFinal: ({ status }) => status === 402 },
      chargesAndFails,
      0,
    ],
  ])('finds none with %s', async (_, charge, outcome, crashes) => {
    expect(await explore(charge, outcome, { crashes })).toMatchObject({
      violation: undefined,
      isComplete: true,
    });
  });

  it('treats a suspension as a state of rest', async () => {
    const atRest = { ends: ({ actors }) => actors['shop/order'].value !== 'charging' };
    const { violation, mermaid } = await explore({}, () => fail(), { atRest });
    expect([violation, mermaid]).toEqual(['ends', expect.stringMatching(/retry[^]*suspended/)]);
  });
});
