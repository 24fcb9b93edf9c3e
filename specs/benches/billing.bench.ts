/**
 * A billing run on PostgreSQL and two processes, one of which is killed. All actors become due at once,
 * and the provider takes 20 calls at a time and is down at first. `--full` uses 20,000 actors and an
 * outage of a minute. `NODE_OPTIONS=--cpu-prof` profiles the surviving processes.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { execaNode } from 'execa';
import { startPostgres } from '../support/postgres.ts';
import type { Bench } from './harness.ts';

const CONCURRENCY = 20;
const LATENCY_MS = 20;
const WAIT_MS_MAX = 20 * 60_000;

/** Polls slowly, so that it adds little load. */
async function waitFor(isDone) {
  for (const endMs = Date.now() + WAIT_MS_MAX; !(await isDone()); await sleep(250))
    if (Date.now() > endMs) throw new Error(`Still false: ${isDone}`);
}

async function startProvider() {
  const provider = { isDown: true, attempts: [], keysByActor: new Map() };
  let running = 0;
  const server = createServer((request, response) => {
    const [, actor, key] = request.url.split('/');
    provider.attempts.push({ atMs: Date.now(), running: ++running, url: request.url });

    const status = running > CONCURRENCY ? 429 : provider.isDown ? 503 : 200;
    const { keysByActor } = provider;
    if (status === 200) keysByActor.set(actor, (keysByActor.get(actor) ?? new Set()).add(key));
    setTimeout(() => {
      running--;
      response.writeHead(status, { 'retry-after': 1 }).end();
    }, LATENCY_MS);
  });

  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${server.address().port}`;
  return Object.assign(provider, { url, [Symbol.dispose]: () => server.close() });
}

async function startProcess(options) {
  const program = new URL('billing-contender.ts', import.meta.url);
  const child = execaNode(program, [JSON.stringify(options)], { stderr: 'inherit', reject: false });
  await child.getOneMessage();
  return {
    call: async (command) =>
      (await Promise.all([child.getOneMessage(), child.sendMessage(command)]))[0].result,
    kill: async () => void (child.kill('SIGKILL'), await child),
    [Symbol.asyncDispose]: async () => void (child.kill(), await child),
  };
}

async function run(actors, outageMs) {
  await using server = await startPostgres({ settings: { fsync: 'on' } });
  using provider = await startProvider();
  const options = { url: server.url, provider: provider.url, actors, concurrency: CONCURRENCY };
  await using survivor = await startProcess({ ...options, name: 'a' });
  await using victim = await startProcess({ ...options, name: 'b' });
  const isShared = async (awakeMax = Infinity) => {
    const { processes, supervisors } = await survivor.call('overview');
    const owners = processes.filter(({ slots, awake }) => slots > 0 && awake <= awakeMax);
    return supervisors[0].unowned === 0 && owners.length === 2;
  };
  await waitFor(isShared);
  await survivor.call('fill');
  await sleep(2000);
  await waitFor(() => isShared(0));

  await Promise.all([survivor.call('nextDay'), victim.call('nextDay')]);
  await survivor.call('startAsking');
  await sleep(outageMs);
  provider.isDown = false;
  const upMs = Date.now();

  await waitFor(() => provider.keysByActor.size >= actors / 3);
  const killedMs = Date.now();
  await victim.kill();
  await using _ = await startProcess({ ...options, name: 'b', isDue: true });
  await waitFor(isShared);
  const stableMs = Date.now();

  await waitFor(() => provider.keysByActor.size === actors);
  const seconds = (Date.now() - upMs) / 1000;
  const asks = await survivor.call('stopAsking');
  await waitFor(async () => (await survivor.call('paid')) === actors);

  const isStable = (startMs, endMs = startMs) => endMs < killedMs || startMs > stableMs;
  const askTimes = asks
    .filter(({ startMs, endMs }) => isStable(startMs, endMs))
    .map(({ startMs, endMs }) => endMs - startMs)
    .sort((a, b) => a - b);
  const { attempts, keysByActor } = provider;
  const peak = attempts.reduce(
    (most, { atMs, running }) => (isStable(atMs) ? Math.max(most, running) : most),
    0,
  );
  return [
    [`time to charge ${actors} actors after the outage`, 's', seconds],
    [
      'actors charged with a second key',
      'actors',
      [...keysByActor.values()].filter(({ size }) => size > 1).length,
    ],
    ['attempts that failed or were repeated', 'attempts', attempts.length - actors],
    [
      'attempt numbers used twice',
      'attempts',
      attempts.length - new Set(attempts.map(({ url }) => url)).size,
    ],
    ['most concurrent calls outside the takeover', 'calls', peak],
    ['takeover', 's', (stableMs - killedMs) / 1000],
    ['requests without a reply', 'requests', asks.filter(({ isAnswered }) => !isAnswered).length],
    ['read-only ask outside the takeover, median', 'ms', askTimes[askTimes.length >> 1]],
    ['read-only ask outside the takeover, p99', 'ms', askTimes[Math.floor(askTimes.length * 0.99)]],
  ];
}

export const bench: Bench = async ({ isFull }) => {
  const figures = await (isFull ? run(20_000, 60_000) : run(2000, 5000));
  return {
    rows: figures.map(([metric, unit, value]) => ({
      metric,
      unit,
      better: 'less',
      ours: () => value,
      peers: {},
      isLong: true,
    })),
  };
};
