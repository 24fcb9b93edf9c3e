/** What a page keeps after a refusal, and what it refuses to send. */
import { describe, expect, it, vi } from 'vitest';
import { connect } from '../../../../runtime/library/live/client.ts';
import { startRooms } from '../../../support/keyed/rooms.ts';
import { until } from '../../../support/until.ts';

const add = (n, more) => ({ type: 'add', n, ...more });
const answering = (status) => () => new Response('<html>', { status });

/** A page that shows a context, behind a middleware that `gate.answer` turns on. */
async function pageIn(rooms) {
  const gate = {};
  const fetch = async (url, init) => gate.answer?.(init) ?? rooms.request(url, init);
  const ref = connect('/1?user=ann', { fetch });
  const { unsubscribe } = ref.subscribe(() => {});
  await until(() => ref.getSnapshot().context);
  return { ref, gate, unsubscribe, [Symbol.dispose]: unsubscribe };
}

describe('a refused page', () => {
  // A large view is not sent again, so the client must restore it.
  it.each([401, 403, 200])(
    'has no context after status %d, until it is admitted',
    async (status) => {
      const text = 'é'.repeat(5000);
      await using rooms = await startRooms({ view: () => text });
      using page = await pageIn(rooms);
      const { ref, gate } = page;
      const after = async (answer, connection) => {
        gate.answer = answer;
        ref.reconnect();
        await until(() => ref.getSnapshot().connection === connection);
        return ref.getSnapshot().context;
      };

      expect(await after(answering(404), 'refused')).toBe(text);
      expect(await after(answering(503), 'offline')).toBe(text);
      expect(await after(answering(status), 'refused')).toBeUndefined();
      expect(await after(answering(503), 'offline')).toBeUndefined();
      expect(await after(undefined, 'live')).toBe(text);
    },
  );

  it('also loses it through `send` if it has no stream', async () => {
    await using rooms = await startRooms();
    const { ref, gate, unsubscribe } = await pageIn(rooms);
    unsubscribe();
    await until(() => ref.getSnapshot().connection === 'offline');

    gate.answer = answering(401);
    await expect(ref.send(add(1))).rejects.toMatchObject({ status: 401 });
    expect(ref.getSnapshot().context).toBeUndefined();
  });

  it('keeps it if the user may read, but not send', async () => {
    await using rooms = await startRooms();
    using page = await pageIn(rooms);
    page.gate.answer = ({ method }) => method && answering(403)();
    await expect(page.ref.send(add(1))).rejects.toMatchObject({ status: 403 });
    expect(page.ref.getSnapshot().context).toEqual({ list: [] });
  });
});

describe('send', () => {
  it.each([[new Set([1])], [new Map()], [new File(['a'], 'a.txt')], [/a/], [new Error('a')]])(
    'rejects %o before it sends anything',
    async (picks) => {
      const fetch = vi.fn();
      const sent = connect('/1', { fetch }).send(add(1, { rows: [{ picks }] }));
      await expect(sent).rejects.toMatchObject({
        code: 'MESH_ERR_LIVE_EVENT_INVALID',
        message: expect.stringContaining('`picks`'),
      });
      expect(fetch).not.toHaveBeenCalled();
    },
  );

  it('sends what JSON keeps', async () => {
    await using rooms = await startRooms();
    const picks = Object.assign(new Set([1]), { toJSON: () => [1] });
    await rooms.follow('/1?user=ann').send(add(1, { at: new Date(0), picks, none: {} }));
    const [event] = (await rooms.tree.read('room/1')).context.list;
    expect(event).toMatchObject({ at: new Date(0).toJSON(), picks: [1], none: {} });
  });
});

it('`connect` refuses an unknown option, and suggests the nearest', () => {
  expect(() => connect('/1', { timeout: 5 })).toThrow(
    expect.objectContaining({
      code: 'MESH_ERR_LIVE_SETUP',
      message: expect.stringContaining('`timeoutMs`'),
    }),
  );
});
