import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { nginxConfig } from '../../../runtime/cli/commands/setup/setup.ts';
import { LOOPBACK, addressList } from '../../../runtime/edge/origin.ts';
import { blocksOf } from '../../support/docs/markdown.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { needs } from '../../support/needs.ts';
import { RawClient, getAt, startEdge } from './edge-world.ts';
import { startNginx } from './front-proxies.ts';

const linesIn = (page: string): string =>
  blocksOf(readFileSync(new URL(`../../../${page}`, import.meta.url), 'utf8')).find(({ text }) =>
    text.includes('proxy_pass'),
  )?.text ?? '';
const wordsOf = (lines: string): string[] => lines.replaceAll(/#.*/g, '').trim().split(/\s+/);

describe('the edge behind nginx', () => {
  it('has the same nginx configuration in the manual, its README and `mesh setup`', () => {
    const ofManual = wordsOf(linesIn('docs/domains.md'));
    expect(wordsOf(linesIn('runtime/edge/README.md'))).toEqual(ofManual);
    expect(wordsOf(nginxConfig(8080).replace(/^.*\n/, ''))).toEqual(ofManual);
  });

  it(
    'routes requests, uploads and WebSockets, and finds the client, with the documented configuration',
    needs('nginx'),
    async () => {
      await using world = await startEdge({}, { trustedProxies: addressList(LOOPBACK) });
      const { target, server: shop } = await world.http((request, response) => {
        request.resume().on('end', () => response.end(JSON.stringify(request.rawHeaders)));
      }, 'shop');
      shop.on('upgrade', (_, socket) =>
        socket.end(
          'HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n',
        ),
      );
      world.routes.publish('shop', [target], { hosts: [{ host: 'shop.example.com', path: '/' }] });
      const front = await freePort();
      const server = linesIn('docs/domains.md')
        .replace('listen 80', `listen 127.0.0.1:${front}`)
        .replace(':8080', `:${world.port}`);
      await using _ = await startNginx(server, front);
      const reply = await new RawClient(front, '127.0.0.2')
        .send(getAt('shop.example.com'))
        .closed();
      expect(reply).toContain('"Host","shop.example.com"');
      expect(reply).toContain('"X-Forwarded-For","127.0.0.2","X-Forwarded-Proto","http"');
      const host = 'HTTP/1.1\r\nHost: shop.example.com\r\n';
      const upload = `POST / ${host}Connection: close\r\nContent-Length: 2000000\r\n\r\n`;
      const stored = await new RawClient(front).send(upload + 'x'.repeat(2e6)).closed();
      expect(stored).toContain('"Content-Length","2000000"');
      const upgrade = `GET / ${host}Connection: upgrade\r\nUpgrade: websocket\r\n\r\n`;
      expect(await new RawClient(front).send(upgrade).closed()).toMatch(/^HTTP\/1.1 101 /);
    },
  );
});
