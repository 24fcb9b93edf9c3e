/** Peers and a relay as processes: what is said reaches everybody, whoever sleeps, dies or lies. */
import { rmSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { peerPaths } from '../../runtime/gossip/peer/peer-home.ts';
import { until } from '../support/until.ts';
import { LIES, createLiar } from '../support/gossip/liar.ts';
import { peerProcesses, type PeerProcess } from '../support/gossip/peer-process.ts';
import { NIGHTLY } from '../support/repetitions.ts';

/** Time runs so much faster: a minute's patience for an answer is six seconds. */
const CALM = 10;
/** And here one and a half, because every death costs one. */
const HASTE = 40;

const texts = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => `message ${String(from + index)}`);

async function postAll(peer: PeerProcess, all: readonly string[]): Promise<void> {
  // Those that are asked for together share a sync of the disk.
  for (let from = 0; from < all.length; from += 100)
    await Promise.all(all.slice(from, from + 100).map((text) => peer.control.post({ text })));
}

const hasAll = (peer: PeerProcess, count: number) => async (): Promise<boolean> =>
  (await peer.control.info()).counts['messages'] === count;

describe('peers as processes', () => {
  it('catch up a peer that was offline, including messages of an unknown author who has left', async () => {
    await using mesh = await peerProcesses(CALM);
    const alice = await mesh.peer('alice');
    await postAll(alice, texts(0, 30));
    const bob = await mesh.peer('bob', [alice]);
    await until(hasAll(bob, 30), 'bob has what alice said');
    await alice.stop();
    const carol = await mesh.peer('carol', [bob]);
    await until(hasAll(carol, 30), 'carol has it from bob');
    const rows = await carol.control.messages({ limit: 100 });
    expect(rows.map(({ text }) => text).toSorted()).toEqual(texts(0, 30).toSorted());
    expect(rows.every(({ isVerified, authorName }) => isVerified && authorName === null)).toBe(
      true,
    );
    expect((await carol.control.info()).counts['quarantined']).toBe(0);
  });

  it('deliver 1,200 messages in pages, and to two requesters at once', async () => {
    await using mesh = await peerProcesses(CALM);
    const [alice, bob, carol] = await Promise.all([
      mesh.peer('alice'),
      mesh.peer('bob', [], { reconciles: false }),
      mesh.peer('carol'),
    ]);
    await postAll(alice, texts(0, 1_200));
    await Promise.all(
      [bob, carol].map((one) => one.control.addPeer({ publicKey: alice.key, name: 'alice' })),
    );
    await until(hasAll(bob, 1_200), 'bob has it all, by pages');
    await until(hasAll(carol, 1_200), 'carol has it all, by reconciling');
    const due = texts(0, 1_200).toSorted();
    expect((await bob.texts()).toSorted()).toEqual(due);
    expect((await carol.texts()).toSorted()).toEqual(due);
    const [row] = await bob.control.peers();
    expect(row?.misbehaved).toBe(0);
  });

  it('delete an expired message on both sides', async () => {
    await using mesh = await peerProcesses(CALM);
    const [alice, bob, carol] = await Promise.all(
      ['alice', 'bob', 'carol'].map((name) => mesh.peer(name)),
    );
    if (!alice || !bob || !carol) throw new Error('Three were asked for.');
    const knowsAlice = (one: PeerProcess) =>
      one.control.addPeer({ publicKey: alice.key, name: 'alice' });
    await alice.control.post({ text: 'short', ttlSeconds: 15 * CALM });
    await alice.control.post({ text: 'long' });
    await knowsAlice(bob);
    await until(hasAll(bob, 2), 'bob has both');
    await until(hasAll(alice, 1), 'alice has one');
    await until(hasAll(bob, 1), 'bob has one');
    await knowsAlice(carol);
    await until(hasAll(carol, 1), 'carol has one');
    expect(await carol.texts()).toEqual(['long']);
    expect(await bob.texts()).toEqual(['long']);
  });

  it('restore the messages of a peer that lost its database, including its own', async () => {
    await using mesh = await peerProcesses(CALM);
    const alice = await mesh.peer('alice');
    const bob = await mesh.peer('bob', [alice]);
    await postAll(alice, texts(0, 20));
    await postAll(bob, texts(20, 40));
    await alice.control.addPeer({ publicKey: bob.key, name: 'bob' });
    await until(hasAll(alice, 40), 'alice has it all');
    await bob.kill();
    for (const suffix of ['', '-wal', '-shm'])
      rmSync(peerPaths(bob.home).store + suffix, { force: true });
    await bob.start();
    expect(await bob.texts()).toEqual([]);
    await bob.control.addPeer({ publicKey: alice.key, name: 'alice' });
    await until(hasAll(bob, 40), 'bob has it all again');
    expect((await bob.texts()).toSorted()).toEqual(texts(0, 40).toSorted());
  });

  // scenarios/gossip/till-and-office.spec.ts also kills both peers and the relay.
  it('converge even if the relay, the requester or the responder is killed', NIGHTLY, async () => {
    await using mesh = await peerProcesses(HASTE);
    const alice = await mesh.peer('alice');
    const bob = await mesh.peer('bob', [], { reconciles: false });
    await postAll(alice, texts(0, 300));
    await bob.control.addPeer({ publicKey: alice.key, name: 'alice' });
    const victims = [bob, alice, 'relay', bob, 'relay', alice] as const;
    let kills = 0;
    for (const [round, victim] of victims.entries()) {
      // Each round dies at another step of the session.
      await new Promise((resolve) => void setTimeout(resolve, 15 + 35 * round));
      if (victim === 'relay') {
        await mesh.killRelay();
        await mesh.startRelay();
      } else {
        await victim.kill();
        await victim.start();
      }
      kills++;
      await postAll(alice, [`after death ${String(round)}`]);
    }
    expect(kills).toBe(6);
    const missing = async (): Promise<string[]> => {
      const here = new Set(await bob.texts());
      return texts(0, 300).filter((text) => !here.has(text));
    };
    await until(async () => (await missing()).length === 0, 'bob has all that was there');
    const all = await bob.texts();
    expect(new Set(all).size).toBe(all.length);
    const { refusals } = await bob.control.info();
    expect(refusals['MESH_ERR_ENVELOPE_SIGNATURE'] ?? 0).toBe(0);
  });
});

describe('peers with two relays', () => {
  it('fail over when either relay is killed, and receive every message once', async () => {
    await using mesh = await peerProcesses(CALM, 2);
    // They name the relays in another order, so each posts to another one.
    const alice = await mesh.peer('alice');
    const bob = await mesh.peer('bob', [alice], { relay: mesh.relayUrls.toReversed() });
    await alice.control.addPeer({ publicKey: bob.key, name: 'bob' });
    const output: string[] = [];
    const expectReceived = async (text: string): Promise<void> => {
      output.push(`alice ${text}`, `bob ${text}`);
      await Promise.all([
        alice.control.post({ text: `alice ${text}` }),
        bob.control.send({ to: 'alice', text: `bob ${text}` }),
      ]);
      for (const [one, author] of [[alice, 'bob'] as const, [bob, 'alice'] as const])
        await until(
          async () => (await one.texts()).includes(`${author} ${text}`),
          `${one.name} has what was said ${text}`,
        );
    };
    await expectReceived('with both');
    await mesh.killRelay(0);
    await expectReceived('without the first');
    await bob.control.rotateKey();
    await expectReceived('with a new key');
    await mesh.startRelay(0);
    await mesh.killRelay(1);
    await expectReceived('without the second');
    const states = async (): Promise<(string | undefined)[]> =>
      (await alice.control.info()).relays.map(({ state }) => state);
    await until(
      async () => (await states()).join() === 'reachable,unreachable',
      'it is said which relay is away',
    );
    for (const one of [alice, bob]) {
      const texts = (await one.texts()).filter((text) => !text?.startsWith('('));
      expect(texts.toSorted()).toEqual(output.toSorted());
    }
  });
});

describe('a dishonest peer', () => {
  it('gets only its own messages accepted, and every rejection is counted', async () => {
    await using mesh = await peerProcesses(CALM);
    const [victim, honest] = await Promise.all([mesh.peer('victim'), mesh.peer('honest')]);
    const { peerId } = await victim.control.info();
    using liar = createLiar({ ...mesh, victim: peerId });
    await victim.control.addPeer({ publicKey: liar.key, name: 'liar' });
    await honest.control.post({ text: 'true' });
    await liar.answerOnce('the liar says so');
    await until(async () => (await victim.texts()).length > 0, 'the good one is there');
    await liar.makeNoise();
    await until(async () => {
      const { refusals } = await victim.control.info();
      return 'MESH_ERR_GOSSIP_META' in refusals;
    }, 'the noise is counted');
    expect(await victim.texts()).toEqual(['the liar says so']);
    const { refusals } = await victim.control.info();
    for (const code of LIES) expect(refusals[code] ?? 0, code).toBeGreaterThan(0);
    // Who lies about one keeps nobody from another.
    await victim.control.addPeer({ publicKey: honest.key, name: 'honest' });
    await until(async () => (await victim.texts()).includes('true'), 'the honest one is heard');
  });
});
