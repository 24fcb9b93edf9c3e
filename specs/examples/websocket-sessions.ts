import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { startTree } from 'mycelium-actors';
import { assign, setup } from 'xstate';
import { WebSocket, WebSocketServer } from 'ws';

/** The state of one connected user. */
const sessionMachine = setup({
  types: {} as {
    input: { socket: WebSocket };
    context: { socket: WebSocket; count: number };
    events: { type: 'message'; text: string };
  },
}).createMachine({
  id: 'session',
  context: ({ input }) => ({ ...input, count: 0 }),
  on: {
    message: {
      actions: [
        assign({ count: ({ context }) => context.count + 1 }),
        ({ context, event }) => context.socket.send(`${context.count}: ${event.text}`),
      ],
    },
  },
});

const tree = await startTree({
  id: 'sessions',
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  maxChildren: 1_000,
  children: [{ id: 'session', logic: sessionMachine, restart: 'temporary' }],
});

const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
server.on('connection', (socket, { url = '' }) => {
  const id = url.slice(1);
  // Pause the socket until the actor has started, so that no message is lost.
  socket.pause();
  void tree.startChild('sessions', { id, input: { socket } }).then((started) => {
    socket.resume();
    if (!started.ok) return socket.close(1013, started.reason);
    tree.monitor(`sessions/${id}`, () => socket.close());
    socket.on('close', () => void tree.terminateChild('sessions', id));
    socket.on('message', (data: Buffer) =>
      tree.send(`sessions/${id}`, { type: 'message', text: data.toString() }),
    );
  });
});
await once(server, 'listening');

const ann = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}/ann`);
await once(ann, 'open');
ann.send('hello');
console.log(String((await once(ann, 'message'))[0]));
ann.close();
server.close();
await tree.stop();
