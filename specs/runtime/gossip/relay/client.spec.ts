/** @module-tag slow */
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it } from 'vitest';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { createRelayClient } from '../../../../runtime/gossip/relay/client.ts';
import { RELAY_LIMITS } from '../../../../runtime/gossip/relay/limits.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../../runtime/system/random.system.ts';
import { addressed, samplePeer } from '../../../support/gossip/envelopes.ts';
import { lyingRelay, type Lie } from '../../../support/gossip/lying-relay.ts';
import { sampleEnvelope, post, relayWorld } from '../../../support/gossip/relay-world.ts';
import { until } from '../../../support/until.ts';

const [ann, bob] = [samplePeer(1), samplePeer(2)];
const refusalOf = (code: string): string => JSON.stringify({ code, message: '' });
const ALWAYS = new AbortController().signal;
const clientOf = (url: string, change: object = {}) =>
  createRelayClient({ url, key: bob, clock: systemClock, random: systemRandom, ...change });
const codeFrom = async (work: Promise<unknown>): Promise<unknown> =>
  work.then(() => 'nothing', codeOf);

describe('a relay client', () => {
  it('posts, leases and acknowledges', async () => {
    await using world = await relayWorld();
    const [from, to] = [world.client(ann), world.client(bob)];
    const sent = [
      sampleEnvelope(ann, bob),
      sampleEnvelope(ann, bob, 1),
      sampleEnvelope(ann, bob, 2),
    ];
    const results = await from.post(
      [...sent, post(ann), ...sent.slice(0, 1)].map(addressed),
      ALWAYS,
    );
    expect(results.map((result) => ('code' in result ? result.code : result.type))).toEqual([
      'accepted',
      'accepted',
      'accepted',
      'MESH_ERR_RELAY_RECIPIENT',
      'duplicate',
    ]);
    const items = await to.lease(2, ALWAYS);
    expect(items.map(({ envelope }) => envelope)).toEqual(sent.slice(0, 2));
    const key = Buffer.from(ann.publicKey).toString('hex');
    expect(new Set(items.map(({ senderKey }) => senderKey))).toEqual(new Set([key]));
    const leases = items.map(({ lease }) => lease);
    await to.ack([...leases, ...leases], ALWAYS);
    await to.ack(leases, ALWAYS);
    expect(world.relay.counts()).toMatchObject({ items: 1, settled: 2 });
    expect((await to.lease(9, ALWAYS)).map(({ envelope }) => envelope)).toEqual(sent.slice(2));
  });

  it('reaches a relay that listens on 0.0.0.0 at its reported URL and at loopback', async () => {
    await using world = await relayWorld({ host: '0.0.0.0' });
    const { url, port } = world.relay;
    expect(url).not.toContain('0.0.0.0');
    for (const known of [url, `http://127.0.0.1:${port}`]) {
      const client = clientOf(known);
      expect(await client.lease(1, ALWAYS)).toEqual([]);
      client.close();
    }
  });

  it("splits a post that exceeds the relay's batch limits", async () => {
    await using world = await relayWorld();
    const body = 'x'.repeat(600_000);
    const many = Array.from({ length: RELAY_LIMITS.batchMax + 6 }, (_, seq) =>
      sampleEnvelope(ann, bob, seq, seq < 5 ? body : undefined),
    );
    const results = await world.client(ann).post(many.map(addressed), ALWAYS);
    expect(results).toEqual(many.map(() => ({ type: 'accepted' })));
  });

  it("signs again with the relay's time if the clocks differ", async () => {
    const behindMs = 86_400_000;
    const clock = { ...systemClock, now: () => Date.now() - behindMs };
    await using world = await relayWorld();
    const client = clientOf(world.relay.url, { clock });
    expect(await client.lease(1, ALWAYS)).toEqual([]);
    expect(await client.lease(1, ALWAYS)).toEqual([]);
    expect(world.relay.refusals()).toEqual({ MESH_ERR_RELAY_CLOCK: 1 });
    client.close();
  });

  it('reports the error for each message if a whole post is rejected', async () => {
    await using world = await relayWorld({ limits: { bodiesBytesMax: 10, bodyWaitMs: 0 } });
    const results = await world
      .client(ann)
      .post([sampleEnvelope(ann, bob), sampleEnvelope(ann, bob, 1)].map(addressed), ALWAYS);
    expect(results).toMatchObject([
      { type: 'refused', code: 'MESH_ERR_RELAY_BUSY', retryable: true },
      { type: 'refused', code: 'MESH_ERR_RELAY_BUSY', retryable: true },
    ]);
  });

  it("rejects with the relay's error code if a lease fails", async () => {
    await using world = await relayWorld({ limits: { requestsBurst: 1, requestsPerSecond: 0.1 } });
    const client = world.client(bob);
    await client.lease(1, ALWAYS);
    expect(await codeFrom(client.lease(1, ALWAYS))).toBe('MESH_ERR_RELAY_RATE');
  });

  it.each([
    ['keeps the path', ''],
    ['cuts the path off', '/mesh'],
  ])('reaches a relay under a path prefix if the reverse proxy %s', async (_, cut) => {
    const publicUrls: string[] = [];
    const proxy = createServer((from, to) => {
      const path = from.url?.slice(cut.length) ?? '';
      const on = request(
        `${world.relay.url}${path}`,
        { method: from.method ?? '', headers: from.headers },
        (response) => {
          to.writeHead(response.statusCode ?? 0, response.headers);
          response.pipe(to);
        },
      );
      from.pipe(on);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const { port } = proxy.address() as AddressInfo;
    publicUrls.push('https://another.example', `http://127.0.0.1:${port}/mesh`);
    await using world = await relayWorld({ publicUrls });
    const client = clientOf(`http://127.0.0.1:${port}/mesh/`);
    expect(await client.lease(1, ALWAYS)).toEqual([]);
    client.close();
    proxy.close();
    proxy.closeAllConnections();
  });

  it.each(['ftp://relay', 'relay', 'http://relay/?path', ''])('rejects the URL %j', (url) => {
    expect(() => clientOf(url)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_RELAY_REQUEST' }),
    );
  });

  it('reports a relay that is down or does not respond in time', async () => {
    const gone = await relayWorld();
    const { url } = gone.relay;
    await gone[Symbol.asyncDispose]();
    const client = clientOf(url);
    expect(await codeFrom(client.post([sampleEnvelope(bob, ann)].map(addressed), ALWAYS))).toBe(
      'MESH_ERR_RELAY_UNAVAILABLE',
    );
    await using unresponsive = await lyingRelay(() => ({ silent: true }));
    const waiting = clientOf(unresponsive.url, { timeoutMs: 50 });
    expect(await codeFrom(waiting.lease(1, ALWAYS))).toBe('MESH_ERR_RELAY_UNAVAILABLE');
    const stopped = clientOf(unresponsive.url);
    const ending = new AbortController();
    const asked = codeFrom(stopped.lease(1, ending.signal));
    ending.abort();
    expect(await asked).toBe('MESH_ERR_RELAY_UNAVAILABLE');
    const closed = codeFrom(stopped.ack(['1'], ALWAYS));
    stopped.close();
    expect(await closed).toBe('MESH_ERR_RELAY_UNAVAILABLE');
  });
});

describe('a client of a dishonest relay', () => {
  const item = JSON.stringify({ lease: '1', envelope: sampleEnvelope(ann, bob) });
  const accepted = '{"result":"accepted"}\n';

  it.each<[string, Lie]>([
    ['another status', { status: 302, body: accepted }],
    ['no results', { status: 202 }],
    ['more results than messages', { status: 202, body: accepted.repeat(2) }],
    ['a result of another form', { status: 202, body: '{"result":"sold"}' }],
    ['no JSON', { status: 202, body: '<html>' }],
    ['an error page', { status: 500, body: '<html>' }],
    ['an unknown error code', { status: 400, body: refusalOf('MESH_ERR_RELAY_INVENTED') }],
    [
      'an error code that relays do not use',
      { status: 400, body: refusalOf('MESH_ERR_CLI_USAGE') },
    ],
  ])('rejects a post response with %s', async (_, lie) => {
    await using relay = await lyingRelay(() => lie);
    const client = clientOf(relay.url);
    expect(await codeFrom(client.post([sampleEnvelope(bob, ann)].map(addressed), ALWAYS))).toBe(
      'MESH_ERR_RELAY_ANSWER',
    );
    client.close();
  });

  it.each<[string, Lie]>([
    ['more messages than were asked for', { body: `${item}\n`.repeat(2) }],
    ['a message of another form', { body: '{"lease":1}' }],
    ['a sender key of another form', { body: '{"lease":"1","sender_key":"x","envelope":{}}' }],
    ['an oversized body', { body: Buffer.alloc(8 * 1024 * 1024, 'x') }],
  ])('rejects an inbox response with %s', async (_, lie) => {
    await using relay = await lyingRelay(() => lie);
    const client = clientOf(relay.url);
    expect(await codeFrom(client.lease(1, ALWAYS))).toBe('MESH_ERR_RELAY_ANSWER');
    client.close();
  });

  it('passes invented messages on for verification, and fails on a truncated response', async () => {
    await using relay = await lyingRelay((request) =>
      request.includes('max=1')
        ? { body: '{"lease":"1","envelope":{"header":"invented"}}\n' }
        : { body: item, broken: true },
    );
    const client = clientOf(relay.url);
    expect(await client.lease(1, ALWAYS)).toEqual([
      { lease: '1', envelope: { header: 'invented' } },
    ]);
    expect(await codeFrom(client.lease(2, ALWAYS))).toBe('MESH_ERR_RELAY_UNAVAILABLE');
    client.close();
  });

  it('corrects its time only once per request', async () => {
    const nowMs = 5;
    const body = JSON.stringify({ code: 'MESH_ERR_RELAY_CLOCK', message: '', details: { nowMs } });
    await using relay = await lyingRelay(() => ({ status: 401, body }));
    const client = clientOf(relay.url);
    expect(await codeFrom(client.lease(1, ALWAYS))).toBe('MESH_ERR_RELAY_CLOCK');
    expect(relay.asked.length).toBe(2);
    client.close();
  });
});

describe('onWake', () => {
  it('fires for waiting messages, for new messages and after a relay restart', async () => {
    await using world = await relayWorld();
    const from = world.client(ann);
    await from.post([sampleEnvelope(ann, bob)].map(addressed), ALWAYS);
    const client = world.client(bob);
    let wakeCount = 0;
    const stop = client.onWake(() => wakeCount++);
    await until(() => wakeCount >= 2, 'told when it opened, and that something waits');
    const before = wakeCount;
    await from.post([sampleEnvelope(ann, bob, 1)].map(addressed), ALWAYS);
    await until(() => wakeCount > before);
    const away = wakeCount;
    await world.restart();
    await until(() => wakeCount > away);
    stop();
    const last = wakeCount;
    await world.restart();
    await from.post([sampleEnvelope(ann, bob, 2)].map(addressed), ALWAYS);
    expect(wakeCount).toBe(last);
  });

  it('reconnects after its socket is lost', async () => {
    await using relay = await lyingRelay(() => ({}));
    const client = clientOf(relay.url);
    client.onWake(() => {});
    await until(() => relay.upgrades() === 1);
    relay.hangUp();
    await until(() => relay.upgrades() === 2);
    client.close();
  });

  it('is limited to the inbox owner and to wakesOfPeerMax sockets', async () => {
    await using world = await relayWorld({ limits: { wakesOfPeerMax: 1 } });
    const stolen = await world.ask(ann, `/inbox/${bob.id}/wake`, { headers: UPGRADE });
    expect([stolen.status, stolen.code]).toEqual([403, 'MESH_ERR_RELAY_FORBIDDEN']);
    const unsigned = await world.ask(ann, `/inbox/${ann.id}/wake`, {
      headers: UPGRADE,
      authorization: null,
    });
    expect(unsigned.code).toBe('MESH_ERR_RELAY_PROOF');
    const other = await world.ask(ann, '/elsewhere', { headers: UPGRADE });
    expect([other.status, other.code]).toEqual([404, 'MESH_ERR_RELAY_NOT_FOUND']);
    const client = world.client(bob);
    let wakeCount = 0;
    client.onWake(() => wakeCount++);
    await until(() => wakeCount > 0);
    const second = await world.ask(bob, `/inbox/${bob.id}/wake`, { headers: UPGRADE });
    expect([second.status, second.code]).toEqual([503, 'MESH_ERR_RELAY_BUSY']);
  });
});

const UPGRADE = {
  connection: 'upgrade',
  upgrade: 'websocket',
  'sec-websocket-version': '13',
  'sec-websocket-key': Buffer.alloc(16).toString('base64'),
};
