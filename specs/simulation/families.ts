/** Families of machines under bad events, failing calls and kills. See `family-team.ts` for the rules. */
import { pause } from '../../machines/kernel/clock.ts';
import { createTree } from '../../supervisor/index.ts';
import { TEAMS, auditTeams, teamsOf } from '../support/durable/family-team.ts';
import { LEASE_MS, clusterWorld } from '../support/keyed/world.ts';
import { MemoryJournal } from '../support/memory-journal.ts';
import { seededRandom } from '../support/supervised.ts';
import { VirtualClock } from '../support/virtual-clock.ts';

const STEPS = 12;
/** Leases after the last fault within which everything must be done. */
const LEASES_MAX = 60;

function trafficOf(random) {
  let jobs = 0;
  const traffic = {
    acknowledged: [],
    failureRate: 0.15,
    pick: (...choices) => choices[Math.floor(random() * choices.length)],
    callOn: (clock) => async () => {
      if (random() < 0.5) await pause(clock, 30);
      if (random() < traffic.failureRate) throw new Error('503');
    },
    send(tree) {
      for (let left = 3; left > 0; left--) {
        const job = `${random() < 0.15 ? 'bad' : 'job'}-${++jobs}`;
        tree.sendDurably(traffic.pick(...TEAMS), { type: 'job', job }, { id: job }).then(
          () => traffic.acknowledged.push(job),
          // A refused event was not acknowledged.
          () => {},
        );
      }
    },
  };
  return traffic;
}

export async function runDurableFamilySeed(seed) {
  const random = seededRandom(seed);
  const traffic = trafficOf(() => random.fraction());
  let clock = new VirtualClock();
  let journal = new MemoryJournal();
  let tree;
  const acknowledged = [];

  /** What the killed program still acknowledges is not in the copy of its journal. */
  async function restart() {
    acknowledged.push(...traffic.acknowledged);
    journal = new MemoryJournal(journal.image());
    await clock.advance(0);
    traffic.acknowledged.length = 0;

    clock = new VirtualClock(clock.now());
    tree = createTree(teamsOf(traffic.callOn(clock)), { clock, random, journal });
    await tree.start();
  }

  await restart();
  for (let step = 0; step < STEPS; step++) {
    traffic.send(tree);
    for (let ticks = traffic.pick(0, 1, 2, 3, 5, 8); ticks > 0; ticks--) await Promise.resolve();
    await (random.fraction() < 0.4 ? restart() : clock.advance(traffic.pick(0, 25, 2000)));
  }

  traffic.failureRate = 0;
  await restart();
  await clock.advance(120_000);
  return { events: acknowledged.length, violations: await auditTeams(tree, acknowledged) };
}

export async function runKeyedFamilySeed(seed) {
  await using world = clusterWorld({ seed, faults: 0.04, delayMs: 20 });
  const traffic = trafficOf(world.random);
  const { pick, acknowledged } = traffic;
  const keyed = { sleepAfterMs: pick(0, 60_000) };
  const start = (name) => world.start(name, (clock) => teamsOf(traffic.callOn(clock), keyed));

  const processes = { a: await start('a'), b: await start('b') };
  for (let step = 0; step < STEPS; step++) {
    const name = pick('a', 'b');
    traffic.send(processes[name].tree);
    await world.run(pick(10, 100, 400));
    const fault = pick('kill', 'cut', 'none', 'none', 'none');
    if (fault !== 'none') processes[name][fault](pick(100, 2 * LEASE_MS));
    if (fault === 'kill') processes[name] = await start(name);
  }

  world.faults = traffic.failureRate = 0;
  await world.run(3 * LEASE_MS);
  let violations = ['the audit did not finish'];
  for (let left = LEASES_MAX; left > 0 && violations.length > 0; left--)
    [violations] = await Promise.all([
      auditTeams(processes.a.tree, acknowledged),
      world.run(LEASE_MS),
    ]);
  return { events: acknowledged.length, violations };
}
