/** Keyed actors under operators' commands, deaths, pauses, delays, switchovers, and releases that run side by side and hold each other's actors, all chosen by a seed. */
import { pause } from '../../machines/kernel/clock.ts';
import { auditedOf } from '../support/keyed/audit.ts';
import { faultyShopOf, shopOf } from '../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../support/keyed/world.ts';
import { runKeyedFamilySeed } from './families.ts';
import { runCallsSeed } from './keyed-calls.ts';
import { runContainmentSeed } from './keyed-containment.ts';
import { runPartsSeed } from './keyed-parts.ts';
import { runRetentionSeed } from './keyed-retention.ts';
import { ACTORS, keyedTraffic } from './keyed-traffic.ts';
import { runOperatorSeed } from './operators/command.ts';

const STEPS = 60;
/** Leases after the last fault within which everything must be done. */
const LEASES_MAX = 30;

/** `plant` changes the store. Resolves with the number of acknowledged events, and with broken promises in words. */
export async function runKeyedSeed(seed, plant) {
  // A request skips the mailbox only if its actor is awake in an idle process. These seeds make that common.
  const isCalm = seed % 4 === 3;
  // These seeds add releases on trial, and calls that have an id and an outcome.
  const isDeploying = seed % 8 !== 7 && seed % 2 === 1;
  await using world = clusterWorld({
    seed,
    faults: 0.04,
    delayMs: isCalm ? 8 : 80,
    seesDisconnects: seed % 3 === 0,
    plant,
  });
  const { clock, random, store } = world;
  const below = (count) => Math.floor(random() * count);
  const pick = (...choices) => choices[below(choices.length)];
  const traffic = keyedTraffic(world, (process) => processes.includes(process) && !process.isGone);
  const { effect, violations } = traffic;
  const keyed = { sleepAfterMs: isCalm ? 60_000 : pick(0, 300, 60_000) };
  const maxChildren = isCalm ? 100 : pick(3, 100);
  let started = 0;

  async function start(
    name = `p${started}`,
    version = isCalm ? '1' : pick('1', '1', '2'),
    release = pick('old', 'old', 'renamed', 'renamed', isCalm ? 'old' : 'faulty'),
    trial?,
  ) {
    const specOf = (own) => {
      const logic = auditedOf({
        actors: ACTORS,
        version,
        effect,
        work: () => pause(own, 300),
        isRenamed: release === 'renamed',
        more: release === 'reverted' ? { on: { novel: { actions: () => {} } } } : {},
      });
      return (release === 'faulty' ? faultyShopOf : shopOf)({ logic, keyed, maxChildren });
    };
    started++;
    const process = await world.start(name, specOf, { skewMs: below(400) - 200, trial });
    return Object.assign(process, { release });
  }

  /** Starts and ends trials. A release that will be reverted has version 3, and a new event type. */
  async function deploy() {
    for (const process of processes.filter(({ isOnTrial }) => isOnTrial)) {
      const { release, tree } = process;
      if (world.rows(`SELECT 1 FROM mesh_slot WHERE owner = ${tree.cluster.node ?? -1}`).length > 0)
        violations.push(`${process.name} owns slots during its trial`);
      if (release === 'reverted' && isAwake(process) && random() < 0.2)
        tree.send(`shop/order/${below(ACTORS)}`, { type: 'novel' });
      if (random() > 0.1) continue;
      if (release !== 'reverted') process.isOnTrial = false;
      else {
        processes.splice(processes.indexOf(process), 1);
        if (isAwake(process) && random() < 0.5) void tree.stop();
        else process.kill();
      }
    }
    const written = world.rows(`SELECT 1 FROM mesh_slot WHERE version = '3'
      UNION SELECT 1 FROM mesh_release WHERE release ->> 'version' = '3'
      UNION SELECT 1 FROM mesh_mail WHERE event LIKE '%"novel"%'`);
    if (written.length > 0) violations.push('a reverted release has written to the store');
    if (random() > 0.08) return;
    const [version, release] = pick(['3', 'reverted'], [isCalm ? '1' : '2', 'renamed']);
    processes.push(await start(pick(...processes).name, version, release, 'standby'));
  }

  const processes = [
    await start('a', '1', 'old'),
    await start('b', '1', 'old'),
    await start('c', '1', 'renamed'),
  ];
  const isAwake = ({ pausedUntil }) => pausedUntil <= clock.now();
  for (let step = 0; step < STEPS; step++) {
    const awake = processes.filter(isAwake);
    if (!isCalm || random() < 0.15) awake.forEach(traffic.send);
    else if (awake.length > 0) traffic.converse(pick(...awake), awake);
    if (isDeploying) {
      for (const process of awake) if (random() < 0.4) traffic.sendWithOutcome(process);
      await deploy();
    }
    await world.run(below(200));
    const at = below(processes.length);
    const victim = processes[at];
    const fault = below(36);
    const ms = below(3 * LEASE_MS);
    if (fault < 2) victim.pause(ms);
    else if (fault === 2) victim.cut(ms);
    else if (fault === 3) for (const process of processes) process.cut(ms / 2);
    else if (fault === 4) processes.push(await start(victim.name));
    else if (fault < 8) {
      victim.isGone = true;
      if (fault === 5 && isAwake(victim)) void victim.tree.stop();
      else victim.kill();
      processes[at] = await start(pick(victim.name, undefined));
    } else if (fault === 8) await victim.lag(ms);
    else if (fault < 15) {
      const command = pick('pause', 'pause', 'resume', 'retry', 'replay');
      const group = { supervisor: 'shop/order', state: pick('idle', 'working') };
      // A command may fail or come late. The audit must hold either way.
      victim.tree.cluster[command](pick(group, `shop/order/${below(ACTORS)}`)).catch(() => {});
    }
  }

  world.faults = 0;
  // Only the renamed release can continue every actor.
  for (const process of processes.splice(0))
    if (process.release === 'renamed') processes.push(Object.assign(process, { isOnTrial: false }));
    else process.kill();
  processes.push(await start('last', '2', 'renamed'));
  for (const process of processes) traffic.finish(process);
  const isDone = async () =>
    traffic.waiting().length === 0 &&
    (await store.find('', ACTORS)).every(({ wakeAtMs }) => wakeAtMs === null) &&
    (await store.overview()).waiting === 0;
  for (let lease = 0; lease < LEASES_MAX && !(await isDone()); lease++) {
    processes
      .at(-1)
      .tree.cluster.resume({ supervisor: 'shop/order', suspended: true })
      // A failed command is repeated in the next round.
      .catch(() => {});
    await world.run(LEASE_MS);
  }
  if (!(await isDone()))
    violations.push(`messages, timers or calls still wait: ${traffic.waiting().join('; ')}`);

  const indexed = await store.list('shop/order', { untilMs: Infinity, after: '', limit: ACTORS });
  if ((await store.unindexed()).length === 0)
    for (const { path, state } of indexed)
      if (state !== 'idle') violations.push(`${path} is indexed as ${state}`);
  for (const { type, cause } of processes.flatMap(({ reports }) => reports))
    if (type === 'stray_error' || type === 'quarantine') violations.push(cause.message);
  await traffic.audit();
  return { events: traffic.acknowledged.length, violations };
}

function runSeed(seed) {
  if (seed % 5 === 0) return runCallsSeed(seed);
  if (seed % 5 === 1) return runRetentionSeed(seed);
  return seed % 2 === 0 ? runContainmentSeed(seed) : runKeyedSeed(seed);
}

/** `npm run sim -- --keyed`. Resolves with the exit code. */
export async function runKeyedSeeds({ firstSeed, seeds, seconds }) {
  const endMs = performance.now() + seconds * 1000;
  let [runs, sum] = [0, 0];
  for (; runs < seeds && performance.now() < endMs; runs++) {
    const seed = firstSeed + runs;
    const { events, violations } = await runSeed(seed);
    if (seed % 3 === 0) violations.push(...(await runKeyedFamilySeed(seed)).violations);
    if (seed % 3 === 1) violations.push(...(await runPartsSeed(seed)).violations);
    const { violation } = await runOperatorSeed(seed, 'sqlite');
    if (violation) violations.push(violation.message);
    sum += events;
    if (violations.length === 0) continue;
    const again = `npm run sim -- --keyed --first-seed ${seed} --seeds 1`;
    process.stdout.write(`${violations.join('\n')}\nRun it again: ${again}\n`);
    return 1;
  }
  process.stdout.write(`No rule was broken in ${runs} seeds, with ${sum} events.\n`);
  return 0;
}
