import { describe, expect, it } from 'vitest';
import { MemoryBudget } from '../../../supervisor/keyed/memory-budget.ts';
import { MESSAGE_CHARS_MAX, SendQueue } from '../../../supervisor/keyed/send-queue.ts';
import { outcomeOf } from '../../support/durable-world.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';

const LARGEST = 'x'.repeat(MESSAGE_CHARS_MAX);
/** The send queue holds 256 MiB. */
const FITTING = 256;

/** Its store discards every event, as if the receiver had handled it at once. */
function outboxWorld() {
  const clock = new VirtualClock();
  const store = { post: async () => [], backlog: async () => [] };
  const outbox = new SendQueue({
    store,
    clock,
    kinds: [{ capacity: 0 }],
    memory: new MemoryBudget(),
    defer: queueMicrotask,
    posted: () => {},
  });
  const send = (capacity) =>
    outcomeOf(
      new Promise((resolve, reject) => {
        outbox.add({ path: 'a', event: LARGEST, capacity, deadlineMs: Infinity, resolve, reject });
      }),
    );
  return async (count, capacity) => {
    await settle();
    return Promise.all(Array.from({ length: count }, () => send(capacity)));
  };
}

describe('SendQueue', () => {
  it.each([
    ['stored', Infinity, 'resolved'],
    ['refused by a full mailbox', 0, 'MESH_ERR_CLUSTER_MAILBOX_FULL'],
  ])('regains exactly its full capacity after its events were %s', async (_, capacity, outcome) => {
    const send = outboxWorld();
    const expected = [...Array(FITTING).fill(outcome), 'MESH_ERR_CLUSTER_OUTBOX_FULL'];
    for (let round = 0; round < 3; round++)
      expect(await send(FITTING + 1, capacity)).toEqual(expected);
  });

  it('stores events whose ids repeat in one batch', async () => {
    const batches = [];
    const post = async (_sender, _number, messages) => (
      batches.push(messages.map(({ id }) => id)),
      [1]
    );
    const store = { post, backlog: async () => [], reusedIds: async () => [] };
    const outbox = new SendQueue({
      kinds: [{ capacity: 0 }],
      store,
      clock: new VirtualClock(),
      memory: new MemoryBudget(),
      defer: queueMicrotask,
      posted: () => {},
    });
    const letter = { path: 'a', event: '{}', capacity: Infinity, deadlineMs: Infinity };
    const receipts = await Promise.all(
      ['x', 'x', 'known', 'known', undefined, undefined].map(
        (id) => new Promise((resolve, reject) => outbox.add({ ...letter, id, resolve, reject })),
      ),
    );
    expect(batches).toEqual([['x', 'known', undefined, undefined]]);
    expect(receipts.map(({ isDuplicate }) => isDuplicate)).toEqual([
      false,
      true,
      true,
      true,
      false,
      false,
    ]);
  });

  it('does not count handled events against the capacity of a mailbox', async () => {
    const send = outboxWorld();
    for (let round = 0; round < 3; round++) expect(await send(1, 1)).toEqual(['resolved']);
  });
});
