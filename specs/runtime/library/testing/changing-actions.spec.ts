import { describe, expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { modelTests } from '../../../../runtime/library/testing/index.ts';

const context = { items: [1], byId: new Map(), count: 0 };
async function codeOf(config, options = { durable: true }) {
  const { cases } = modelTests(createMachine({ id: 'cart', context, ...config }), options);
  const results = await Promise.allSettled(cases.map(({ run }) => run()));
  return results.find(({ reason }) => reason)?.reason.code;
}
const withAction = (actions) => ({ on: { go: { actions } } });

describe('modelTests with `durable`', () => {
  it.each([
    ({ context }) => context.items.push(1),
    ({ event, context }) => context.byId.set(event.type, 1),
    ({ context }) => context.count++,
    ({ context }) => (context.items[0] += 2),
    ({ context }) => delete context.count,
  ])('fails for the custom action %s', async (action) => {
    expect(await codeOf(withAction(action))).toBe('MESH_ERR_JOURNAL_CONTEXT_CHANGED');
    expect(await codeOf({ entry: action })).toBe('MESH_ERR_JOURNAL_CONTEXT_CHANGED');
    expect(await codeOf(withAction(action), {})).toBeUndefined();
  });

  it.each([
    ({ context }) => context.count === 1 || context.count >= 2 || context.items.toSorted(),
    ({ context }) => [...context.items].sort((a, b) => a - b).push(context.count),
    ({ context }) => String('context.count = 1', context.count),
    ({ context, event }) => (event.context.count = context.count),
    ({ context }) => [context.count, {}].forEach((context) => (context.fillStyle = 'red')),
    assign({ count: ({ context }) => context.count + 1 }),
  ])('passes the action %s', async (action) => {
    expect(await codeOf(withAction(action))).toBeUndefined();
  });
});
