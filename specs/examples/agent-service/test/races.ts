/** Tries every order of a refund's messages, clicks, timers and failures, with a crash at any point. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { exploreTree, type ExploreOptionsOf } from 'mycelium-actors/testing';
import { desk } from '../actors/tree.ts';

const RUN = 'desk/run/ann.1';
const ACCOUNT = 'desk/account/ann';
const call = { id: 'c1', name: 'refund_order', arguments: '{"order":7,"dollars":20}' };

/** The shop pays once for each idempotency key. */
type Shop = { refunds: Set<string> };
type Options = ExploreOptionsOf<typeof desk, Shop>;

const scenario = (user: string, isApproved: boolean, refundsMax: number): Options => ({
  world: { refunds: new Set() },
  events: [
    { to: RUN, id: '1', event: { type: 'prompt', user: 'ann', text: 'Refund order 7' } },
    { to: RUN, id: '2', event: { type: 'decide', user, position: 1, isApproved } },
    { to: RUN, id: '3', event: { type: 'cancel', user: 'ann' }, isOptional: true },
  ],
  effects: {
    askModel: {
      replies: (_shop, { history }) =>
        history.length === 1
          ? { text: '', calls: [call], tokens: 10 }
          : { text: 'Done.', calls: [], tokens: 10 },
      'is down': () => {
        throw new Error('The model is down.');
      },
    },
    callTool: {
      pays: (shop, _input, _send, { key }) => {
        // A promise that `calls` does not name has no lasting key, so each attempt would pay.
        shop.refunds.add(key || String(shop.refunds.size));
        return 'Refunded.';
      },
    },
  },
  always: {
    'the shop pays no more than was approved': ({ world }) => world.refunds.size <= refundsMax,
  },
  atRest: {
    'the turn has ended': ({ actors }) => actors[RUN]?.value === 'idle',
    'the list says so': ({ actors }) => actors[ACCOUNT]?.context.runs[0]?.status === 'idle',
    'no tokens stay reserved': ({ actors }) =>
      actors[ACCOUNT]?.context.reserved['ann.1'] === undefined,
    'the transcript hides no refund': ({ actors, world }) => {
      const tool = actors[RUN]?.context.transcript.find((entry) => entry.kind === 'tool');
      return world.refunds.size === 0 || (tool !== undefined && tool.outcome !== 'skipped');
    },
  },
});

async function check(options: Options): Promise<void> {
  const { violation, mermaid, isComplete, unmodelled } = await exploreTree(desk, options);
  assert.equal(violation, undefined, mermaid);
  assert.deepEqual({ isComplete, unmodelled }, { isComplete: true, unmodelled: [] });
}

await it('pays an approved refund at most once', () => check(scenario('ann', true, 1)));
await it('pays no rejected refund', () => check(scenario('ann', false, 0)));
await it("ignores a guest's approval", () => check(scenario('bob', true, 0)));
