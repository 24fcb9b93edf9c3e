import { codeThrownBy } from '../../../support/thrown-code.ts';
import { connect } from 'node:net';
import { describe, expect, it } from 'vitest';
import { peerIdOf } from '../../../../runtime/gossip/envelope-crypto.ts';
import { RELAY_LIMITS } from '../../../../runtime/gossip/relay/limits.ts';
import { Rates, ReplayGuard } from '../../../../runtime/gossip/relay/admission.ts';
import { NOW_MS, samplePeer } from '../../../support/gossip/envelopes.ts';
import { sampleEnvelope, lines, linesIn, relayWorld } from '../../../support/gossip/relay-world.ts';
import { eventually, until } from '../../../support/until.ts';

const [ann, bob] = [samplePeer(1), samplePeer(2)];
const inbox = `/inbox/${bob.id}`;

describe('a request', () => {
  it.each([
    ['is not signed', { authorization: null }],
    ['has a proof of another form', { authorization: 'Bearer x' }],
    ['was signed for another relay', { relay: 'http://127.0.0.1:1' }],
    ['was signed for another path', { signedPath: `/inbox/${ann.id}` }],
    ['was signed for another query', { signedPath: `${inbox}?max=1` }],
    ['was signed for another body', { body: '{"leases":[]}', signedBody: '{"leases":["1"]}' }],
  ])('is refused when it %s', async (_, change) => {
    await using world = await relayWorld();
    const path = 'body' in change ? `${inbox}/ack` : inbox;
    const response = await world.ask(bob, path, change);
    expect([response.status, response.code]).toEqual([401, 'MESH_ERR_RELAY_PROOF']);
  });

  it('is accepted for every loopback name and for the configured public URLs', async () => {
    await using world = await relayWorld({ publicUrls: ['https://relay.example'] });
    const { port } = world.relay;
    const names = [`http://localhost:${port}`, `http://[::1]:${port}`, 'https://relay.example'];
    for (const relay of names) expect((await world.ask(bob, inbox, { relay })).status).toBe(200);
  });

  it("is accepted only for the relay's own address if it listens on another one", async () => {
    await using world = await relayWorld({ host: '127.0.0.2' });
    const { port, url } = world.relay;
    expect(url).toBe(`http://127.0.0.2:${port}`);
    expect((await world.ask(bob, inbox)).status).toBe(200);
    const other = await world.ask(bob, inbox, { relay: `http://127.0.0.1:${port}` });
    expect(other.code).toBe('MESH_ERR_RELAY_PROOF');
    await using second = await relayWorld({ host: '::1' });
    expect(second.relay.url).toBe(`http://[::1]:${second.relay.port}`);
    expect((await second.ask(bob, inbox)).status).toBe(200);
  });

  it('is rejected if it is replayed', async () => {
    await using world = await relayWorld();
    const [nonce, timeMs] = ['ab'.repeat(16), Date.now()];
    expect((await world.ask(bob, inbox, { nonce, timeMs })).status).toBe(200);
    const again = await world.ask(bob, inbox, { nonce, timeMs });
    expect([again.status, again.code]).toEqual([401, 'MESH_ERR_RELAY_REPLAYED']);
    expect((await world.ask(ann, `/inbox/${ann.id}`, { nonce })).status).toBe(200);
  });

  it("that is replayed does not count against the original sender's rate limit", async () => {
    await using world = await relayWorld({
      limits: { requestsBurst: 2, requestsPerSecond: 0.001 },
    });
    const [nonce, timeMs] = ['ef'.repeat(16), Date.now()];
    await world.ask(bob, inbox, { nonce, timeMs });
    for (let round = 0; round < 3; round++)
      expect((await world.ask(bob, inbox, { nonce, timeMs })).code).toBe('MESH_ERR_RELAY_REPLAYED');
    expect((await world.ask(bob, inbox)).status).toBe(200);
  });

  it("with a timestamp outside the window is rejected with the relay's time", async () => {
    await using world = await relayWorld();
    for (const timeMs of [0, Date.now() - 61_000, Date.now() + 60_000]) {
      const askedMs = Date.now();
      const response = await world.ask(bob, inbox, { timeMs });
      expect([response.status, response.code]).toEqual([401, 'MESH_ERR_RELAY_CLOCK']);
      const { details } = JSON.parse(response.text) as { details: { nowMs: number } };
      expect(details.nowMs).toBeGreaterThanOrEqual(askedMs);
      expect(details.nowMs).toBeLessThanOrEqual(Date.now());
    }
  });

  it('cannot be replayed after the relay restarts', async () => {
    await using world = await relayWorld();
    const [nonce, timeMs] = ['cd'.repeat(16), Date.now()];
    expect((await world.ask(bob, inbox, { nonce, timeMs })).status).toBe(200);
    await world.restart();
    expect((await world.ask(bob, inbox, { nonce, timeMs })).code).toBe('MESH_ERR_RELAY_CLOCK');
  });

  it("over the peer's rate limit is rejected with the time to wait", async () => {
    await using world = await relayWorld({
      limits: { requestsBurst: 2, requestsPerSecond: 0.001 },
    });
    for (let round = 0; round < 2; round++) await world.ask(bob, inbox);
    const response = await world.ask(bob, inbox);
    expect([response.status, response.code]).toEqual([429, 'MESH_ERR_RELAY_RATE']);
    expect(Number(response.headers['retry-after'])).toBeGreaterThan(0);
    expect((await world.ask(ann, `/inbox/${ann.id}`)).status).toBe(200);
  });

  it.each([
    ['MESH_ERR_RELAY_NOT_FOUND', 404, '/', {}],
    ['MESH_ERR_RELAY_NOT_FOUND', 404, '/inbox/short', {}],
    ['MESH_ERR_RELAY_NOT_FOUND', 404, '/envelopes', {}],
    ['MESH_ERR_RELAY_NOT_FOUND', 404, inbox, { method: 'DELETE' }],
    ['MESH_ERR_RELAY_REQUEST', 400, `${inbox}?max=0`, {}],
    ['MESH_ERR_RELAY_REQUEST', 400, `${inbox}?all=1`, {}],
    ['MESH_ERR_RELAY_REQUEST', 400, `${inbox}/ack`, { body: '{' }],
    ['MESH_ERR_RELAY_REQUEST', 400, `${inbox}/ack`, { body: '{"leases":[1]}' }],
    [
      'MESH_ERR_RELAY_REQUEST',
      400,
      `${inbox}/ack`,
      {
        body: JSON.stringify({
          leases: Array.from({ length: RELAY_LIMITS.acksMax + 1 }, () => '1'),
        }),
      },
    ],
    [
      'MESH_ERR_RELAY_REQUEST',
      400,
      '/envelopes',
      { body: 'x\n'.repeat(RELAY_LIMITS.batchMax + 1) },
    ],
    [
      'MESH_ERR_RELAY_TOO_LARGE',
      413,
      '/envelopes',
      { body: Buffer.alloc(RELAY_LIMITS.bodyBytesMax + 1) },
    ],
  ] as const)('fails with %s (%i) for %s', async (code, status, path, change) => {
    await using world = await relayWorld();
    const response = await world.ask(bob, path, change);
    expect([response.status, response.code]).toEqual([status, code]);
  });

  it('gets a 503 if there is no buffer space for its body', async () => {
    await using world = await relayWorld({ limits: { bodiesBytesMax: 100, bodyWaitMs: 0 } });
    const response = await world.ask(ann, '/envelopes', { body: lines(sampleEnvelope(ann, bob)) });
    expect([response.status, response.code]).toEqual([503, 'MESH_ERR_RELAY_BUSY']);
  });

  it('waits for buffer space until other requests finish', async () => {
    const bodies = [0, 1, 2, 3].map((seq) => lines(sampleEnvelope(ann, bob, seq)));
    const bodiesBytesMax = Math.max(...bodies.map((body) => Buffer.byteLength(body)));
    await using world = await relayWorld({ limits: { bodiesBytesMax } });
    const all = await Promise.all(bodies.map((body) => world.ask(ann, '/envelopes', { body })));
    expect(all.map(({ status }) => status)).toEqual([202, 202, 202, 202]);
  });

  it('for an inbox gets a 503 while too many response bytes are in flight', async () => {
    await using world = await relayWorld({ limits: { answersBytesMax: 0 } });
    const response = await world.ask(bob, `/inbox/${bob.id}`);
    expect([response.status, response.code]).toEqual([503, 'MESH_ERR_RELAY_BUSY']);
  });

  it('over the envelope rate limit fails with MESH_ERR_RELAY_RATE', async () => {
    await using world = await relayWorld({
      limits: { envelopesBurst: 2, envelopesPerSecond: 0.1 },
    });
    const two = lines(sampleEnvelope(ann, bob), sampleEnvelope(ann, bob, 1));
    expect(linesIn(await world.ask(ann, '/envelopes', { body: two })).length).toBe(2);
    const response = await world.ask(ann, '/envelopes', { body: two });
    expect(response.code).toBe('MESH_ERR_RELAY_RATE');
  });
});

describe('a connection', () => {
  it('is closed if its headers or body arrive too slowly', async () => {
    const limits = { headTimeoutMs: 100, requestTimeoutMs: 200, idleTimeoutMs: 400 };
    await using world = await relayWorld({ limits });
    const slow = [
      'GET / HT',
      'POST /envelopes HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\nabc',
      '',
    ];
    const ended = slow.map((text) => {
      const socket = connect(world.relay.port, '127.0.0.1', () => void socket.write(text));
      let isEnded = false;
      socket.resume();
      socket.on('error', () => {
        isEnded = true;
      });
      socket.on('close', () => {
        isEnded = true;
      });
      return () => isEnded;
    });
    await until(() => ended.every((isEnded) => isEnded()));
    await eventually(async () => expect((await world.ask(bob, inbox)).status).toBe(200));
  });

  it('beyond connectionsMax is closed without a response', async () => {
    await using world = await relayWorld({ limits: { connectionsMax: 2 } });
    const open = [1, 2].map(() => connect(world.relay.port, '127.0.0.1'));
    await Promise.all(
      open.map((socket) => new Promise((resolve) => socket.once('connect', resolve))),
    );
    await expect(world.ask(bob, inbox)).rejects.toThrow(/ECONNRESET|EPIPE|socket hang up/);
    for (const socket of open) socket.destroy();
    await until(() => open.every(({ closed }) => closed));
  });
});

describe('ReplayGuard', () => {
  const limits = { behindMs: 60_000, aheadMs: 10_000, noncesMax: 3 };
  const request = (nonce: number, timeMs = NOW_MS) => ({
    key: peerIdOf(ann.publicKey),
    nonce: String(nonce),
    timeMs,
  });

  it('accepts timestamps within its window, to the millisecond', () => {
    const guard = new ReplayGuard(limits, 0);
    for (const timeMs of [NOW_MS - 60_000, NOW_MS, NOW_MS + 10_000])
      expect(codeThrownBy(() => guard.checkTime(timeMs, NOW_MS))).toBe('nothing');
    for (const timeMs of [NOW_MS - 60_001, NOW_MS + 10_001])
      expect(codeThrownBy(() => guard.checkTime(timeMs, NOW_MS))).toBe('MESH_ERR_RELAY_CLOCK');
  });

  it('forgets a nonce only when its timestamp is no longer accepted', () => {
    const guard = new ReplayGuard(limits, 0);
    guard.admit(request(1));
    expect(codeThrownBy(() => guard.admit(request(1)))).toBe('MESH_ERR_RELAY_REPLAYED');
    guard.checkTime(NOW_MS + 62_000, NOW_MS + 62_000);
    expect(guard.size).toBe(0);
    expect(codeThrownBy(() => guard.checkTime(NOW_MS, NOW_MS))).toBe('MESH_ERR_RELAY_CLOCK');
  });

  it('shortens its window during a flood, and still accepts no replay', () => {
    const guard = new ReplayGuard(limits, 0);
    for (const nonce of [1, 2]) guard.admit(request(nonce, NOW_MS - 5000));
    for (const nonce of [3, 4]) guard.admit(request(nonce));
    expect(guard.size).toBe(2);
    expect(codeThrownBy(() => guard.checkTime(NOW_MS - 5000, NOW_MS))).toBe('MESH_ERR_RELAY_CLOCK');
    expect(codeThrownBy(() => guard.checkTime(NOW_MS, NOW_MS))).toBe('nothing');
    expect(codeThrownBy(() => guard.admit(request(4)))).toBe('MESH_ERR_RELAY_REPLAYED');
  });
});

describe('Rates', () => {
  it('allows a burst, then refills at the configured rate', () => {
    const rates = new Rates({ perSecond: 10, burst: 5, peersMax: 2 });
    const take = (count: number, nowMs: number, peer = 'a') =>
      codeThrownBy(() => rates.take(peer, count, nowMs));
    expect([take(5, 0), take(1, 0), take(1, 99), take(1, 100), take(1, 150)]).toEqual([
      'nothing',
      'MESH_ERR_RELAY_RATE',
      'MESH_ERR_RELAY_RATE',
      'nothing',
      'MESH_ERR_RELAY_RATE',
    ]);
    expect([take(6, 10_000), take(5, 10_000)]).toEqual(['nothing', 'MESH_ERR_RELAY_RATE']);
  });

  it('tracks at most peersMax peers', () => {
    const rates = new Rates({ perSecond: 0.001, burst: 1, peersMax: 2 });
    for (const peer of ['a', 'b', 'c']) rates.take(peer, 1, 0);
    expect(codeThrownBy(() => rates.take('c', 1, 0))).toBe('MESH_ERR_RELAY_RATE');
    expect(codeThrownBy(() => rates.take('a', 1, 0))).toBe('nothing');
  });
});
