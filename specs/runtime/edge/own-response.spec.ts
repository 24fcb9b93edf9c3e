import { rmSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { getAt, startEdge, statusesOf } from './edge-world.ts';

const ask = (host: string, fields = '', method = 'GET', path = '/'): string =>
  `${method} ${path} HTTP/1.1\r\nHost: ${host}\r\n${fields}\r\n`;
const PAGE = 'Accept: text/html,*/*\r\n';

async function startWithApps() {
  const world = await startEdge();
  for (const app of ['shop', 'blog'])
    world.routes.publish(app, [{ instance: `${app}-1`, app, host: '127.0.0.1', port: 9 }]);
  world.routes.publish('worker', []);
  return world;
}

describe('the list of apps', () => {
  it('is a page with links for browsers', async () => {
    await using world = await startWithApps();
    const reply = await world.client().send(ask('127.0.0.1:8080', PAGE)).receives('</html>');
    expect(statusesOf(reply)).toEqual([200]);
    expect(reply).toContain('Content-Type: text/html');
    expect([...reply.matchAll(/href="([^"]*)"/g)].map(([, url]) => url)).toEqual([
      'http://blog.localhost:8080/',
      'http://shop.localhost:8080/',
    ]);
  });

  it('is JSON for programs, with names and addresses only', async () => {
    await using world = await startWithApps();
    const reply = await world
      .client()
      .send(ask('localhost:81', '', 'GET', '/?x'))
      .receives(']');
    expect(JSON.parse(reply.slice(reply.indexOf('\r\n\r\n')))).toEqual([
      { app: 'blog', url: 'http://blog.localhost:81/' },
      { app: 'shop', url: 'http://shop.localhost:81/' },
      { app: 'worker', url: null },
    ]);
  });

  it('explains how to deploy if there are no apps, and sends no body for HEAD', async () => {
    await using world = await startEdge();
    const client = world
      .client()
      .send(ask('[::1]', PAGE, 'HEAD'))
      .send(ask('[::1]', PAGE));
    const reply = await client.receives('</html>');
    expect(statusesOf(reply)).toEqual([200, 200]);
    expect(reply.match(/mesh run APP FOLDER/g)).toHaveLength(1);
  });

  it.each([
    ['another name', ask('machine', PAGE)],
    ['another address', ask('10.0.0.1', PAGE)],
    ['a proxy that adds no header', ask('127.0.0.1', `${PAGE}Connection: close\r\n`)],
    ['another method', ask('127.0.0.1', 'Content-Length: 0\r\n', 'POST')],
    ['an unknown app', ask('127.0.0.1', '', 'GET', '/nobody')],
  ])('is not served for %s', async (_, request) => {
    await using world = await startWithApps();
    const reply = await world.client().send(request).receives('MESH_ERR_EDGE_APP_UNKNOWN');
    expect(statusesOf(reply)).toEqual([404]);
    expect(reply).not.toContain('blog');
  });

  it('is not served at a public address', async () => {
    await using world = await startEdge({}, { listen: [{ host: '127.0.0.1', port: 0 }] });
    const { port: local, ports } = world;
    const statuses = await Promise.all(
      [local, ...ports].map(async (port) => (await fetch(`http://127.0.0.1:${port}/`)).status),
    );
    expect(statuses).toEqual([200, 421]);
  });
});

describe('an edge error response', () => {
  it('is a script-free page for browsers, and JSON for programs', async () => {
    await using world = await startEdge();
    const accept = 'Accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n';
    const page = await world.ask(getAt('a', '/<b>/', accept));
    expect(page).toMatch(/^HTTP\/1.1 404 [^]*Content-Type: text\/html; charset=utf-8\r\n/);
    expect(page).toContain("Content-Security-Policy: default-src 'none'");
    expect(page).toContain('&lt;b&gt;');
    expect(page).not.toContain('<b>');
    const json = await world.ask(getAt('a', '/x/', 'Accept: application/json, text/html\r\n'));
    expect(json).toContain('Content-Type: application/json');
    const unclaimed = getAt('shop.example', '/', accept);
    expect(await world.ask(unclaimed)).toContain('has not been assigned to an app yet');
  });

  it("uses the operator's custom error page as long as the file exists", async () => {
    using folder = scratch();
    await using world = await startEdge({}, { pagesFolder: folder.path });
    writeFileSync(folder.file('app.html'), 'Back at nine. é');
    writeFileSync(folder.file('404.html'), 'Nothing here.');
    world.routes.publish('app', []);
    const page = (path: string): Promise<string> =>
      world.ask(getAt('a', path, 'Accept: text/html\r\n'));
    expect(Buffer.from(await page('/app/'), 'latin1').toString()).toMatch(/^HTTP\/1.1 503 [^]*é$/);
    expect(await page('/other/')).toMatch(/\r\n\r\nNothing here.$/);
    expect(await world.ask(getAt('a', '/app/'))).toContain('MESH_ERR_EDGE_NO_TARGET');
    rmSync(folder.file('app.html'));
    await until(async () => (await page('/app/')).includes('503 Service Unavailable'), 'its end');
  });
});
