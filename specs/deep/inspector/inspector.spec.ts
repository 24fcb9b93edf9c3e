import { request as httpRequest } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { startInspector } from '../../../runtime/library/inspector/inspector.ts';
import {
  doorMachine,
  inspectorWorld,
  is,
  upgrade,
  viewer,
} from '../../support/inspector/inspector-world.ts';
import { bearer, offered, redeem, sessionOf } from '../../support/inspector/session.ts';
import { eventually } from '../../support/until.ts';

const NESTED = `{"type":"open","a":${'['.repeat(20_000)}${']'.repeat(20_000)}}`;

describe('startInspector', () => {
  it('accepts the token only once', async () => {
    await using at = await inspectorWorld();
    const url = at.inspector.invite();
    const session = await sessionOf(url);
    expect((await redeem(url)).status).toBe(401);
    // A page that was reloaded before it had the answer asks again.
    expect((await redeem(url, session)).status).toBe(204);
    for (const guessable of ['', 'me']) {
      expect((await redeem(at.inspector.invite(), guessable)).status).toBe(401);
    }
    expect((await at.get('/api/session', session)).status).toBe(204);
  });

  it('sets no cookie, which browsers would send to every port of the host', async () => {
    await using at = await inspectorWorld();
    const entered = await redeem(at.inspector.invite());
    const answers = [entered, await fetch(at.inspector.invite()), await at.get('/api/tree', 'x')];
    expect(answers.map(({ headers }) => headers.get('set-cookie'))).toEqual([null, null, null]);
  });

  it('invalidates an invitation when the next one is created', async () => {
    await using at = await inspectorWorld();
    const [old, current] = [at.inspector.invite(), at.inspector.invite()];
    expect((await redeem(old)).status).toBe(401);
    expect((await redeem(current)).status).toBe(204);
  });

  it('serves only the static page without a session', async () => {
    await using at = await inspectorWorld();
    for (const path of [
      '/api/session',
      '/api/tree',
      '/api/machines',
      '/api/log.jsonl',
      '/api/no',
    ]) {
      const response = await at.get(path, 'guessed');
      expect([path, response.status]).toEqual([path, 401]);
      expect(await response.json()).toMatchObject({ error: { code: 'MESH_ERR_INSPECT_TOKEN' } });
    }
  });

  it('refuses unknown Host headers, which prevents DNS rebinding', async () => {
    await using at = await inspectorWorld({ allowedHosts: ['mesh.example'] });
    const session = await at.join();
    const { port } = at.inspector;
    const ask = (host: string, path: string) => {
      const { promise, resolve } = Promise.withResolvers<[number | undefined, string]>();
      const headers = { ...bearer(session), host };
      httpRequest({ port, host: '127.0.0.1', path, headers }, (response) => {
        void text(response).then((body) => resolve([response.statusCode, body]));
      }).end();
      return promise;
    };
    for (const path of ['/', '/api/tree'])
      expect(await ask(`evil.example:${port}`, path)).toEqual([
        403,
        expect.stringContaining('MESH_ERR_INSPECT_HOST'),
      ]);
    expect((await ask(`mesh.example:${port}`, '/api/tree'))[0]).toBe(200);
    const headers = offered(session);
    expect(await upgrade(port, { ...headers, host: `evil.example:${port}` })).toBe(403);
    expect(await upgrade(port, { ...headers, host: `mesh.example:${port}` })).toBe(101);
  });

  it('refuses a WebSocket of another Origin, and one without the session', async () => {
    await using at = await inspectorWorld();
    const { port } = at.inspector;
    const headers = offered(await at.join());
    expect(await upgrade(port, { ...headers, origin: 'http://evil.example' })).toBe(403);
    expect(await upgrade(port, { origin: at.base })).toBe(401);
    expect(await upgrade(port, { ...headers, origin: at.base })).toBe(101);
  });

  it('serves the page with a content security policy that blocks other origins', async () => {
    await using at = await inspectorWorld();
    const response = await at.get('/', await at.join());
    expect(response.status).toBe(200);
    expect(await response.text()).toContain('<div id="page">');
    expect(response.headers.get('content-security-policy')).toContain("default-src 'none'");
    expect(response.headers.get('x-content-type-options')).toBe('nosniff');
    expect(
      (await at.get('/../../../package.json', await at.join())).headers.get('content-type'),
    ).toContain('html');
  });

  it('gives the tree, the machines, a chart and an actor as JSON', async () => {
    await using at = await inspectorWorld();
    const session = await at.join();
    const json = async (path: string): Promise<unknown> => (await at.get(path, session)).json();
    expect(await json('/api/tree')).toMatchObject([
      { path: 'house' },
      { path: 'house/door', machine: 'door', state: 'closed' },
    ]);
    expect(await json('/api/machines')).toMatchObject([{ key: 'door', standing: { closed: 1 } }]);
    expect(await json('/api/machines/door')).toMatchObject({
      chart: { name: 'door' },
      layout: { boxes: { closed: {}, open: {} } },
    });
    expect(await json('/api/actors/house/door')).toMatchObject({ active: ['closed'] });
    for (const path of ['/api/actors/house/nobody', '/api/machines/window', '/api/else'])
      expect(await json(path)).toMatchObject({ error: { code: 'MESH_ERR_INSPECT_UNKNOWN' } });
  });

  it('sends a viewer the full state, then the changes', async () => {
    await using at = await inspectorWorld();
    using page = await viewer(at.inspector.port, await at.join());
    page.send({ type: 'resume', cursor: 0 });
    const all = await page.first(is('all'));
    expect(all.actors.map(({ path }) => path)).toEqual(['house', 'house/door']);
    page.send({ type: 'watch', path: 'house/door' });
    await page.first(is('details'));
    at.tree.send('house/door', { type: 'open' });
    const delta = await page.first(is('delta', ({ log }) => log.length > 0));
    expect(delta.actors).toMatchObject([{ path: 'house/door', state: 'open' }]);
    const { details } = await page.first(is('details', (one) => one.details.steps.length > 0));
    expect(details).toMatchObject({ active: ['open'], steps: [{ taken: ['closed|open|0'] }] });
  });

  it('resumes a viewer from its cursor, or starts over if the cursor is too old', async () => {
    await using at = await inspectorWorld();
    const session = await at.join();
    using still = await viewer(at.inspector.port, session);
    still.send({ type: 'resume', cursor: 0 });
    const { cursor } = await still.first(is('all'));
    at.tree.send('house/door', { type: 'open' });
    await still.first(is('delta', ({ log }) => log.some(({ text }) => text === 'open')));
    using back = await viewer(at.inspector.port, session);
    back.send({ type: 'resume', cursor });
    const missed = await back.first(is('delta'));
    expect(missed.log.map(({ text }) => text)).toContain('open');
    using strange = await viewer(at.inspector.port, session);
    strange.send({ type: 'resume', cursor: 99_999 });
    expect((await strange.first(is('all'))).actors).toHaveLength(2);
  });

  it('forgets stopped actors, even without a viewer', async () => {
    await using at = await inspectorWorld();
    const session = await at.join();
    await at.tree.startChild('house', { id: 'gate', logic: doorMachine, restart: 'temporary' });
    await at.tree.terminateChild('house', 'gate');
    await eventually(async () =>
      expect(await (await at.get('/api/tree', session)).json()).toHaveLength(2),
    );
  });

  it('refuses to send events unless sending is allowed', async () => {
    await using at = await inspectorWorld();
    using page = await viewer(at.inspector.port, await at.join());
    page.send({ type: 'send', path: 'house/door', event: { type: 'open' } });
    expect((await page.first(is('refused'))).code).toBe('MESH_ERR_INSPECT_READ_ONLY');
    expect(at.tree.snapshotOf('house/door')).toMatchObject({ value: 'closed' });
  });

  it('sends an event if sending is allowed, and logs it', async () => {
    const done: string[] = [];
    const onAudit = (path: string, text: string): void => void done.push(`${path} ${text}`);
    await using at = await inspectorWorld({ allowSend: true }, { onAudit });
    using page = await viewer(at.inspector.port, await at.join());
    page.send({ type: 'resume', cursor: 0 });
    page.send({ type: 'send', path: 'house/door', event: { type: 'open' } });
    expect(await page.first(is('sent'))).toMatchObject({ ok: true, event: 'open' });
    const isAudit = ({ log }: { log: readonly { kind: string; text: string }[] }): boolean =>
      log.some(({ kind, text }) => kind === 'audit' && text === 'sent open from the inspector');
    await page.first(is('delta', isAudit));
    expect(at.tree.snapshotOf('house/door')).toMatchObject({ value: 'open' });
    page.send({ type: 'send', path: 'house/nobody', event: { type: 'open' } });
    await page.first(is('sent', ({ ok }) => !ok));
    expect(done).toEqual([
      'house/door sent open from the inspector',
      'house/nobody sent open from the inspector: not delivered',
    ]);
  });

  it('rejects a malformed message, and keeps working', async () => {
    await using at = await inspectorWorld({ allowSend: true });
    using page = await viewer(at.inspector.port, await at.join());
    const event = (text: string): string => `{"type":"send","path":"house/door","event":${text}}`;
    const wrong = [
      'no json',
      '[]',
      '{"type":"else"}',
      '{"type":"resume","cursor":-1}',
      '{"type":"watch"}',
      '{"type":"at","seq":1}',
      event('{"type":"xstate.stop"}'),
      event(NESTED),
    ];
    for (const text of wrong) page.raw(text);
    page.send({ type: 'resume', cursor: 0 });
    await page.first(is('all'));
    const refused = page.seen.filter(is('refused')).map(({ code }) => code);
    expect(refused).toEqual(wrong.map(() => 'MESH_ERR_INSPECT_MESSAGE'));
    expect(at.tree.snapshotOf('house/door')).toMatchObject({ value: 'closed' });
  });

  it('closes a connection that sends an oversized frame', async () => {
    await using at = await inspectorWorld();
    using page = await viewer(at.inspector.port, await at.join());
    page.raw('x'.repeat(70_000));
    expect(await page.closed).toBe(1009);
  });

  it('names the port that it cannot listen on', async () => {
    await using at = await inspectorWorld();
    await using other = await inspectorWorld();
    await expect(
      startInspector(other.tree, { port: at.inspector.port, pageDir: at.pageDir }),
    ).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_PORT',
    });
  });
});
