/** @module-tag slow */
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { existsSync, statSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { createFeed } from '../../../../runtime/dashboard/feed/feed.ts';
import { syncPeer } from '../../../../runtime/deploy/peers.ts';
import { startPeer, type PeerOptions } from '../../../../runtime/gossip/peer/start-peer.ts';
import { peerPaths } from '../../../../runtime/gossip/peer/peer-home.ts';
import {
  connectPeer,
  needRunningPeer,
  withPeerApi,
} from '../../../../runtime/gossip/peer/control-socket.ts';
import { until } from '../../../support/until.ts';
import { samplePeer } from '../../../support/gossip/envelopes.ts';
import { fastClock } from '../../../support/gossip/fast-clock.ts';
import { bearer, sessionOf } from '../../../support/inspector/session.ts';
import { relayWorld } from '../../../support/gossip/relay-world.ts';
import { scratch } from '../../../support/scratch.ts';

/** Two peers at one relay, whose patience is ten times shorter. */
async function peers(options: Partial<PeerOptions> = {}) {
  const folder = scratch();
  const clock = fastClock(Date.now(), 10);
  const relay = await relayWorld({ clock });
  const start = (name: string) =>
    startPeer({ createFeed, home: folder.file(name), relay: relay.relay.url, clock, ...options });
  const [alice, bob] = await Promise.all([start('alice'), start('bob')]);
  return {
    folder,
    clock,
    alice,
    bob,
    start,
    [Symbol.asyncDispose]: async () => {
      await Promise.all([alice.stop(), bob.stop()]);
      await relay[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
}

async function lastOf<Value>(values: AsyncIterable<Value>): Promise<Value | undefined> {
  let last: Value | undefined;
  for await (const value of values) last = value;
  return last;
}

describe('syncPeer', () => {
  it('syncs with a contact that was removed and added again, and gives up on an offline one', async () => {
    await using at = await peers();
    const alice = { publicKey: (await at.alice.info()).publicKey, name: 'alice' };
    await at.bob.addPeer(alice);
    await syncPeer(at.bob);
    await at.alice.post({ text: 'news' });
    await at.bob.removePeer('alice');
    await at.bob.addPeer(alice);
    expect(await syncPeer(at.bob)).toMatchObject({ received: 1, peers: [{ outcome: 'done' }] });

    await at.bob.addPeer({ publicKey: Buffer.from(samplePeer(9).publicKey).toString('hex') });
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    const onProgress = () => vi.isFakeTimers() && vi.advanceTimersByTime(20_000).useRealTimers();
    const synced = syncPeer(at.bob, { onProgress });
    const { isEnded, peers: all } = await synced;
    expect([isEnded, all.map(({ outcome }) => outcome).toSorted()]).toEqual([
      false,
      ['interval', 'timedOut'],
    ]);
  });
});

describe('startPeer', () => {
  it('syncs immediately on each repeated syncNow call', async () => {
    await using at = await peers();
    await at.bob.addPeer({ publicKey: (await at.alice.info()).publicKey });
    await lastOf(at.bob.sync({}));
    // Alice has not added Bob, so he gets only what he asks for.
    for (let round = 0; round < 9; round++) {
      await at.alice.post({ text: 'news' });
      expect(await lastOf(at.bob.syncNow({}))).toMatchObject({ received: 1 });
    }
  });

  it('syncs immediately on syncNow, even with a contact that timed out last time', async () => {
    await using at = await peers();
    const { peerId } = await at.bob.addPeer({ publicKey: (await at.alice.info()).publicKey });
    await lastOf(at.bob.sync({}));
    const session = { sessionId: 'ab'.repeat(16), startedAtMs: at.clock.now(), sinceMs: 0 };
    await at.bob.store.openSession(peerId, session);
    await at.bob.store.closeSession(peerId, session.sessionId, 'timedOut');
    await at.alice.post({ text: 'back again' });
    expect(await lastOf(at.bob.syncNow({}))).toMatchObject({ received: 1 });
  });

  it("fetches another peer's messages, and reports the outcome of the sync", async () => {
    await using at = await peers();
    for (const text of ['one', 'two']) await at.alice.post({ text });
    const { publicKey, peerId } = await at.alice.info();
    await at.bob.addPeer({ publicKey, name: 'alice' });
    const step = await lastOf(at.bob.sync({}));
    expect(step).toMatchObject({
      isEnded: true,
      received: 2,
      relay: 'reachable',
      peers: [{ peerId, name: 'alice', state: 'ended', outcome: 'done', stored: 2, missing: 0 }],
    });
    expect((await at.bob.messages()).map(({ text }) => text).toSorted()).toEqual(['one', 'two']);
    // Asked again at once, nobody is asked again.
    const again = await lastOf(at.bob.sync({ peer: 'alice' }));
    expect(again).toMatchObject({ received: 0, peers: [{ outcome: 'interval' }] });
    expect(Date.parse(again?.peers[0]?.nextAt ?? '')).toBeGreaterThan(Date.now());
    await expect(lastOf(at.bob.sync({ peer: 'nobody' }))).rejects.toMatchObject({
      code: 'MESH_ERR_PEER_UNKNOWN',
    });
    expect(await at.bob.info()).toMatchObject({
      relays: [{ state: 'reachable' }],
      tallies: { messagesStored: 2, sessionsDone: 1 },
      refusals: {},
    });
    expect(await at.bob.peers()).toMatchObject([{ name: 'alice', outcome: 'done' }]);
  });

  it('serves its API on a socket that only its owner can access', async () => {
    await using at = await peers();
    const { socket } = peerPaths(at.folder.file('alice'));
    expect(statSync(socket).mode & 0o777).toBe(0o600);
    const remote = connectPeer(socket);
    expect(await remote.info()).toMatchObject({ peerId: (await at.alice.info()).peerId });
    const { id } = await remote.post({ text: 'over the socket' });
    const end = new AbortController();
    for await (const message of remote.tail(0, end.signal)) {
      expect(message).toMatchObject({ id, text: 'over the socket' });
      break;
    }
    end.abort();
    expect(await lastOf(remote.sync({}))).toMatchObject({ peers: [], isEnded: true });
    await expect(remote.removePeer('nobody')).rejects.toMatchObject({
      code: 'MESH_ERR_PEER_UNKNOWN',
    });
    await expect(remote.messages({ limit: 0 })).rejects.toMatchObject({
      code: 'MESH_ERR_CONTROL_INVALID_REQUEST',
    });
    for (const [method, path] of [
      ['POST', '/v1/peer/explode'],
      ['GET', '/v1/instances'],
    ]) {
      const asked = request({ socketPath: socket, method, path, agent: false }).end();
      const [response] = (await once(asked, 'response')) as [IncomingMessage];
      response.resume();
      expect(response.statusCode).toBe(404);
    }
  });

  it('locks its store, but lets commands use its API', async () => {
    await using at = await peers();
    const home = at.folder.file('alice');
    await expect(at.start('alice')).rejects.toMatchObject({ code: 'MESH_ERR_DATABASE_LOCKED' });
    const { id } = await withPeerApi(home, 'mesh', (api) => api.post({ text: 'a command says' }));
    expect((await at.alice.messages()).map((row) => row.id)).toEqual([id]);
    await at.alice.stop();
    await at.alice.stop();
    expect(existsSync(peerPaths(home).socket)).toBe(false);
    await expect(needRunningPeer(home)).rejects.toMatchObject({
      code: 'MESH_ERR_PEER_NOT_RUNNING',
    });
    await withPeerApi(home, 'mesh', (api) => api.post({ text: 'and nobody runs it' }));
    const again = await at.start('alice');
    expect((await again.messages()).map(({ text }) => text)).toEqual([
      'a command says',
      'and nobody runs it',
    ]);
    await again.stop();
  });

  it('keeps a browser session of its feed valid across a restart', async () => {
    await using at = await peers();
    const { url } = await at.alice.feed();
    const headers = bearer(await sessionOf(url));
    const poll = async (): Promise<number> =>
      (await fetch(new URL('/api/peer', url), { headers })).status;
    expect(await poll()).toBe(200);
    await at.alice.stop();
    const again = await at.start('alice');
    try {
      await until(
        () =>
          poll().then(
            (status) => status === 200,
            () => false,
          ),
        'it is served again',
      );
    } finally {
      await again.stop();
    }
  });

  it('rejects an invalid relay URL', async () => {
    using folder = scratch();
    const options = { home: folder.file('home'), relay: 'somewhere' };
    await expect(startPeer(options)).rejects.toMatchObject({ code: 'MESH_ERR_PEER_RELAY' });
  });

  it('reports when a relay becomes unreachable and reachable again', async () => {
    using folder = scratch();
    const clock = fastClock(Date.now(), 10);
    await using relay = await relayWorld({ clock });
    const { port, url } = relay.relay;
    expect(port).toBeGreaterThan(0);
    await relay.relay.stop();
    const peer = await startPeer({ home: folder.file('home'), relay: url, clock });
    try {
      const isNow = (state: string) => async (): Promise<boolean> =>
        (await peer.info()).relays[0]?.state === state;
      await until(isNow('unreachable'), 'it says that the relay is away');
      await relay.restart();
      await until(isNow('reachable'), 'it says that the relay is back');
    } finally {
      await peer.stop();
    }
  });
});
