import { describe, expect, it } from 'vitest';
import { createMachine, fromCallback } from 'xstate';
import { startRooms } from '../../../support/keyed/rooms.ts';
import { until } from '../../../support/until.ts';

const BEGIN = { type: 'add', n: 1 };

const gameWith = (draw) =>
  createMachine(
    {
      context: ({ spawn }) => ({ code: draw(), seats: 4, child: spawn('idle') }),
      initial: 'lobby',
      states: {
        lobby: { on: { add: 'playing', end: 'over' } },
        playing: {},
        over: { type: 'final', entry: 'note' },
      },
    },
    { actors: { idle: fromCallback(() => {}) } },
  );
const view = ({ code, seats }, user) => (user === 'host' ? { code, seats } : { seats });

async function livePage(rooms, user) {
  const page = rooms.follow(`/1?user=${user}`);
  await until(() => page.getSnapshot().connection === 'live');
  return page;
}

describe("a page before its actor's first event", () => {
  let tosses = 0;

  it.each([
    ['a random code', () => crypto.randomUUID()],
    ['the time', () => Date.now()],
    ['a value that seldom differs', () => ++tosses % 10 === 0],
  ])('gets no context if its view shows %s', async (_, draw) => {
    await using rooms = await startRooms({ logic: gameWith(draw), view });
    const [host, guest] = [await livePage(rooms, 'host'), await livePage(rooms, 'guest')];
    expect(host.getSnapshot()).toMatchObject({ value: 'lobby', context: undefined });
    expect(guest.getSnapshot().context).toEqual({ seats: 4 });
    const headers = { accept: 'text/event-stream;poll=600;rev=0;seen=0' };
    expect(await (await rooms.request('/1?user=host', { headers })).text()).not.toContain('code');

    await host.send(BEGIN);
    await until(() => guest.getSnapshot().matches('playing'));
    const { code } = (await rooms.tree.read('room/1')).context;
    expect(host.getSnapshot().context).toEqual({ code, seats: 4 });
    expect(guest.getSnapshot().context).toEqual({ seats: 4 });
    expect(rooms.logs).toEqual([]);
  });

  it('gets a view that is random only by itself', async () => {
    const logic = createMachine({ context: { seats: 4 } });
    await using rooms = await startRooms({ logic, view: () => crypto.randomUUID() });
    expect((await livePage(rooms, 'host')).getSnapshot().context).toBeTypeOf('string');
  });

  it('gets no state that is chosen by chance', async () => {
    const logic = createMachine({
      context: () => ({ isHeads: ++tosses % 2 === 0 }),
      initial: 'tails',
      states: {
        tails: {
          tags: 'lost',
          always: { guard: ({ context }) => context.isHeads, target: 'heads' },
        },
        heads: { tags: 'won' },
      },
    });
    await using rooms = await startRooms({ logic, view: () => 'same' });
    const shown = (await livePage(rooms, 'host')).getSnapshot();
    expect(shown).toMatchObject({ value: undefined, tags: [], context: 'same' });
  });

  it('loses a value that turns out to change slowly', async () => {
    let day = 1;
    await using rooms = await startRooms({ logic: gameWith(() => day), view });
    const host = await livePage(rooms, 'host');
    day++;
    // Each request reads the actor, as the heartbeat does.
    await until(async () => {
      await (await rooms.request('/1?user=guest')).body.cancel();
      return host.getSnapshot().context === undefined;
    });
  });

  it('is still checked by `allow`', async () => {
    const allow = ({ seats }, user) => seats === 4 && user !== 'eve';
    await using rooms = await startRooms({ logic: gameWith(Math.random), view, allow });
    expect((await rooms.request('/1?user=eve')).status).toBe(403);
    await livePage(rooms, 'host');
  });

  it('gets no made-up value if the actor finishes at once, without a stored context', async () => {
    const spec = { resume: { from: 'snapshot', beginAnew: () => undefined } };
    let real;
    const logic = gameWith(Math.random).provide({
      actions: { note: ({ context }) => (real = context.code) },
    });
    await using rooms = await startRooms({ logic, view, spec });
    const host = await livePage(rooms, 'host');
    await host.send({ type: 'end' });
    await until(() => host.getSnapshot().status === 'done');
    // The actor's start may be committed on its own.
    expect(host.seen.filter(({ context }) => context && context.code !== real)).toEqual([]);
  });
});
