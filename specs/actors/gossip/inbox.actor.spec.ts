/**
 * What a peer is sent and must not take: each is refused, counted by its code, and nothing else suffers.
 * @module-tag slow
 */
import { describe, expect, it } from 'vitest';
import { createActor, toPromise, type AnyActorRef } from 'xstate';
import { createResponderLogic } from '../../../actors/gossip/responder.actor.ts';
import { QUARANTINE_PER_AUTHOR_MAX } from '../../../machines/gossip/limits.ts';
import type { MetaRequest } from '../../../machines/gossip/meta-message.schema.ts';
import {
  INBOX_BATCH_MAX,
  RESPONDERS_PER_PEER_MAX,
  SESSIONS_PER_INTERVAL_MAX,
} from '../../../machines/gossip/session-limits.ts';
import type { PlantedBug } from '../../simulation/planted-bug.ts';
import { addressed, samplePeer } from '../../support/gossip/envelopes.ts';
import { PuppetWorld } from '../../support/gossip/puppet-world.ts';

const SECOND = 1000;
const stranger = samplePeer(3);

const syncRequest = (world: PuppetWorld, session = '7'.repeat(32)): MetaRequest => ({
  type: 'message_request',
  peer_id: world.puppet.id,
  session_id: session,
  since_timestamp: 0,
  cursor: null,
  capabilities: [],
});

/** After the present session with the puppet has ended. */
async function quietWorld(): Promise<PuppetWorld> {
  const world = new PuppetWorld();
  await world.runFor(3 * SECOND);
  world.send(world.page());
  await world.runFor(SECOND);
  return world;
}

/** The world in the middle of a session: the peer waits for the delivery of `letters`. */
async function waitingWorld(make: (world: PuppetWorld) => readonly string[]): Promise<PuppetWorld> {
  const world = new PuppetWorld();
  await world.runFor(3 * SECOND);
  world.send(world.page({ message_ids: [...make(world)] }));
  await world.runFor(SECOND);
  return world;
}

const flipped = (signature: string): string =>
  signature.startsWith('A') ? `B${signature.slice(1)}` : `A${signature.slice(1)}`;

describe('the inbox', () => {
  it.each([
    ['of an unknown type', { type: 'mesh_gossip' }],
    ['with two thousand and one ids', (world: PuppetWorld) => manyIds(world, 2001)],
    [
      'with a field that is not known',
      (world: PuppetWorld) => ({ ...syncRequest(world), hops: 3 }),
    ],
    ['with a frame beyond its size', (world: PuppetWorld) => withFrame(world, 2 * 131_073)],
    ['which is a list', []],
  ])('refuses a meta message %s', async (_, body) => {
    const world = await quietWorld();
    world.send(typeof body === 'function' ? body(world) : body);
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_META: 1 });
    expect(world.relay.waiting).toBe(0);
  });

  it('refuses a meta message whose body is not JSON', async () => {
    const world = await quietWorld();
    world.send({}, { body: Buffer.from('{"a":1,"a":2}') });
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_META: 1 });
  });

  it('refuses a request made in the name of another peer', async () => {
    const world = await quietWorld();
    world.send({ ...syncRequest(world), peer_id: stranger.id });
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_SENDER: 1 });
    expect(world.heard()).toEqual([]);
  });

  it('responds to an unknown peer with a valid key, and refuses one without a key', async () => {
    const world = new PuppetWorld({ isKnown: false });
    world.send(syncRequest(world));
    await world.runFor(SECOND);
    expect(world.heard()).toMatchObject([{ type: 'mesh_available', end: true }]);
    const again = world.make({
      kind: 'meta',
      recipientId: world.peer.id,
      body: Buffer.from(JSON.stringify(syncRequest(world))),
    });
    world.relay.post({ id: world.puppet.id, publicKey: '0'.repeat(64) }, [addressed(again)]);
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_UNKNOWN_SENDER: 1 });
  });

  it('refuses a relayed message that is addressed to another peer', async () => {
    const world = await quietWorld();
    world.relay.lies = { ...world.relay.lies, misdelivers: 1 };
    for (let nth = 0; nth < 8; nth++)
      world.post(world.make({ kind: 'direct', recipientId: stranger.id }));
    world.send(syncRequest(world));
    await world.runFor(31 * SECOND);
    expect(world.refusals['MESH_ERR_GOSSIP_NOT_FOR_US']).toBeGreaterThan(0);
    expect(world.peer.disk.messages.size).toBe(0);
  });

  it('responds to a request once, however often a relay repeats it', async () => {
    const world = await quietWorld();
    world.send(syncRequest(world));
    world.relay.lies = { ...world.relay.lies, replays: 0.7 };
    await world.runFor(60 * SECOND);
    expect(world.heard()).toHaveLength(1);
    expect(world.peer.ports?.counters.counts().tallies.replays).toBeGreaterThan(1);
  });

  it('refuses unsolicited responses', async () => {
    const world = await quietWorld();
    const response = { peer_id: world.puppet.id, session_id: '9'.repeat(32), cursor: null };
    const delivery = { ...response, type: 'mesh_delivery', envelopes: [world.make()] };
    world.send({ ...delivery, sender_keys: {}, end: true, gone: [] });
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_UNSOLICITED: 1 });
    expect(world.peer.disk.messages.size).toBe(0);
  });

  it('quarantines a limited number of messages per unknown author, until the key arrives', async () => {
    const world = new PuppetWorld({ isKnown: false });
    for (let nth = 0; nth < QUARANTINE_PER_AUTHOR_MAX + 6; nth++) {
      const envelope = world.make({ kind: 'direct', recipientId: world.peer.id }, stranger);
      world.relay.post({ id: stranger.id, publicKey: '0'.repeat(64) }, [addressed(envelope)]);
    }
    await world.runFor(31 * SECOND);
    expect(world.peer.disk.quarantine.size).toBe(QUARANTINE_PER_AUTHOR_MAX);
    expect(world.refusals).toMatchObject({ MESH_ERR_GOSSIP_QUARANTINE: 6 });
    const key = Buffer.from(stranger.publicKey).toString('hex');
    await world.peer.ports?.store.addKey(stranger.id, key);
    await world.runFor(61 * SECOND);
    expect(world.peer.disk.quarantine.size).toBe(0);
    expect(world.peer.disk.messages.size).toBe(QUARANTINE_PER_AUTHOR_MAX);
  });
});

describe('an inbox that crashes on one message', () => {
  it('handles the other messages one at a time, and then returns to batches', async () => {
    let batches: number[] = [];
    const bug: PlantedBug = {
      name: 'cannot read poison',
      seed: 0,
      plant: (ports) => ({
        ...ports,
        verifier: {
          ...ports.verifier,
          open: async (items, nowMs) => {
            if (JSON.stringify(items).includes(POISON)) throw new TypeError('poison');
            batches.push(items.length);
            return ports.verifier.open(items, nowMs);
          },
        },
      }),
    };
    const world = new PuppetWorld({ isKnown: false, bug });
    await world.runFor(SECOND);
    world.relay.onMail = () => undefined;
    const envelope = { kind: 'direct', recipientId: world.peer.id } as const;
    for (let nth = 0; nth < 5; nth++) world.post(world.make(envelope));
    world.post(world.make({ ...envelope, body: Buffer.from(POISON, 'base64') }));
    for (let nth = 0; nth < 5; nth++) world.post(world.make(envelope));
    await world.runFor(100 * SECOND);
    expect(world.peer.disk.messages.size).toBe(10);
    // The poison, and a receipt for each of the others.
    expect(world.relay.waiting).toBe(11);
    expect(Math.max(...batches)).toBe(1);
    batches = [];
    for (let nth = 0; nth < 2 * INBOX_BATCH_MAX; nth++) world.post(world.make(envelope));
    await world.runFor(40 * SECOND);
    expect(world.peer.disk.messages.size).toBe(10 + 2 * INBOX_BATCH_MAX);
    expect(Math.max(...batches)).toBeGreaterThan(1);
  });
});

/** A body that no peer here can stand. */
const POISON = 'poison+body+';

describe('a delivery', () => {
  it('stores no unsolicited, non-public or malformed message', async () => {
    const world = await waitingWorld((own) => [own.make({ seq: 99 }).header.message_id]);
    const direct = world.make({ kind: 'direct', recipientId: world.peer.id });
    world.send(world.delivery({ envelopes: [world.make(), direct, { what: 'is this' }] }));
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({
      MESH_ERR_ENVELOPE_MALFORMED: 1,
      MESH_ERR_GOSSIP_NOT_PUBLIC: 1,
      MESH_ERR_GOSSIP_UNSOLICITED: 1,
    });
    expect(world.peer.disk.messages.size).toBe(0);
  });

  it('stores the genuine message if a forgery accompanies it', async () => {
    const envelope = { seq: 99 };
    const world = await waitingWorld((own) => [own.make(envelope).header.message_id]);
    const truth = world.oracle.genuine.values().find(({ header }) => header.seq === 99);
    if (truth === undefined) throw new Error('The letter was made.');
    const forgery = { ...truth, signature: flipped(truth.signature) };
    world.send(world.delivery({ envelopes: [forgery, truth] }));
    await world.runFor(SECOND);
    expect(world.peer.disk.messages.get(truth.header.message_id)?.envelope).toEqual(truth);
    expect(world.peer.disk.tombstones.size).toBe(1);
    expect(world.refusals).toEqual({ MESH_ERR_ENVELOPE_SIGNATURE: 1 });
    expect(world.peer.ports?.counters.counts().byPeer).toEqual({ [world.puppet.id]: 1 });
  });

  it('reports how many earlier messages its keys have verified', async () => {
    const reports: unknown[] = [];
    const plant = (ports) => ({ ...ports, report: (report) => void reports.push(report) });
    const world = new PuppetWorld({ bug: { name: 'reports', seed: 0, plant } });
    await world.runFor(3 * SECOND);
    const envelope = world.make({ seq: 99 }, stranger);
    const earlier = world.make({ kind: 'direct', recipientId: world.peer.id }, stranger);
    world.relay.post({ id: stranger.id, publicKey: '0'.repeat(64) }, [addressed(earlier)]);
    world.send(world.page({ message_ids: [envelope.header.message_id] }));
    await world.runFor(SECOND);
    const keys = { [stranger.id]: Buffer.from(stranger.publicKey).toString('hex') };
    world.send(world.delivery({ envelopes: [envelope], sender_keys: keys }));
    await world.runFor(SECOND);
    expect(reports).toContainEqual(expect.objectContaining({ type: 'stored', backfilled: 1 }));
  });

  it('verifies nothing if it supplies the wrong key for an author', async () => {
    const world = await waitingWorld((own) => [own.make({ seq: 99 }, stranger).header.message_id]);
    const envelope = world.oracle.genuine.values().find(({ header }) => header.seq === 99);
    const wrong = { [stranger.id]: Buffer.from(world.puppet.publicKey).toString('hex') };
    world.send(world.delivery({ envelopes: [envelope], sender_keys: wrong }));
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_ENVELOPE_KEY: 1 });
    expect([world.peer.disk.messages.size, world.peer.disk.quarantine.size]).toEqual([0, 1]);
  });
});

describe('a responder', () => {
  it('returns nothing for unannounced ids or non-public messages', async () => {
    const world = await quietWorld();
    const direct = world.make({ kind: 'direct', recipientId: world.peer.id });
    world.post(direct);
    const posted = await world.posts('hello');
    await world.runFor(SECOND);
    const [bogus, secret] = ['f'.repeat(64), direct.header.message_id];
    expect(world.peer.disk.messages.has(secret)).toBe(true);
    const ids = [bogus, secret, posted];
    const request = { type: 'mesh_request', peer_id: world.puppet.id, cursor: null };
    world.send({ ...request, session_id: '7'.repeat(32), message_ids: ids });
    await world.runFor(SECOND);
    const [receipt, response] = world.heard();
    expect(receipt).toEqual({ type: 'receipt', peer_id: world.peer.id, message_ids: [secret] });
    expect(response).toMatchObject({ type: 'mesh_delivery', gone: [bogus, secret], end: true });
    expect(response?.type === 'mesh_delivery' && response.envelopes).toHaveLength(1);
  });

  it('refuses a cursor that it did not issue', async () => {
    const world = await quietWorld();
    world.send({ ...syncRequest(world), cursor: 'm5.5' });
    await world.runFor(SECOND);
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_CURSOR: 1 });
  });

  it('limits the number of sessions per peer', async () => {
    const world = await quietWorld();
    for (let nth = 0; nth < SESSIONS_PER_INTERVAL_MAX + 3; nth++) {
      world.send(syncRequest(world, nth.toString(16).padStart(32, '0')));
      await world.runFor(10 * SECOND);
      expect(world.peer.tree.countChildren('gossip/responders').active).toBeLessThanOrEqual(
        RESPONDERS_PER_PEER_MAX,
      );
    }
    const responses = world.heard().filter(({ type }) => type === 'mesh_available');
    expect(responses.length).toBe(SESSIONS_PER_INTERVAL_MAX);
    expect(world.refusals['MESH_ERR_GOSSIP_SESSIONS']).toBeGreaterThan(0);
  });

  it('refuses further requests once a session has reached its response limit', async () => {
    const world = await quietWorld();
    const { ports } = world.peer;
    if (ports === undefined) throw new Error('The peer is down.');
    const { admitQuestion } = createResponderLogic(ports).implementations.actors;
    const input = { peer: world.puppet.id, session: 's', question: null, hasAnswersLeft: false };
    const actor = createActor(admitQuestion as never, { input } as never);
    const admission = toPromise(actor as unknown as AnyActorRef);
    actor.start();
    expect(await admission).toEqual({ isAdmitted: false });
    expect(world.refusals).toEqual({ MESH_ERR_GOSSIP_ANSWERS: 1 });
  });
});

const manyIds = (world: PuppetWorld, count: number): object => ({
  type: 'mesh_available',
  peer_id: world.puppet.id,
  session_id: '7'.repeat(32),
  since_timestamp: 0,
  message_ids: Array.from({ length: count }, (_, at) => at.toString(16).padStart(64, '0')),
  answers: null,
  cursor: null,
  end: true,
  as_of: 0,
});

const withFrame = (world: PuppetWorld, digits: number): object => ({
  ...syncRequest(world),
  reconcile: 'a'.repeat(digits),
});
