/** @module-tag slow */
import { connect, type ClientHttp2Session, type IncomingHttpHeaders } from 'node:http2';
import { buffer } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../../../support/supervised.ts';
import { startEdgeFor } from '../../edge-world.ts';

const SIZES = [0, 1, 1_000, 16_384, 65_535, 70_000, 300_000];
const REQUESTS = 60;

describe("an HTTP/2 connection from Node's client", () => {
  it('carries concurrent headers and bodies of all sizes unchanged', async () => {
    const random = seededRandom(1);
    const below = (end: number): number => Math.floor(random.fraction() * end);
    const pick = <One>(from: readonly One[]): One => from[below(from.length)] as One;
    await using world = await startEdgeFor((incoming, response) => {
      const {
        'x-echo': echo = '',
        'x-chunked': isChunked,
        'content-length': size,
      } = incoming.headers;
      response.setHeader('X-Echo', echo);
      if (isChunked === undefined && size !== undefined) response.setHeader('Content-Length', size);
      incoming.pipe(response);
    });
    const ask = async (session: ClientHttp2Session, count: number): Promise<void> => {
      const echo = String.fromCharCode(33 + below(90)).repeat(1 + below(count % 10 ? 40 : 9_000));
      const body = Buffer.alloc(pick(SIZES), `${count} `);
      const stream = session.request({
        ':method': 'POST',
        ':path': `/app/${count}`,
        'x-echo': echo,
        ...(pick([true, false]) && { 'x-chunked': '1' }),
        ...(pick([true, false]) && { 'content-length': body.length }),
      });
      const responded = new Promise<IncomingHttpHeaders>(
        (resolve) => void stream.on('response', resolve),
      );
      stream.end(body);
      const received = await buffer(stream);
      expect((await responded)['x-echo'] === echo && received.equals(body)).toBe(true);
    };
    for (const initialWindowSize of [1_000, 65_535, 10_000_000]) {
      const session = connect(`http://127.0.0.1:${world.port}`, {
        settings: { initialWindowSize },
      });
      const under = Array.from({ length: 20 }, async (_, lane) => {
        for (let count = lane; count < REQUESTS; count += 20) await ask(session, count);
      });
      await Promise.all(under);
      session.close();
    }
  });
});
