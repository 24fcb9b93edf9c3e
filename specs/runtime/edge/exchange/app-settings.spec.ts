import { gunzipSync, zstdDecompressSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { codeIn, startEdge, startEdgeFor, statusesOf } from '../edge-world.ts';

const get = (path: string, fields = '', last = true): string =>
  `GET ${path} HTTP/1.1\r\nHost: a.test\r\n${fields}${last ? 'Connection: close\r\n' : ''}\r\n`;

describe('requestsPerSecond', () => {
  it('rejects only the client that exceeds its burst', async () => {
    await using world = await startEdgeFor(
      (_, response) => response.end('ok'),
      {},
      { requestsPerSecond: 1 },
    );
    const many = await world.ask(get('/app/', '', false).repeat(10) + get('/app/'));
    expect(statusesOf(many)).toEqual([...Array.from({ length: 10 }, () => 200), 429]);
    expect(codeIn(many)).toBe('MESH_ERR_EDGE_RATE_LIMIT');
    expect(many).toContain('Retry-After: 1\r\n');
    const other = world.client('127.0.0.2').send(get('/app/'));
    expect(statusesOf(await other.closed())).toEqual([200]);
  });
});

describe('sticky sessions', () => {
  it('route a browser to the same instance until that instance is removed', async () => {
    await using world = await startEdge();
    const instances = [
      await world.http((_, response) => response.end('first')),
      await world.http((_, response) => response.end('second')),
    ] as const;
    const targets = instances.map(({ target }) => target);
    world.routes.publish('app', targets, { sessions: 'cookie' });
    const reply = await world.ask(get('/app/'));
    const cookie = /Set-Cookie: (mesh-app=\w+); Path=\/app; HttpOnly; SameSite=Lax\r\n/.exec(
      reply,
    )?.[1];
    const name = /(first|second)$/.exec(reply)?.[1] ?? '';
    const fields = `Cookie: a=b; ${cookie}\r\n`;
    const later = await world.ask(get('/app/', fields, false).repeat(4) + get('/app/', fields));
    expect(later.split(name)).toHaveLength(6);
    expect(later).not.toContain('Set-Cookie');
    world.routes.publish(
      'app',
      targets.filter((_, index) => index === (name === 'first' ? 1 : 0)),
    );
    const moved = await world.ask(get('/app/', fields));
    expect(moved).toMatch(/Set-Cookie: mesh-app=/);
    expect(moved).not.toContain(name);
  });
});

describe('compression', () => {
  const text = 'The same words again and again. '.repeat(5_000);
  const bodyOf = (reply: string): Buffer => {
    const pieces: Buffer[] = [];
    let rest = reply.slice(reply.indexOf('\r\n\r\n') + 4);
    for (;;) {
      const end = rest.indexOf('\r\n');
      const size = parseInt(rest.slice(0, end), 16);
      if (!(size > 0)) return Buffer.concat(pieces);
      pieces.push(Buffer.from(rest.slice(end + 2, end + 2 + size), 'latin1'));
      rest = rest.slice(end + 4 + size);
    }
  };

  it.each([
    ['gzip', 'gzip, deflate', gunzipSync],
    ['zstd', 'gzip, deflate, br, zstd', zstdDecompressSync],
    ['gzip', 'zstd;q=0, gzip;q=0.5', gunzipSync],
    ['gzip', 'br\r\nAccept-Encoding: gzip', gunzipSync],
  ])('uses %s for a client that accepts %s', async (encoding, accepted, decode) => {
    await using world = await startEdgeFor((request, response) => {
      response.setHeader('Content-Type', 'text/html').setHeader('ETag', '"a"');
      if (request.url === '/sized') response.setHeader('Content-Length', text.length);
      response.end(text);
    });
    for (const path of ['/app/sized', '/app/chunked']) {
      const reply = await world.ask(get(path, `Accept-Encoding: ${accepted}\r\n`));
      expect(reply).toContain(`Content-Encoding: ${encoding}\r\nVary: Accept-Encoding\r\n`);
      expect(reply).toContain('ETag: W/"a-mesh"\r\n');
      expect(reply).not.toContain('Content-Length');
      expect(reply.length).toBeLessThan(10_000);
      expect(decode(bodyOf(reply)).toString()).toBe(text);
    }
  });

  it("restores the app's own ETag in conditional requests, except for ranges", async () => {
    await using world = await startEdgeFor(({ headers }, response) => {
      if (headers['if-none-match'] === '"a"') response.statusCode = 304;
      response.setHeader('Content-Type', 'text/html').setHeader('ETag', '"a"');
      response.setHeader('X-Got', [headers['if-match'], headers['if-range']].join('|')).end(text);
    });
    const ask = (fields: string): Promise<string> =>
      world.ask(get('/app/', `Accept-Encoding: gzip\r\n${fields}`));
    const tag = /ETag: (.*)\r/.exec(await ask(''))?.[1];
    expect(tag).toMatch(/^W\//);
    expect(await ask(`If-Match: W/"b", ${tag}\r\n`)).toContain('X-Got: W/"b", "a"|\r\n');
    expect(await ask(`If-Range: ${tag}\r\n`)).toContain(`X-Got: |${tag}\r\n`);
    const unchanged = await ask(`If-None-Match: ${tag}\r\n`);
    expect(unchanged).toMatch(/^HTTP\/1.1 304 /);
    expect(unchanged).toContain(`ETag: ${tag}\r\n`);
  });

  it.each([
    ['an already compressed response', { 'Content-Encoding': 'br' }],
    ['an image', { 'Content-Type': 'image/png' }],
    ['events', { 'Content-Type': 'text/event-stream' }],
    ['a no-transform response', { 'Cache-Control': 'public, no-transform' }],
    ['a response with a digest', { 'Content-Digest': 'sha-256=:AA==:' }],
    ['the response to a no-transform request', {}, 'Cache-Control: no-transform\r\n'],
  ])('does not compress %s', async (_, headers, fields = '') => {
    await using world = await startEdgeFor((__, response) => {
      response.writeHead(200, { 'Content-Type': 'text/plain', ...headers }).end(text);
    });
    const reply = await world.ask(get('/app/', `Accept-Encoding: gzip\r\n${fields}`));
    expect(reply).not.toContain('gzip');
    expect(reply).toContain(text.slice(0, 100));
  });

  it('streams each piece of a page immediately, and keeps the connection open', async () => {
    const rest = Promise.withResolvers<void>();
    await using world = await startEdgeFor((_, response) => {
      response.setHeader('Content-Type', 'text/html').write('<p>first</p>');
      void rest.promise.then(() => response.end(text));
    });
    const client = world.client().send(get('/app/', 'Accept-Encoding: gzip\r\n', false));
    await client.receives(/\r\n\r\n[\da-f]+\r\n[^]{20}/);
    rest.resolve();
    await client.receives(/\r\n0\r\n\r\n$/);
    client.send(get('/app/', 'Accept-Encoding: gzip\r\n'));
    expect(statusesOf(await client.closed())).toEqual([200, 200]);
  });

  it('gives a HEAD request the headers of the compressed response', async () => {
    await using world = await startEdgeFor((_, response) => {
      response.writeHead(200, { 'Content-Type': 'text/plain', 'Content-Length': 5_000 }).end();
    });
    const reply = await world.ask(get('/app/', 'Accept-Encoding: gzip\r\n').replace('GET', 'HEAD'));
    expect(reply).toContain('Content-Encoding: gzip');
    expect(reply).not.toMatch(/Content-Length|chunked/);
  });
});
