/**
 * A whole program that is to be killed at any moment: `store-program.ts FILE FROM`. It says how many
 * messages it found and how many of those before FROM are missing, then stores more, ten at a time,
 * and prints `stored SEQ` and `number N` for what is durable.
 */
import { flushCompileCache } from 'node:module';
import { openPeerStore } from '../../../runtime/gossip/store/peer-store.sqlite.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { publicMessage, samplePeer } from './envelopes.ts';

// A killed program does not write its compile cache.
flushCompileCache();

const [path = '', from = '0'] = process.argv.slice(2);
const BATCH = 10;
const author = samplePeer(1);
const messagesOf = (first: number) =>
  Array.from({ length: BATCH }, (_, at) => publicMessage(author, first + at));
const print = (line: string): void => {
  process.stdout.write(`${line}\n`);
};

const store = await openPeerStore({ path, clock: systemClock });
let missing = 0;
for (let first = 0; first < Number(from); first += BATCH) {
  const ids = messagesOf(first).map(({ header }) => header.message_id);
  missing += (await store.missingOf(ids)).length;
}
print(`found ${(await store.counts()).messages} ${missing}`);

const keys = { [author.id]: Buffer.from(author.publicKey).toString('hex') };
for (let first = Number(from); ; first += BATCH) {
  const nowMs = systemClock.now();
  const verified = messagesOf(first).map((envelope) => ({ envelope, from: author.id }));
  const [seq] = await Promise.all([
    store.nextSeq(),
    store.settle({ nowMs, keys, verified, quarantined: [], rejected: [] }),
  ]);
  print(`number ${seq}`);
  print(`stored ${first + BATCH}`);
}
