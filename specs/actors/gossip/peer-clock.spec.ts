import { describe, expect, it } from 'vitest';
import { PeerClock } from '../../../actors/gossip/peer-clock.ts';
import { PartyClock } from '../../simulation/party-clock.ts';
import { PuppetWorld } from '../../support/gossip/puppet-world.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

const SECOND = 1_000;
const DAY = 86_400 * SECOND;

/** Sets the clock of the peer's machine, as NTP or its owner does. */
function setClock({ peer }: PuppetWorld, skewMs: number): void {
  peer.wallSkewMs = skewMs;
  if (peer.clock) peer.clock.skewMs = skewMs;
}

const textOf = (world: PuppetWorld, id: string): string | undefined => {
  const found = world.peer.disk.messages.get(id);
  return found && Buffer.from(found.envelope.body, 'base64').toString();
};

/** Public messages that the puppet finds in its inbox. */
const postsFor = (world: PuppetWorld) =>
  world.relay
    .lease(world.puppet.id, 1000)
    .map(({ envelope }) => envelope as ReturnType<PuppetWorld['make']>)
    .filter(({ header }) => header.kind === 'public');

describe('PeerClock', () => {
  // All values are seconds relative to the relay's clock.
  it.each([
    { before: 120, after: 61, now: 0, proven: 0 },
    { before: -120, after: -179, now: 0, proven: -179 },
    { before: 50, after: 109, now: 0, proven: 0 },
    { before: 100, after: 41, now: 41, proven: 0 },
    { before: 0, after: 59, now: 59, proven: 0 },
  ])('accounts for a step from $before s to $after s without asking the relay', (row) => {
    const relay = new VirtualClock();
    const wall = new PartyClock(relay, row.before * SECOND);
    const clock = new PeerClock(wall);
    clock.observe(relay.now());
    wall.skewMs = row.after * SECOND;
    expect(clock.now()).toBe(relay.now() + row.now * SECOND);
    expect(clock.provenNow()).toBe(relay.now() + row.proven * SECOND);
  });

  it('returns whole milliseconds although the monotonic clock has fractions', () => {
    const wall = new VirtualClock();
    const clock = new PeerClock(wall);
    clock.observe(wall.now() - DAY);
    const laterMs = wall.monotonicNow() + 0.25;
    wall.monotonicNow = () => laterMs;
    expect([clock.now(), clock.provenNow()]).toEqual([wall.now() - DAY, wall.now() - DAY]);
  });
});

describe('a peer whose clock is wrong', () => {
  it.each([30 * DAY, -30 * DAY])('loses nothing when the clock jumps by %d ms', async (jumpMs) => {
    const world = new PuppetWorld();
    await world.runFor(3 * SECOND);
    const own = await world.posts('kept');
    setClock(world, jumpMs);
    const sealed = world.make({
      kind: 'direct',
      recipientId: world.peer.id,
      createdAtMs: world.clock.now(),
    });
    world.post(sealed);
    await world.runFor(600 * SECOND);
    setClock(world, 0);
    await world.runFor(600 * SECOND);
    expect(textOf(world, own)).toBe('kept');
    expect(textOf(world, sealed.header.message_id)).toBe('hello');
  });

  const SKEWS = [
    ['1970', -56 * 365 * DAY],
    ['the month before', -30 * DAY],
    ['next month', 30 * DAY],
  ] as const;

  it.each(
    SKEWS.flatMap(([when, skewMs]) =>
      (['', ' before a reboot'] as const).map((then) => [when, then, skewMs] as const),
    ),
  )(
    'corrects the timestamp of a message posted in %s%s, once the time is known',
    async (_, then, skewMs) => {
      const world = new PuppetWorld();
      world.network.cut.add(world.peer.id);
      world.peer.crash();
      setClock(world, skewMs);
      world.peer.start();
      await world.runFor(SECOND);
      await world.posts('before the time was known');
      await world.runFor(300 * SECOND);
      if (then !== '') {
        // Its clock was set before the relay was reached.
        world.peer.wallSkewMs = 0;
        world.peer.reboot();
        await world.runFor(SECOND);
      }
      world.network.cut.delete(world.peer.id);
      await world.runFor(120 * SECOND);
      const [post, ...more] = postsFor(world);
      expect(more).toEqual([]);
      expect(Buffer.from(post?.body ?? '', 'base64').toString()).toBe('before the time was known');
      expect(Math.abs((post?.header.created_at ?? 0) - world.clock.now())).toBeLessThan(
        600 * SECOND,
      );
      expect([...world.peer.disk.messages.keys()]).toEqual([post?.header.message_id]);
    },
  );

  it('sends no expired message', async () => {
    const world = new PuppetWorld();
    await world.runFor(120 * SECOND);
    world.network.cut.add(world.peer.id);
    await world.posts('of a known time', 600);
    await world.runFor(700 * SECOND);
    world.peer.reboot();
    await world.runFor(SECOND);
    world.network.cut.delete(world.peer.id);
    await world.runFor(120 * SECOND);
    expect(postsFor(world)).toEqual([]);
  });
});
