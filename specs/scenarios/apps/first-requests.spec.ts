/** The requests that wait on an inherited socket while a runtime starts, as they do under systemd. */
import { once } from 'node:events';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { startMesh } from '../../../runtime/mesh/mesh.ts';
import { mesh as command } from '../../support/mesh/command.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { put, scratch } from '../../support/scratch.ts';

const APPS = {
  shop: {
    server: `for (const port of ['PORT_ADMIN', 'PORT'])
      require('http').createServer(({ url }, response) => response.end(port + url)).listen(process.env[port], '127.0.0.1');`,
    manifest: {
      ports: { admin: 'auto' },
      edge: { keepPath: true, bodyBytesMax: 5, sessions: 'cookie' },
    },
    args: ['--host', 'shop.example.com', '--path', '/api'],
  },
  vault: {
    server: `const [cert, key, ca] = ['CERT', 'KEY', 'CA'].map((one) => require('fs').readFileSync(process.env['MESH_' + one + '_FILE']));
      require('https').createServer({ cert, key, ca, requestCert: true }, (_, response) => response.end('vault')).listen(process.env.PORT, '127.0.0.1');`,
    manifest: { identity: 'required', serve: { tls: 'mesh' } },
    args: [],
  },
};

it("handles the first requests as each app's manifest specifies", async () => {
  using folder = scratch();
  const [home, port] = [folder.file('.mesh'), await freePort()];
  const options = { home, port, nodes: 1, builtInCoordinator: true };
  await using first = await startMesh(options);
  const control = await serveControl(first, { home });
  for (const [app, { server, manifest, args }] of Object.entries(APPS)) {
    const json = JSON.stringify({ ...manifest, health: { stableMs: 0 } });
    put(folder.file(app), { 'server.js': server, 'mesh.json': json });
    const { exitCode, stderr } = await command(['run', app, app, ...args], { cwd: folder.path });
    expect(exitCode, stderr).toBe(0);
  }
  await control.close();
  const edge = await first.handOver();
  const sockets = await edge.keepSockets();
  await edge.close(0);

  async function ask(host, path, body) {
    const sent = request({
      host: '127.0.0.1',
      port,
      path,
      method: body ? 'POST' : 'GET',
      headers: { host },
      agent: false,
    });
    const [response] = await once(sent.end(body), 'response');
    const hasCookie = 'set-cookie' in response.headers;
    return { status: response.statusCode, hasCookie, body: await text(response) };
  }
  const answers = Promise.all([
    ask('shop.example.com', '/api/users'),
    ask('shop.example.com', '/api/users', 'too large'),
    ask('shop-admin.localhost', '/'),
    ask('vault.localhost', '/'),
    ask('mesh.localhost', '/'),
  ]);
  await using _second = await startMesh({
    ...options,
    edge: { sockets, pageHost: 'mesh.localhost' },
  });
  expect(await answers).toMatchObject([
    { status: 200, body: 'PORT/api/users', hasCookie: true },
    { status: 413 },
    { status: 200, body: 'PORT_ADMIN/' },
    { status: 200, body: 'vault' },
    { status: 200, body: expect.stringContaining('<html') },
  ]);
});
