import type { RequestListener } from 'node:http';
import { describe, expect, it } from 'vitest';
import { codeIn, startEdge, startEdgeFor, statusesOf } from '../edge-world.ts';

/** Answers with what arrived. */
const mirror: RequestListener = (incoming, response) => {
  let body = '';
  incoming.setEncoding('latin1').on('data', (text: string) => {
    body += text;
  });
  incoming.on('end', () => {
    const { method, url, rawHeaders, rawTrailers } = incoming;
    response.end(JSON.stringify({ method, url, rawHeaders, rawTrailers, body }));
  });
};

const mirrored = (received: string) =>
  JSON.parse(received.slice(received.indexOf('{'), received.lastIndexOf('}') + 1));

const CLOSE = 'Connection: close\r\n\r\n';

describe('request forwarding', () => {
  it.each([
    ['/app/', '/'],
    ['/app/rest', '/rest'],
    ['/app/a/b/?q=1&r=/x', '/a/b/?q=1&r=/x'],
    ['/app/?q', '/?q'],
    ['/app//x', '//x'],
    ['/app/a/%2e%2e/b/../x', '/a/%2e%2e/b/../x'],
    ['http://b.test/app/x?q', '/x?q'],
    ['HTTPS://b.test/app/', '/'],
    ['/app/app/x', '/app/x'],
    ['/app/"|<>\\^`{}', '/"|<>\\^`{}'],
  ])('strips the app prefix from %s', async (target, expected) => {
    await using world = await startEdgeFor(mirror);
    const reply = await world.ask(`GET ${target} HTTP/1.1\r\nHost: a.test:80\r\n${CLOSE}`);
    expect(mirrored(reply).url).toBe(expected);
  });

  it.each(['/', '/other/x', '/ap', '/appp/', '//app/x', '/App/x', '/%61pp/x', '/app\\x', '/?app'])(
    'responds with 404 for %s',
    async (target) => {
      await using world = await startEdgeFor(mirror);
      const reply = await world.ask(`GET ${target} HTTP/1.1\r\nHost: a\r\n${CLOSE}`);
      expect(statusesOf(reply)).toEqual([404]);
      expect(codeIn(reply)).toBe('MESH_ERR_EDGE_APP_UNKNOWN');
      expect(world.upstream.received()).toBe('');
    },
  );

  it('uses the host of an absolute URL instead of the Host header', async () => {
    await using world = await startEdgeFor(mirror);
    const reply = await world.ask(`GET http://b.test:81/app/ HTTP/1.1\r\nHost: a\r\n${CLOSE}`);
    expect(mirrored(reply).rawHeaders.slice(0, 2)).toEqual(['Host', 'b.test:81']);
    expect(mirrored(reply).rawHeaders.slice(-4, -2)).toEqual(['X-Forwarded-Host', 'b.test:81']);
  });

  it('drops hop-by-hop headers, including those listed in Connection, and adds its own', async () => {
    await using world = await startEdgeFor(
      mirror,
      {},
      { hosts: [{ host: 'a.test', path: '/app' }] },
    );
    const reply = await world.ask(
      'POST /app/x HTTP/1.1\r\nHost: a.test\r\nX-Keep:   kept \t\r\nX-Hop: 1\r\nx-hop: 2\r\n' +
        'X-Request-Id: theirs\r\nConnection: close, X-Hop , keep-alive\r\nKeep-Alive: timeout=9\r\nTE: trailers\r\n' +
        'Trailer: X-T\r\nProxy-Connection: keep-alive\r\nProxy-Authorization: basic x\r\n' +
        'Proxy: evil\r\nUpgrade: h2c\r\nForwarded: for=6.6.6.6\r\nX-Forwarded-For: 6.6.6.6\r\n' +
        'X-Forwarded-Host: evil\r\nX-Forwarded-Proto: https\r\nX-Mycelium-Edge: never\r\n' +
        'Via: 1.0 before\r\nCookie: a=b\r\nCookie: c=d\r\nContent-Length: 003\r\n\r\nabc',
    );
    const id = /\r\nX-Request-Id: ([\da-f]{32})\r\n/.exec(reply)?.[1] ?? 'none';
    expect(mirrored(reply)).toEqual({
      method: 'POST',
      url: '/x',
      rawHeaders: (
        'Host a.test X-Keep kept Via 1.0_before Cookie a=b Cookie c=d Content-Length 3 ' +
        `Via 1.1_mycelium X-Request-Id ${id} ` +
        'X-Forwarded-For 127.0.0.1 X-Forwarded-Proto http X-Forwarded-Host a.test ' +
        'X-Forwarded-Prefix /app'
      )
        .split(' ')
        .map((word) => word.replace('_', ' ')),
      rawTrailers: [],
      body: 'abc',
    });
  });

  it('does not let the Connection header remove framing headers', async () => {
    await using world = await startEdgeFor(mirror);
    const reply = await world.ask(
      'POST /app/ HTTP/1.1\r\nHost: a\r\nConnection: close, content-length, host\r\n' +
        'Content-Length: 3\r\n\r\nabc',
    );
    expect(mirrored(reply).body).toBe('abc');
  });

  it('forwards chunks without their extensions and trailers', async () => {
    await using world = await startEdgeFor(mirror, {}, { streamsRequests: true });
    const reply = await world.ask(
      'POST /app/ HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n' +
        '3;a=b;c="d;e"\r\nabc\r\n2\r\nde\r\n0;z\r\nContent-Length: 99\r\nX-T: t\r\n\r\n',
    );
    expect(mirrored(reply)).toMatchObject({ body: 'abcde', rawTrailers: [] });
    expect(world.upstream.received()).toMatch(/\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n/);
  });

  it('sends an HTTP/1.0 client without a Host header a compatible response', async () => {
    await using world = await startEdgeFor((_, response) => {
      response.write('one ');
      response.end('two');
    });
    const reply = await world.ask('GET /app/x HTTP/1.0\r\nExpect: 100-continue\r\n\r\n');
    expect(reply).toMatch(/\r\nConnection: close\r\n/);
    expect(reply).not.toMatch(/transfer-encoding/i);
    expect(reply.endsWith('\r\n\r\none two')).toBe(true);
    expect(world.upstream.received()).toContain(`Host: 127.0.0.1:${world.upstream.target.port}`);
    expect(world.upstream.received()).toContain('Via: 1.0 mycelium');
    expect(world.upstream.received()).not.toContain('Expect');
  });

  it('keeps an HTTP/1.0 connection open on Connection: keep-alive', async () => {
    await using world = await startEdgeFor((_, response) => response.end('ok'));
    const client = world.client();
    client.send('GET /app/ HTTP/1.0\r\nConnection: keep-alive\r\n\r\n');
    await client.receives(/\r\nConnection: keep-alive\r\n[^]*\r\n\r\nok$/);
    client.send('GET /app/ HTTP/1.0\r\n\r\n');
    expect(statusesOf(await client.closed())).toEqual([200, 200]);
  });

  it('responds to pipelined requests in order, however long each takes', async () => {
    await using world = await startEdgeFor((incoming, response) => {
      const wait = incoming.url === '/0' ? 30 : 0;
      setTimeout(() => response.end(`<${incoming.url}>`), wait);
    });
    const lines = Array.from({ length: 50 }, (_, index) => `GET /app/${index} HTTP/1.1\r\nHost: a`);
    const text = `${lines.join('\r\n\r\n')}\r\nConnection: close\r\n\r\nGET /app/never`;
    const reply = await world.ask(text);
    const order = [...reply.matchAll(/<\/(\d+)>/g)].map(([, number]) => Number(number));
    expect(order).toEqual(Array.from({ length: 50 }, (_, index) => index));
    expect(reply.match(/Connection: close/g)).toHaveLength(1);
  });

  it("keeps the connection open after the edge's own error responses", async () => {
    await using world = await startEdgeFor((_, response) => response.end('ok'));
    world.routes.publish('empty', []);
    const reply = await world.ask(
      'GET /no/ HTTP/1.1\r\nHost: a\r\n\r\nHEAD /no/ HTTP/1.1\r\nHost: a\r\n\r\n' +
        'POST /empty/ HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc' +
        `GET /app/ HTTP/1.1\r\nHost: a\r\n${CLOSE}`,
    );
    expect(statusesOf(reply)).toEqual([404, 404, 503, 200]);
    expect(reply.match(/Retry-After: 1\r\n/g)).toHaveLength(1);
    expect(reply).toContain('MESH_ERR_EDGE_NO_TARGET');
    expect(reply.match(/"code"/g)).toHaveLength(2);
  });

  it('balances requests round-robin', async () => {
    await using world = await startEdge();
    const named =
      (name: string): RequestListener =>
      (_, response) =>
        void response.end(`<${name}>`);
    const targets = [];
    for (const name of ['a', 'b', 'c']) targets.push((await world.http(named(name))).target);
    world.routes.publish('app', targets);
    const reply = await world.ask(
      `${'GET /app/ HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(8)}GET /app/ HTTP/1.1\r\nHost: a\r\n${CLOSE}`,
    );
    const order = [...reply.matchAll(/<(\w)>/g)].map(([, name]) => name).join('');
    expect('abcabcabcabc').toContain(order);
  });

  it('counts requests, bytes, latencies and refusals', async () => {
    await using world = await startEdgeFor(mirror);
    await world.ask(
      `POST /app/ HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello` +
        `GET /nobody/ HTTP/1.1\r\nHost: a\r\n${CLOSE}`,
    );
    const { apps, refusals } = world.edge.counters();
    expect(refusals).toEqual({ MESH_ERR_EDGE_APP_UNKNOWN: 1 });
    expect(apps['app']).toMatchObject({
      requests: 1,
      byClass: { '1xx': 0, '2xx': 1, '3xx': 0, '4xx': 0, '5xx': 0 },
      inFlight: 0,
      bytesIn: 5,
      retries: 0,
    });
    expect(apps['app']?.latency.counts.reduce((sum, count) => sum + count)).toBe(1);
  });

  it("serves concurrent requests from Node's keep-alive client", async () => {
    await using world = await startEdgeFor(mirror);
    const replies = await Promise.all(
      Array.from({ length: 20 }, async (_, index) => {
        const body = 'x'.repeat(index * 1000);
        const url = `http://127.0.0.1:${world.port}/app/${index}`;
        const response = await fetch(url, { method: 'POST', body });
        return (await response.json()).body === body;
      }),
    );
    expect(replies.every(Boolean)).toBe(true);
  });
});
