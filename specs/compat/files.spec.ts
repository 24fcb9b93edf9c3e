/** Single files that 6ed500aa wrote. The root was made for this spec, and no mesh has it. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { readRoots } from '../../runtime/coordinator/built-in/roots.fs.ts';
import { openPeerStore } from '../../runtime/gossip/store/peer-store.sqlite.ts';
import { Tallies } from '../../runtime/mesh/usage/tallies.sqlite.ts';
import { systemClock as clock } from '../../runtime/system/clock.system.ts';
import { scratch } from '../support/scratch.ts';

const WRITTEN_MS = 1_798_230_100_000;

function unpacked(folder, name) {
  const packed = readFileSync(join(import.meta.dirname, '6ed500aa', `${name}.gz`));
  writeFileSync(folder.file(name), gunzipSync(packed));
  return folder.file(name);
}

it('reads peer.sqlite of format 5, with delivered messages and those that await a receipt', async () => {
  using folder = scratch();
  const store = await openPeerStore({ path: unpacked(folder, 'peer.sqlite'), clock });
  const ids = (await store.feedTail(10)).map(({ envelope }) => envelope.header.message_id);
  const arrived = (await store.deliveries(ids)).flatMap(({ arrivedAtMs }) => arrivedAtMs ?? []);
  const due = await store.dueOutgoing(WRITTEN_MS + 3_600_000, 10);
  await store.close();
  expect(arrived).toEqual([1_798_230_052_841, 1_798_230_057_643]);
  expect(due.map(({ envelope }) => envelope.header.message_id.slice(0, 8))).toEqual(['42f717ff']);
});

it('reads usage.sqlite of format 1', () => {
  using folder = scratch();
  const tallies = new Tallies({ path: unpacked(folder, 'usage.sqlite'), clock });
  const apps = tallies.apps();
  tallies.close();
  expect(apps).toEqual(expect.arrayContaining(['hello', 'shop']));
});

it('reads roots.json of format 1', async () => {
  expect(await readRoots(join(import.meta.dirname, '6ed500aa', 'home'))).toEqual({
    version: 1,
    roots: [{ id: '03d1dae4d7b33a90', secret: expect.stringMatching(/^2c487469f036a5a3/) }],
    revoked: [],
  });
});
