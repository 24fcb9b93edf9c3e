/** Blue/green at the edge's side: what a client notices of fifty switches, and of slow neighbours. */
import { once } from 'node:events';
import { Agent, request, type RequestListener } from 'node:http';
import { connect } from 'node:http2';
import { describe, expect, it } from 'vitest';
import { VirtualClock } from '../../runtime/library/testing/virtual-clock.ts';
import type { Edge } from '../../runtime/edge/edge.ts';
import type { RoutingTable } from '../../runtime/edge/routing-table.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { startEdge, startEdgeFor, type Upstream } from '../runtime/edge/edge-world.ts';
import { startPublic } from '../runtime/edge/public-edge.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { until } from '../support/until.ts';

interface Answer {
  readonly status: number;
  readonly body: string;
}

/** One request of a keep-alive agent. */
const ask = (agent: Agent, port: number, method: string, body: string): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const headers = { 'Content-Length': Buffer.byteLength(body) };
    const outgoing = request({ agent, port, path: '/app/x', method, headers }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (chunk: string) => {
        text += chunk;
      });
      response.on('end', () => resolve({ status: response.statusCode ?? 0, body: text }));
      response.on('error', reject);
    });
    outgoing.on('error', reject).end(body);
  });

const SWITCHES = repetitions(20, 50);
const LOOPS = 32;

/** An edge, and clients of it. */
interface Served extends AsyncDisposable {
  readonly edge: Edge;
  readonly routes: RoutingTable;
  http(serve: RequestListener): Promise<Upstream>;
  ask(method: string, body: string): Promise<Answer>;
}

async function overHttp1(): Promise<Served> {
  const world = await startEdge();
  const agent = new Agent({ keepAlive: true, maxSockets: LOOPS });
  return {
    edge: world.edge,
    routes: world.routes,
    http: (serve) => world.http(serve),
    ask: (method, body) => ask(agent, world.port, method, body),
    async [Symbol.asyncDispose]() {
      agent.destroy();
      await world[Symbol.asyncDispose]();
    },
  };
}

async function overHttp2(): Promise<Served> {
  const world = await startPublic();
  const socket = await world.secure('a.test', { ALPNProtocols: ['h2'] });
  const session = connect('https://a.test', { createConnection: () => socket });
  return {
    ...world,
    async ask(method, body) {
      const stream = session.request({ ':method': method, ':path': '/x' }, { endStream: false });
      stream.end(body);
      const [headers] = (await once(stream, 'response')) as [{ ':status': number }];
      let text = '';
      for await (const chunk of stream.setEncoding('utf8')) text += chunk as string;
      return { status: headers[':status'], body: text };
    },
    async [Symbol.asyncDispose]() {
      session.destroy();
      await world[Symbol.asyncDispose]();
    },
  };
}

describe('fifty switches under constant load', needs('openssl'), () => {
  it.each([
    ['HTTP/1.1', overHttp1],
    ['HTTP/2', overHttp2],
  ])('fail no request of %s, and leave no connection to an old instance', async (_, serve) => {
    await using world = await serve();
    const start = (name: string): Promise<Upstream> =>
      world.http((incoming, response) => {
        let taken = '';
        incoming.setEncoding('utf8').on('data', (chunk: string) => {
          taken += chunk;
        });
        // Some answers take longer than a switch, so that drains have something to wait for.
        const wait = taken.length % 5 === 0 ? Math.random() * 20 : 0;
        incoming.on('end', () => setTimeout(() => response.end(`${name}:${taken}`), wait));
      });
    let active = await start('v0');
    world.routes.publish('app', [active.target]);
    const wrong: unknown[] = [];
    let requests = 0;
    const over = new AbortController();
    const loops = Array.from({ length: LOOPS }, async (_, index) => {
      while (!over.signal.aborted) {
        const body = `${index}-${requests++}`;
        const method = index % 2 === 0 ? 'POST' : 'PUT';
        try {
          const answer = await world.ask(method, body);
          if (answer.status !== 200 || !answer.body.endsWith(`:${body}`)) wrong.push(answer);
        } catch (error) {
          wrong.push(error);
        }
      }
    });
    for (let count = 1; count <= SWITCHES; count++) {
      const candidate = await start(`v${count}`);
      const before = requests;
      world.routes.publish('app', [candidate.target]);
      const drained = await world.routes.drain(active.target.instance, {
        deadlineMs: 10_000,
        clock: systemClock,
      });
      expect(drained).toEqual({ cancelled: 0 });
      expect(world.routes.inFlight(active.target.instance)).toBe(0);
      await until(() => active.sockets.size === 0, 'the last connection to close');
      // As the agent would: the process is killed once it is drained.
      await active.close();
      active = candidate;
      await until(() => requests > before + LOOPS, 'load on the candidate');
    }
    over.abort();
    await Promise.all(loops);
    expect(wrong).toEqual([]);
    expect(requests).toBeGreaterThan(SWITCHES * LOOPS);
    expect(world.edge.counters().apps['app']).toMatchObject({
      requests,
      byClass: { '2xx': requests, '4xx': 0, '5xx': 0 },
      aborted: 0,
      inFlight: 0,
    });
  });

  it('fail no retryable request when old instances are killed without a drain', async () => {
    await using world = await startEdge();
    const start = (name: string): Promise<Upstream> =>
      world.http((_, response) => void response.end(name));
    let old = await start('v0');
    const steady = await start('steady');
    const agent = new Agent({ keepAlive: true, maxSockets: 8 });
    world.routes.publish('app', [old.target, steady.target]);
    const wrong: unknown[] = [];
    let requests = 0;
    const over = new AbortController();
    const loops = Array.from({ length: 8 }, async () => {
      while (!over.signal.aborted) {
        requests++;
        const answer = await ask(agent, world.port, 'GET', '').catch((error: unknown) => error);
        if ((answer as Answer).status !== 200) wrong.push(answer);
      }
    });
    for (let count = 1; count <= 20; count++) {
      await old.close();
      const next = await start(`v${count}`);
      world.routes.publish('app', [next.target, steady.target]);
      old = next;
      // A request gets one second try: the next death must not meet the same request.
      const before = requests;
      await until(() => requests > before + 32 && next.received() !== '', 'load on the next');
    }
    over.abort();
    await Promise.all(loops);
    agent.destroy();
    expect(wrong).toEqual([]);
  });
});

describe('a thousand slow clients', () => {
  it('use bounded memory, starve no other client, and are closed after the header timeout', async () => {
    const clock = new VirtualClock(0);
    const ok: RequestListener = (_, response) => void response.end('ok');
    await using world = await startEdgeFor(ok, { headTimeoutMs: 4_000 }, {}, { clock });
    await (await fetch(`http://127.0.0.1:${world.port}/app/`)).text();
    globalThis.gc?.();
    const before = process.memoryUsage().rss;
    const slow = Array.from({ length: 1_000 }, () => world.client());
    for (const client of slow) client.send('POST /app/ HTTP/1.1\r\nHost: a\r\nX-Slow: ');
    await until(() => world.edge.counters().connections >= 1_000, 'a thousand connections');
    // Other requests are answered while the slow clients keep sending and none has timed out.
    while (clock.now() < 3_900) {
      await clock.advance(20);
      for (const client of slow) if (Math.random() < 0.05) client.send('x');
      const response = await fetch(`http://127.0.0.1:${world.port}/app/`);
      expect(await response.text()).toBe('ok');
    }
    expect(slow.filter(({ received, isClosed }) => received !== '' || isClosed)).toHaveLength(0);
    const grownBytes = process.memoryUsage().rss - before;
    // Both ends of the connections live in this process: 1,000 of them may cost 100 KiB each.
    expect(grownBytes).toBeLessThan(100 * 1024 * 1024);
    await clock.advance(1_000);
    const answers = await Promise.all(slow.map((client) => client.closed()));
    expect(answers.every((answer) => answer.startsWith('HTTP/1.1 408 '))).toBe(true);
    expect(world.upstream.received()).not.toContain('X-Slow');
  });
});
