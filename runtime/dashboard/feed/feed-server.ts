/**
 * Serves a peer's message feed as a web page on loopback. It uses the inspector's sessions
 * (`runtime/library/inspector/server/sessions.ts`).
 *
 *     GET  /api/peer                   FeedPeer
 *     GET  /api/messages?after=ROW     MessageView[], oldest first; the newest ones without `after`.
 *                                      `search`, `from` and `kind` filter as in `mesh msg ls`
 *     POST /api/messages               {"text"}, optionally "replyTo", "to" or "group" → 201 {"id"}
 *     POST /api/read                   {"row"}: marks everything up to that row as read
 *     POST /api/rule                   {"who", "rule"}: `muted`, `blocked`, or null to clear
 *     /live?after=ROW                  {"type": "NewMessage", "seq": ROW, "message": MessageView} each
 *
 * `seq` is the message's row number, which only increases. A client that reconnects passes its last
 * row, so nothing is missed or duplicated. A message is sent again, verified, if its author's key
 * arrives later.
 */
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { serve } from '@hono/node-server';
import { Hono, type Context } from 'hono';
import { z } from 'zod';
import type { WebSocket } from 'ws';
import { messageIdSchema } from '../../../machines/gossip/envelope.ts';
import { BODY_BYTES_MAX } from '../../../machines/gossip/limits.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';
import type { FeedSource } from '../../gossip/peer/peer-control.ts';
import { closeServer } from '../../system/close-server.ts';
import { relayInUse } from '../../gossip/message-view.ts';
import { inspectError } from '../../library/inspector/errors.ts';
import { feedPageDir } from '../page-dir.ts';
import { sessionAuth, type Authenticator } from '../../library/inspector/server/authenticator.ts';
import { newToken, Sessions } from '../../library/inspector/server/sessions.ts';
import { WebSocketRouter } from '../../library/inspector/server/websocket-router.ts';
import { refuse, type Env } from '../../library/inspector/server/replies.ts';
import { protect, withUi } from '../../library/inspector/server/app.ts';
import type { FeedPeer, FeedEvent } from '../ui/feed/wire.types.ts';

export interface FeedOptions {
  /** The port on 127.0.0.1. Default 0, which picks a free port. */
  readonly port?: number;
  /**
   * The hostnames to accept besides `localhost` and IP addresses, as for the inspector. Default
   * none.
   */
  readonly allowedHosts?: readonly string[];
  /** The session store. Pass your own to keep sessions across restarts. */
  readonly sessions?: Sessions;
  /** The directory of the built UI. Defaults to the one in the package. */
  readonly pageDir?: string;
}

export interface FeedServer {
  readonly port: number;
  /** Returns a one-time URL. */
  invite(): string;
  /** Closes every connection. Idempotent. */
  close(): Promise<void>;
}

/** Serves the feed. Rejects with MESH_ERR_INSPECT_PORT or MESH_ERR_INSPECT_PAGE. */
export async function serveFeed(
  source: FeedSource,
  options: FeedOptions = {},
): Promise<FeedServer> {
  const { sessions = new Sessions(), allowedHosts = [] } = options;
  const authenticator = sessionAuth({ sessions, allowedHosts });
  const pageDir = options.pageDir ?? (await feedPageDir());
  const app = createFeedApp(authenticator, source, pageDir);
  const ended = new AbortController();
  const router = new WebSocketRouter({
    authenticator,
    routes: {
      '/live': {
        find: ({ searchParams }) => {
          const after = Number(searchParams.get('after') ?? 0);
          if (!Number.isSafeInteger(after) || after < 0) return undefined;
          return (socket) => void sendMessages(socket, source, after, ended.signal);
        },
      },
    },
  });
  const wanted = options.port ?? 0;
  const server = serve({ fetch: app.fetch, hostname: '127.0.0.1', port: wanted }) as Server;
  await once(server, 'listening').catch((cause: unknown) => {
    const message = `Listening on port ${wanted} failed: ${String(cause)}.`;
    throw inspectError('MESH_ERR_INSPECT_PORT', message, { cause });
  });
  const { port } = server.address() as AddressInfo;
  server.on('upgrade', (request, socket, head) => router.upgrade(request, socket, head));
  return {
    port,
    invite: () => {
      const token = newToken();
      sessions.invite(token);
      return `http://127.0.0.1:${String(port)}/?token=${token}`;
    },
    close: () => {
      ended.abort();
      return closeServer(server);
    },
  };
}

/** The most messages per response. */
const PAGE = 200;
/** Allows for a 64 KiB text with every character escaped, plus the other fields. */
const REQUEST_BYTES_MAX = 6 * BODY_BYTES_MAX + 1_024;

const text = z.string().min(1).max(BODY_BYTES_MAX);
const name = z.string().min(1).max(128);
const postBody = z.union([
  z.strictObject({ text, replyTo: messageIdSchema.exactOptional() }),
  z.strictObject({ text, to: name }),
  z.strictObject({ text, group: name }),
]);
const filterQuery = z.object({
  search: z.string().max(1_000).exactOptional(),
  from: name.exactOptional(),
  kind: z.enum(['public', 'direct', 'group']).exactOptional(),
});
const readBody = z.strictObject({ row: z.int().min(0) });
const ruleBody = z.strictObject({ who: name, rule: z.enum(['muted', 'blocked']).nullable() });

function createFeedApp(
  authenticator: Authenticator,
  source: FeedSource,
  pageDir: string,
): Hono<Env> {
  const app = new Hono<Env>();
  protect(app, authenticator);

  app.get('/api/peer', async (context) => {
    const { peerId, publicKey, meshId, relays, groups: allGroups } = await source.info();
    const peers = (await source.peers()).map((peer) => ({
      peerId: peer.peerId,
      name: peer.name,
      rule: peer.rule,
    }));
    const groups = allGroups.filter(({ error }) => error === null).map((group) => group.name);
    const relay = relayInUse(relays) ?? null;
    const self = { peerId, publicKey, meshId, relay, peers, groups };
    return context.json(self satisfies FeedPeer);
  });

  app.get('/api/messages', async (context) => {
    const after = Number(context.req.query('after') ?? Number.NaN);
    const query = Number.isSafeInteger(after) && after >= 0 ? { after } : {};
    const filter = filterQuery.safeParse(context.req.query());
    if (!filter.success)
      return refuse(
        context,
        'MESH_ERR_INSPECT_REQUEST',
        'The search, from or kind parameter is invalid.',
      );
    return context.json(await source.messages({ ...query, ...filter.data, limit: PAGE }));
  });

  app.post('/api/messages', async (context) => {
    const body = postBody.safeParse(jsonIn(await bodyText(context)));
    if (!body.success)
      return refuse(
        context,
        'MESH_ERR_INSPECT_REQUEST',
        'The body must be JSON with "text" and at most peer of "replyTo", "to" and "group".',
      );
    return context.json(await sendMessage(source, body.data), 201);
  });

  app.post('/api/read', async (context) => {
    const body = readBody.safeParse(jsonIn(await bodyText(context)));
    if (!body.success)
      return refuse(
        context,
        'MESH_ERR_INSPECT_REQUEST',
        'The body must be JSON with a "row" number.',
      );
    return context.json(await source.markRead(body.data.row));
  });

  app.post('/api/rule', async (context) => {
    const body = ruleBody.safeParse(jsonIn(await bodyText(context)));
    if (!body.success)
      return refuse(
        context,
        'MESH_ERR_INSPECT_REQUEST',
        'The body must be JSON with "who" and "rule" ("muted", "blocked" or null).',
      );
    return context.json(await source.setRule(body.data));
  });

  return withUi(app, pageDir);
}

function sendMessage(
  source: FeedSource,
  input: z.output<typeof postBody>,
): Promise<{ readonly id: string }> {
  if ('to' in input || 'group' in input) return source.send(input);
  const { text: replyText, replyTo } = input;
  return replyTo === undefined
    ? source.post(input)
    : source.reply({ id: replyTo, text: replyText });
}

/** Returns an empty string if the body is too long or its type is not JSON. */
async function bodyText(context: Context<Env>): Promise<string> {
  const length = Number(context.req.header('content-length') ?? Number.NaN);
  const isJson = context.req.header('content-type')?.split(';')[0] === 'application/json';
  return length <= REQUEST_BYTES_MAX && isJson ? context.req.text() : '';
}

/** Sending pauses while more than this is buffered for a client. */
const BUFFERED_BYTES_MAX = 1024 * 1024;
/** A client that reads nothing for this long is disconnected. It resumes from its last row. */
const STALLED_MS = 15_000;
const POLL_MS = 20;
/** RFC 6455 §7.4.1: going away. */
const GOING_AWAY = 1001;

/** Streams every message after a row to one client, with backpressure, until it disconnects. */
async function sendMessages(
  socket: WebSocket,
  source: FeedSource,
  after: number,
  ended: AbortSignal,
): Promise<void> {
  const left = new AbortController();
  socket.on('close', () => left.abort());
  // The close event that follows does the cleanup.
  socket.on('error', () => socket.terminate());
  const signal = AbortSignal.any([left.signal, ended]);
  try {
    for await (const message of source.tail({ after, isContact: false }, signal)) {
      const event: FeedEvent = { type: 'NewMessage', seq: message.row, message };
      socket.send(JSON.stringify(event));
      if (!(await isRead(socket))) break;
    }
    socket.close(GOING_AWAY);
  } catch {
    // The store is closing or has failed. The client reconnects and gets the error over REST.
    socket.terminate();
  }
}

async function isRead(socket: WebSocket): Promise<boolean> {
  const untilMs = performance.now() + STALLED_MS;
  while (socket.bufferedAmount > BUFFERED_BYTES_MAX) {
    if (performance.now() > untilMs) return false;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  return true;
}
