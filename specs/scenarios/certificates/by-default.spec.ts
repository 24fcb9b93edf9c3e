/** A fresh `mesh up`, and no command for certificates. The programs are those of the manual. */
import { X509Certificate } from 'node:crypto';
import { connect } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { SERVES_TLS, shownAt, shownIn, upWorld } from '../../support/certificates/up-world.ts';
import { needs } from '../../support/needs.ts';
import { repetitions } from '../../support/repetitions.ts';
import { until } from '../../support/until.ts';

const HOUR_MS = 3_600_000;
const idOf = (app: string): string => `spiffe://mesh.local/workload/${app}`;

/** Asks `prices` with its own certificate at /tls, and without at /plain. */
const shop = (version: number) => ({
  'server.js': `${shownIn('js').caller}
require('node:http').createServer((request, response) => {
  const failed = (error) => response.end(String(error));
  if (request.url === '/tls') getPrices('/', (answer) => answer.pipe(response)).on('error', failed);
  else if (request.url === '/plain')
    fetch('http://' + process.env.MESH_SERVICE_PRICES).then(async (answer) => response.end(await answer.text()), failed);
  else if (request.url === '/files') response.end(JSON.stringify({
    cert: String(file('MESH_CERT_FILE')), key: String(file('MESH_KEY_FILE')), ca: String(file('MESH_CA_FILE')),
    address: process.env.MESH_SERVICE_PRICES,
  }));
  else response.end('shop ${version}');
}).listen(process.env.PORT, '127.0.0.1');
`,
});

/** Reads its files again at SIGHUP. It asks for no certificate: its clock is not the mesh's. */
const RELOADING = `const { readFileSync } = require('node:fs');
const own = () => ({ cert: readFileSync(process.env.MESH_CERT_FILE), key: readFileSync(process.env.MESH_KEY_FILE) });
const server = require('node:https').createServer(own(), (_, response) => response.end('ok'));
server.listen(process.env.PORT, '127.0.0.1');
process.on('SIGHUP', () => server.setSecureContext(own()));
`;

/** The answer to a GET over TLS with these files, or the code of the failure. */
const askWith = ({ address, ...files }) =>
  new Promise((resolve) => {
    const port = Number(address.split(':')[1]);
    const socket = connect({ host: '127.0.0.1', port, servername: 'prices.localhost', ...files });
    let output = '';
    socket.on('data', (data) => (output += data)).on('close', () => resolve(output));
    socket.on('error', (error) => resolve(error.code)).write('GET / HTTP/1.0\r\n\r\n');
  });

const DAYS = repetitions(5, 31);

describe('certificates by default', () => {
  it(
    'provide mutual TLS between Node and Python, across a new version and kill -9',
    needs('python3'),
    async () => {
      await using world = await upWorld();
      await world.run('prices', { 'main.py': shownIn('python').server }, SERVES_TLS);
      await world.run('shop', shop(1));
      const both = () => Promise.all([world.get('/shop/tls'), world.get('/shop/plain')]);
      expect(await both()).toEqual([idOf('shop'), idOf('shop')]);
      expect(await world.get('/prices/')).toBe('spiffe://mesh.local/edge/edge');

      // Who is no app is given no certificate, and gets in without none.
      const { address, ca } = JSON.parse(await world.get('/shop/files'));
      const stranger = await fetch(`http://${address}`);
      expect(stranger.status).toBe(403);
      expect(await stranger.text()).toContain('MESH_ERR_CERTIFICATE_NO_CALLER');
      expect(await askWith({ address, ca })).not.toContain('200 OK');

      await world.crash();
      await world.run('shop', shop(2));
      expect(await world.get('/shop/')).toBe('shop 2');
      expect(await both()).toEqual([idOf('shop'), idOf('shop')]);
      const listed = JSON.parse(await world.call('cert', 'ls', 'shop', '--json'));
      const files = JSON.parse(await world.get('/shop/files'));
      expect(listed).toContainEqual(
        expect.objectContaining({
          serialNumber: new X509Certificate(files.cert).serialNumber.toLowerCase(),
          instance: (await world.control.status('shop')).endpoints[0]?.instance,
          machine: 'local',
        }),
      );

      // The other way round: Python calls, and the app behind the address speaks no TLS.
      const plain =
        "require('node:http').createServer((_, r) => r.end('plain')).listen(process.env.PORT, '127.0.0.1');";
      await world.call('rm', 'prices');
      await world.run('prices-plain', { 'server.js': plain });
      const caller = shownIn('python')
        .caller.replaceAll('PRICES', 'PRICES_PLAIN')
        .replaceAll('"prices"', '"prices-plain"');
      const till = `${caller}
import wsgiref.simple_server as wsgi
def app(request, start):
    start("200 OK", [])
    return [get_prices("/") if request["PATH_INFO"] == "/tls" else os.environ["MESH_SERVICE_PRICES_PLAIN"].encode()]
wsgi.make_server("127.0.0.1", int(os.environ["PORT"]), app).serve_forever()
`;
      await world.run('till', { 'main.py': till });
      expect(await world.get('/till/tls')).toBe('plain');
      const door = { address: await world.get('/till/'), servername: 'prices-plain', ca };
      expect(await askWith({ ...files, ...door })).toContain('plain');
      expect(await askWith(door)).not.toContain('plain');
    },
  );

  it(`are never served expired during ${DAYS} simulated days`, needs('faketime'), async () => {
    await using world = await upWorld({ hasClock: true });
    const files = { 'server.js': RELOADING };
    await world.run('told', files, { ...SERVES_TLS, onRenewal: { signal: 'SIGHUP' } });
    await world.run('deaf', files, SERVES_TLS);
    const pidOf = async (app) => (await world.control.status(app)).instances[0]?.pid;
    const pid = await pidOf('told');
    let wasReported = false;

    /** Whether the app serves a certificate of today; none that it shows may have expired. */
    const isCurrent = async (app): Promise<boolean> => {
      const { instances, deployments } = await world.control.status(app);
      const shown = await Promise.all(
        instances.flatMap(({ port }) => (port ? [shownAt(port)] : [])),
      );
      for (const one of shown) if (one) expect(one.notAfterMs).toBeGreaterThan(world.now());
      const isOne = instances.length === 1 && shown.length === 1;
      const isSettled = isOne && deployments[0]?.outcome === 'succeeded';
      if (app === 'deaf' && isSettled && instances[0]?.identity?.served && !wasReported) {
        wasReported = true;
        // Instead of waiting for the time that it is given.
        world.advance(60_000);
      }
      return isSettled && shown.every((one) => one && one.notAfterMs > world.now() + 20 * HOUR_MS);
    };
    const isEdgeCurrent = async () => (await world.get('/told/')) === 'ok';

    const endMs = world.now() + DAYS * 24 * HOUR_MS;
    world.advance(23 * HOUR_MS);
    await until(() => isCurrent('deaf'), 'what reads its files once was restarted');
    expect((await world.control.history('deaf'))[0]).toMatchObject({ generation: 2 });
    await world.call('rm', 'deaf');
    while (world.now() < endMs) {
      await until(() => isCurrent('told'), 'the renewed one is served');
      await until(isEdgeCurrent, 'the edge gets through');
      world.advance(23 * HOUR_MS);
    }
    await until(() => isCurrent('told'), 'the last one is served');
    expect(await pidOf('told')).toBe(pid);
  });
});
