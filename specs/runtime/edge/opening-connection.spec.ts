import { once } from 'node:events';
import { connect } from 'node:net';
import { duplexPair } from 'node:stream';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { needs } from '../../support/needs.ts';
import { until } from '../../support/until.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { getAt } from './edge-world.ts';
import { startPublic } from './public-edge.ts';

describe('OpeningConnection', needs('openssl'), () => {
  it.each([
    ['serves', 9_000, /^HTTP\/1\.1 200 /],
    ['closes', 11_000, /^$/],
  ])(
    '%s a TLS client that replies %i ms after a late ServerHello',
    async (_, replyMs, response) => {
      const clock = new VirtualClock();
      await using world = await startPublic({ clock });
      const wire = connect(world.port, '127.0.0.1').on('error', () => {});
      await until(() => world.edge.counters().connections === 1);
      await clock.advance(9_000);

      const [socket, held] = duplexPair();
      const client = connectTls({ socket, servername: 'a.test', ca: [world.root] });
      held.pipe(wire).once('close', () => held.end());
      await once(wire, 'readable');
      await clock.advance(replyMs);
      // The edge checks its deadlines after pending reads.
      await new Promise(setImmediate);

      wire.pipe(held, { end: false });
      client.write(getAt('a.test'));
      expect(await text(client).catch(() => '')).toMatch(response);
    },
  );
});
