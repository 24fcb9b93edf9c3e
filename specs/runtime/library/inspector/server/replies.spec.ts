import { describe, expect, it } from 'vitest';
import { createApp } from '../../../../../runtime/library/inspector/server/app.ts';
import { sessionAuth } from '../../../../../runtime/library/inspector/server/authenticator.ts';
import { PendingRequests } from '../../../../../runtime/library/inspector/server/replies.ts';
import { Recordings } from '../../../../../runtime/library/inspector/server/recordings.ts';
import { Rows } from '../../../../../runtime/library/inspector/server/rows.ts';
import { Sessions } from '../../../../../runtime/library/inspector/server/sessions.ts';
import { actorRow } from '../ui/actor-row.ts';

const busy = { type: 'busy' } as const;

describe('PendingRequests', () => {
  it('matches each reply to its request', async () => {
    const asked: number[] = [];
    const pending = new PendingRequests((id) => asked.push(id));
    const replies = [pending.ask({ what: 'tree' }), pending.ask({ what: 'machines' })];
    for (const id of asked.toReversed()) pending.settle(id, { type: 'body', body: id });
    expect(await Promise.all(replies)).toEqual(asked.map((body) => ({ type: 'body', body })));
    pending.settle(99, { type: 'body', body: 'nobody asked' });
  });

  it('reports busy if too many requests are pending', async () => {
    const pending = new PendingRequests(() => undefined);
    for (let count = 0; count < 64; count++) void pending.ask({ what: 'tree' });
    expect(await pending.ask({ what: 'tree' })).toEqual(busy);
  });
});

describe('createApp', () => {
  it('serves cached rows while the runtime is busy, and 503 for other requests', async () => {
    const sessions = new Sessions();
    const authorization = `Bearer ${'a'.repeat(64)}`;
    sessions.invite('token');
    sessions.open({ authorization }, 'token');
    const rows = new Rows();
    rows.apply({ cursor: 1, actors: [actorRow('house')], gone: [], log: [] }, true);
    const recordings = new Recordings();
    const authenticator = sessionAuth({ sessions, allowedHosts: [] });
    const options = { authenticator, rows, recordings, pageDir: '/nowhere' };
    const app = createApp({ ...options, ask: () => Promise.resolve(busy) });
    const get = (path: string) =>
      app.request(path, { headers: { host: 'localhost:9091', authorization } });
    expect(await (await get('/api/tree')).json()).toMatchObject([{ path: 'house' }]);
    const machines = await get('/api/machines');
    expect(machines.status).toBe(503);
    expect(await machines.json()).toMatchObject({ error: { code: 'MESH_ERR_INSPECT_BUSY' } });
  });
});
