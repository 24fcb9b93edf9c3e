/** What `sendDurably` until `applied`, and `ask` with an id, do for any durable or keyed actor. */
import { expect, it } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { reply } from '../../supervisor/index.ts';
import { until } from '../support/until.ts';

const counted = assign({ count: ({ context }) => context.count + 1 });
const told = ({ context }) => ({ type: 'told', count: context.count, at: new Date(7) });

export const tillMachine = createMachine({
  id: 'till',
  context: { count: 0 },
  initial: 'open',
  on: {
    add: { actions: [counted, reply(told)] },
    once: { guard: ({ context }) => context.count === 0, actions: counted },
    promise: { actions: [counted, assign({ asker: ({ event }) => event.replyTo })] },
    fulfil: { actions: sendTo(({ system, context }) => system.get(context.asker), told) },
    byHand: {
      actions: [counted, (args) => args.system.get(args.event.replyTo).send(told(args))],
    },
    crash: {
      actions: [
        reply(told),
        assign(() => {
          throw new Error('out of paper');
        }),
      ],
    },
    close: { target: '.closed', actions: reply(told) },
  },
  states: { open: {}, closed: { type: 'final' } },
});

const LONG = { timeoutMs: 600_000 };

/** `start` starts a tree with `tillMachine` at `path`. Each call within a spec uses the same journal. */
export function outcomesSuite(path, start) {
  const apply = (tree, type, id) =>
    tree.sendDurably(path, { type }, { ...LONG, id, until: 'applied' });
  const ask = (tree, type, id) => tree.ask(path, { type }, { ...LONG, id });
  const countIn = async (tree) => (await tree.read(path))?.context.count;

  it('reports whether an event caused a transition, and repeats that for its id after a restart', async () => {
    const first = await start();
    const taken = await apply(first, 'once', 'a');
    expect(taken).toMatchObject({ isDuplicate: false, isHandled: true });
    expect(await countIn(first)).toBe(1);
    const refused = await apply(first, 'once', 'b');
    expect(refused).toMatchObject({ isDuplicate: false, isHandled: false });
    expect(await apply(first, 'unknown')).toMatchObject({ isHandled: false });
    await apply(first, 'add');
    await first.stop();
    const second = await start();
    expect(await apply(second, 'once', 'a')).toEqual({ ...taken, isDuplicate: true });
    expect(await apply(second, 'once', 'b')).toEqual({ ...refused, isDuplicate: true });
  });

  it('applies concurrent attempts once, and gives each the outcome', async () => {
    const tree = await start();
    const receipts = await Promise.all([1, 2, 3].map(() => apply(tree, 'once', 'a')));
    expect(receipts.map(({ isDuplicate }) => isDuplicate)).toEqual([false, true, true]);
    expect(receipts.map(({ isHandled }) => isHandled)).toEqual([true, true, true]);
    const replies = await Promise.all([1, 2, 3].map(() => ask(tree, 'add', 'b')));
    expect(replies.map(({ count }) => count)).toEqual([2, 2, 2]);
  });

  it.each(['add', 'byHand'])('repeats the first reply to %s after a restart', async (type) => {
    const first = await start();
    const answer = await ask(first, type, 'a');
    expect(answer).toEqual({ type: 'told', count: 1, at: new Date(7) });
    await ask(first, type, 'b');
    await first.stop();
    const second = await start();
    expect(await ask(second, type, 'a')).toEqual(answer);
    expect(await countIn(second)).toBe(2);
  });

  it('gives a retry the reply that the actor sends after the first caller has gone', async () => {
    const first = await start();
    const late = first.ask(path, { type: 'promise' }, { id: 'a', timeoutMs: 1 });
    await expect(late).rejects.toMatchObject({ code: 'MESH_ERR_SUPERVISOR_ASK_TIMED_OUT' });
    // A keyed request that times out before it leaves the process is not sent at all.
    void ask(first, 'promise', 'a').catch(() => {});
    await until(async () => (await countIn(first)) === 1);
    await first.stop();
    const second = await start();
    const retried = ask(second, 'promise', 'a');
    await apply(second, 'fulfil');
    expect(await retried).toMatchObject({ count: 1 });
    expect(second.deadLetters.count).toBe(0);
  });

  it('repeats the reply of an actor that has finished, and refuses new ids', async () => {
    const tree = await start();
    const answer = await ask(tree, 'close', 'a');
    expect(await ask(tree, 'close', 'a')).toEqual(answer);
    await expect(apply(tree, 'add', 'b')).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_EVENT_REFUSED',
    });
    await expect(ask(tree, 'add', 'c')).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE',
    });
  });

  it('keeps neither the id nor the reply of a step that crashed', async () => {
    const tree = await start();
    await expect(ask(tree, 'crash', 'a')).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNANSWERED',
    });
    expect(await ask(tree, 'add', 'a')).toMatchObject({ count: 1 });
  });

  it('does not invent an outcome for an id that was first sent without requesting one', async () => {
    const tree = await start();
    await tree.sendDurably(path, { type: 'add' }, { ...LONG, id: 'a' });
    expect(await apply(tree, 'add', 'a')).toMatchObject({
      isDuplicate: true,
      isHandled: undefined,
    });
    expect(await countIn(tree)).toBe(1);
    await apply(tree, 'add', 'b');
    await expect(ask(tree, 'add', 'b')).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNANSWERED',
    });
  });

  it('rejects an `ask` whose id belongs to another event type, also after a restart', async () => {
    const reused = { code: 'MESH_ERR_SUPERVISOR_ASK_INVALID' };
    const first = await start();
    const concurrent = await Promise.allSettled([ask(first, 'add', 'a'), ask(first, 'close', 'a')]);
    expect(concurrent).toMatchObject([{ value: { count: 1 } }, { reason: reused }]);
    await first.sendDurably(path, { type: 'add' }, { ...LONG, id: 'b' });
    await first.stop();

    const second = await start();
    for (const id of ['a', 'b'])
      await expect(ask(second, 'close', id)).rejects.toMatchObject(reused);
    await ask(second, 'close', 'c');
    await expect(ask(second, 'byHand', 'c')).rejects.toMatchObject(reused);
  });

  it.each(['stored', 'applied'])(
    'refuses an event until %s whose id belongs to another event type',
    async (wait) => {
      const reused = { code: 'MESH_ERR_JOURNAL_EVENT_REFUSED', details: { reason: 'id_reused' } };
      const send = (tree, type, id) =>
        tree.sendDurably(path, { type }, { ...LONG, id, until: wait });
      const first = await start();
      const together = ['add', 'close', 'add'].map((type) => send(first, type, 'a'));
      expect(await Promise.allSettled(together)).toMatchObject([
        { value: { isDuplicate: false } },
        { reason: reused },
        { value: { isDuplicate: true } },
      ]);
      await ask(first, 'add', 'b');
      await first.stop();

      const second = await start();
      for (const id of ['a', 'b']) {
        await expect(send(second, 'close', id)).rejects.toMatchObject(reused);
        expect(await send(second, 'add', id)).toMatchObject({ isDuplicate: true });
      }
      expect(await ask(second, 'close', 'c')).toMatchObject({ count: 2 });
      await expect(send(second, 'add', 'c')).rejects.toMatchObject(reused);
    },
  );

  it('refuses an unknown `until`', async () => {
    const tree = await start();
    await expect(tree.sendDurably(path, { type: 'add' }, { until: 'done' })).rejects.toMatchObject({
      details: { reason: 'until_is_not_stored_or_applied' },
    });
  });
}
