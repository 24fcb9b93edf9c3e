/**
 * Keyed actors with default options, through long outages, damaged records and moved supervisors. Whatever was
 * acknowledged is in an actor's state, is waiting, or is a listed dead letter. Every stored actor is reachable or reported.
 */
import { assign, fromPromise, sendTo, setup } from 'xstate';
import { checkStore } from '../../runtime/library/storage/orphans/store.ts';
import { reply } from '../../supervisor/index.ts';
import { LEASE_MS, clusterWorld } from '../support/keyed/world.ts';

const STEPS = 10;
const KEYS = ['0', '1', '2', '3'];
/** The first release has the keyed supervisor as its root. */
const FIRST_PATH = 'account';
const LATER_PATHS = ['bank/account', 'bank/retail/wallet'];
/** This is longer than any backoff. */
const PATIENT = { timeoutMs: 120_000 };
const DAY_MS = 86_400_000;

const keepMark = assign({ marks: ({ context, event }) => [...context.marks, event.mark] });

/** A failed call has no `onError`, so it crashes the actor. */
const accountMachine = (path, provider) =>
  setup({ actors: { provider: fromPromise(provider) } }).createMachine({
    id: 'account',
    context: { seal: 'intact', marks: [] },
    initial: 'open',
    on: {
      deposit: { actions: keepMark },
      charge: { target: '.charging', actions: keepMark },
      transfer: {
        actions: sendTo(
          ({ system, event }) => system.get(`${path}/${event.to}`),
          ({ event }) => ({ type: 'deposit', mark: event.mark }),
        ),
      },
      get: { actions: reply(({ context }) => ({ type: 'marks', marks: context.marks })) },
    },
    states: { open: {}, charging: { invoke: { src: 'provider', onDone: 'open' } } },
  });

function releaseAt(path, provider, formerPath?) {
  const [id, ...parents] = path.split('/').toReversed();
  const children = [{ id: 'account', logic: accountMachine(path, provider), resume: 'snapshot' }];
  const strategy = 'simple_one_for_one';
  const accounts = { id, type: 'supervisor', strategy, keyed: {}, formerPath, children };
  return parents.reduce(
    (child, parent) => ({ id: parent, type: 'supervisor', children: [child] }),
    accounts,
  );
}

/** Each damage leaves the marks readable, so only the runtime can lose them. */
const DAMAGE = [`replace(record, 'intact', 'edited')`, `record || '#'`];

/** `plant` changes the store. Resolves like `runKeyedSeed`. */
export async function runRetentionSeed(seed, plant?) {
  await using world = clusterWorld({ seed, delayMs: 20, plant });
  const { clock, random, rows, store } = world;
  const below = (count) => Math.floor(random() * count);
  const pick = (...choices) => choices[below(choices.length)];
  const acknowledged = [];
  const violations = [];
  const history = [];
  const processes = [];
  let isProviderDown = false;
  let sent = 0;

  async function provider() {
    if (isProviderDown) throw new Error('the provider is down');
  }

  /** Lets time pass until a call settles. */
  async function settled(call) {
    const outcome = {};
    call.then(
      (value) => Object.assign(outcome, { isSettled: true, value }),
      (error) => Object.assign(outcome, { isSettled: true, error }),
    );
    while (!outcome.isSettled) await world.run(100);
    if (outcome.error) throw outcome.error;
    return outcome.value;
  }

  /** Starts a release, and checks that it reports the stored actors exactly if it cannot reach them. */
  async function start(name, path, { declaresMove = true } = {}) {
    const formerPath = declaresMove && path !== FIRST_PATH ? FIRST_PATH : undefined;
    const spec = releaseAt(path, provider, formerPath);

    const lines = [];
    // The release starts even if it is refused, as with MESH_ACCEPT.
    await checkStore(spec, store, { clock, logger: (line) => lines.push(line) }).catch((error) => {
      if (error.code !== 'MESH_ERR_CLUSTER_RELEASE_REFUSED') throw error;
      lines.push({ details: error });
    });
    const isReported = lines.some(({ details }) => details?.details?.path === FIRST_PATH);
    if (isReported === declaresMove)
      violations.push(
        `at ${path}, the stored actors are ${isReported ? 'falsely' : 'not'} reported`,
      );

    return Object.assign(await world.start(name, () => spec), { path });
  }

  function send({ tree, path }, type, key) {
    const mark = `mark-${++sent}-`;
    const event = { type, mark, to: pick(...KEYS, 'no/such/key') };
    return tree.sendDurably(`${path}/${key}`, event, PATIENT).then(
      () => acknowledged.push(mark),
      // An event that was not acknowledged may be lost.
      () => {},
    );
  }

  async function restartAll(meanwhile = async () => {}) {
    for (const process of processes) process.kill();
    await meanwhile();
    for (const [at, { name, path }] of processes.entries()) processes[at] = await start(name, path);
  }

  const faults = {
    async 'the provider is down'() {
      isProviderDown = true;
      await settled(send(pick(...processes), 'charge', pick(...KEYS)));
      await world.run(pick(1_000, 5_000, 60_000));
      // Some outages last through the next faults.
      isProviderDown = random() < 0.3;
    },
    'the database is unreachable'() {
      const ms = below(20 * LEASE_MS);
      for (const process of processes) process.cut(ms);
      return world.run(ms);
    },
    'all processes are down for days': () => restartAll(() => world.run(below(2 * DAY_MS))),
    async 'a record is damaged'() {
      const path = `${FIRST_PATH}/${pick(...KEYS)}`;
      world.sql(`UPDATE mesh_actor SET record = ${pick(...DAMAGE)} WHERE path = '${path}'`);
      if (random() < 0.7) await restartAll();
    },
    async 'one process gets a release that moves the supervisor'() {
      const at = below(processes.length);
      processes[at].kill();
      processes[at] = await start(processes[at].name, pick(FIRST_PATH, ...LATER_PATHS));
    },
    'a release forgets the former path': () =>
      restartAll(async () => {
        const process = await start('a', 'forgetful/account', { declaresMove: false });
        await world.run(below(5 * LEASE_MS));
        process.kill();
      }),
  };

  /** The marks of the dead letters that an operator sees. */
  async function deadMarks({ tree, path }) {
    const letters = await settled(tree.cluster.deadLetters(path, { limit: 1000 }));
    return letters.map(({ event }) => event.mark);
  }

  async function checkNothingVanished(process) {
    const stored = rows('SELECT record AS text FROM mesh_actor UNION SELECT event FROM mesh_mail');
    const missing = acknowledged.filter((mark) => !stored.some(({ text }) => text?.includes(mark)));
    const dead = await deadMarks(process);
    for (const mark of missing) if (!dead.includes(mark)) violations.push(`${mark} has vanished`);
  }

  /** Asks an actor for its marks. An operator frees it first if it is listed as suspended. */
  async function marksAfterRecovery({ tree, path }, key, mayRepeat = true) {
    const actor = `${path}/${key}`;
    const ask = (options) => settled(tree.ask(actor, { type: 'get' }, options));
    // This request only wakes the actor, which finds the damage.
    await ask({ timeoutMs: 5 * LEASE_MS }).catch(() => {});

    const { suspended, rev } = await settled(tree.cluster.get(actor));
    if (suspended?.code === 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED') {
      const [{ record }] = rows(
        `SELECT record FROM mesh_actor WHERE path = '${FIRST_PATH}/${key}'`,
      );
      const { snapshot } = JSON.parse(record.replace(/#+$/, ''));
      await settled(tree.cluster.repair(actor, { rev, snapshot }));
    }
    if (suspended) await settled(tree.cluster.resume(actor));
    // An actor that was suspended for a failed promise finds its damage only now.
    if (suspended && mayRepeat) return marksAfterRecovery({ tree, path }, key, false);

    return (await ask(PATIENT)).marks;
  }

  async function checkWorkContinues(process) {
    // The first round frees the actors, which then send their queued transfers.
    for (const key of KEYS) await marksAfterRecovery(process, key);
    const marks = await deadMarks(process);
    for (const key of KEYS) marks.push(...(await marksAfterRecovery(process, key)));

    for (const mark of acknowledged) {
      const count = marks.filter((other) => other === mark).length;
      if (count !== 1) violations.push(`after the recovery, ${mark} exists ${count} times`);
    }
  }

  processes.push(await start('a', FIRST_PATH), await start('b', FIRST_PATH));
  await settled(Promise.all(KEYS.map((key) => send(processes[0], 'deposit', key))));
  world.faults = pick(0, 0.02);

  for (let step = 0; step < STEPS; step++) {
    for (const key of KEYS)
      void send(pick(...processes), pick('deposit', 'charge', 'transfer'), key);
    await world.run(below(2 * LEASE_MS));
    history.push(pick(...Object.keys(faults)));
    await faults[history.at(-1)]();
  }

  world.faults = 0;
  isProviderDown = false;
  await world.run(5 * LEASE_MS);
  const operator = pick(...processes);
  await checkNothingVanished(operator);
  await checkWorkContinues(operator).catch((error) => violations.push(error.message));

  if (violations.length > 0) violations.push(`The faults were: ${history.join('; ')}`);
  return { events: acknowledged.length, violations };
}
