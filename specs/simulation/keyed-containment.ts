/**
 * Keyed actors beside bad neighbours, chosen by a seed. No operator helps. Every healthy actor must keep
 * answering, and every confirmed event must be applied, still queued, or a dead letter.
 */
import { pause } from '../../machines/kernel/clock.ts';
import { DEATHS_MAX } from '../../supervisor/durable/failure.ts';
import { BATCH_CHARS_MAX } from '../../supervisor/keyed/store.ts';
import { auditedOf } from '../support/keyed/audit.ts';
import { ordersOf, shopOf } from '../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../support/keyed/world.ts';
import { DAMAGE } from './keyed-damage.ts';
import { misbehaviour } from './keyed-misbehaviour.ts';
import { ACTORS, PATIENT, keyedTraffic, slotAt } from './keyed-traffic.ts';

const STEPS = 16;
/** How long after the last death of a process a healthy actor may take to answer. */
const RECOVERY_MS = 60_000;
/** An actor that kills its process is usually suspended at the fifth death, and later if it shares a group or moves. */
const KILLS_MAX = 10;
const LARGE_CHARS = 2 * 1024 * 1024;
/** Together they exceed one batch. */
const LARGE_ACTORS = 10;

const pathsOf = (name, count) =>
  Array.from({ length: count }, (_, at) => `shop/order/${name}${at}`);
const VICTIMS = pathsOf('bad', 3);
const KILLER = 'shop/order/bad-killer';

/** A record may be quarantined or replaced later, so the bad actors' records are copied as they are written. */
const noting = (change) => `CREATE TRIGGER on_${change} AFTER ${change} ON mesh_actor
  WHEN new.path LIKE '%/bad%' BEGIN INSERT INTO written VALUES (new.record); END;`;
const NOTE_WRITES = `CREATE TABLE written (record TEXT); ${noting('INSERT')} ${noting('UPDATE')}`;
const TRACES = `SELECT record AS text FROM written
  UNION SELECT event FROM mesh_mail UNION SELECT event FROM mesh_dead_letter`;
const WITH_WORK = `SELECT path FROM mesh_mail UNION SELECT path FROM mesh_actor WHERE wake_at IS NOT NULL`;
const ON_LAST_TRIAL = `SELECT path FROM mesh_attempt WHERE attempts >= ${DEATHS_MAX}`;
const SET_ASIDE = 'SELECT path FROM mesh_hold UNION SELECT path FROM mesh_quarantine';

/** Each fault, and the share of the seeds that have it. The expensive ones are rare. */
export const FAULTS = {
  'damaged rows': 0.8,
  'an endless always loop': 0.1,
  'an endless raise loop': 0.1,
  'quick exits': 0.3,
  'an actor that kills its process': 0.25,
  'large contexts': 0.03,
  'a flood of dead letters': 0.1,
};

/** Calls `onBatch` with the size of the records and messages that each call of the store returns. */
const measured = (store, onBatch) =>
  Object.fromEntries(
    Object.entries(store).map(([name, call]) => [
      name,
      name === 'createSplitter'
        ? call
        : async (...args) => {
            const result = await call(...args);
            const sizeOf = (row) => (row?.record ?? row?.event)?.length ?? 0;
            if (Array.isArray(result))
              onBatch(
                name,
                result.reduce((sum, row) => sum + sizeOf(row), 0),
              );
            return result;
          },
    ]),
  );

/** With `only`, the run has just that fault. Resolves like `runKeyedSeed`. */
export async function runContainmentSeed(seed, only) {
  const onBatch = (name, chars) => {
    if (chars > BATCH_CHARS_MAX + 1.1 * LARGE_CHARS) broken(`${name} returned ${chars} characters`);
  };
  await using world = clusterWorld({
    seed,
    delayMs: 40,
    seesDisconnects: seed % 4 === 0,
    plant: (store) => measured(store, onBatch),
  });
  const { clock, random, rows } = world;
  const below = (count) => Math.floor(random() * count);
  const pick = (...choices) => choices[below(choices.length)];
  const faults = Object.keys(FAULTS).filter((name) =>
    only ? name === only : random() < FAULTS[name],
  );
  const hasKiller = faults.includes('an actor that kills its process');
  const isAlive = (process) => process.pausedUntil < Infinity && !process.isStopping;
  const traffic = keyedTraffic(world, isAlive);
  const broken = (rule) => traffic.violations.includes(rule) || traffic.violations.push(rule);
  const onRejection = (error) => broken(`an exception ended a process: ${error?.stack}`);
  globalThis.process.on('unhandledRejection', onRejection);
  using _ = { [Symbol.dispose]: () => globalThis.process.off('unhandledRejection', onRejection) };

  const keyed = { sleepAfterMs: pick(0, 300, 60_000) };
  const failureRate = pick(0, 0.02);
  // A process can count the dead letters that it deletes only if it receives the database's answer.
  const isLossCounted = failureRate === 0 && !faults.some((name) => /exits|kills|large/.test(name));
  if (isLossCounted && random() < 0.3) keyed.deadLettersMax = 1;
  const healthy = ordersOf(ACTORS);
  const paths = (query) => rows(query).map(({ path }) => path);
  const isHealthy = (path) => healthy.includes(path);
  const receipts = [];
  const history = [];
  const everyProcess = [];
  /** For each actor with a promise that never settles, the process that last started it. */
  const watchers = new Map();
  let [started, marks, kills, diedMs] = [0, 0, 0, clock.now()];

  async function start(name = `p${started++}`, options) {
    const process = await world.start(
      name,
      (own) => {
        const more = misbehaviour({
          clock: own,
          die: () => isAlive(process) && (kills++, process.kill()),
          onFrozen: () => broken('an endless step froze a process'),
          onWatching: (key) => watchers.set(`shop/order/${key}`, process),
        });
        const { effect } = traffic;
        const logic = auditedOf({ actors: ACTORS, effect, work: () => pause(own, 300), more });
        return shopOf({ logic, keyed });
      },
      options,
    );
    everyProcess.push(process);
    return process;
  }
  /** It owns no actors and never dies, so all its calls must succeed. */
  const web = await start('web', { owns: false });
  const processes = [];
  for (let left = 1 + below(3); left > 0; left--) processes.push(await start());

  /** Lets time pass, while a service manager restarts the processes that have died. */
  async function run(ms) {
    await world.run(ms);
    for (const [at, process] of processes.entries())
      if (!isAlive(process) && kills <= KILLS_MAX) {
        processes[at] = await start(pick(process.name, undefined));
        diedMs = clock.now();
      }
  }
  /** Waits for `isDone`, which must hold in time. Returns false if a rule was broken. */
  async function recovers(isDone) {
    const fromMs = clock.now();
    while (!isDone()) {
      if (clock.now() > Math.max(fromMs, diedMs) + RECOVERY_MS)
        broken('healthy actors did not recover within a minute');
      if (traffic.violations.length > 0) return false;
      await run(LEASE_MS / 4);
    }
    return true;
  }
  const answered = () => recovers(() => traffic.waiting().length === 0);
  async function restartAll(count = processes.length) {
    // A death during a suspect's last trial cannot be told from guilt. The manual states this limit.
    await recovers(() => !paths(ON_LAST_TRIAL).some(isHealthy));
    for (const process of processes) process.kill();
    processes.length = count;
    await run(0);
  }

  const post = (path, event, onStored) =>
    traffic.expect(
      web,
      `${event.type} to ${path}`,
      web.tree.sendDurably(path, event, { ...PATIENT, id: event.mark }),
      onStored,
    );
  const probe = (path) =>
    traffic.expect(web, `get to ${path}`, web.tree.ask(path, { type: 'get' }, PATIENT));
  const newMark = () => `mark-${++marks}-`;
  function confirmed(path, event) {
    const mark = newMark();
    post(path, { ...event, mark }, () => receipts.push(mark));
  }
  async function prepare(paths, event) {
    for (const path of paths) {
      post(path, event);
      probe(path);
    }
    await answered();
  }
  /** Adds healthy actors that have handled `event`. */
  async function add(paths, event) {
    healthy.push(...paths);
    await prepare(paths, event);
  }
  const addWatchers = () => watchers.size === 0 && add(pathsOf('watcher', 20), { type: 'watch' });

  world.sql(NOTE_WRITES);
  await prepare(VICTIMS, { type: 'pay' });
  const intact = rows("SELECT path, record FROM mesh_actor WHERE path LIKE '%/bad%'");
  world.faults = failureRate;

  const happen = {
    async 'damaged rows'() {
      for (let left = 1 + below(4); left > 0; left--) {
        const { path, record } = pick(...intact);
        const table = pick(
          'record',
          'mail',
          pick(...Object.keys(DAMAGE)),
          pick(...Object.keys(DAMAGE)),
        );
        const receipt = () => receipts[receipts.push(newMark()) - 1];
        const statement = DAMAGE[table]({
          pick,
          path,
          record,
          receipt,
          slot: slotAt(path),
          inbox: 1,
        });
        history.push(statement);
        world.sql(statement);
        confirmed(path, { type: 'keep' });
        web.tree.ask(path, { type: 'get' }, PATIENT).then(
          ({ seal }) => seal === 'broken' && broken(`${path} resumed from a damaged record`),
          // A damaged actor need not answer.
          () => {},
        );
        await run(below(200));
      }
      // Some rows are read only when a process acquires their slot.
      if (random() < 0.5) return;
      processes[0].isStopping = true;
      void processes[0].tree.stop();
      // An orderly stop clears the suspects.
      kills = 0;
    },
    'an endless always loop'() {
      confirmed(pick(...healthy), { type: 'spin' });
      // This loop starts from a timer, so the actor crashes again after each restart.
      if (random() < 0.3) confirmed('shop/order/bad-spinner', { type: 'spinLater' });
    },
    'an endless raise loop': () => confirmed(pick(...healthy), { type: 'echo' }),
    async 'quick exits'() {
      await addWatchers();
      for (let left = 3; left > 0; left--) {
        await restartAll();
        await recovers(() => watchers.values().some(isAlive));
        await run(below(300));
      }
    },
    async 'an actor that kills its process'() {
      if (random() < 0.7 || only) await addWatchers();
      post(KILLER, { type: pick('killNow', 'killLater') });
      confirmed(KILLER, { type: 'keep' });
    },
    async 'large contexts'() {
      const paths = pathsOf('large', LARGE_ACTORS);
      await add(paths, { type: 'grow', chars: LARGE_CHARS });
      // This state is too large to store.
      confirmed(paths[0], { type: 'grow', chars: 5 * LARGE_CHARS });
      // One process takes over all of them at once.
      await restartAll(1);
      for (const path of paths) probe(path);
    },
    async 'a flood of dead letters'() {
      const path = pick(...healthy);
      confirmed(path, { type: 'crash' });
      probe(path);
      await answered();
      world.sql(`WITH RECURSIVE flood (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM flood LIMIT 10001)
        INSERT INTO mesh_dead_letter
        SELECT NULL, 'shop/order/finished', '{"type":"late"}', 'The actor has finished.', ${clock.now()} FROM flood`);
      // A process cleans up when it starts.
      processes.push(await start());
    },
  };

  const stepOf = new Map(faults.map((name) => [name, below(STEPS)]));
  for (let step = 0; step < STEPS; step++) {
    for (const process of [web, ...processes]) traffic.send(process);
    await run(below(200));
    for (const name of faults.filter((one) => stepOf.get(one) === step)) {
      history.push(name);
      await happen[name]();
    }
  }

  world.faults = 0;
  function* unfinished() {
    for (const what of traffic.waiting()) yield `${what} got no answer`;
    for (const [path, process] of watchers) if (!isAlive(process)) yield `${path} does not run`;
    for (const path of paths(WITH_WORK))
      if (isHealthy(path) && !watchers.has(path)) yield `${path} has a message or timer that waits`;
    if (hasKiller && !paths('SELECT path FROM mesh_hold').includes(KILLER))
      yield `${KILLER} is not suspended`;
  }
  await run(0);
  for (const process of [web, ...processes]) traffic.finish(process);
  if (await recovers(() => unfinished().next().done)) {
    for (const path of healthy) probe(path);
    traffic.expect(web, 'overview', web.tree.cluster.overview());
    traffic.expect(web, 'deadLetters', web.tree.cluster.deadLetters('shop/order'));
    traffic.expect(web, 'metrics', web.tree.metrics());
    await answered();
  }
  unfinished().take(3).forEach(broken);
  if (kills > KILLS_MAX) broken(`${KILLER} has killed ${kills} processes`);
  for (const path of paths(SET_ASIDE).filter(isHealthy))
    broken(`${path} is healthy, but was suspended or quarantined`);

  const traces = rows(TRACES).map(({ text }) => text ?? '');
  const vanished = receipts.filter((mark) => !traces.some((text) => text.includes(mark)));
  const counted = everyProcess
    .flatMap(({ reports }) => reports)
    .filter(({ cause }) => cause?.code === 'MESH_ERR_CLUSTER_DEAD_LETTERS_DROPPED')
    .reduce(
      (sum, { cause: { details } }) => sum + (details.isRecipientGone ? 0 : details.count),
      0,
    );
  if (vanished.length > (keyed.deadLettersMax ? counted : 0))
    broken(`confirmed events have vanished: ${vanished.join(' ')}`);

  // The audit expects that all work is done.
  const { violations } = traffic;
  if (violations.length === 0) await traffic.audit();
  if (violations.length > 0) violations.push(`The faults were: ${history.join('; ')}`);
  return { events: traffic.acknowledged.length, violations };
}
