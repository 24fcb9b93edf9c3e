import { describe, expect, it } from 'vitest';
import { until } from '../../../support/until.ts';
import { codeIn, startRawEdge, statusesOf } from '../edge-world.ts';

const GET = 'GET /app/ HTTP/1.1\r\nHost: a\r\n\r\n';
const LAST = 'GET /app/last HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n';

/** Asks an instance that answers each request with these bytes. */
async function relay(response: string, request: string): Promise<string> {
  await using world = await startRawEdge((socket) =>
    socket.on('data', (chunk: Buffer) => {
      const asked = chunk.toString('latin1').split('\r\n\r\n').length - 1;
      socket.write(response.repeat(asked), 'latin1');
    }),
  );
  return await world.ask(request);
}

describe("an instance's response", () => {
  it('is forwarded with its hop-by-hop headers replaced', async () => {
    const reply = await relay(
      'HTTP/1.1 299 Most fine\r\nX-A:  b\t \r\nX-Hop: 1\r\nConnection: x-hop\r\nVia: 1.1 inner\r\n' +
        'Keep-Alive: timeout=5\r\nProxy-Authenticate: basic\r\nX-Mycelium-Edge: forged\r\n' +
        'Set-Cookie: a=b\r\nSet-Cookie: c=d\r\nDate: then\r\nContent-Length: 2\r\n\r\nok',
      LAST,
    );
    const stamp = /X-Mycelium-Edge: \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/.exec(reply)?.[0] ?? '';
    const id = /X-Request-Id: [\da-f]{32}/.exec(reply)?.[0] ?? '';
    expect(reply).toBe(
      'HTTP/1.1 299 Most fine\r\nX-A: b\r\nVia: 1.1 inner\r\nSet-Cookie: a=b\r\n' +
        'Set-Cookie: c=d\r\nDate: then\r\nContent-Length: 2\r\nConnection: close\r\n' +
        `${id}\r\nVia: 1.1 mycelium\r\n${stamp}\r\n\r\nok`,
    );
    expect(stamp).not.toBe('');
  });

  it('gets a Date header if it has none', async () => {
    const reply = await relay('HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n', LAST);
    expect(reply).toMatch(/\r\nDate: \w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT\r\n/);
  });

  it.each([
    ['204', 'HTTP/1.1 204 No Content\r\nContent-Length: 0\r\n\r\n', false],
    ['304', 'HTTP/1.1 304 Not Modified\r\nContent-Length: 7\r\n\r\n', true],
  ])('with status %s ends after its headers', async (status, response, hasLength) => {
    const reply = await relay(response, GET + LAST);
    expect(statusesOf(reply)).toEqual([Number(status), Number(status)]);
    expect(reply.includes('Content-Length')).toBe(hasLength);
  });

  it('to HEAD ends after its headers, whatever body they announce', async () => {
    const head = GET.replace('GET', 'HEAD');
    const sized = await relay(
      'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n',
      head + head + LAST.replace('GET', 'HEAD'),
    );
    expect(statusesOf(sized)).toEqual([200, 200, 200]);
    expect(sized.match(/Content-Length: 9\r\n/g)).toHaveLength(3);
    const chunked = await relay(
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n',
      head + LAST.replace('GET', 'HEAD'),
    );
    expect(statusesOf(chunked)).toEqual([200, 200]);
  });

  it('may be preceded by 1xx responses', async () => {
    const reply = await relay(
      'HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\nHTTP/1.1 102 Processing\r\n\r\n' +
        'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok',
      LAST,
    );
    expect(statusesOf(reply)).toEqual([103, 102, 200]);
    expect(reply).toContain('103 Early Hints\r\nLink: </x>\r\n\r\n');
  });

  it('is forwarded without chunk extensions and trailers', async () => {
    const reply = await relay(
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-T\r\n\r\n' +
        '2;x=y\r\nok\r\n0\r\nX-T: t\r\n\r\n',
      GET + LAST,
    );
    expect(reply.match(/\r\n\r\n2\r\nok\r\n0\r\n\r\n/g)).toHaveLength(2);
    expect(reply).not.toContain('X-T');
  });

  it("without a length ends when the connection closes, and closes the client's connection", async () => {
    await using world = await startRawEdge((socket) =>
      socket.once('data', () => socket.end('HTTP/1.1 200 OK\r\nX-A: b\r\n\r\nall of it')),
    );
    const reply = await world.ask(GET + GET);
    expect(statusesOf(reply)).toEqual([200]);
    expect(reply).toContain('\r\nConnection: close\r\n');
    expect(reply.endsWith('\r\n\r\nall of it')).toBe(true);
  });

  it.each([
    ['bare LF', 'HTTP/1.1 200 OK\nX: a\nContent-Length: 2\n\nok'],
    ['bare LF at the end', 'HTTP/1.1 200 OK\r\nX: a\r\nContent-Length: 2\r\n\nok'],
    ['spaces before a colon', 'HTTP/1.1 200 OK\r\nX : a\r\nContent-Length \t: 2\r\n\r\nok'],
    ['a folded field', 'HTTP/1.1 200 OK\r\nX:\r\n a\r\nContent-Length: 2\r\n\r\nok'],
    ['control characters', 'HTTP/1.1 200 OK\r\nX: \0\x1ba\x7f\r\nContent-Length: 2\r\n\r\nok'],
    [
      'an invalid header name',
      'HTTP/1.1 200 OK\r\nX: a\r\nY [0]: b\r\nContent-Length: 2\r\n\r\nok',
    ],
    [
      'equal lengths',
      'HTTP/1.1 200 OK\r\nX: a\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\nok',
    ],
    ['a list of equal lengths', 'HTTP/1.1 200 OK\r\nX: a\r\nContent-Length: 2, 2\r\n\r\nok'],
    ['a wide status line', 'HTTP/1.1  200  OK\r\nX: a\r\nContent-Length: 2\r\n\r\nok'],
  ])('with %s is normalized', async (_, response) => {
    const reply = await relay(response, GET + LAST);
    expect(reply.match(/HTTP\/1\.1 200 OK\r\nX: a\r\nContent-Length: 2\r\n/g)).toHaveLength(2);
    expect(reply.match(/\r\n\r\nok/g)).toHaveLength(2);
  });

  it('is normalized however it is fragmented', async () => {
    const odd = 'HTTP/1.1 200 OK\nX : a\nY:\n b\nContent-Length: 2\n\nok';
    await using world = await startRawEdge((socket) =>
      socket.once('data', () => {
        let at = 0;
        const more = (): void => {
          socket.write(odd[at] ?? '');
          if (++at < odd.length) setImmediate(more);
        };
        more();
      }),
    );
    expect(await world.ask(LAST)).toMatch(/X: a\r\nY: b\r\nContent-Length: 2\r\n[^]*\r\n\r\nok$/);
  });

  it.each([
    [
      'both Content-Length and Transfer-Encoding',
      'HTTP/1.1 200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n',
    ],
    [
      'Transfer-Encoding in HTTP/1.0',
      'HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n',
    ],
  ])('with %s is read as chunked', async (_, response) => {
    const reply = await relay(response, GET + LAST);
    expect(reply.match(/Transfer-Encoding: chunked\r\n/g)).toHaveLength(2);
    expect(reply).not.toContain('Content-Length');
    expect(reply.match(/\r\n\r\n2\r\nok\r\n0\r\n\r\n/g)).toHaveLength(2);
  });

  it.each([
    ['a body in a 204', 'HTTP/1.1 204 No Content\r\nContent-Length: 2\r\n\r\nok'],
    ['a chunked 204', 'HTTP/1.1 204 No Content\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n'],
    ['a chunked 304', 'HTTP/1.1 304 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n'],
  ])('with %s ends after its headers', async (_, response) => {
    const reply = await relay(response, GET + LAST);
    expect(statusesOf(reply)).toHaveLength(2);
    expect(reply).not.toMatch(/ok|Transfer-Encoding|Content-Length/);
  });

  it('with an unknown status code is forwarded unchanged', async () => {
    const reply = await relay('HTTP/1.1 999 Denied\r\nContent-Length: 0\r\n\r\n', LAST);
    expect(statusesOf(reply)).toEqual([999]);
  });

  it.each([
    ['two lengths', 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nok'],
    ['a length list', 'HTTP/1.1 200 OK\r\nContent-Length: 2, 3\r\n\r\nok'],
    ['a negative length', 'HTTP/1.1 200 OK\r\nContent-Length: -2\r\n\r\nok'],
    [
      'an unsupported transfer coding',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n',
    ],
    ['an unasked switch', 'HTTP/1.1 101 Switching\r\nUpgrade: x\r\nConnection: upgrade\r\n\r\n'],
    ['a line without a colon', 'HTTP/1.1 200 OK\r\nX\r\nContent-Length: 0\r\n\r\n'],
    ['another protocol', 'SSH-2.0-OpenSSH_9\r\n\r\n'],
    ['a strange version', 'HTTP/2.0 200 OK\r\n\r\n'],
    ['a short status', 'HTTP/1.1 20 OK\r\n\r\n'],
    ['endless 1xx responses', 'HTTP/1.1 100 Continue\r\n\r\n'.repeat(99)],
    ['a huge head', `HTTP/1.1 200 OK\r\nX: ${'a'.repeat(300_000)}\r\n\r\n`],
  ])('with %s is replaced by a 502', async (_, response) => {
    const reply = await relay(response, LAST);
    expect(statusesOf(reply).at(-1)).toBe(502);
    expect(codeIn(reply)).toBe('MESH_ERR_EDGE_RESPONSE_MALFORMED');
    expect(statusesOf(reply).filter((status) => status >= 200)).toEqual([502]);
  });

  it("never leaks bytes beyond its length into another request's response", async () => {
    const reply = await relay(
      'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nokHTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil',
      GET + GET + LAST,
    );
    expect(statusesOf(reply)).toEqual([200, 200, 200]);
    expect(reply).not.toContain('evil');
  });

  it('that is unsolicited closes the connection to the instance', async () => {
    await using world = await startRawEdge((socket) =>
      socket.on('data', () => {
        socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok');
        setImmediate(() => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil'));
      }),
    );
    const client = world.client().send(GET);
    await client.receives(/ok$/);
    await until(() => world.upstream.sockets.size === 0, 'the end of the connection');
    client.send(LAST);
    expect(await client.closed()).not.toContain('evil');
  });
});
