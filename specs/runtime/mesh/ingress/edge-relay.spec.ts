import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { openRelay, relayedBy } from '../../../../runtime/mesh/ingress/edge-relay.ts';

describe('the relay of an additional edge process', () => {
  // Only the way in which the connection ends shows whether a response without a length is complete.
  it.each([
    ['end', 'a normal end'],
    ['resetAndDestroy', 'ECONNRESET'],
  ])("passes on an instance's %s as %s", async (close, expected) => {
    await using instance = createServer().listen(0, '127.0.0.1');
    await once(instance, 'listening');
    const target = { instance: 'web-1', machine: 'two' };
    const tunnels = {
      connect(_target, onread) {
        const socket = connect({ host: '127.0.0.1', port: instance.address().port, onread });
        return socket.once('connect', () => socket.emit('secureConnect'));
      },
    };
    const relay = await openRelay({ tls: null, tunnels }, () => target);

    const received = Promise.withResolvers();
    const edge = relayedBy(relay).tunnels.connect(target, {
      buffer: Buffer.alloc(64),
      callback: (length, bytes) => received.resolve(bytes.toString('utf8', 0, length)),
    });
    const [[upstream]] = await Promise.all([
      once(instance, 'connection'),
      once(edge, 'secureConnect'),
    ]);
    upstream.write('the first half');
    expect(await received.promise).toBe('the first half');

    upstream[close]();
    const outcome = await once(edge, 'close').then(
      () => 'a normal end',
      ({ code }) => code,
    );
    expect(outcome).toBe(expected);
  });
});
