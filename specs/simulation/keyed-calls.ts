/** Calls to an unreliable provider, under deaths, pauses, outages, stale reads and operators' commands. */
import { pause } from '../../machines/kernel/clock.ts';
import { keyed } from '../../supervisor/keyed/keyed-spec.ts';
import { billing, fail, hang } from '../support/billing.ts';
import { LEASE_MS, clusterWorld } from '../support/keyed/world.ts';
import { PATIENT } from './keyed-traffic.ts';

const STEPS = 40;
/** Leases after the last fault within which every call must end. A lost row would take 300. */
const LEASES_MAX = 90;
const CONCURRENCY = 6;

export async function runCallsSeed(seed, plant?) {
  // The limit of all processes together holds only while no slot moves.
  const isStable = seed % 3 === 0;
  await using world = clusterWorld({ seed, faults: isStable ? 0 : 0.04, delayMs: 40, plant });
  const { clock, random } = world;
  const below = (count) => Math.floor(random() * count);
  const pick = (...choices) => choices[below(choices.length)];

  const shape = { depth: below(3), onError: pick(true, false) };
  const maxChildren = pick(2, 8, 100);
  const sleepAfterMs = pick(0, 60_000);
  const charge = {
    attempts: pick(1, 3, 10),
    timeoutMs: 800,
    backoff: { minMs: 100, maxMs: 1000 },
    concurrency: CONCURRENCY,
    perSecond: pick(15, undefined),
    retryAfterMs: ({ afterMs }) => afterMs,
  };

  const violations = [];
  const acknowledged = new Set();
  const charged = new Set();
  const keys = new Map();
  const numbers = new Set();
  const running = new Set();
  let isHealthy = false;

  const recordOf = (order) =>
    world.rows(`SELECT record FROM mesh_actor WHERE path = 'shop/order/${order}'`)[0]?.record;

  function check({ order, key, attempt }) {
    const broke = (rule) => violations.push(`attempt ${attempt} of order ${order} ${rule}`);
    if ((keys.get(order) ?? key) !== key) broke('has another key');
    if (numbers.has(`${key} ${attempt}`)) broke('ran twice');
    if (shape.onError && attempt > charge.attempts) broke('is one too many');
    if (isStable && running.size > CONCURRENCY) broke('overloads the provider');
    if (isStable && !recordOf(order)?.includes(`"attempt":${attempt}`)) broke('is not stored');
    keys.set(order, key);
    numbers.add(`${key} ${attempt}`);
  }

  async function provide(ownClock, call) {
    running.add(call);
    call.signal.addEventListener('abort', () => running.delete(call));
    check(call);

    const answer = isHealthy ? 'ok' : pick('ok', 'ok', 'down', 'busy', 'lost');
    if (answer === 'ok' || answer === 'lost') charged.add(call.order);
    await (answer === 'lost' ? hang() : pause(ownClock, below(400)));
    running.delete(call);
    if (answer !== 'ok') fail({ afterMs: answer === 'busy' ? 200 : undefined });
  }

  const specOf = (ownClock) => {
    const { logic } = billing((call) => provide(ownClock, call), shape);
    const orders = keyed({ id: 'order', logic, sleepAfterMs, calls: { charge } });
    return { id: 'shop', children: [{ ...orders, maxChildren }] };
  };
  const start = (name) => world.start(name, specOf, { skewMs: below(400) - 200 });
  const processes = [await start('a'), await start('b')];
  await world.run(2 * LEASE_MS);

  // A request or a command may fail or come late. The rules must hold either way.
  const ignore = (promise) => void Promise.allSettled([promise]);
  let orders = 0;
  for (let step = 0; step < STEPS; step++) {
    const anyPath = `shop/order/${below(orders)}`;
    for (const { tree } of processes.filter(({ pausedUntil }) => pausedUntil <= clock.now())) {
      const order = String(orders++);
      const path = `shop/order/${order}`;
      const ask = (to, type) => tree.ask(to, { type }, PATIENT);
      if (random() < 0.2) ignore(ask(path, 'get').then(() => ask(path, 'pay')));
      else
        ignore(
          tree.sendDurably(path, { type: 'pay' }, PATIENT).then(() => acknowledged.add(order)),
        );
      if (random() < 0.3) ignore(ask(anyPath, pick('get', 'add')));
    }
    await world.run(below(300));

    const at = below(processes.length);
    const victim = processes[at];
    const fault = below(isStable ? 4 : 16);
    const ms = below(2 * LEASE_MS);
    if (fault === 0) ignore(victim.tree.cluster[pick('pause', 'resume', 'retry')](anyPath));
    else if (fault === 4) victim.pause(ms);
    else if (fault === 5) victim.cut(ms);
    else if (fault === 6) await victim.lag(ms);
    else if (fault === 7) {
      victim.kill();
      processes[at] = await start(pick(victim.name, `p${step}`));
    }
  }

  world.faults = 0;
  isHealthy = true;
  const unfinished = () =>
    world.rows(`SELECT path FROM mesh_actor WHERE record ->> '$.snapshot.value' = 'charging'
      UNION SELECT path FROM mesh_call UNION SELECT path FROM mesh_mail WHERE path LIKE 'shop/order/%'`);
  for (let lease = 0; lease < LEASES_MAX && unfinished().length > 0; lease++) {
    ignore(processes[0].tree.cluster.resume({ supervisor: 'shop/order', suspended: true }));
    await world.run(LEASE_MS);
  }

  for (const { path } of unfinished()) violations.push(`${path} still waits`);
  for (const order of acknowledged) {
    const { value } = JSON.parse(recordOf(order) ?? '{}').snapshot ?? {};
    if (value !== 'failed' && !(value === 'paid' && charged.has(order)))
      violations.push(`order ${order} is ${value}`);
  }
  if (new Set(keys.values()).size < keys.size) violations.push('two orders share a key');
  for (const { type, cause } of processes.flatMap(({ reports }) => reports)) {
    const isLoss =
      cause?.code === 'MESH_ERR_CLUSTER_LOOP_CRASHED' ||
      (isStable && cause?.code === 'MESH_ERR_CLUSTER_COMMIT_STALE');
    if (type === 'stray_error' || isLoss) violations.push(cause.message);
  }
  return { events: numbers.size, violations };
}
