import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { encodeEnvelope } from '../../../../runtime/gossip/envelope-crypto.ts';
import { startRelay } from '../../../../runtime/gossip/relay/relay.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { metaMessage, samplePeer, withHeader } from '../../../support/gossip/envelopes.ts';
import {
  sampleEnvelope,
  lines,
  linesIn,
  post,
  relayWorld,
  type RelayWorld,
  type RelayResponse,
} from '../../../support/gossip/relay-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

const [ann, bob, eve] = [samplePeer(1), samplePeer(2), samplePeer(3)];
const inbox = `/inbox/${bob.id}`;
const idsIn = (response: RelayResponse) =>
  linesIn(response).map(
    (line) => (line as { envelope: ReturnType<typeof sampleEnvelope> }).envelope.header.seq,
  );
const acks = (...leases: string[]) => ({ body: JSON.stringify({ leases }) });
const leasesIn = (response: RelayResponse) => linesIn(response).map(({ lease }) => String(lease));

describe('POST /envelopes', () => {
  it('returns one result per envelope, in order, even if some are invalid', async () => {
    await using world = await relayWorld({ meshId: 'home' });
    const good = sampleEnvelope(ann, bob);
    const forged = withHeader(sampleEnvelope(ann, bob, 2), { seq: 9 });
    const body = Buffer.concat([
      lines(good),
      Buffer.from('this is poison\n'),
      lines(sampleEnvelope(eve, bob), post(ann), good, forged),
      lines({ ...sampleEnvelope(ann, bob, 3), signature: good.signature }),
      lines(withOld(4)),
      lines(sampleEnvelope(ann, bob, 5)),
    ]);
    const response = await world.ask(ann, '/envelopes', { body });
    expect(response.status).toBe(202);
    const outcome = linesIn(response).map(({ result, code }) => code ?? result);
    expect(outcome).toEqual([
      'accepted',
      'MESH_ERR_ENVELOPE_MALFORMED',
      'MESH_ERR_RELAY_SENDER',
      'MESH_ERR_RELAY_RECIPIENT',
      'duplicate',
      'MESH_ERR_ENVELOPE_ID',
      'MESH_ERR_ENVELOPE_SIGNATURE',
      'MESH_ERR_ENVELOPE_EXPIRED',
      'accepted',
    ]);
    expect(idsIn(await world.ask(bob, inbox))).toEqual([0, 5]);
    expect(world.relay.refusals()).toMatchObject({ MESH_ERR_RELAY_SENDER: 1 });
  });

  it('rejects envelopes from another mesh if it has a mesh id', async () => {
    await using world = await relayWorld({ meshId: 'office' });
    const response = await world.ask(ann, '/envelopes', { body: lines(sampleEnvelope(ann, bob)) });
    expect(linesIn(response)).toMatchObject([{ code: 'MESH_ERR_ENVELOPE_FOREIGN_MESH' }]);
  });

  it('stores each message once per recipient, even after it was acknowledged', async () => {
    await using world = await relayWorld();
    const body = lines(sampleEnvelope(ann, bob));
    await world.ask(ann, '/envelopes', { body });
    await world.ask(bob, `${inbox}/ack`, acks(...leasesIn(await world.ask(bob, inbox))));
    const again = await world.ask(ann, '/envelopes', { body });
    expect(linesIn(again)).toEqual([{ result: 'duplicate' }]);
    expect(idsIn(await world.ask(bob, inbox))).toEqual([]);
    expect(world.relay.counts()).toMatchObject({ items: 0, bytes: 0, inboxes: 0, settled: 1 });
  });

  it('loses no confirmed write across a restart', async () => {
    await using world = await relayWorld();
    await world.ask(ann, '/envelopes', {
      body: lines(sampleEnvelope(ann, bob), sampleEnvelope(ann, bob, 1)),
    });
    const [first] = leasesIn(await world.ask(bob, inbox));
    await world.ask(bob, `${inbox}/ack`, acks(first ?? ''));
    await world.restart();
    expect(idsIn(await world.ask(bob, inbox))).toEqual([1]);
  });
});

/** A message that has ended. */
const withOld = (seq: number) =>
  metaMessage(ann, bob, seq, { createdAtMs: Date.now() - 2000, ttlSeconds: 1 });

describe('a relay whose disk is full', () => {
  it('responds with 503 without revealing its file path, and keeps its messages', async () => {
    await using world = await relayWorld({ bytesMax: 200 * 1024 });
    await world.ask(ann, '/envelopes', { body: lines(sampleEnvelope(ann, bob)) });
    const large = [1, 2, 3, 4].map((seq) => sampleEnvelope(ann, bob, seq, 'x'.repeat(60_000)));
    const response = await world.ask(ann, '/envelopes', { body: lines(...large) });
    expect([response.status, response.code]).toEqual([503, 'MESH_ERR_DATABASE_UNAVAILABLE']);
    expect(response.text).not.toContain('sqlite');
    expect(response.text).toContain('"retryable":true');
    expect(idsIn(await world.ask(bob, inbox))).toEqual([0]);
  });
});

describe('a post of arbitrary bytes', () => {
  it('gets an error code for each invalid line, and its valid lines are still accepted', async () => {
    await using world = await relayWorld();
    const good = sampleEnvelope(ann, bob);
    const line = fc
      .uint8Array({ minLength: 1, maxLength: 200 })
      .map((bytes) => Buffer.from(bytes.map((byte) => (byte === 10 ? 0 : byte))));
    await fc.assert(
      fc.property(fc.array(line, { minLength: 1, maxLength: 8 }), async (junk) => {
        const body = Buffer.concat(
          [...junk, encodeEnvelope(good)].flatMap((one) => [one, LINE_FEED]),
        );
        const response = linesIn(await world.ask(ann, '/envelopes', { body }));
        expect(
          response.slice(0, -1).every(({ code }) => code === 'MESH_ERR_ENVELOPE_MALFORMED'),
        ).toBe(true);
        expect(response.length).toBe(junk.length + 1);
        expect(response.at(-1)?.['result']).toMatch(/accepted|duplicate/);
      }),
      { numRuns: 30 },
    );
  });
});

const LINE_FEED = Buffer.from('\n');

describe('quotas', () => {
  const limits = {
    inboxItemsMax: 4,
    inboxItemsOfSenderMax: 3,
    senderItemsMax: 5,
    inboxBytesMax: 100_000,
    senderBytesMax: 100_000,
  };
  const results = async (world: RelayWorld, ...sent: ReturnType<typeof sampleEnvelope>[]) =>
    linesIn(await world.ask(ann, '/envelopes', { body: lines(...sent) })).map(
      ({ result, code }) => code ?? result,
    );

  it("limit both an inbox's size and one sender's share of it", async () => {
    await using world = await relayWorld({ limits });
    const four = [0, 1, 2, 3].map((seq) => sampleEnvelope(ann, bob, seq));
    expect(await results(world, ...four)).toEqual([
      'accepted',
      'accepted',
      'accepted',
      'MESH_ERR_RELAY_INBOX_FULL',
    ]);
    const [one, two] = [sampleEnvelope(eve, bob), sampleEnvelope(eve, bob, 1)];
    const response = await world.ask(eve, '/envelopes', { body: lines(one, two) });
    expect(linesIn(response)).toMatchObject([
      { result: 'accepted' },
      { code: 'MESH_ERR_RELAY_INBOX_FULL', retryable: true },
    ]);
  });

  it("limit a sender's waiting messages, and accept more once they are acknowledged", async () => {
    await using world = await relayWorld({ limits });
    const to = [bob, eve, samplePeer(4)].flatMap((peer) =>
      [0, 1].map((seq) => sampleEnvelope(ann, peer, seq)),
    );
    expect((await results(world, ...to)).slice(-2)).toEqual([
      'accepted',
      'MESH_ERR_RELAY_SENDER_FULL',
    ]);
    await world.ask(bob, `${inbox}/ack`, acks(...leasesIn(await world.ask(bob, inbox))));
    expect(await results(world, ...to.slice(-1))).toEqual(['accepted']);
  });

  it('also limit bytes', async () => {
    await using world = await relayWorld({ limits });
    const large = [0, 1].map((seq) => sampleEnvelope(ann, bob, seq, 'x'.repeat(60_000)));
    expect(await results(world, ...large)).toEqual(['accepted', 'MESH_ERR_RELAY_INBOX_FULL']);
  });
});

describe('GET /inbox/PEER', () => {
  it('leases waiting messages oldest first, and again after the lease expires', async () => {
    let nowMs = Date.now();
    await using world = await relayWorld({ clock: { ...systemClock, now: () => nowMs } });
    await world.ask(ann, '/envelopes', {
      body: lines(...[0, 1, 2].map((seq) => sampleEnvelope(ann, bob, seq))),
    });
    const ask = (query: string) => world.ask(bob, `${inbox}${query}`, { timeMs: nowMs });
    expect(idsIn(await ask('?max=2'))).toEqual([0, 1]);
    expect(idsIn(await ask('?max=2'))).toEqual([2]);
    expect(idsIn(await ask(''))).toEqual([]);
    nowMs += 59_999;
    expect(idsIn(await ask(''))).toEqual([]);
    nowMs += 1;
    expect(idsIn(await ask(''))).toEqual([0, 1, 2]);
  });

  it('leases the least delivered messages first, so a poison message blocks nothing', async () => {
    await using world = await relayWorld({ limits: { leaseMs: 0 } });
    await world.ask(ann, '/envelopes', {
      body: lines(sampleEnvelope(ann, bob, 0), sampleEnvelope(ann, bob, 1)),
    });
    const seen = [];
    for (let round = 0; round < 4; round++)
      seen.push(...idsIn(await world.ask(bob, `${inbox}?max=1`)));
    expect(seen).toEqual([0, 1, 0, 1]);
  });

  it('leases up to leaseBytesMax, but at least one message', async () => {
    await using world = await relayWorld({ limits: { leaseBytesMax: 1 } });
    await world.ask(ann, '/envelopes', {
      body: lines(sampleEnvelope(ann, bob, 0), sampleEnvelope(ann, bob, 1)),
    });
    expect(idsIn(await world.ask(bob, inbox))).toEqual([0]);
  });

  it('long-polls until the first message arrives or the wait expires', async () => {
    await using world = await relayWorld();
    const waiting = world.ask(bob, `${inbox}?wait=20000`);
    const [response] = await Promise.all([
      waiting,
      world.ask(ann, '/envelopes', { body: lines(sampleEnvelope(ann, bob)) }),
    ]);
    expect(idsIn(response)).toEqual([0]);
    expect(idsIn(await world.ask(bob, `${inbox}?wait=1`))).toEqual([]);
  });

  it('lists headers without bodies, and leases nothing', async () => {
    await using world = await relayWorld();
    const sent = sampleEnvelope(ann, bob);
    await world.ask(ann, '/envelopes', { body: lines(sent) });
    expect(linesIn(await world.ask(bob, `${inbox}/headers`))).toEqual([sent.header]);
    expect(idsIn(await world.ask(bob, inbox))).toEqual([0]);
  });

  it("does not let a peer read, acknowledge or list another peer's messages", async () => {
    await using world = await relayWorld();
    await world.ask(ann, '/envelopes', { body: lines(sampleEnvelope(ann, bob)) });
    const [lease] = leasesIn(await world.ask(bob, inbox));
    for (const path of [inbox, `${inbox}/headers`])
      expect((await world.ask(eve, path)).code).toBe('MESH_ERR_RELAY_FORBIDDEN');
    const stolen = await world.ask(eve, `${inbox}/ack`, acks(lease ?? ''));
    expect([stolen.status, stolen.code]).toEqual([403, 'MESH_ERR_RELAY_FORBIDDEN']);
    const own = await world.ask(eve, `/inbox/${eve.id}/ack`, acks(lease ?? '', 'x', '-1', '99'));
    expect(JSON.parse(own.text)).toEqual({ acknowledged: 0 });
    expect(world.relay.counts().items).toBe(1);
  });
});

describe('the relay lifecycle', () => {
  it('prunes expired messages automatically', async () => {
    let nowMs = Date.now();
    const clock = { ...systemClock, now: () => nowMs };
    await using world = await relayWorld({ clock, limits: { pruneIntervalMs: 5 } });
    const short = metaMessage(ann, bob, 0, { createdAtMs: nowMs, ttlSeconds: 60 });
    await world.ask(ann, '/envelopes', { body: lines(short), timeMs: nowMs });
    expect(world.relay.counts().items).toBe(1);
    nowMs += 60_000;
    await until(() => world.relay.counts().items === 0);
    expect(world.relay.counts()).toMatchObject({ items: 0, bytes: 0, inboxes: 0 });
  });

  it('runs as a supervision tree, and reports health and metrics', async () => {
    await using world = await relayWorld();
    const { children } = world.relay.describe();
    expect(children.map(({ path }) => path)).toEqual(['relay/listener', 'relay/pruner']);
    await world.ask(ann, '/envelopes', { body: lines(sampleEnvelope(ann, bob)) });
    await world.ask(ann, inbox);
    expect((await world.ask(ann, '/livez', { authorization: null })).text).toBe('ok\n');
    const { text } = await world.ask(ann, '/metrics', { authorization: null });
    expect(await world.relay.metrics()).toContain('mesh_relay_requests_total{status="403"} 1');
    expect(text).toContain('mesh_relay_envelopes_total{result="accepted"} 1');
    expect(text).toContain('mesh_relay_refusals_total{code="MESH_ERR_RELAY_FORBIDDEN"} 1');
    expect(text).toContain('mesh_relay_waiting_messages 1');
  });

  it('fails if the port is in use, and releases its file', async () => {
    await using world = await relayWorld();
    using folder = scratch();
    const path = folder.file('relay.sqlite');
    const second = startRelay({ path, port: world.relay.port });
    expect(await second.catch(codeOf)).toBe('MESH_ERR_RELAY_LISTEN');
    await (await startRelay({ path })).stop();
  });
});
