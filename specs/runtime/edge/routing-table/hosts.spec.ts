import type { RequestListener } from 'node:http';
import { describe, expect, it } from 'vitest';
import { LOOPBACK, addressList } from '../../../../runtime/edge/origin.ts';
import type { AppSettings } from '../../../../runtime/edge/routing-table.ts';
import { readProxyHeader } from '../../../../runtime/edge/wire/proxy-header.ts';
import { codeIn, getAt, startEdge, startEdgeFor, statusesOf } from '../edge-world.ts';

const mirror: RequestListener = ({ url, rawHeaders }, response) =>
  void response.end(JSON.stringify({ url, rawHeaders }));

const HOSTS: AppSettings = {
  hosts: [
    { host: 'shop.example', path: '/' },
    { host: '*.shop.example', path: '/' },
    { host: 'all.example', path: '/api' },
  ],
};

const locationIn = (reply: string) => /^HTTP\/1.1 308 [^]*?Location: (\S+)/.exec(reply)?.[1];

describe('an app at a path', () => {
  it('receives the full path with keepPath, but no path above its prefix', async () => {
    await using world = await startEdgeFor(mirror, {}, { ...HOSTS, keepPath: true });
    for (const path of ['/api/x?y', '/api']) {
      const reply = await world.ask(getAt('all.example', path));
      expect(reply).toContain(`{"url":"${path}",`);
      expect(reply).not.toContain('X-Forwarded-Prefix');
    }
    expect(statusesOf(await world.ask(getAt('all.example', '/api/../admin')))).toEqual([400]);
    expect(await world.ask(getAt('localhost', '/app/api/x'))).toContain('{"url":"/api/x",');
  });
});

describe("an app's alternative host name", () => {
  const at = (...names: string[]) => ({ hosts: names.map((host) => ({ host, path: '/' })) });

  it.each([
    [at('a.example'), 'www.a.example:8080', 'http://a.example:8080/x?y'],
    [at('www.a.example'), 'A.example', 'http://www.a.example/x?y'],
    [at('a.example', 'www.a.example'), 'www.a.example', undefined],
    [at('a.example', '*.a.example'), 'www.a.example', undefined],
    [
      { ...at('a.example', 'b.example'), redirectToFirstHost: true },
      'b.example',
      'http://a.example/x?y',
    ],
    [
      { ...at('a.example', 'b.example'), redirectToFirstHost: true },
      'www.b.example',
      'http://a.example/x?y',
    ],
    [{ ...at('*.a.example', 'a.example'), redirectToFirstHost: true }, 'eu.a.example', undefined],
    [{ ...at('*.a.example', 'a.example'), redirectToFirstHost: true }, 'a.example', undefined],
  ])('with %j redirects %s to %s', async (settings, host, location) => {
    await using world = await startEdgeFor(mirror, {}, settings);
    const reply = await world.ask(getAt(host, '/x?y'));
    expect([statusesOf(reply), locationIn(reply)]).toEqual([[location ? 308 : 200], location]);
  });
});

describe('the host of a request', () => {
  it.each([
    ['app.localhost:8080', '/x', '/x'],
    ['APP.localhost', '/app/x?y', '/app/x?y'],
    ['shop.example', '/x', '/x'],
    ['Shop.Example.:443', '/?q', '/?q'],
    ['eu.shop.example', '/x', '/x'],
    ['all.example', '/api/x', '/x'],
    ['localhost:8080', '/app/x', '/x'],
    ['127.0.0.1', '/app/x', '/x'],
    ['[::1]:80', '/app/x', '/x'],
    ['machine', '/app/x', '/x'],
  ])('finds the app at %s%s', async (host, path, expected) => {
    await using world = await startEdgeFor(mirror, {}, HOSTS);
    expect(await world.ask(getAt(host, path))).toContain(`{"url":"${expected}",`);
  });

  it.each([
    ['evil.example', '/app/x', 421, 'MESH_ERR_EDGE_HOST_UNKNOWN'],
    ['a.eu.shop.example', '/x', 421, 'MESH_ERR_EDGE_HOST_UNKNOWN'],
    ['evil%2eexample,.shop.example', '/x', 421, 'MESH_ERR_EDGE_HOST_UNKNOWN'],
    ['app.localhost.evil.example', '/x', 421, 'MESH_ERR_EDGE_HOST_UNKNOWN'],
    ['other.localhost', '/x', 404, 'MESH_ERR_EDGE_APP_UNKNOWN'],
    ['all.example', '/apix', 404, 'MESH_ERR_EDGE_APP_UNKNOWN'],
    ['all.example', '/app/x', 404, 'MESH_ERR_EDGE_APP_UNKNOWN'],
  ])('is refused at %s%s', async (host, path, status, code) => {
    await using world = await startEdgeFor(mirror, {}, HOSTS);
    const reply = await world.ask(getAt(host, path));
    expect(statusesOf(reply)).toEqual([status]);
    expect(codeIn(reply)).toBe(code);
  });

  it.each([
    'X-Forwarded-For: 192.0.2.1',
    'X-Forwarded-Proto: https',
    'X-Real-IP: 192.0.2.1',
    'Forwarded: for=192.0.2.1',
    'CF-Connecting-IP: 192.0.2.1',
    'Via: 1.1 front',
  ])('must be claimed if the request has %s', async (line) => {
    await using world = await startEdgeFor(mirror, {}, HOSTS);
    const statusAt = async (host) =>
      statusesOf(await world.ask(getAt(host, '/app/', `${line}\r\n`)))[0];
    const hosts = ['shop.example', 'app.localhost', '127.0.0.1', 'machine', 'allowed.test'];
    expect(await Promise.all(hosts.map(statusAt))).toEqual([200, 421, 421, 421, 421]);
  });

  it('is explained in the error if no app matches', async () => {
    await using world = await startEdge();
    const get10 = 'GET / HTTP/1.0\r\n\r\n';
    expect(await world.ask(get10)).toContain('/shop/');
    expect(await world.ask(getAt('localhost', '/other/'))).toMatch(/app.*other/);
  });

  it('routes to the app with the longest matching path, and sets X-Forwarded-Prefix', async () => {
    await using world = await startEdge();
    const [whole, part] = [await world.http(mirror, 'whole'), await world.http(mirror, 'part')];
    const host = 'all.example';
    world.routes.publish('whole', [whole.target], { hosts: [{ host, path: '/' }] });
    world.routes.publish('part', [part.target], { hosts: [{ host, path: '/api' }] });
    expect(await world.ask(getAt(host, '/x'))).not.toContain('X-Forwarded-Prefix');
    expect(await world.ask(getAt(host, '/api/x'))).toContain('"X-Forwarded-Prefix","/api"');
    expect(await world.ask(getAt(host, '/api/../x'))).toContain('MESH_ERR_EDGE_TARGET_FORM');
  });
});

describe('a host that matches a wildcard', () => {
  it("routes to the wildcard's app, except for paths that another app claims on that host", async () => {
    await using world = await startEdge();
    const [all, part] = [await world.http(mirror, 'all'), await world.http(mirror, 'part')];
    const claims = [
      { host: '*.all.example', path: '/' },
      { host: '*.all.example', path: '/api/v2' },
    ];
    world.routes.publish('all', [all.target], { hosts: claims });
    world.routes.publish('part', [part.target], {
      hosts: [{ host: 'a.all.example', path: '/api' }],
    });
    expect(await world.ask(getAt('a.all.example', '/x'))).toContain('{"url":"/x",');
    expect(await world.ask(getAt('a.all.example', '/api/v2'))).toContain(
      '"X-Forwarded-Prefix","/api"]',
    );
    expect(await world.ask(getAt('b.all.example', '/api/x'))).toContain('{"url":"/api/x",');
  });
});

describe('a path that starts with an app name', () => {
  const BROWSER =
    'User-Agent: Mozilla/5.0\r\nSec-Fetch-Mode: navigate\r\nConnection: keep-alive\r\n';
  const navigate = (host: string, path: string, fields = ''): string =>
    `GET ${path} HTTP/1.1\r\nHost: ${host}\r\n${BROWSER}${fields}\r\n`;

  it.each([
    ['/app', '/app/'],
    ['/app?q=1', '/app/?q=1'],
  ])('redirects from %s to %s', async (path, expected) => {
    await using world = await startEdgeFor(mirror);
    const reply = await world.ask(getAt('localhost', path));
    expect(statusesOf(reply)).toEqual([308]);
    expect(reply).toMatch(/\r\nX-Request-Id: [\da-f]{32}\r\n/);
    expect(reply).toContain(`\r\nLocation: ${expected}\r\n`);
  });

  it("redirects browsers to the app's own host", async () => {
    await using world = await startEdgeFor(mirror, {}, HOSTS);
    for (const [host, location] of [
      ['127.0.0.1:8080', 'http://app.localhost:8080/x?y'],
      ['localhost', 'http://app.localhost/x?y'],
      ['10.0.0.1:81', 'http://shop.example:81/x?y'],
    ] as const) {
      const client = world.client().send(navigate(host, '/app/x?y'));
      expect(await client.receives(/\r\n\r\n$/)).toContain(`\r\nLocation: ${location}\r\n`);
    }
  });

  it('redirects browsers that send no Sec-Fetch-Mode, as over remote plain HTTP', async () => {
    await using world = await startEdgeFor(mirror, {}, HOSTS);
    const plain = navigate('10.0.0.1', '/app/x').replace(
      'Sec-Fetch-Mode: navigate',
      'Upgrade-Insecure-Requests: 1',
    );
    const reply = await world
      .client()
      .send(plain)
      .receives(/\r\n\r\n/);
    expect(reply).toContain('\r\nLocation: http://shop.example/x\r\n');
  });

  it('serves a browser behind a proxy that hides its host', async () => {
    await using world = await startEdgeFor(mirror);
    const proxied = navigate('127.0.0.1', '/app/x').replace('Connection: keep-alive\r\n', '');
    expect(statusesOf(await world.client().send(proxied).receives(/\}$/))).toEqual([200]);
  });

  it('lets no service worker see requests to other apps', async () => {
    await using world = await startEdgeFor((_, response) => {
      response.setHeader('Service-Worker-Allowed', '/').end('ok');
    });
    expect(await world.ask(getAt('localhost', '/app/'))).not.toContain('Service-Worker-Allowed');
    expect(await world.ask(getAt('app.localhost', '/'))).toContain('Service-Worker-Allowed: /\r\n');
  });
});

describe('the client information forwarded to an instance', () => {
  const FORWARDED =
    'X-Forwarded-For: 6.6.6.6, 203.0.113.9, 10.0.0.7\r\nX-Forwarded-Proto: https\r\n' +
    'X-Forwarded-Host: shop.test\r\nX-Forwarded-Prefix: /front\r\nX-Forwarded-User: ann\r\n' +
    'X-Real-IP: 6.6.6.6\r\nTrue-Client-IP: 6.6.6.6\r\nX_Forwarded_For: 6.6.6.6\r\nX-ProxyUser-Ip: 6.6.6.6\r\n';

  const serve: RequestListener = (request, response) =>
    mirror(request, response.setHeader('Service-Worker-Allowed', '/front/app/'));
  const asked = async (trusted: readonly string[], fields: string, path = '/app/') => {
    const trustedProxies = addressList(trusted);
    const settings = { sessions: 'cookie', hosts: [{ host: 'all.example', path: '/app' }] };
    await using world = await startEdgeFor(serve, {}, settings, { trustedProxies });
    return await world.ask(getAt('all.example', path, fields));
  };

  it('is set only by the edge if no proxy is trusted', async () => {
    const reply = await asked([], FORWARDED);
    expect(reply).toContain('"X-Forwarded-For","127.0.0.1","X-Forwarded-Proto","http"');
    expect(reply).not.toMatch(/6\.6\.6\.6|ann|front|shop\.test/);
  });

  it('includes no header name with an underscore, except for object metadata', async () => {
    const reply = await asked([], 'Remote_User: x-amz-meta-\r\nX-Amz-Meta-user_id: 7\r\n');
    expect(reply).toContain('"X-Amz-Meta-user_id","7"');
    expect(reply).not.toContain('Remote_User');
  });

  it('includes no gRPC metadata with an underscore if the app speaks HTTP/1.1', async () => {
    const reply = await asked([], 'Content-Type: application/grpc\r\nRemote_User: ann\r\n');
    expect(reply).toContain('application/grpc');
    expect(reply).not.toMatch(/remote_user/i);
  });

  it('is taken from a trusted proxy, without the addresses that its client claimed', async () => {
    const reply = await asked([...LOOPBACK, '10.0.0.0/8'], FORWARDED);
    expect(reply).toContain(
      '"X-Forwarded-For","203.0.113.9","X-Forwarded-Proto","https",' +
        '"X-Forwarded-Host","all.example","X-Forwarded-Prefix","/front/app","x-forwarded-user","ann"',
    );
    expect(reply).not.toContain('6.6.6.6');
  });

  it("has the proxy's scheme and the routing host, whatever else the proxy passes on", async () => {
    const reply = await asked(
      LOOPBACK,
      'Forwarded: host=other.test;proto=https\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Ssl: on\r\n' +
        'X-Forwarded-Scheme: https\r\nX-Forwarded-Server: other.test\r\nX-Forwarded-Port: 1\r\n',
    );
    expect(reply).toContain('"X-Forwarded-Proto","http","X-Forwarded-Host","all.example"');
    expect(reply).not.toMatch(/other|https|ssl|port/);
  });

  it('applies a trusted prefix to cookie paths and Service-Worker-Allowed', async () => {
    const prefixLine = 'X-Forwarded-Prefix: /front\r\n';
    const reply = await asked(LOOPBACK, prefixLine);
    expect(reply).toContain('; Path=/front/app;');
    expect(reply).toContain('Service-Worker-Allowed: /front/app/\r\n');
    const untrusted = await asked([], prefixLine);
    expect(untrusted).toContain('; Path=/app;');
    expect(untrusted).not.toContain('Service-Worker-Allowed');
  });

  it('applies a trusted prefix to trailing-slash redirects', async () => {
    const prefixLine = 'X-Forwarded-Prefix: /front\r\n';
    expect(await asked(LOOPBACK, prefixLine, '/app?q')).toContain(
      '\r\nLocation: /front/app/?q\r\n',
    );
    expect(await asked([], prefixLine, '/app?q')).toContain('\r\nLocation: /app/?q\r\n');
  });

  it('is read from Forwarded, and sent as both Forwarded and X-Forwarded-For', async () => {
    const prefixLine = 'Forwarded: for=6.6.6.6, for="[2001:db8::1]:99";proto=http\r\n';
    const reply = await asked(LOOPBACK, `${prefixLine}Forwarded: for=127.0.0.9;proto=https\r\n`);
    expect(JSON.stringify(reply)).toContain('[2001:db8::1]');
    expect(reply).toContain('"X-Forwarded-For","2001:db8::1"');
    expect(reply).toMatch(/"Forwarded","for=.*2001:db8::1/);
  });
});

describe('readProxyHeader', () => {
  const binary = (command: number, family: number, addresses: number[]): Buffer =>
    Buffer.concat([
      Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1'),
      Buffer.from([0x20 | command, family, 0, addresses.length, ...addresses]),
    ]);
  const six = [0x20, 1, 0xd, 0xb8, ...Array.from({ length: 11 }, () => 0), 1];

  it.each([
    ['version 1', Buffer.from('PROXY TCP4 203.0.113.9 10.0.0.1 5 80\r\n'), '203.0.113.9'],
    ['version 1 with UNKNOWN', Buffer.from('PROXY UNKNOWN\r\n'), null],
    ['version 2', binary(1, 0x11, [203, 0, 113, 9, 10, 0, 0, 1, 0, 5, 0, 80]), '203.0.113.9'],
    ['version 2 over IPv6', binary(1, 0x21, [...six, ...six, 0, 5, 0, 80]), '2001:db8::1'],
    ['version 2 of a health check', binary(0, 0, []), null],
  ])('reads %s, however it is fragmented', (_, bytes, address) => {
    for (let length = 0; length < bytes.length; length++)
      expect(readProxyHeader(bytes.subarray(0, length))).toBe('more');
    const more = Buffer.concat([bytes, Buffer.from('GET /')]);
    expect(readProxyHeader(more)).toEqual({ address, length: bytes.length });
  });

  it.each([
    'GET / HTTP/1.1\r\n',
    'PROXY TCP4 nobody 10.0.0.1 5 80\r\n',
    `PROXY ${'a'.repeat(200)}`,
    '\r\n\r\n\0\r\nQUIT\n\x11\x11\0\0',
  ])('refuses %j', (text) => {
    expect(readProxyHeader(Buffer.from(text, 'latin1'))).toBe('none');
  });

  it("gives the edge the client's address, and only the claimed hosts", async () => {
    const options = { trustedProxies: addressList(LOOPBACK), proxyProtocol: true };
    await using world = await startEdgeFor(mirror, {}, HOSTS, options);
    const header = 'PROXY TCP4 203.0.113.9 10.0.0.1 5 80\r\n';
    const asked = getAt('shop.example', '/', 'X-Forwarded-For: 6.6.6.6\r\n');
    const reply = await world.ask(header + asked);
    expect(reply).toContain('"X-Forwarded-For","203.0.113.9"');
    expect(statusesOf(await world.ask(header + getAt('app.localhost')))).toEqual([421]);
    expect(codeIn(await world.ask(asked))).toBe('MESH_ERR_EDGE_HEAD_MALFORMED');
  });
});

describe('per-app limits', () => {
  it("override the edge's limits for requests and responses", async () => {
    await using world = await startEdgeFor(mirror, { headBytesMax: 2_048, bodyBytesMax: 10 });
    const wide = await world.http((_, response) => {
      response.setHeader('X', 'a'.repeat(9_000)).end('ok');
    }, 'wide');
    const limits = { headBytesMax: 10_000, bodyBytesMax: 100 };
    world.routes.publish('wide', [wide.target], { limits });
    const long = `X: ${'a'.repeat(5_000)}\r\n`;
    const body = `Content-Length: 50\r\n\r\n${'a'.repeat(50)}`;
    const post = (app: string, rest: string): string =>
      `POST /${app}/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n${rest}`;
    expect(statusesOf(await world.ask(post('app', `${long}\r\n`)))).toEqual([431]);
    expect(statusesOf(await world.ask(post('app', body)))).toEqual([413]);
    expect(statusesOf(await world.ask(post('wide', `${long}${body}`)))).toEqual([200]);
  });
});
