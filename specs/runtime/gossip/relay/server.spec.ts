import { EventEmitter } from 'node:events';
import { describe, expect, it } from 'vitest';
import { RELAY_LIMITS } from '../../../../runtime/gossip/relay/limits.ts';
import { Wakes } from '../../../../runtime/gossip/relay/server.ts';
import { samplePeer } from '../../../support/gossip/envelopes.ts';
import { relayWorld } from '../../../support/gossip/relay-world.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

describe('a relay', () => {
  it('frees the memory of a request body, whether the request succeeded or not', async () => {
    const [good, bad] = ['{"leases":[]}', '{"leases":{}}'];
    await using world = await relayWorld({
      limits: { bodiesBytesMax: good.length, bodyWaitMs: 0 },
    });
    const ann = samplePeer(1);
    const statuses = [];
    for (const body of [good, bad, good])
      statuses.push((await world.ask(ann, `/inbox/${ann.id}/ack`, { body })).status);
    expect(statuses).toEqual([200, 400, 200]);
  });

  it('frees the slot of a long poll that has ended', async () => {
    const wakes = new Wakes({ ...RELAY_LIMITS, waitersMax: 1 }, new VirtualClock());
    for (let poll = 0; poll < 2; poll++) {
      const hasMessages = wakes.wait('ann', 1_000, new AbortController().signal);
      wakes.wake('ann');
      expect(await hasMessages).toBe(true);
    }
  });

  it('frees the slot of a WebSocket that has closed', () => {
    const wakes = new Wakes({ ...RELAY_LIMITS, wakesOfPeerMax: 1 }, new VirtualClock());
    const socket = new EventEmitter();
    wakes.join('ann', socket, false);
    socket.emit('close');
    expect(wakes.watchers).toBe(0);
    expect(() => wakes.assertRoomFor('ann')).not.toThrow();
  });
});
