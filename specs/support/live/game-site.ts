/** Instances of `game-server.ts` behind a round-robin proxy, over plain HTTP/1.1 and over HTTP/2. */
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { createSecureServer } from 'node:http2';
import { pipeline } from 'node:stream';
import { execa, execaNode } from 'execa';
import { startPostgres } from '../postgres.ts';

const CERTIFICATE =
  'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=game.test -keyout -';
const endToEnd = (headers) =>
  Object.fromEntries(
    Object.entries(headers).filter(([name]) => !/^(:|connection|keep-alive|transfer-)/.test(name)),
  );

export async function startGameSite() {
  const database = await startPostgres();
  const instances = [];
  /** The open streams. `silence` keeps one open, but lets nothing through. */
  const streams = new Set();
  let turn = 0;

  function forward(incoming, outgoing) {
    const running = instances.filter(({ isRunning }) => isRunning);
    const instance = running[turn++ % running.length];
    const { method, url: path, headers } = incoming;
    const upstream = request({
      host: '127.0.0.1',
      port: instance.port,
      method,
      path,
      headers: endToEnd(headers),
    });

    upstream.on('error', () => outgoing.destroy());
    upstream.on('response', (response) => {
      const stream = { instance, path, cookie: headers.cookie, silence: () => response.unpipe() };
      if (headers.accept === 'text/event-stream') streams.add(stream);
      response.on('close', () => streams.delete(stream));
      pipeline(
        response,
        outgoing.writeHead(response.statusCode, endToEnd(response.headers)),
        () => {},
      );
    });
    outgoing.on('close', () => upstream.destroy());
    incoming.pipe(upstream);
  }

  async function start(version) {
    const child = execaNode(new URL('game-server.ts', import.meta.url), [database.url, version], {
      nodeOptions: [],
      reject: false,
    });
    const stop = async (signal) => {
      instance.isRunning = false;
      child.kill(signal);
      await child;
    };
    const instance = { port: await child.getOneMessage(), isRunning: true, stop };
    instances.push(instance);
  }

  const { stdout: pem } = await execa('openssl', CERTIFICATE.split(' '));
  const proxies = [
    createServer(forward),
    createSecureServer({ key: pem, cert: pem, settings: { maxConcurrentStreams: 100 } }, forward),
  ];
  await Promise.all(proxies.map((proxy) => once(proxy.listen(0, '127.0.0.1'), 'listening')));
  await Promise.all(['1', '1'].map(start));

  return {
    'HTTP/1.1': `http://game.test:${proxies[0].address().port}`,
    'HTTP/2': `https://game.test:${proxies[1].address().port}`,
    instances,
    streams,
    start,
    async [Symbol.asyncDispose]() {
      for (const proxy of proxies) proxy.close();
      for (const instance of instances) await instance.stop('SIGKILL');
      await database[Symbol.asyncDispose]();
    },
  };
}
