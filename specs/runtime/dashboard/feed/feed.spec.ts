import { mkdirSync, writeFileSync } from 'node:fs';
import { once } from 'node:events';
import { describe, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import { protocolsOf } from '../../../../runtime/library/inspector/ui/session-protocols.ts';
import type { FeedEvent } from '../../../../runtime/dashboard/ui/feed/wire.types.ts';
import { feedWorld } from '../../../support/gossip/feed-world.ts';
import { bearer, sessionOf } from '../../../support/inspector/session.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

/** A page that is built already, so that this spec builds none. */
async function world() {
  const folder = scratch();
  mkdirSync(folder.file('page'));
  writeFileSync(folder.file('page/index.html'), '<!doctype html><title>feed</title>');
  const at = await feedWorld({ pageDir: folder.file('page') });
  const origin = `http://127.0.0.1:${String(at.feed.port)}`;
  const session = await sessionOf(at.feed.invite());
  return {
    at,
    origin,
    session,
    get: (path: string, headers: Record<string, string> = bearer(session)) =>
      fetch(`${origin}${path}`, { headers }),
    post: (body: unknown, headers: Record<string, string> = {}) =>
      fetch(`${origin}/api/messages`, {
        method: 'POST',
        headers: { ...bearer(session), origin, 'content-type': 'application/json', ...headers },
        body: typeof body === 'string' ? body : JSON.stringify(body),
      }),
    live: (after: number, protocols = protocolsOf(session), headers = {}) =>
      new WebSocket(
        `ws://127.0.0.1:${String(at.feed.port)}/live?after=${String(after)}`,
        protocols,
        {
          headers,
        },
      ),
    [Symbol.asyncDispose]: async () => {
      await at[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
}

/** Everything that a socket was told, from the first word on. */
function hearing(socket: WebSocket): FeedEvent[] {
  const events: FeedEvent[] = [];
  socket.on('message', (data: Buffer) => events.push(JSON.parse(data.toString()) as FeedEvent));
  return events;
}

describe('serveFeed', () => {
  it('serves the page without a session, but requires a session for the API', async () => {
    await using w = await world();
    expect((await w.get('/api/peer', {})).status).toBe(401);
    const page = await w.get('/', {});
    expect(page.status).toBe(200);
    expect(page.headers.get('content-security-policy')).toContain("default-src 'none'");
    expect(await (await w.get('/api/peer')).json()).toMatchObject({ meshId: 'mesh', relay: null });
  });

  it('posts as its peer, and rejects invalid or cross-origin posts', async () => {
    await using w = await world();
    const posted = await w.post({ text: 'hello' });
    expect(posted.status).toBe(201);
    const [row] = (await (await w.get('/api/messages')).json()) as { id: string; text: string }[];
    expect([await posted.json(), row?.text]).toEqual([{ id: row?.id }, 'hello']);
    for (const body of ['', 'no json', {}, { text: '' }, { text: 'a', more: 1 }])
      expect((await w.post(body)).status).toBe(400);
    expect((await w.post({ text: 'a' }, { 'content-type': 'text/plain' })).status).toBe(400);
    expect((await w.post({ text: 'a' }, { origin: 'http://evil.example' })).status).toBe(403);
    expect((await w.post({ text: 'ä'.repeat(40_000) })).status).toBe(409);
    expect((await w.get('/api/nothing')).status).toBe(404);
  });

  it('streams each message once with its sequence number, even after a reconnect', async () => {
    await using w = await world();
    await w.at.source.post({ text: 'one' });
    const first = w.live(0);
    const received = hearing(first);
    await until(() => received.length === 1);
    expect(received[0]).toMatchObject({ type: 'NewMessage', seq: 1, message: { text: 'one' } });
    first.close();
    await once(first, 'close');
    for (const text of ['two', 'three']) await w.at.source.post({ text });
    const second = w.live(1);
    const rest = hearing(second);
    await until(() => rest.length === 2);
    await w.at.source.post({ text: 'four' });
    await until(() => rest.length === 3);
    expect(rest.map(({ seq, message }) => [seq, message.text])).toEqual([
      [2, 'two'],
      [3, 'three'],
      [4, 'four'],
    ]);
    second.close();
  });

  it('streams a message again when its author is verified', async () => {
    await using w = await world();
    const received = await w.at.hear('who am I?');
    const socket = w.live(0);
    const events = hearing(socket);
    await until(() => events.length === 1);
    expect(events[0]?.message).toMatchObject({ text: 'who am I?', isVerified: false });
    await w.at.meet(received);
    await until(() => events.length === 2);
    expect(events[1]?.message).toMatchObject({ id: received.header.message_id, isVerified: true });
    expect(events[1]?.seq).toBeGreaterThan(events[0]?.seq ?? 0);
    socket.close();
  });

  it('rejects a WebSocket without a session, from another origin or with an invalid cursor', async () => {
    await using w = await world();
    const refusalOf = async (socket: WebSocket): Promise<string> => {
      const [error] = (await once(socket, 'error')) as [Error];
      return error.message;
    };
    expect(await refusalOf(w.live(0, []))).toContain('401');
    expect(await refusalOf(w.live(0, undefined, { origin: 'http://evil.example' }))).toContain(
      '403',
    );
    expect(await refusalOf(w.live(-1))).toContain('404');
  });

  it('fails with MESH_ERR_INSPECT_PORT if the port is in use', async () => {
    await using w = await world();
    await expect(feedWorld({ port: w.at.feed.port, pageDir: '/nowhere' })).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_PORT',
    });
  });
});
