/** Each server refuses input that it cannot parse. An uncaught error fails the whole run. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { openRelay } from '../../../runtime/mesh/ingress/edge-relay.ts';
import { foundMesh } from '../../../runtime/mesh/servers/join-mesh.ts';
import { SERVER_PORT } from '../../../runtime/mesh/servers/server-identity.ts';
import { ServerListener } from '../../../runtime/mesh/servers/server-listener.ts';
import { serveAdmin } from '../../../runtime/mesh/telemetry/admin-server.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();

async function statusFrom(socket) {
  socket.write('GET // HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n');
  return Number((await text(socket)).split(' ')[1]);
}

describe('a request target that is not a URL', () => {
  it('is refused by the admin port', async () => {
    const admin = await serveAdmin({}, 0);
    const socket = connect(Number(new URL(admin.url).port), '127.0.0.1');
    expect(await statusFrom(socket).finally(() => admin.close())).toBe(400);
  });

  it('is refused by the control socket', async () => {
    const server = await serveControl({}, { home: folder.path });
    const socket = connect(folder.file('mesh.sock'));
    expect(await statusFrom(socket).finally(() => server.close())).toBe(404);
  });

  it('is refused by the port for other servers', async () => {
    // The port is fixed, so each run has its own loopback address.
    const host = `127.${180 + (process.pid >> 16)}.${(process.pid >> 8) & 255}.${process.pid & 255}`;
    const secrets = folder.file('secrets');
    const identity = { home: folder.path, name: 'alpha', secrets, agentsOf: (name) => [name] };
    const server = new ServerListener({
      identity: await foundMesh(identity, host),
      routes: {},
      open: [],
    });
    await server.listen();
    const socket = connectTls({ host, port: SERVER_PORT, rejectUnauthorized: false });
    expect(await statusFrom(socket).finally(() => server.close())).toBe(400);
  });
});

describe("the edge's relay", () => {
  it.each(['hello', 'null', '{"token":1}'])(
    'closes a connection that begins with %s',
    async (line) => {
      const { port } = await openRelay({}, () => expect.unreachable());
      const socket = connect(port, '127.0.0.1').resume();
      socket.write(`${line}\n`);
      await once(socket, 'close');
      expect(socket.bytesRead).toBe(0);
    },
  );
});
