/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { REQUESTERS_MAX } from '../../../machines/gossip/session-limits.ts';
import { SmallWorld } from '../../support/gossip/small-world.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

describe('a public message', () => {
  it('reaches a contact that is online in a fraction of a second', async () => {
    using world = new SmallWorld();
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    await world.befriend(ann, bob);
    await world.befriend(bob, ann);
    await world.clock.advance(HOUR_MS);
    const id = await world.post(bob, 'now');
    expect(await world.timeUntil(() => ann.disk.messages.has(id), MINUTE_MS)).toBeLessThan(1000);
    expect(world.oracle.violations).toEqual([]);
  });

  it('waits at the relay for a contact that is offline', async () => {
    using world = new SmallWorld();
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    await world.befriend(ann, bob);
    await world.befriend(bob, ann);
    await world.clock.advance(MINUTE_MS);
    ann.crash(false);
    const id = await world.post(bob, 'for later');
    await world.clock.advance(MINUTE_MS);
    bob.crash(false);
    await world.clock.advance(HOUR_MS);
    ann.start();
    expect(await world.timeUntil(() => ann.disk.messages.has(id), MINUTE_MS)).toBeLessThan(1000);
  });

  it('is refused from a sender that is not a contact', async () => {
    using world = new SmallWorld();
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    await world.befriend(bob, ann);
    const id = await world.post(bob, 'buy this');
    await world.clock.advance(MINUTE_MS);
    expect(ann.disk.messages.has(id)).toBe(false);
    expect(ann.ports?.counters.counts().refusals).toEqual({ MESH_ERR_GOSSIP_UNSOLICITED: 1 });
  });

  it('that was missed while offline arrives within 30 seconds of reconnecting', async () => {
    using world = new SmallWorld();
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    world.network.cut.add(ann.id);
    const id = await world.post(bob, 'missed');
    await world.befriend(ann, bob);
    for (const awayMs of [2 * MINUTE_MS, 5 * MINUTE_MS]) await world.clock.advance(awayMs);
    world.network.cut.delete(ann.id);
    const tookMs = await world.timeUntil(() => ann.disk.messages.has(id), HOUR_MS);
    expect(tookMs).toBeLessThan(30_000);
    expect(world.oracle.violations).toEqual([]);
  });
});

describe('a peer with two relays', () => {
  it('completes a session through the second relay if the first dies mid-session', async () => {
    using world = new SmallWorld({ hasSecond: true });
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    const id = await world.post(bob, 'before we met');
    await world.befriend(ann, bob);
    // The question is on its way, or waits in the inbox of Bob.
    expect(await world.timeUntil(() => world.relay.waiting > 0, MINUTE_MS)).toBeDefined();
    world.relay.crash();
    const tookMs = await world.timeUntil(() => ann.disk.messages.has(id), HOUR_MS);
    expect(tookMs).toBeLessThan(2 * MINUTE_MS);
    expect(ann.disk.peers.get(bob.id)?.outcome).toBe('done');
    expect(world.oracle.violations).toEqual([]);
  });

  it('posts to the first relay again once it responds, and receives no duplicates', async () => {
    using world = new SmallWorld({ hasSecond: true });
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    await world.befriend(ann, bob);
    await world.befriend(bob, ann);
    await world.clock.advance(HOUR_MS);
    const texts: string[] = [];
    for (const isUp of [true, false, true]) {
      if (isUp) world.relay.isUp = true;
      else world.relay.crash();
      await world.clock.advance(MINUTE_MS);
      const before = world.second.taken;
      const id = await world.post(bob, `said while the first is ${isUp ? 'up' : 'down'}`);
      texts.push(id);
      expect(await world.timeUntil(() => ann.disk.messages.has(id), MINUTE_MS)).toBeLessThan(1000);
      expect(world.second.taken - before).toBe(isUp ? 0 : 1);
    }
    expect([...ann.disk.messages.keys()]).toEqual(texts);
    expect(world.oracle.violations).toEqual([]);
  });
});

describe('the sync loop', () => {
  it('queries an online contact, however many others are offline', async () => {
    using world = new SmallWorld();
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    const away = Array.from({ length: 2 * REQUESTERS_MAX }, (_, at) => world.peer(10 + at));
    await world.befriend(ann, ...away, bob);
    await world.clock.advance(3 * HOUR_MS);
    const id = await world.post(bob, 'hello');
    expect(await world.timeUntil(() => ann.disk.messages.has(id), HOUR_MS)).toBeLessThan(
      15 * MINUTE_MS,
    );
    const queried = [...ann.disk.peers.values()].filter(({ queriedAtMs }) => queriedAtMs !== null);
    expect(queried).toHaveLength(away.length + 1);
  });

  it('queries an unreachable contact as soon as it is seen again', async () => {
    using world = new SmallWorld();
    const [ann, bob] = [world.peer(1), world.peer(2)];
    for (const peer of [ann, bob]) peer.start();
    const id = await world.post(bob, 'before we met');
    bob.crash(false);
    await world.befriend(ann, bob);
    await world.clock.advance(5 * HOUR_MS);
    expect(ann.disk.peers.get(bob.id)?.outcome).toBe('timedOut');
    bob.start();
    await world.befriend(bob, ann);
    expect(await world.timeUntil(() => ann.disk.messages.has(id), HOUR_MS)).toBeLessThan(30_000);
  });
});
