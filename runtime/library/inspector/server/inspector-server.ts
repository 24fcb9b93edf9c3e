/**
 * The inspector's web server. It keeps a copy of the rows, so the inspector works even while the
 * runtime is busy. Requests that need an actor go to the main thread. Recordings are served
 * entirely from this thread.
 */
import { chmodSync } from 'node:fs';
import type { Server } from 'node:http';
import type { ListenOptions } from 'node:net';
import { parentPort } from 'node:worker_threads';
import { createAdaptorServer } from '@hono/node-server';
import type { Hono } from 'hono';
import type { WebSocket } from 'ws';
import { CodedError } from '../../../../machines/kernel/coded-error.ts';
import type { Authenticator } from './authenticator.ts';
import type { Head, InspectorRequest, ServerOptions, ToMain, ToServer } from './link.types.ts';
import { PendingRequests, type Env } from './replies.ts';
import { Recordings, ReplayViewer } from './recordings.ts';
import { Rows } from './rows.ts';
import type { Viewers, ViewersOptions } from './viewers.ts';
import { WebSocketRouter, write, type WebSocketRoute } from './websocket-router.ts';
import { OneTimeToken } from './sessions.ts';
import type { AppOptions } from './app.ts';

export interface InspectorServerOptions extends ServerOptions {
  readonly authenticator: Authenticator;
  readonly listen: ListenOptions;
  /** Called with each new one-time token from the main thread. */
  readonly onInvite?: (token: string | undefined, tree: string | undefined) => void;
  readonly onHead?: (head: Head) => void;
}

interface ServerParts {
  readonly app: Hono<Env>;
  readonly viewers: Viewers;
  /** Takes over a WebSocket that asks for another server with `?machine=NAME`. */
  readonly joinRemote?: (server: string, socket: WebSocket) => void;
}

/** Creates the routes and views to serve. `Extra` is the type of their own requests to the main thread. */
export type CreateServerParts<Extra> = (options: AppOptions<Extra> & ViewersOptions) => ServerParts;

const notify = (message: ToMain): void => parentPort?.postMessage(message, []);

/** Runs the server in this thread, and tells the main thread whether it started listening. */
export async function serveInspector<Extra>(
  options: InspectorServerOptions,
  createParts: CreateServerParts<Extra>,
): Promise<void> {
  const { authenticator, listen, onInvite } = options;
  const rows = new Rows();
  const pending = new PendingRequests((id, request) =>
    notify({ type: 'question', id, question: request }),
  );
  // The main thread passes the requests that it does not know to its extension.
  const ask = (request: InspectorRequest | Extra) => pending.ask(request as InspectorRequest);

  const recordings = new Recordings();
  const parts = createParts({ ...options, rows, recordings, ask, notify });
  const { app, viewers } = parts;
  const stately = new StatelyRoute();
  const router = new WebSocketRouter({
    authenticator,
    routes: { '/stately': stately, '/live': liveRoute(parts, recordings) },
  });

  const onMessage = (message: ToServer): void => {
    switch (message.type) {
      case 'all':
      case 'delta':
        rows.apply(message.delta, message.type === 'all');
        viewers.sendRows(message.delta, message.type === 'all');
        return;
      case 'details':
        viewers.sendToWatchers(message.path, message.message);
        return;
      case 'sent':
        viewers.sendToViewer(message.viewer, message.message);
        return;
      case 'answer':
        pending.settle(
          message.id,
          'error' in message
            ? { type: 'error', error: message.error }
            : { type: 'body', body: message.body },
        );
        return;
      case 'view':
        viewers.sendToFollowers(message.message);
        return;
      case 'stately':
        stately.send(message.receiver, message.frames);
        return;
      case 'inviteStately':
        stately.invite(message.token);
        return;
      case 'head':
        options.onHead?.(message.head);
        viewers.sendHead(message.head);
        return;
      case 'invite':
        onInvite?.(message.token, message.tree);
    }
  };
  parentPort?.on('message', onMessage);

  try {
    if (options.recording !== undefined) await recordings.loadDefault(options.recording);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    notify({ type: 'failed', message: error.message, error: error.toJSON() });
    return;
  }

  const server = createAdaptorServer({ fetch: app.fetch }) as Server;
  server.on('error', (error) => notify({ type: 'failed', message: error.message }));
  server.on('upgrade', (request, socket, head) => router.upgrade(request, socket, head));
  server.listen(listen, () => {
    if (listen.path !== undefined) chmodSync(listen.path, 0o600);
    const address = server.address();
    notify({ type: 'listening', port: typeof address === 'object' ? (address?.port ?? 0) : 0 });
  });
}

/** The WebSocket route for browsers, which selects another server, a recording or the live trees. */
const liveRoute = (
  { viewers, joinRemote }: ServerParts,
  recordings: Recordings,
): WebSocketRoute => ({
  find: ({ searchParams }, user) => {
    if (user === undefined) return undefined;

    const server = searchParams.get('machine');
    if (server !== null)
      return user.seesAll && joinRemote ? (socket) => joinRemote(server, socket) : undefined;

    const id = searchParams.get('recording');
    const replay = user.seesAll ? recordings.get(id) : undefined;
    if (replay) return (socket) => void new ReplayViewer(replay, socket, viewers.parse);

    return id === null ? (socket) => viewers.join(socket, user) : undefined;
  },
});

/**
 * The WebSocket route for `@statelyai/inspect` receivers, which have no session and send nothing.
 */
class StatelyRoute implements WebSocketRoute {
  readonly #receivers = new Map<number, WebSocket>();
  #invitation: OneTimeToken | undefined;
  #next = 1;

  /** Enables the route for the first client that presents this token. */
  invite(token: string): void {
    this.#invitation ??= new OneTimeToken();
    this.#invitation.issue(token);
  }

  readonly allows = ({ searchParams }: URL): boolean =>
    this.#invitation?.use(searchParams.get('token') ?? '') === true;

  readonly find = (): ((socket: WebSocket) => void) | undefined =>
    this.#invitation === undefined ? undefined : (socket) => this.#join(socket);

  send(receiver: number, frames: readonly string[]): void {
    const socket = this.#receivers.get(receiver);
    if (socket) for (const frame of frames) write(socket, frame);
  }

  #join(socket: WebSocket): void {
    const id = this.#next++;
    this.#receivers.set(id, socket);
    // The close event that follows does the cleanup.
    socket.on('error', () => socket.terminate());
    socket.on('close', () => {
      this.#receivers.delete(id);
      notify({ type: 'receiving', receiver: id, isOn: false });
    });
    notify({ type: 'receiving', receiver: id, isOn: true });
  }
}
