/** An edge at a public address, and its clients by HTTP/2. */
import type { RequestListener } from 'node:http';
import {
  connect,
  type ClientHttp2Session,
  type IncomingHttpHeaders,
  type IncomingHttpStatusHeader,
  type OutgoingHttpHeaders,
} from 'node:http2';
import type { ConnectionOptions } from 'node:tls';
import { startPublic } from '../public-edge.ts';
import { FrameClient } from './frames.ts';

export interface Reply {
  readonly headers: IncomingHttpHeaders & IncomingHttpStatusHeader;
  readonly body: string;
  /** With which the stream ended; 0: it was whole. */
  readonly code: number | undefined;
}

export async function start(...args: Parameters<typeof startPublic>) {
  const world = await startPublic(...args);
  const sessions: ClientHttp2Session[] = [];
  return {
    ...world,
    async session(more: ConnectionOptions = {}): Promise<ClientHttp2Session> {
      const socket = await world.secure('a.test', { ALPNProtocols: ['h2'], ...more });
      const session = connect('https://a.test', { createConnection: () => socket });
      sessions.push(session.on('error', () => {}));
      return session;
    },
    async frames(): Promise<FrameClient> {
      return new FrameClient(await world.secure('a.test', { ALPNProtocols: ['h2'] }));
    },
    async [Symbol.asyncDispose]() {
      for (const session of sessions) session.destroy();
      await world[Symbol.asyncDispose]();
    },
  };
}

export async function ask(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body?: string,
): Promise<Reply> {
  const stream = session.request(headers, { endStream: body === undefined });
  if (body !== undefined) stream.end(body);
  let received = '';
  let reply: Reply['headers'] = {};
  stream
    .on('response', (given) => (reply = given))
    .on('data', (chunk: Buffer) => (received += chunk.toString()))
    .on('error', () => {});
  await new Promise((resolve) => void stream.on('close', resolve));
  return { headers: reply, body: received, code: stream.rstCode };
}

export const echoRequest: RequestListener = (incoming, response) => {
  let body = '';
  incoming.on('data', (chunk: Buffer) => (body += chunk.toString()));
  incoming.on('end', () => {
    const { method, url, headers } = incoming;
    response.setHeader('Set-Cookie', ['a=1', 'b=2']);
    response.end(JSON.stringify({ method, url, headers, body }));
  });
};
