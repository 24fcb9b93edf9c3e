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
import type { WebSocket } from 'ws';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { createApp } from './app.ts';
import { type Door } from './door.ts';
import { Elsewhere } from './elsewhere.ts';
import type { Head, Question, ServerOptions, ToMain, ToServer } from './link.types.ts';
import { Questions } from './answers.ts';
import { Recordings, ReplayViewer } from './recordings.ts';
import { Rows } from './rows.ts';
import { Viewers } from './viewers.ts';
import { WebSocketRouter, write, type WebSocketRoute } from './websocket-router.ts';
import { OneTimeToken } from './sessions.ts';

export interface InspectorServerOptions extends ServerOptions {
  readonly door: Door;
  readonly listen: ListenOptions;
  /** Called with each new one-time token from the main thread. */
  readonly onInvite?: (token: string | undefined, tree: string | undefined) => void;
  readonly onHead?: (head: Head) => void;
}

const notify = (message: ToMain): void => parentPort?.postMessage(message, []);

/** Runs the server in this thread, and tells the main thread whether it started listening. */
export async function serveInspector(options: InspectorServerOptions): Promise<void> {
  const { door, listen, onInvite } = options;
  const rows = new Rows();
  const questions = new Questions((id, question) => notify({ type: 'question', id, question }));
  const viewers = new Viewers({ ...options, rows, notify });
  const recordings = new Recordings();
  const stately = new StatelyRoute();
  const ask = (question: Question) => questions.ask(question);
  const elsewhere = new Elsewhere(ask);
  const app = createApp({ ...options, rows, recordings, elsewhere, ask });
  const router = new WebSocketRouter({
    door,
    routes: {
      '/stately': stately,
      '/live': {
        find: ({ searchParams }, visitor) => {
          if (visitor === undefined) return undefined;
          const machine = searchParams.get('machine');
          if (machine !== null)
            return visitor.seesAll ? (socket) => elsewhere.join(machine, socket) : undefined;
          const id = searchParams.get('recording');
          const replay = visitor.seesAll ? recordings.get(id) : undefined;
          if (replay) return (socket) => void new ReplayViewer(replay, socket);
          return id === null ? (socket) => viewers.join(socket, visitor) : undefined;
        },
      },
    },
  });
  const onMessage = (message: ToServer): void => {
    switch (message.type) {
      case 'all':
      case 'delta':
        rows.apply(message.delta, message.type === 'all');
        viewers.tellRows(message.delta, message.type === 'all');
        return;
      case 'details':
        viewers.tellWatchers(message.path, message.message);
        return;
      case 'sent':
        viewers.tellOne(message.viewer, message.message);
        return;
      case 'answer':
        questions.answer(
          message.id,
          'error' in message
            ? { type: 'error', error: message.error }
            : { type: 'body', body: message.body },
        );
        return;
      case 'view':
        viewers.tellFollowers(message.message);
        return;
      case 'stately':
        stately.say(message.receiver, message.frames);
        return;
      case 'inviteStately':
        stately.invite(message.token);
        return;
      case 'head':
        options.onHead?.(message.head);
        viewers.tellHead(message.head);
        return;
      case 'invite':
        onInvite?.(message.token, message.tree);
    }
  };
  parentPort?.on('message', onMessage);
  try {
    if (options.recording !== undefined) await recordings.stand(options.recording);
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

  say(receiver: number, frames: readonly string[]): void {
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
