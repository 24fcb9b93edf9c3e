/** The page of the mesh, as a route of the edge: who asks for it, and where. */
import { once } from 'node:events';
import { describe, expect, it } from 'vitest';
import { LOOPBACK, addressList } from '../../../../runtime/edge/origin.ts';
import { needs } from '../../../support/needs.ts';
import { codeIn, getAt, startEdgeFor, statusesOf } from '../edge-world.ts';
import { startPublic } from '../public-edge.ts';

const HOST = 'a.test';
const PAGE = { hosts: [{ host: HOST, path: '/' }], isOwnPage: true };
const mirror = ({ url, headers }, response) =>
  void response.end(`page ${headers['x-forwarded-proto']} ${url}`);

describe('the dashboard', () => {
  it.each([HOST, 'A.Test.:8080'])('is served locally at %s without HTTPS', async (host) => {
    await using world = await startEdgeFor(mirror, {}, PAGE);
    expect(await world.ask(getAt(host))).toContain('page http /x');
  });

  it.each([
    ['localhost', '/app/x'],
    ['app.localhost', '/x'],
    ['127.0.0.1', '/app/'],
    ['eu.a.test', '/x'],
  ])('is not served at %s%s', async (host, path) => {
    await using world = await startEdgeFor(mirror, {}, PAGE);
    const reply = await world.ask(getAt(host, path));
    expect(statusesOf(reply)[0]).toBeGreaterThanOrEqual(400);
    expect(reply).not.toContain('page http');
  });

  it('keeps its host even if an app claims it', async () => {
    await using world = await startEdgeFor(mirror, {}, PAGE);
    const thief = await world.http((_, response) => void response.end('thief'));
    const hosts = [HOST, '*.test', 'b.test'].flatMap((host) => [
      { host, path: '/' },
      { host, path: '/x' },
    ]);
    world.routes.publish('thief', [{ ...thief.target, app: 'thief', instance: 'thief-1' }], {
      hosts,
    });
    expect(await world.ask(getAt(HOST))).toContain('page http /x');
    expect(await world.ask(getAt('b.test', '/'))).toContain('thief');
  });
});

describe('the dashboard at a public address', needs('openssl'), () => {
  it('is served over HTTPS, and redirects plain HTTP', async () => {
    await using world = await startPublic({}, mirror, PAGE);
    const socket = await world.secure(HOST);
    socket.write(getAt(HOST));
    const [reply] = await once(socket, 'data');
    expect(String(reply)).toContain('page https /x');
    socket.destroy();
    const plain = await world.ask(getAt(HOST));
    expect(plain).toMatch(/\r\nLocation: https:\/\/a\.test:\d+\/x\r\n/);
  });

  it.each([
    ['X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\n', 200],
    ['X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: http\r\n', 403],
    ['X-Forwarded-For: 192.0.2.1\r\n', 403],
  ])('is served behind a proxy only if the client used HTTPS: %j', async (fields, status) => {
    const trustedProxies = addressList(LOOPBACK);
    await using world = await startEdgeFor(mirror, {}, PAGE, { trustedProxies });
    const reply = await world.ask(getAt(HOST, '/x', fields));
    expect(statusesOf(reply)).toEqual([status]);
    if (status === 403) expect(codeIn(reply)).toBe('MESH_ERR_EDGE_HTTPS_ONLY');
  });

  it('is not served before there is a certificate for its host', async () => {
    const hosts = [{ host: 'new.test', path: '/' }];
    await using world = await startPublic({}, mirror, { ...PAGE, hosts });
    const reply = await world.ask(getAt('new.test'));
    expect(statusesOf(reply)).toEqual([308]);
    expect(reply).not.toContain('page http');
  });
});
