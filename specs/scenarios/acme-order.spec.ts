/** The way of the README to HTTPS, with a real ACME server, and a runtime that is killed on that way. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { createServer, type Socket } from 'node:net';
import { describe, expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { startPebble } from '../runtime/edge/pebble.ts';
import { end, meshUp } from '../support/mesh/command.ts';
import { SERVICE, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';

const HOST = 'shop.test';

/** What a browser gets that trusts the authority. */
const get = (port: number, ca: string): Promise<number> =>
  new Promise((resolve, reject) => {
    const address = { host: '127.0.0.1', port, servername: HOST, path: '/version' };
    // The common agent trusts the authority of the ACME server's own API in place of `ca`.
    request({ ...address, ca, agent: false, headers: { host: HOST } }, (response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    })
      .on('error', reject)
      .end();
  });

describe('mesh up --listen --email', needs('pebble', 'openssl'), () => {
  it('serves an app over HTTPS, even after kill -9 during a certificate order', async () => {
    await using world = await meshWorld();
    using folder = scratch();
    const port = await freePort();
    // Asks for the answer to a challenge come here at first, and get none.
    const held = createServer().listen(port, '127.0.0.5');
    await once(held, 'listening');
    await using pebble = await startPebble(folder, port);
    await pebble.lead(HOST, '127.0.0.5');
    const args = ['--port', '0', '--nodes', '1', '--home', world.home];
    const https = ['--listen', `127.0.0.1:${port}`, '--email', 'me@example.com'];
    const at = { cwd: folder.path, env: { NODE_EXTRA_CA_CERTS: pebble.apiRoot } };
    const start = (...app) =>
      meshUp(at, ...args, ...https, '--acme-directory', pebble.directoryUrl, ...app);
    const asked = once(held, 'connection') as Promise<[Socket]>;
    const first = await start('hello', SERVICE, '--host', HOST);
    const control = connectControl(world.home);
    const [socket] = await asked;
    await end(first.child, 'SIGKILL');
    held.close();
    socket.destroy();
    const account = readFileSync(`${world.home}/acme/account.key`);

    await pebble.lead(HOST, '127.0.0.1');
    const second = await start();
    const root = await pebble.root();
    await eventually(async () => expect(await get(port, root)).toBe(200));
    expect(readFileSync(`${world.home}/acme/account.key`)).toEqual(account);
    await until(async () => (await control.status('hello')).state === 'running', 'it runs');
    await end(second.child, 'SIGTERM');
  });
});
