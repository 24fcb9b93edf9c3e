/** A small tree with its inspector, and what a page or a stranger would do at its port. */
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { request as httpRequest } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createMachine } from 'xstate';
import { WebSocket } from 'ws';
import { startInspector } from '../../../runtime/library/inspector/inspector.ts';
import type { InspectorOptions } from '../../../runtime/library/inspector/inspector.types.ts';
import { recordTree } from '../../../runtime/library/inspector/recording/record-tree.ts';
import type { InspectorSources } from '../../../runtime/library/inspector/session.ts';
import type { ServerMessage } from '../../../runtime/library/inspector/ui/wire.types.ts';
import { protocolsOf } from '../../../runtime/library/inspector/ui/session-protocols.ts';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { bearer, sessionOf } from './session.ts';
import { until } from '../until.ts';
import { settle } from '../virtual-clock.ts';

export const doorMachine = createMachine({
  id: 'door',
  initial: 'closed',
  states: { closed: { on: { open: 'open' } }, open: { on: { close: 'closed' } } },
});

/** A page that is there at once; the real one is looked at in a browser. */
export async function plainPage(): Promise<AsyncDisposable & { readonly folder: string }> {
  const folder = await mkdtemp(join(tmpdir(), 'page-'));
  await writeFile(join(folder, 'index.html'), '<!doctype html><div id="page"></div>');
  return { folder, [Symbol.asyncDispose]: () => rm(folder, { recursive: true }) };
}

/** `house/door` and whoever looks at it. */
export async function inspectorWorld(
  options: InspectorOptions = {},
  sources: InspectorSources = {},
) {
  const page = await plainPage();
  const tree = await startTree({
    id: 'house',
    type: 'supervisor',
    children: [{ id: 'door', logic: doorMachine }],
  });
  const inspector = await startInspector(tree, { pageDir: page.folder, ...options }, sources);
  const base = `http://127.0.0.1:${inspector.port}`;
  return {
    tree,
    inspector,
    base,
    pageDir: page.folder,
    join: () => sessionOf(inspector.invite()),
    get: async (path: string, session: string) =>
      fetch(`${base}${path}`, { headers: bearer(session) }),
    post: async (path: string, session: string, body: unknown, headers = {}) =>
      fetch(`${base}${path}`, {
        method: 'POST',
        headers: { ...bearer(session), ...headers },
        body: typeof body === 'string' ? body : JSON.stringify(body),
      }),
    [Symbol.asyncDispose]: async () => {
      await inspector.close();
      await tree.stop();
      await page[Symbol.asyncDispose]();
    },
  };
}

/** The status that an upgrade is answered with; 101 when it is let in. */
export function upgrade(
  port: number,
  headers: Record<string, string>,
  path = '/live',
): Promise<number> {
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  const request = httpRequest({
    port,
    host: '127.0.0.1',
    path,
    headers: {
      Connection: 'Upgrade',
      Upgrade: 'websocket',
      'Sec-WebSocket-Version': '13',
      'Sec-WebSocket-Key': Buffer.alloc(16, 1).toString('base64'),
      ...headers,
    },
  });
  request.once('error', reject);
  request.once('response', (response) => {
    response.resume();
    resolve(response.statusCode ?? 0);
  });
  request.once('upgrade', (_, socket) => {
    socket.destroy();
    resolve(101);
  });
  request.end();
  return promise;
}

/** A page's end of the stream. */
export async function viewer(port: number, session: string, path = '/live') {
  const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`, protocolsOf(session));
  const seen: ServerMessage[] = [];
  socket.on('message', (data) => seen.push(JSON.parse(data)));
  await once(socket, 'open');
  return {
    seen,
    send: (message: unknown) => socket.send(JSON.stringify(message)),
    raw: (text: string) => socket.send(text),
    closed: new Promise<number>((resolve) => void socket.once('close', resolve)),
    first: async (test) => {
      await until(() => seen.some(test));
      return seen.find(test);
    },
    [Symbol.dispose]: () => socket.terminate(),
  };
}

/** Of that type, and passing the test. */
export const is = (type, test) => (message) => message.type === type && (!test || test(message));

/** The recording of a tree while `house/door` gets these events. */
export async function recordingOf(tree, types = ['open'], options = {}) {
  const stop = new AbortController();
  let text = '';
  for await (const line of recordTree(tree, { signal: stop.signal, ...options })) {
    text += `${line}\n`;
    // The rows of the start are there before anything happens.
    if (!line.includes('"rows"') || stop.signal.aborted) continue;
    for (const type of types) tree.send('house/door', { type });
    await settle(10);
    stop.abort();
  }
  return text;
}
