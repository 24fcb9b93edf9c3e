/** Cached pages outlive a release, and new pages meet old instances during a rollout. */
import { createRequire } from 'node:module';
import { afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { createMachine } from 'xstate';
import { postgresJournal } from '../../runtime/actors.ts';
import { connect } from '../../runtime/library/live/client.ts';
import { ROOM_OPTIONS, listMachine, startRooms } from '../support/keyed/rooms.ts';
import { BANNING } from '../support/live/ban.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { PREVIOUS_RELEASE, checkOut } from './releases.ts';

afterEach(() => void vi.unstubAllGlobals());

describe('live actors of the previous release', needs('an earlier release'), () => {
  let old;
  beforeAll(() => {
    const folder = scratch();
    const load = createRequire(`${checkOut(PREVIOUS_RELEASE, folder.path)}/`);
    old = { ...load('./runtime/actors.ts'), ...load('./runtime/library/live/client.ts') };
    return () => folder[Symbol.dispose]();
  });

  it('has a client that follows a new server through renewals, until it is refused', async () => {
    const allow = ({ list }) => list.length < 2;
    await using rooms = await startRooms({ allow, presence: true, version: '2', recheckMs: 200 });
    const fetch = vi.fn(rooms.request);
    const ref = old.connect('/1?user=ann', { fetch });
    ref.subscribe(() => {});
    await until(() => fetch.mock.calls.length > 2);

    expect(await ref.send({ type: 'add', n: 1 })).toEqual({ isHandled: true });
    await until(() => ref.getSnapshot().context.list.length === 1);
    await rooms.post(1, { type: 'add', n: 2 });
    await until(() => ref.getSnapshot().connection === 'refused');
    expect(ref.getSnapshot().context.list).toMatchObject([{ n: 1 }]);
  });

  it('has a client that waits for a context which is still uncertain', async () => {
    const logic = createMachine({ context: () => ({ code: crypto.randomUUID() }) });
    await using rooms = await startRooms({ logic, view: ({ code }) => ({ code }) });
    const ref = old.connect('/1?user=ann', { fetch: rooms.request });
    const { unsubscribe } = ref.subscribe(() => {});
    await until(() => ref.getSnapshot().connection === 'live');
    expect(ref.getSnapshot().context).toBeUndefined();

    await ref.send({ type: 'add', n: 1 });
    expect(ref.getSnapshot().context).toEqual((await rooms.tree.read('room/1')).context);
    unsubscribe();
  });

  it(
    'has a server that applies an event unchanged if it names a second check',
    needs('postgres'),
    async () => {
      await using server = await startPostgres();
      const { url } = server;
      const tree = await old.startTree(old.keyed({ id: 'room', logic: BANNING.logic }), {
        journal: url,
      });
      await using _ = { [Symbol.asyncDispose]: () => tree.stop() };
      await using web = await startRooms({
        ...BANNING,
        journal: postgresJournal({ url, owns: false }),
      });

      expect(await web.post(1, { type: 'add', n: 1 })).toMatchObject({ isHandled: true });
      expect((await tree.read('room/1')).context.list).toEqual([
        { type: 'add', n: 1, user: 'ann' },
      ]);
    },
  );

  it('has a server that new clients can stream from and poll', async () => {
    vi.stubGlobal('location', { origin: 'http://old.test' });
    const tree = await old.startTree(old.keyed({ id: 'room', logic: listMachine }), {
      journal: ':memory:',
    });
    await using _ = { [Symbol.asyncDispose]: () => tree.stop() };
    const handler = old.expose(tree, 'room', ROOM_OPTIONS);
    const fetch = vi.fn((url, init) => handler.handle(new Request(url, init), { key: '1' }));
    const refs = Array.from({ length: 5 }, () => connect('http://old.test/1?user=boss', { fetch }));
    const untilAll = (holds) => until(() => refs.every((ref) => holds(ref.getSnapshot())));
    for (const ref of refs) ref.subscribe(() => {});
    await untilAll(({ connection }) => connection === 'live');
    await until(() => fetch.mock.calls.filter(([, { signal }]) => !signal.aborted).length === 3);

    expect(await refs[4].send({ type: 'add', n: 1 })).toEqual({ isHandled: true });
    await untilAll(({ context }) => context.list.length === 1);
    await refs[0].send({ type: 'end' });
    await untilAll(({ connection }) => connection === 'closed');
  });
});
