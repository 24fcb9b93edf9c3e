/** `two-releases.ts OLD_CHECKOUT` lets a peer of that checkout and one of this checkout use every kind of message. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';

const load = async (root: string) => ({
  ...(await import(join(root, 'runtime/gossip/peer/start-peer.ts'))),
  ...(await import(join(root, 'runtime/gossip/relay/relay.ts'))),
});
const releases = {
  old: await load(process.argv[2]),
  new: await load(join(import.meta.dirname, '../../..')),
};
const isOldNumbering = existsSync(join(process.argv[2], 'runtime/gossip/position.ts'));

/** The spec that runs this program has the deadline. Ending with it leaves no process behind. */
async function until(look: () => Promise<unknown>) {
  for (const parent = process.ppid; process.ppid === parent; await pause(100)) {
    const found = await look();
    if (found) return found;
  }
  process.exit(1);
}
const find = async (peer, text: string) =>
  (await peer.messages()).findLast((one) => one.text === text);
const hears = (peer, text: string) => {
  console.error(`waiting for: ${text}`);
  return until(() => find(peer, text));
};

/** Sends a message, and waits until it is read and its receipt is back. */
async function exchange(from, to, request) {
  await from.send(request);
  const received = await hears(to, request.text);
  await until(async () => (await find(from, request.text)).deliveries[0].arrivedAt);
  return received;
}

for (const [name, { startRelay }] of Object.entries(releases)) {
  const relay = await startRelay({ path: `${name}.sqlite` });
  const start = (release: string, home: string) =>
    releases[release].startPeer({ home: `${name}-${home}`, relay: relay.url });
  let [ann, bob] = [await start('new', 'ann'), await start('old', 'bob')];
  // Posts from before they were contacts arrive only through the handshake.
  await ann.post({ text: 'early post of ann', id: 'p' });
  await bob.post({ text: 'early post of bob' });
  await ann.addPeer({ publicKey: (await bob.info()).publicKey, name: 'bob' });
  await bob.addPeer({ publicKey: (await ann.info()).publicKey, name: 'ann' });
  await hears(bob, 'early post of ann');
  await hears(ann, 'early post of bob');

  await exchange(ann, bob, { to: 'bob', text: 'one', id: 'd' });
  const { sequence, isContact } = await exchange(bob, ann, { to: 'ann', text: 'back' });
  assert.deepEqual([sequence, isContact], [isOldNumbering ? 1 : null, true]);

  await ann.group({ name: 'ops', change: 'create' });
  await ann.group({ name: 'ops', change: 'invite', peer: 'bob' });
  await hears(bob, '(shares the group ops)');
  await bob.group({ name: 'ops', change: 'join' });
  // A request for the key must change nothing in an old release.
  const { publicKey } = await ann.info();
  const ask = { mesh: 'group/1', name: 'ops', key: null, members: [publicKey, publicKey] };
  await ann.send({ to: 'bob', text: JSON.stringify(ask) });
  for (const [from, to, who] of [
    [ann, bob, 'ann'],
    [bob, ann, 'bob'],
  ]) {
    await from.group({ name: 'ops', change: 'rotate' });
    await exchange(from, to, { group: 'ops', text: `with the key of ${who}` });
  }
  if (name === 'old') {
    await ann.setRule({ who: 'bob', rule: 'blocked' });
    await bob.send({ to: 'ann', text: 'while blocked' });
    await until(async () => (await ann.info()).refusals.MESH_ERR_GOSSIP_UNWANTED);
    await ann.setRule({ who: 'bob', rule: null });
    await exchange(bob, ann, { to: 'ann', text: 'after the unblock' });

    // Ann now sends fills, which Bob does not know.
    await ann.rotateKey();
    assert.equal(
      (await exchange(ann, bob, { to: 'bob', text: 'new key of ann' })).authorName,
      'ann',
    );
    await bob.rotateKey();
    await bob.send({ to: 'ann', text: 'new key of bob' });
    await until(async () => (await find(ann, 'new key of bob'))?.isContact);
  }
  console.log(`${name} relay: ok`);

  if (name === 'new') {
    // Bob upgrades and Ann rolls back; then Ann upgrades again. The numbering continues.
    await Promise.all([ann.stop(), bob.stop()]);
    [ann, bob] = [await start('old', 'ann'), await start('new', 'bob')];
    await exchange(ann, bob, { to: 'bob', text: 'after the rollback' });
    await ann.stop();
    ann = await start('new', 'ann');
    const two = await exchange(ann, bob, { to: 'bob', text: 'two' });
    assert.deepEqual([two.sequence, two.missed], [isOldNumbering ? 3 : 2, 0]);
    console.log('swapped stores: ok');
  }
  await Promise.all([ann.stop(), bob.stop()]);
  await relay.stop();
}
