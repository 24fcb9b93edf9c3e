/**
 * Every callback in the exported types has a row here, which states what happens for each kind of result.
 * The promise and the thenable resolve to the row's `value`, which for a predicate is its "no".
 * @module-tag slow
 */
import { writeFileSync } from 'node:fs';
import { afterAll, afterEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine, emit, fromPromise, setup } from 'xstate';
import { z } from 'zod';
import * as api from '../../runtime/index.ts';
import { FlowRecord } from '../../runtime/library/flows/flow-log.ts';
import { connect } from '../../runtime/library/live/client.ts';
import * as testing from '../../runtime/library/testing/index.ts';
import { settle } from '../../runtime/library/testing/virtual-clock.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { scratch } from '../support/scratch.ts';
import { publicInputs } from '../support/types/inputs.ts';

const MISTAKE = 'a mistake in the callback';
const RESULTS = {
  promise: (value) => Promise.resolve(value),
  thenable: (value) => ({
    // oxlint-disable-next-line unicorn/no-thenable -- Prisma, Drizzle and Knex return such objects.
    then: (resolve, reject) => Promise.resolve(value).then(resolve, reject),
  }),
  array: () => [],
  undefined: () => undefined,
  exception: () => {
    throw new Error(MISTAKE);
  },
  rejection: () => Promise.reject(new Error(MISTAKE)),
};

const shared = new AsyncDisposableStack();
afterAll(() => shared.disposeAsync());
afterEach(() => void vi.restoreAllMocks());
/** Starts something that rows share, when it is first needed. */
function lazily(start) {
  let started;
  return () => (started ??= start().then((one) => shared.use(one)));
}
const folder = shared.use(scratch());
let names = 0;
const newPath = () => folder.file(String(names++));
const relay = lazily(() => api.startRelay({ path: ':memory:', port: 0 }));
const peer = lazily(async () => api.startPeer({ home: newPath(), relay: (await relay()).url }));
const mesh = lazily(() => api.startMesh({ home: newPath(), port: 0, nodes: 1 }));
const coordinator = lazily(() => api.openCoordinator({ home: folder.file('ca'), port: 0, logger }));
const postgres = lazily(startPostgres);

const logger = ({ level, message, details }) =>
  level !== 'info' && process.emitWarning(`${message} ${details?.message ?? ''}`);
const add = { type: 'add' };
const counter = createMachine({
  id: 'counter',
  context: ({ input }) => ({ count: input?.count ?? 0 }),
  initial: 'empty',
  states: {
    empty: { on: { add: { target: 'filled', actions: assign({ count: 1 }) } } },
    filled: { entry: emit({ type: 'filled' }), on: { reset: 'empty' } },
  },
});
const paying = (charge) =>
  setup({ actors: { charge: fromPromise(charge) }, actions: { mail() {} } }).createMachine({
    id: 'payment',
    initial: 'charging',
    states: {
      charging: { invoke: { src: 'charge', onDone: 'paid', onError: 'failed' } },
      paid: { entry: 'mail', type: 'final' },
      failed: { type: 'final' },
    },
  });
const treeOf = (child) => ({ id: 'shop', children: [{ id: 'a', logic: counter, ...child }] });
const testTree = (spec, options) => testing.startTestTree(spec, { logger, ...options });

async function starts(starting) {
  await (await starting).stop();
  return 'starts';
}

/** Whether the actor still works after the events that call a listener. */
const listening = (listen, options) => async (callback) => {
  const tree = await api.startTree(
    { ...treeOf(), intensity: 5 },
    { logger, ...options?.(callback) },
  );
  listen?.(tree, callback);
  tree.send('shop/a', add);
  await settle();
  await tree.kill('shop/a');
  await settle();
  tree.send('shop/a', add);
  await settle();
  const { value } = tree.snapshotOf('shop/a');
  await tree.stop();
  return value === 'filled' ? 'continues' : 'is stuck';
};

/** The statuses of reading and of sending. An error that the handler throws is the framework's 500. */
const exposing = (optionsWith) => async (callback) => {
  await using tree = await testTree(api.keyed({ id: 'room', logic: counter }));
  const base = { user: () => 'ann', events: { add: z.object({}) }, view: (context) => context };
  const handler = api.expose(tree, 'room', { ...base, ...optionsWith(callback) });
  const statusOf = async (init) => {
    const request = new Request('http://localhost', init);
    const response = await handler.handle(request, { key: '1' }).catch(() => undefined);
    await response?.body?.cancel();
    return response?.status ?? 500;
  };
  const post = { method: 'POST', headers: { 'idempotency-key': '1' }, body: JSON.stringify(add) };
  return `GET ${await statusOf()}, POST ${await statusOf(post)}`;
};

const retrying = (option) => async (callback) => {
  let attempts = 0;
  const logic = paying(() => Promise.reject(new Error(`attempt ${++attempts}`)));
  await using tree = await testTree(
    treeOf({ logic, calls: { charge: { attempts: 3, [option]: callback } } }),
  );
  await tree.advance(60_000);
  return `${attempts} attempts`;
};

/** The state of an actor that was stored as `filled`, and is resumed by the next version. */
const resuming = (option) => async (callback) => {
  const journal = api.openJournal({ path: ':memory:', clock: systemClock });
  const resume = { from: 'snapshot', onMisfit: 'suspend' };
  {
    await using old = await testTree(treeOf({ resume: { ...resume, version: '1' } }), { journal });
    await old.sendDurably('shop/a', add);
  }
  await using tree = await testTree(
    treeOf({ resume: { ...resume, version: '2', [option]: callback } }),
    { journal },
  );
  return tree.snapshotOf('shop/a')?.value ?? 'is suspended';
};

async function casesOf({ cases }) {
  const results = await Promise.allSettled(cases.map(({ run }) => run()));
  return results.some(({ status }) => status === 'rejected') ? 'a case fails' : 'passes';
}
const model = (options) => testing.modelTests(counter, options);
const system = { apply() {}, check() {} };
const withSystem = (method) => (callback) =>
  casesOf(model({ events: [add], sut: () => ({ ...system, [method]: callback }) }));
const paymentTree = treeOf({ logic: paying(async () => {}), resume: 'snapshot' });
const exploring =
  (optionsWith, spec = treeOf()) =>
  async (callback) => {
    const { violation, states } = await testing.exploreTree(spec, {
      crashes: 0,
      duplicates: 0,
      ...optionsWith(callback),
    });
    return violation ? 'a violation' : `passes ${states} states`;
  };
const arrival = { to: 'shop/a', event: add };

function damagedFile() {
  const path = newPath();
  writeFileSync(path, 'not a database'.repeat(100));
  return path;
}

const feeding = (method) => async (callback) => {
  const page = { invite: async () => ({}), resume: async () => {}, close: async () => {} };
  const createFeed = method ? () => ({ ...page, [method]: callback }) : callback;
  const started = await api.startPeer({ home: newPath(), relay: (await relay()).url, createFeed });
  await started.feed().finally(() => started.stop());
  return 'works';
};
/** Killing a child makes each service log a line. */
const logging = (start) => async (callback) => {
  const service = await start({ logger: callback });
  const { tree } = service;
  await tree.kill(tree.whichChildren(tree.path).at(-1).path);
  await settle();
  return starts(service);
};

const LISTENER = {
  'promise thenable array undefined': 'continues',
  'exception rejection': 'continues, reports',
};
const LOGGER = {
  'promise thenable array undefined': 'starts',
  'exception rejection': 'starts, reports',
};
const SYSTEM = {
  'promise thenable array undefined': 'passes',
  'exception rejection': 'a case fails',
};

/**
 * `names` has each declaration of the callback. `run` resolves to a few words for what has happened, and if it rejects,
 * that is `fails`. `, warns` follows if a warning has named `option`, `, reports` if one has shown the mistake,
 * and `, unhandled` if the error was left to the process. A tree attributes such an error to its actor, if there is one.
 */
const ROWS = [
  {
    names: ['ExposeOptions.allow'],
    expected: {
      'promise thenable rejection': 'GET 503, POST 500, warns',
      array: 'GET 403, POST 403, warns',
      undefined: 'GET 403, POST 403',
      exception: 'GET 503, POST 500, reports',
    },
    option: 'allow',
    value: null,
    run: exposing((allow) => ({ allow })),
  },
  {
    names: ['ExposeOptions.user'],
    expected: {
      'promise thenable array undefined': 'GET 403, POST 403',
      'exception rejection': 'GET 500, POST 500, reports',
    },
    value: null,
    run: exposing((user) => ({ user })),
  },
  {
    names: ['ExposeOptions.view'],
    expected: {
      'promise thenable rejection': 'GET 503, POST 200, warns',
      'array undefined': 'GET 200, POST 200',
      exception: 'GET 503, POST 200, reports',
    },
    option: 'view',
    value: {},
    run: exposing((view) => ({ view })),
  },
  {
    names: ['Schema.validate'],
    expected: {
      'promise thenable': 'GET 200, POST 422',
      array: 'GET 200, POST 200',
      undefined: 'GET 200, POST 500',
      'exception rejection': 'GET 200, POST 500, reports',
    },
    value: { issues: [{ message: 'no' }] },
    run: exposing((validate) => ({ events: { add: { '~standard': { validate } } } })),
  },
  {
    names: ['ConnectOptions.fetch'],
    expected: {
      'promise thenable': 'refused',
      'array undefined exception rejection': 'offline',
    },
    value: () => new Response('{}', { status: 403 }),
    run: (fetch) =>
      new Promise((resolve) => {
        const { unsubscribe } = connect('http://localhost/1', { fetch }).subscribe(
          ({ connection }) => (unsubscribe(), resolve(connection)),
        );
      }),
  },
  {
    names: ['ChildSpec.ready', 'ChildSpecFor.ready'],
    expected: {
      'promise thenable rejection': 'fails, warns',
      'array undefined': 'starts',
      exception: 'fails, reports',
    },
    option: 'ready',
    value: false,
    run: (ready) => starts(api.startTree(treeOf({ ready }), { logger })),
  },
  {
    names: ['ChildInput.input'],
    expected: {
      'promise thenable array undefined': 'starts',
      exception: 'fails, reports',
      rejection: 'starts, unhandled',
    },
    value: {},
    run: (input) => starts(api.startTree(treeOf({ input }), { logger })),
  },
  {
    names: ['CallPolicy.isFinal'],
    expected: {
      'promise thenable rejection': '1 attempts, warns',
      array: '1 attempts',
      'undefined exception': '3 attempts',
    },
    option: 'isFinal',
    value: false,
    run: retrying('isFinal'),
  },
  {
    names: ['CallPolicy.retryAfterMs'],
    expected: {
      'promise thenable rejection': '1 attempts, warns',
      'array undefined exception': '3 attempts',
    },
    option: 'retryAfterMs',
    value: 1,
    run: retrying('retryAfterMs'),
  },
  {
    names: ['ResumeOptions.migrate'],
    expected: {
      'promise thenable array undefined rejection': 'is suspended, warns',
      exception: 'is suspended, warns, reports',
    },
    option: 'migrate',
    value: {},
    run: resuming('migrate'),
  },
  {
    names: ['ResumeOptions.beginAnew'],
    expected: {
      'promise thenable rejection': 'is suspended, warns',
      'array undefined': 'empty',
      exception: 'is suspended, reports',
    },
    option: 'beginAnew',
    value: {},
    run: resuming('beginAnew'),
  },
  {
    names: ['KeyedOptions.fields'],
    expected: {
      'promise thenable rejection exception': 'is stored, and the query fails',
      'array undefined': 'is stored, with 0 found',
    },
    option: 'fields.size',
    value: 1,
    async run(size) {
      await using tree = await testTree(
        api.keyed({ id: 'room', logic: counter, fields: { size } }),
      );
      await tree.sendDurably('room/1', add, { until: 'applied' });
      return await tree.cluster.list('room', { where: { size: 1 } }).then(
        ({ length }) => `is stored, with ${length} found`,
        () => 'is stored, and the query fails',
      );
    },
  },
  {
    names: ['KeyedOptions.log.redact'],
    expected: {
      'promise thenable rejection': 'logs type as cut, warns',
      'array undefined': 'logs type',
      exception: 'logs type as cut',
    },
    option: 'redact',
    value: {},
    async run(redact) {
      await using tree = await testTree(
        api.keyed({ id: 'room', logic: counter, log: { keepMs: 1000, redact } }),
      );
      await tree.sendDurably('room/1', { ...add, name: 'Ann' }, { until: 'applied' });
      const { event, isCut } = (await tree.cluster.events('room/1')).at(-1);
      return `logs ${Object.keys(event).join()}${isCut ? ' as cut' : ''}`;
    },
  },
  {
    names: ['reply(answer)'],
    expected: {
      'promise thenable': 'replies counted',
      'array undefined': 'replies undefined',
      exception: 'MESH_ERR_SUPERVISOR_ASK_UNANSWERED, reports',
      rejection: 'fails',
    },
    value: { type: 'counted' },
    async run(answer) {
      const logic = createMachine({ on: { add: { actions: api.reply(answer) } } });
      await using tree = await testTree(treeOf({ logic }));
      const asked = tree.ask('shop/a', add).then(
        (answer) => `replies ${answer?.type}`,
        ({ code = 'fails' }) => code,
      );
      await tree.advance(60_000);
      return asked;
    },
  },
  {
    names: ['SendDurably.client.query'],
    expected: {
      'promise thenable array undefined exception rejection': 'fails',
    },
    needs: ['postgres'],
    value: { rows: [] },
    async run(query) {
      const tree = await api.startTree(api.keyed({ id: 'room', logic: counter }), {
        journal: (await postgres()).url,
        logger,
      });
      await tree.sendDurably('room/1', add, { client: { query } }).finally(() => tree.stop());
      return 'acknowledges';
    },
  },
  {
    names: ['Tree.subscribe(listener)', 'TypedTree.subscribe(listener)'],
    expected: LISTENER,
    run: listening((tree, listener) => tree.subscribe('shop/a', listener)),
  },
  {
    names: ['Tree.on(listener)', 'TypedTree.on(listener)'],
    expected: LISTENER,
    run: listening((tree, listener) => tree.on('shop/a', '*', listener)),
  },
  {
    names: ['Tree.watch(listener)', 'TypedTree.watch(listener)'],
    expected: LISTENER,
    run: listening((tree, listener) => tree.watch('shop/a', listener)),
  },
  {
    names: ['Tree.monitor(listener)'],
    expected: LISTENER,
    run: listening((tree, listener) => tree.monitor('shop/a', listener)),
  },
  {
    names: ['Tree.onReport(listener)'],
    expected: LISTENER,
    run: listening((tree, listener) => tree.onReport(listener)),
  },
  {
    names: ['Tree.inspect(observer)'],
    expected: LISTENER,
    run: listening((tree, observer) => tree.inspect(observer)),
  },
  {
    names: ['TreeOptions.onReport'],
    expected: LISTENER,
    run: listening(undefined, (onReport) => ({ onReport })),
  },
  {
    names: ['TreeOptions.inspect', 'StartTreeOptions.inspect'],
    expected: LISTENER,
    run: listening(undefined, (inspect) => ({ inspect })),
  },
  {
    names: ['TreeOptions.logger', 'StartTreeOptions.logger'],
    expected: LISTENER,
    run: listening(undefined, (own) => ({ logger: own })),
  },
  {
    names: ['TreeOptions.defer'],
    expected: {
      'promise thenable array undefined': 'continues',
      'exception rejection': 'continues, unhandled',
    },
    async run(callback) {
      const defer = (slice) => (queueMicrotask(slice), callback());
      await using tree = await testTree(treeOf(), { defer });
      for (let sent = 0; sent < 5000; sent++) tree.send('shop/a', add);
      await settle();
      return 'continues';
    },
  },
  {
    names: ['SqliteJournalOptions.onCorrupt'],
    expected: {
      'promise thenable array undefined': 'opens',
      exception: 'fails',
      rejection: 'opens, reports',
    },
    run: async (onCorrupt) => (
      api.openJournal({ path: damagedFile(), clock: systemClock, onCorrupt }).close(),
      'opens'
    ),
  },

  {
    names: ['ModelOptions.always'],
    expected: {
      'promise thenable rejection': 'a case fails; with sut, a case fails; testMachine throws',
      array: 'passes; with sut, passes; testMachine has 0 failures',
      'undefined exception': 'a case fails; with sut, throws; testMachine has 1 failures',
    },
    value: false,
    async run(holds) {
      const always = { holds: (state) => state.matches('empty') || holds() };
      const own = await casesOf(model({ always }));
      const compared = await Promise.try(() =>
        casesOf(model({ always, events: [add], sut: () => system })),
      ).catch(() => 'throws');
      const tested = await Promise.try(testing.testMachine, counter, { always }).then(
        ({ failures }) => `has ${failures.length} failures`,
        () => 'throws',
      );
      return `${own}; with sut, ${compared}; testMachine ${tested}`;
    },
  },
  {
    names: ['ModelOptions.outputs', 'TestModel.outputs'],
    expected: {
      'promise thenable undefined exception rejection': 'fails',
      array: '1 steps',
    },
    value: [1],
    run: async (charge) =>
      `${
        testing.testMachine(
          paying(async () => {}),
          { outputs: { charge } },
        ).steps
      } steps`,
  },
  {
    names: ['ModelOptions.serialize'],
    expected: {
      'promise thenable exception rejection': 'fails',
      'array undefined': '2 states',
    },
    value: 1,
    run: async (serialize) => `${testing.testMachine(counter, { serialize }).states} states`,
  },
  {
    names: ['ModelOptions.onThrow'],
    expected: {
      'promise thenable array undefined': '0 paths',
      exception: 'fails',
      rejection: '0 paths, unhandled',
    },
    run: async (onThrow) =>
      `${testing.edgePaths(counter, { samples: [add], always: { empty: (state) => state.matches('empty') }, onThrow }).length} paths`,
  },
  {
    names: ['ModelTestOptions.sendIgnored'],
    expected: {
      array: 'passes with 2 events',
      undefined: 'passes with 1 events',
      'promise thenable exception rejection': 'a case fails with 1 events',
    },
    value: false,
    async run(sendIgnored) {
      const apply = vi.fn();
      const outcome = await casesOf(
        model({ events: [add], sendIgnored, sut: () => ({ ...system, apply }) }),
      );
      return `${outcome} with ${apply.mock.calls.length} events`;
    },
  },
  {
    names: ['ModelTestOptions.sut'],
    expected: {
      'promise thenable': 'passes',
      'array undefined exception rejection': 'a case fails',
    },
    value: system,
    run: (sut) => casesOf(model({ events: [add], sut })),
  },
  { names: ['SystemUnderTest.apply'], expected: SYSTEM, run: withSystem('apply') },
  { names: ['SystemUnderTest.check'], expected: SYSTEM, run: withSystem('check') },
  { names: ['SystemUnderTest.checkSent'], expected: SYSTEM, run: withSystem('checkSent') },
  { names: ['SystemUnderTest.dispose'], expected: SYSTEM, run: withSystem('dispose') },
  {
    names: ['SystemUnderTest.advanceTime'],
    expected: SYSTEM,
    run(advanceTime) {
      const timed = createMachine({ initial: 'a', states: { a: { after: { 5: 'b' } }, b: {} } });
      return casesOf(
        testing.modelTests(timed, {
          events: [],
          checkTimers: true,
          sut: () => ({ ...system, advanceTime }),
        }),
      );
    },
  },
  {
    names: ['ExploreOptions.always', 'Options.always'],
    expected: {
      'promise thenable undefined exception rejection': 'a violation',
      array: 'passes 1 states',
    },
    value: false,
    run: exploring((holds) => ({ always: { holds } })),
  },
  {
    names: ['ExploreOptions.atRest', 'Options.atRest'],
    expected: {
      'promise thenable undefined exception rejection': 'a violation',
      array: 'passes 1 states',
    },
    value: false,
    run: exploring((holds) => ({ atRest: { holds } })),
  },
  {
    names: ['OutsideEvent.when', 'Options.events.when'],
    expected: {
      'promise thenable exception rejection': 'fails',
      'array undefined': 'passes 2 states',
    },
    value: false,
    run: exploring((when) => ({ events: [{ ...arrival, when }] })),
  },
  {
    names: ['ExploreOptions.effects', 'Options.effects'],
    expected: {
      'promise thenable': 'fails',
      'array undefined exception': 'passes 3 states',
      rejection: 'fails, unhandled',
    },
    run: exploring((succeeds) => ({ effects: { charge: { succeeds } } }), paymentTree),
  },
  {
    names: ['ExploreOptions.actions'],
    expected: {
      'promise thenable exception': 'fails',
      'array undefined': 'passes 3 states',
      rejection: 'fails, unhandled',
    },
    run: exploring(
      (mail) => ({ effects: { charge: { succeeds() {} } }, actions: { mail } }),
      paymentTree,
    ),
  },
  {
    names: ['ExploreOptions.onProgress'],
    expected: {
      'promise thenable array undefined': 'passes 10000 states',
      'exception rejection': 'fails',
    },
    // It is first called after 10,000 states. Events that no transition takes are the cheapest way to get that many.
    run: exploring((onProgress) => ({
      events: Array.from({ length: 14 }, (_, id) => ({
        to: 'shop/a',
        event: { type: 'other', id },
      })),
      statesMax: 10_000,
      onProgress,
    })),
  },
  {
    names: ['CheckReleaseOptions.migrate'],
    expected: {
      'promise thenable array undefined exception rejection': 'refuses',
    },
    value: {},
    run: async (migrate) =>
      (await testing.checkRelease(testing.savedRelease(counter), counter, { migrate })).isOk
        ? 'accepts'
        : 'refuses',
  },

  {
    names: ['waitForFlow(matches)'],
    expected: {
      'promise thenable undefined': 'MESH_ERR_INSPECT_FLOW_TIMED_OUT',
      array: 'finds a flow',
      'exception rejection': 'fails',
    },
    value: false,
    async run(matches) {
      new FlowRecord().open('recovery', 'a flow');
      return api.waitForFlow(matches, { timeoutMs: 1 }).then(
        () => 'finds a flow',
        ({ code = 'fails' }) => code,
      );
    },
  },
  {
    names: ['MeshOptions.logger'],
    expected: LOGGER,
    run: logging((options) => api.startMesh({ ...options, home: newPath(), port: 0, nodes: 1 })),
  },
  {
    names: ['RelayOptions.logger'],
    expected: LOGGER,
    run: logging((options) => api.startRelay({ ...options, path: ':memory:', port: 0 })),
  },
  {
    names: ['PeerOptions.logger'],
    expected: LOGGER,
    run: logging(async (options) =>
      api.startPeer({ ...options, home: newPath(), relay: (await relay()).url }),
    ),
  },
  {
    names: ['CoordinatorOptions.logger'],
    expected: LOGGER,
    run: logging((options) =>
      api.openCoordinator({ ...options, home: folder.file('logged'), port: 0 }),
    ),
  },
  {
    names: ['RelayOptions.onCorrupt'],
    expected: {
      'promise thenable array undefined': 'starts',
      exception: 'fails',
      rejection: 'starts, reports',
    },
    run: (onCorrupt) => starts(api.startRelay({ path: damagedFile(), port: 0, onCorrupt })),
  },
  {
    names: ['PeerOptions.createFeed'],
    expected: {
      'promise thenable array undefined exception': 'fails',
      rejection: 'fails, unhandled',
    },
    run: feeding(),
  },
  {
    names: ['FeedPage.invite'],
    expected: {
      'promise thenable array undefined': 'works',
      'exception rejection': 'fails',
    },
    run: feeding('invite'),
  },
  {
    names: ['FeedPage.resume'],
    expected: {
      'promise rejection': 'works',
      'thenable array undefined exception': 'fails',
    },
    run: feeding('resume'),
  },
  {
    names: ['FeedPage.close'],
    expected: {
      'promise thenable array undefined': 'works',
      'exception rejection': 'fails',
    },
    run: feeding('close'),
  },
  {
    names: ['ProgressOptions.onProgress'],
    expected: {
      'promise thenable array undefined': 'ready',
      exception: 'fails',
      rejection: 'ready, reports',
    },
    async run(onProgress) {
      const states = ['empty', 'ready'];
      return (
        await api.waitForCoordinator(
          { view: async () => ({ state: states.shift() }) },
          { onProgress },
        )
      ).state;
    },
  },
  {
    names: ['SyncPeerOptions.onProgress'],
    expected: {
      'promise thenable array undefined': 'syncs',
      exception: 'fails',
      rejection: 'syncs, reports',
    },
    run: async (onProgress) => (
      await api.syncPeer(await peer(), { onProgress, now: true }),
      'syncs'
    ),
  },
  {
    names: ['TaskOptions.onProgress'],
    expected: {
      'promise thenable array undefined': 'verifies',
      exception: 'fails',
      rejection: 'verifies, reports',
    },
    run: async (onProgress) => (
      await (await mesh()).pool.verifySignatures([], { onProgress }),
      'verifies'
    ),
  },
  {
    names: ['Coordinator.view'],
    expected: {
      'promise thenable array undefined exception rejection': 'fails',
    },
    value: { state: 'empty' },
    run: async (view) => (await api.waitForCoordinator({ view }, { timeoutMs: 1 })).state,
  },
  {
    names: ['CoordinatorTarget.address'],
    expected: {
      'promise thenable': 'connects',
      'array undefined exception rejection': 'fails',
    },
    value: (address) => address,
    async run(callback) {
      const { host, port, folder: own } = await coordinator();
      const address = () => callback({ host, port });
      return (await api.getManifest({ folder: own, address }), 'connects');
    },
  },
  {
    names: ['Coordinator.onStatus(listener)'],
    expected: {
      'promise thenable array undefined': 'ready',
      'exception rejection': 'ready, reports',
    },
    async run(listener) {
      const started = await coordinator();
      const stop = started.onStatus(listener);
      const { manifest, transition } = await api.getManifest({ folder: started.folder });
      const changed = { ...manifest, trustDomain: `shop${names++}.example` };
      await api
        .setManifest({ folder: started.folder, manifest: changed, previous: transition })
        .finally(stop);
      return (await started.view()).state;
    },
  },
];

/** Takes over the errors that would end the process. */
function catchGlobalErrors(onError) {
  const events = ['unhandledRejection', 'uncaughtException'];
  const others = events.map((event) => process.listeners(event));
  for (const event of events) process.removeAllListeners(event).on(event, onError);
  return {
    [Symbol.dispose]() {
      for (const [at, event] of events.entries()) {
        process.off(event, onError);
        for (const listener of others[at]) process.on(event, listener);
      }
    },
  };
}

async function outcomeOf({ run, value, option }, kind) {
  const seen = { isCalled: false, isUnhandled: false, warnings: [] };
  vi.spyOn(process, 'emitWarning').mockImplementation(
    (text) => void seen.warnings.push(String(text)),
  );
  using _errors = catchGlobalErrors(() => (seen.isUnhandled = true));

  const callback = (...args) => {
    seen.isCalled = true;
    return RESULTS[kind](typeof value === 'function' ? value(...args) : value);
  };
  const outcome = await Promise.try(run, callback).catch(() => 'fails');
  await settle();
  expect(seen.isCalled, 'The row must call its callback').toBe(true);

  const shows = (text) => seen.warnings.some((warning) => warning.includes(text));
  const remarks = [
    shows(`\`${option}\``) && 'warns',
    shows(MISTAKE) && 'reports',
    seen.isUnhandled && 'unhandled',
  ];
  return [outcome, ...remarks.filter(Boolean)].join(', ');
}

describe.each(ROWS.map((row) => [row.names[0], row]))('%s', (_, row) => {
  it('has the stated outcome for each kind of result', needs(...(row.needs ?? [])), async () => {
    const outcomes = {};
    for (const kind of Object.keys(RESULTS)) outcomes[kind] = await outcomeOf(row, kind);

    const expected = Object.entries(row.expected).flatMap(([kinds, outcome]) =>
      kinds.split(' ').map((kind) => [kind, outcome]),
    );
    expect(outcomes).toEqual(Object.fromEntries(expected));
  });
});

// Middleware in other frameworks refuses a request by returning one of these.
describe.each(['allow', 'user'])('%s of expose', (option) => {
  it.each([
    ['an error', () => new Error('Forbidden')],
    ['a response', () => new Response(null, { status: 401 })],
    ['a redirect', () => Response.redirect('http://localhost/login')],
  ])('refuses a request for which it returns %s', async (_, callback) => {
    expect(await exposing((given) => ({ [option]: given }))(callback)).toBe('GET 403, POST 403');
  });
});

it('has a row for every callback in the exported types', () => {
  expect(ROWS.flatMap((row) => row.names).toSorted()).toEqual(publicInputs().callbacks);
});
