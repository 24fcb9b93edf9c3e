/** One actor for each row of the failure table. It is listed as failing exactly while its error keeps it from working. */
import { assign, fromCallback, fromPromise, sendParent, setup } from 'xstate';
import { keyed } from '../../../runtime/actors.ts';
import { expectEqual } from './history.ts';
import { MINUTE_MS } from './machine.ts';
import { World, type Database } from './world.ts';

const [HEALTHY, STUCK] = ['job/healthy', 'job/stuck'];
const ERROR = 'no runbook';

/** Each returns the state `working`, which fails while `check` throws. */
export const FAILURES = {
  'a timer throws': ({ fail }) => ({ after: { 10: { target: 'done', actions: fail } } }),
  'the action of each timer throws after its commit': () => ({
    after: { [MINUTE_MS / 2]: { target: 'working', reenter: true, actions: 'crash' } },
  }),
  'a promise rejects without onError': () => ({ invoke: { src: 'work', onDone: 'done' } }),
  'a promise rejects after the backoff is reset': () => ({
    invoke: { src: 'slowWork', onDone: 'done' },
  }),
  'a callback throws': () => ({ invoke: { src: 'listen' } }),
  'onDone throws': ({ fail }) => ({
    invoke: { src: 'succeed', onDone: { target: 'done', actions: fail } },
  }),
  "a child's event throws": ({ fail }) => ({
    invoke: { src: 'child' },
    on: { report: { target: 'done', actions: fail } },
  }),
  'a state cannot be stored': ({ spoil }) => ({
    after: { 10: { target: 'done', actions: spoil } },
  }),
  'the state after a call cannot be stored': ({ spoil }) => ({
    invoke: { src: 'payment', onDone: { target: 'done', actions: spoil } },
  }),
  'a call has used its attempts': () => ({ invoke: { src: 'call', onDone: 'done' } }),
  '`mesh.resume` throws after an action has': () => ({ entry: 'crashOnce' }),
  'a new actor cannot start': () => ({}),
};
export type Failure = keyof typeof FAILURES;

function specOf(failure: Failure, world: World, isBroken: () => boolean) {
  const check = ({ self }): void => {
    let actor = self;
    while (!['healthy', 'stuck', 'consumer'].includes(actor.id)) actor = actor._parent;
    if (actor.id === 'stuck' && isBroken()) throw new Error(ERROR);
  };
  const wait = () => new Promise((resolve) => world.clock.setTimeout(resolve, 2 * MINUTE_MS));
  const fail = assign((args) => (check(args), {}));
  const spoil = assign(({ self }) => (self.id === 'stuck' && isBroken() ? { code: () => {} } : {}));
  let hasCrashed = false;

  const logic = setup({
    actors: {
      work: fromPromise(async (args) => check(args)),
      call: fromPromise(async (args) => check(args)),
      slowWork: fromPromise((args) => wait().then(() => check(args))),
      listen: fromCallback(check),
      succeed: fromPromise(async () => {}),
      payment: fromPromise(async () => {}),
      consume: fromPromise(() => new Promise(() => {})),
      // Without the delay, the failure would reject the event that starts the child.
      child: setup({}).createMachine({
        after: { 10: { actions: sendParent({ type: 'report' }) } },
      }),
    },
    actions: {
      crash: check,
      hiccup() {
        throw new Error('only once');
      },
      crashOnce(args) {
        if (hasCrashed || args.self.id !== 'stuck') return;
        hasCrashed = true;
        check(args);
      },
    },
  }).createMachine({
    id: 'job',
    initial: 'new',
    entry: failure === 'a new actor cannot start' ? fail : [],
    on: failure.includes('mesh.resume') ? { 'mesh.resume': { actions: fail } } : {},
    states: {
      new: { on: { go: 'working', consume: 'consuming' } },
      consuming: { invoke: { src: 'consume' }, on: { hiccup: { actions: 'hiccup' } } },
      working: FAILURES[failure]({ fail, spoil }),
      done: {},
    },
  });
  return keyed({ id: 'job', logic, calls: { call: { attempts: 2 }, payment: {} } });
}

export async function checkFailure(failure: Failure, database: Database): Promise<void> {
  await using world = new World(database);
  let isBroken = true;
  const tree = await world.storage.start(
    specOf(failure, world, () => isBroken),
    { logger: () => {} },
  );

  async function expectFailing(when: string, paths: readonly string[]): Promise<void> {
    const [listed, { failing }, metrics] = await world.until(
      Promise.all([
        tree.cluster.list('job', { failing: true }),
        tree.cluster.overview(),
        tree.metrics(),
      ]),
    );
    const found = {
      listed: listed.map(({ path }) => path),
      overview: [failing.count, failing.newest.map(({ path }) => path)],
      metric: /^mesh_keyed_actors_failing\{supervisor="job"\} (\d+)$/m.exec(metrics)?.[1],
    };
    const expected = {
      listed: paths,
      overview: [paths.length, paths],
      metric: String(paths.length),
    };
    expectEqual('failing', `${failure}, ${when}`, found, expected);

    const causes = [
      ...listed.map((actor) => actor.failure),
      ...failing.newest.map(({ reason }) => reason),
    ];
    const unnamed = causes.filter((cause) => !cause.includes(ERROR) && !cause.includes('function'));
    expectEqual('failing', `${failure}, reasons without the cause`, unnamed, []);
  }

  try {
    for (const path of [HEALTHY, STUCK]) tree.send(path, { type: 'go' });
    // One crash does not make an actor fail, even if it never comes to rest.
    for (const type of ['consume', 'hiccup']) tree.send('job/consumer', { type });
    await world.pass(2.5 * MINUTE_MS);
    for (let minute = 0; minute < 3; minute++) {
      await expectFailing(`after ${minute} more minutes`, [STUCK]);
      await world.pass(MINUTE_MS);
    }

    // A suspension, or a start that has failed too often, needs an operator. A crash loop ends by itself.
    isBroken = false;
    const { suspended, rev } = await world.until(tree.cluster.get(STUCK));
    if (suspended) await world.until(tree.cluster.retry(STUCK));
    else if (rev === 0) await world.until(tree.cluster.replay(STUCK));
    await world.pass(5 * MINUTE_MS);
    await expectFailing('after the fix', []);

    await world.until(tree.cluster.pause(STUCK));
    await expectFailing('during a pause', []);
  } finally {
    await world.until(tree.stop());
  }
}
