/**
 * The socket to which apps report. It has its own port, so that the page's server can refuse every
 * other origin, and it returns no state, so that apps need no token.
 */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { WebSocketServer, type WebSocket } from 'ws';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { isShallow } from '../../../../machines/kernel/json.ts';
import { isAllowedHost } from '../../../system/allowed-hosts.ts';
import { inspectError } from '../errors.ts';
import type { InspectorOptions } from '../inspector.types.ts';
import { write } from '../server/websocket-router.ts';
import { AppSource } from './app-source.ts';
import { framesSchema } from './frames.schema.ts';
import { ACTORS_MAX, APPS_PORT, LOOPBACK, type AppFrame, type Omission } from './frames.types.ts';

const APPS_MAX = 64;
const MESSAGE_BYTES_MAX = 4 * 1024 * 1024;
/** An app retries every two seconds, so each problem is reported once. */
const PROBLEMS_MAX = 100;

const OMISSIONS: Readonly<Record<Omission, string>> = {
  limit: `it runs more than ${ACTORS_MAX}, or they are nested too deeply`,
  xstate6: 'XState 6 is not supported yet',
};

export type ListenOptions = Exclude<InspectorOptions['listen'], boolean | undefined>;

/** The page that shows the apps. */
interface Session {
  /** Returns the app's name on the page. */
  addApp(source: AppSource, allowSend: boolean): string;
  removeApp(name: string): void;
  audit(path: string, text: string): void;
}

type Notify = (text: string) => void;

/** Adds the apps that connect to the session. Resolves to a function that stops listening. */
export async function listenForApps(
  session: Session,
  { port = APPS_PORT, origins = [] }: ListenOptions,
  onProblem?: Notify,
): Promise<{ readonly url: string; close(): void }> {
  const allowed = [origins].flat().map((origin) => URL.parse(origin)?.origin ?? origin);
  const reported = new Set<string>();
  const notify: Notify = (text) => {
    if (reported.has(text) || reported.size >= PROBLEMS_MAX) return;
    reported.add(text);
    session.audit('', text);
    onProblem?.(text);
  };

  const server = createServer((_, response) =>
    response.writeHead(426).end('Apps connect to this port. The inspector prints its own link.\n'),
  );
  const sockets: WebSocketServer = new WebSocketServer({
    noServer: true,
    maxPayload: MESSAGE_BYTES_MAX,
    verifyClient: ({ req }, done) => {
      const isFull = sockets.clients.size >= APPS_MAX;
      const refusal = isFull
        ? `Refused an app, because ${APPS_MAX} are connected.`
        : refusalOf(req.headers, allowed);
      if (refusal) notify(refusal);
      done(!refusal, isFull ? 503 : 403);
    },
  });
  server.on('connection', (socket) => socket.unref());
  server.on('upgrade', (request, socket, head) =>
    sockets.handleUpgrade(request, socket, head, (app) => serveApp(app, session, notify)),
  );

  try {
    await once(server.listen(port, '127.0.0.1').unref(), 'listening');
  } catch (cause) {
    throw inspectError('MESH_ERR_INSPECT_PORT', `Cannot listen for apps on port ${port}.`, {
      cause,
      hint: 'Stop the other inspector, or choose another port and pass it in the `url` of connectInspector.',
    });
  }
  return {
    url: `ws://127.0.0.1:${(server.address() as { port: number }).port}`,
    close: () => {
      for (const socket of sockets.clients) socket.terminate();
      server.close().closeAllConnections();
    },
  };
}

/** A program sends no origin, and React Native sends that of the socket itself. */
function refusalOf(
  { host, origin }: IncomingHttpHeaders,
  allowed: readonly string[],
): string | undefined {
  if (!isAllowedHost(host, []))
    return `Refused a connection to the host ${JSON.stringify(host?.slice(0, 100))}. Use an IP address or localhost in the url of connectInspector.`;
  if (origin === undefined || allowed.includes(origin)) return undefined;
  const page = URL.parse(origin);
  if (page && (page.host === host || LOOPBACK.test(page.hostname))) return undefined;
  return `Refused a page at ${JSON.stringify(origin.slice(0, 100))}. To allow it, pass it to --origin, or add it to \`listen.origins\`.`;
}

function serveApp(socket: WebSocket, session: Session, notify: Notify): void {
  let app: { readonly source: AppSource; readonly allowSend: boolean } | undefined;
  /** An app appears with its first actor, because a server-side render connects and starts none. */
  let name: string | undefined;

  const take = (frame: AppFrame): void => {
    if (frame.type === 'hello') {
      const source = new AppSource(frame.name, (own) => write(socket, JSON.stringify(own)));
      app ??= { source, allowSend: frame.allowSend };
    } else if (app === undefined) throw new Error('It did not say its name.');
    else if (frame.type === 'omitted')
      notify(`Some actors of ${app.source.path} are not shown: ${OMISSIONS[frame.why]}.`);
    else {
      name ??= session.addApp(app.source, app.allowSend);
      app.source.take(frame);
    }
  };
  const fail = (error: unknown): void => {
    const why = errorMessage(error).replace(/\s+/g, ' ').slice(0, 200);
    notify(
      `Disconnected ${name ?? 'an app'}, which may use another release of mycelium-actors: ${why}`,
    );
    socket.removeAllListeners('message').terminate();
  };

  socket.on('error', fail);
  socket.on('close', () => name !== undefined && session.removeApp(name));
  socket.on('message', (data: Buffer) => {
    try {
      const frames: unknown = JSON.parse(data.toString());
      if (!isShallow(frames)) throw new Error('Its message is nested too deeply.');
      for (const frame of framesSchema.parse(frames)) take(frame);
    } catch (error) {
      fail(error);
    }
  });
}
