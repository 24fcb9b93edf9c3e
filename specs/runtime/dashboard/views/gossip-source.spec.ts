import { describe, expect, it } from 'vitest';
import { withPeerApi } from '../../../../runtime/gossip/peer/control-socket.ts';
import { startPeer } from '../../../../runtime/gossip/peer/start-peer.ts';
import { gossipOf } from '../../../../runtime/dashboard/views/gossip-source.ts';
import { messagesView } from '../../../../runtime/dashboard/views/mesh-view.ts';
import { scratch } from '../../../support/scratch.ts';
import { eventually } from '../../../support/until.ts';

/** Nobody listens there; what is written waits. */
const RELAY = 'http://127.0.0.1:9';
const KEY = `d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a`;

describe('gossipOf', () => {
  it('shows nothing if there is no peer', async () => {
    using dir = scratch();
    const source = gossipOf(dir.path);
    const seen = await Promise.all([source.messages(), source.peers(), source.relay()]);
    expect(seen).toEqual([undefined, undefined, undefined]);
  });

  it('reads the store while no peer runs, and again only after it has changed', async () => {
    using dir = scratch();
    const post = (text) => withPeerApi(dir.path, 'mesh', (api) => api.post({ text }));
    const source = gossipOf(dir.path);
    await post('first');
    expect(await source.messages()).toMatchObject([{ text: 'first' }]);
    await eventually(async () => expect(await source.messages()).toBe(await source.messages()));
    await post('second');
    expect(await source.messages()).toMatchObject([{ text: 'second' }, { text: 'first' }]);
  });

  it("shows a running peer's messages (newest first), contacts and relay", async () => {
    using dir = scratch();
    const peer = await startPeer({ home: dir.path, relay: RELAY });
    try {
      await peer.addPeer({ publicKey: KEY, name: 'ada' });
      for (const text of ['first', 'second']) await peer.post({ text });
      await peer.send({ to: 'ada', text: 'for ada alone' });
      const source = gossipOf(dir.path);
      expect(await source.messages()).toMatchObject([
        { text: 'for ada alone', kind: 'direct' },
        { text: 'second', kind: 'public', isVerified: true },
        { text: 'first' },
      ]);
      expect(await messagesView(source)).toMatchObject({
        rows: [{ text: 'second' }, { text: 'first' }],
        privateRows: [{ text: 'for ada alone' }],
      });
      expect(await source.peers()).toMatchObject([{ peer: 'ada', address: null }]);
      expect(await source.relay()).toMatchObject({ address: expect.stringContaining(RELAY) });
    } finally {
      await peer.stop();
    }
  });
});
