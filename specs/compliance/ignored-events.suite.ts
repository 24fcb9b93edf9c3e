/** What any store keeps of the events that a keyed actor ignores. */
import { expect, it } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { explainActor, formatExplanation } from '../../runtime/library/commands/cluster/why.ts';
import { SHOWN_MAX } from '../../supervisor/keyed/store.ts';

export const sessionMachine = createMachine(
  {
    id: 'session',
    context: { count: 0 },
    initial: 'charging',
    on: {
      count: { actions: assign({ count: ({ context }) => context.count + 1 }) },
      notify: { actions: () => {} },
      tell: { actions: sendTo(({ system, event }) => system.get(event.to), { type: 'captured' }) },
      ping: {},
    },
    states: {
      charging: { on: { end: 'awaiting', refund: { guard: 'isPaid', target: 'awaiting' } } },
      awaiting: { on: { captured: 'paid' } },
      paid: {},
    },
  },
  { guards: { isPaid: () => false } },
);

const APPLIED = { until: 'applied', timeoutMs: 600_000 };

/** `start` starts a tree with a keyed `sessionMachine` at `path`. Each call within a spec uses the same journal. */
export function ignoredEventsSuite(path, start) {
  const apply = (tree, type, id) => tree.sendDurably(path, { type }, { ...APPLIED, id });

  it('lists the ignored events of an actor across a restart, until the actor is deleted', async () => {
    const first = await start();
    await first.sendDurably(path, { type: 'captured', card: 'secret' }, { id: 'evt "1"}' });
    for (const type of ['count', 'notify', 'ping']) await apply(first, type);
    await first.stop();

    const second = await start();
    for (const type of ['refund', 'end']) await apply(second, type);
    const atMs = expect.any(Number);
    expect((await second.cluster.get(path)).ignored).toEqual([
      { type: 'captured', id: 'evt "1"}', state: 'charging', why: 'no transition', atMs },
      { type: 'refund', state: 'charging', why: 'refused by isPaid', atMs },
    ]);
    expect(formatExplanation(await explainActor(second.cluster, path))).toMatch(
      /Ignored: captured, id evt "1"}, in the state charging, .* ago: no transition/,
    );

    await second.cluster.delete(path);
    await apply(second, 'count');
    expect(await second.cluster.get(path)).not.toHaveProperty('ignored');
  });

  it('keeps only the newest ignored events', async () => {
    const tree = await start();
    const ids = Array.from({ length: 100 }, (_, at) => `é😀${at}`);
    for (let from = 0; from < ids.length; from += 5)
      await Promise.all(ids.slice(from, from + 5).map((id) => apply(tree, 'captured', id)));
    const { ignored } = await tree.cluster.get(path);
    expect(ignored.map(({ id }) => id)).toEqual(ids.slice(-SHOWN_MAX));
  });
}
