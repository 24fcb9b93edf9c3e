/**
 * Every options object in the exported types refuses an unknown key, and suggests the nearest name.
 * A new function, method or option fails here until it is checked.
 * @module-tag slow
 */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createMachine, fromPromise, setup } from 'xstate';
import { z } from 'zod';
import * as platform from '../../runtime/index.ts';
import * as client from '../../runtime/library/live/client.ts';
import * as testing from '../../runtime/library/testing/index.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { systemRandom } from '../../runtime/system/random.system.ts';
import * as supervisor from '../../supervisor/index.ts';
import { put, scratch } from '../support/scratch.ts';
import { publicInputs } from '../support/types/inputs.ts';

const API = { ...supervisor, ...platform, ...testing, ...client };

/** The objects that are not checked here, each with the reason. */
const EXEMPT = [
  [
    /^MeshControl\.remove\(2\)$/,
    'a change of variables, whose two keys the control socket requires',
  ],
  [
    /^(flowToMermaid|lineOf|checkRelease)\(0\)|^Typed\w+\.\w+\(0\)|^TypedTree\.ask\(1\)|\.event$/,
    'data that the library made, a path or an event',
  ],
  [/^UserAPI\.\w+\(0\)|^WorkerPool\.verifySignatures\(0\)|^PeerStore\./, 'data'],
  [
    /\.(coordinator|address|client|configuration|sockets)\b|^waitForCoordinator\(0\)|^expose\(2\)\.events/,
    "another call's or library's object, which has more members",
  ],
  [
    /^(verify|recover)Coordinator\(0\)\.manifest|\.manifest\..*\.(sevSnp|tdx|onRenewal)|\.manifest\.onRenewal/,
    'parsed by the same code as the other manifests',
  ],
  [/^journalError/, 'the details of an error that the caller is about to throw'],
  [/\.templates\..*\.keyed|^keyed\(0\)\.resume\.durability/, 'cannot be used in this place'],
  [/^MeshAPI\./, 'built by the same function as UserAPI'],
  [
    /^(?!startTree\()[\w.]+\(\d\)\.(supervisor\.)?(children|templates|keyed)\b/,
    'below the top level, every spec is checked by the same code',
  ],
];
/** These have their own wording, which does not list the known keys. */
const UNLISTED = /^ClusterOperations\.|^postgresJournal|\.calls\.\*|\.manifest\b/;
/** These take a part of a larger set of options, and accept all of it. */
const PARTIAL =
  /^(childSpec|keyed)\(0\)$|\.change(Flags|Child)\(\d\)$|\.startChild\(\d\)$|^(start|create|startTest|explore)Tree\(0\)$/;

const logic = setup({
  actors: { charge: fromPromise(async () => 1) },
  actions: { mail() {} },
}).createMachine({
  id: 'order',
  initial: 'open',
  states: {
    open: { on: { pay: 'paying' } },
    paying: { invoke: { src: 'charge', onDone: 'open' } },
  },
});
const WORKER = { id: 'worker', logic };
const KEYED = { strategy: 'simple_one_for_one', children: [{ ...WORKER, resume: 'snapshot' }] };
/** What an object needs besides the key that is tried. */
const SAMPLES = {
  children: WORKER,
  templates: WORKER,
  resume: { from: 'snapshot' },
  durability: { everyMs: 1, everyEvents: 1 },
  log: { keepMs: 1 },
};

function placed(base, [step, ...rest], added) {
  if (step === undefined) return { ...base, ...added };
  if (step === 'supervisor') return placed({ id: 'inner', type: 'supervisor' }, rest, added);
  if (step === '[]') return [placed(base, rest, added)];
  const key = step === '*' ? 'charge' : step;
  return { ...base, ...(key === 'keyed' && KEYED), [key]: placed(SAMPLES[key], rest, added) };
}

/** Ends a method as soon as it reads one of its real options, so that it does nothing. */
const inert = (options) =>
  new Proxy(options, {
    get(target, key) {
      if (key in target || key === 'person') return target[key];
      throw new Error('The method has begun its work.');
    },
  });

const world = new AsyncDisposableStack();
const services = {};
beforeAll(async () => {
  const folder = world.use(scratch());
  const relay = world.use(await API.startRelay({ path: ':memory:', port: 0 }));
  const peer = { relay: relay.url };
  const mesh = world.use(await API.startMesh({ home: folder.file('a'), port: 0, nodes: 1, peer }));
  world.adopt(await serveControl(mesh, { home: mesh.home }), (server) => server.close());
  const {
    host,
    port,
    folder: coordinator,
  } = world.use(await API.openCoordinator({ home: folder.file('b'), port: 0 }));
  const owner = world.use(await API.connectUserApi({ host, port }));
  const { keyPath } = await API.generateKey({ name: 'ci', folder: folder.path });
  put(folder.file('app'), { 'server.js': '' });
  Object.assign(services, {
    mesh: [mesh, await API.connectMesh({ home: mesh.home })],
    peer: [
      mesh.peer,
      await API.connectPeer({ home: mesh.home }),
      world.use(await API.startPeer({ home: folder.file('c'), ...peer })),
    ],
    pool: [mesh.pool],
    coordinator,
    packing: { source: folder.file('app'), key: keyPath, out: folder.file('app.spore') },
    owner,
  });
});
afterAll(() => world.disposeAsync());

const stopped = async (starting) => (await starting).stop();
const started = (child) => stopped(API.startTree({ id: 'shop', children: [child] }));
const ports = { clock: systemClock, random: systemRandom };

async function withTree(use) {
  const children = [{ ...WORKER, resume: 'snapshot' }, API.keyed({ id: 'order', logic })];
  const tree = await API.startTree({ id: 'shop', children }, { journal: ':memory:' });
  try {
    await use(tree);
  } finally {
    await tree.stop();
  }
}
const exposing = { user: () => 'ann', events: { pay: z.object({}) }, view: () => ({}) };
const pay = { type: 'pay' };

/** How to make the calls that need more than their options. `at` adds the key to a valid argument. */
const CALLS = {
  'startTree(0)': (at) => stopped(API.startTree(at({ id: 'shop' }), { journal: ':memory:' })),
  // The journal ends the start before it opens an inspector.
  'startTree(1)': (at) => API.startTree({ id: 'shop' }, at({ journal: 'no://journal' })),
  'createTree(0)': (at) => API.createTree(at({ id: 'shop' }), ports),
  'createTree(1)': (at) => API.createTree({ id: 'shop' }, at(ports)),
  'startTestTree(0)': (at) => stopped(API.startTestTree(at({ id: 'shop' }))),
  'startTestTree(1)': (at) => stopped(API.startTestTree({ id: 'shop' }, at())),
  'treeSpec(0)': (at) => stopped(API.startTree(API.treeSpec(at({ id: 'shop' })))),
  'childSpec(0)': (at) => started(API.childSpec(at(WORKER))),
  'keyed(0)': (at) => started(API.keyed(at(WORKER))),
  'threadLogic(0)': (at) =>
    API.createTree(
      {
        id: 'shop',
        children: [
          { id: 'a', placement: 'thread', logic: API.threadLogic(at({ module: 'file:///a.js' })) },
        ],
      },
      ports,
    ),
  'postgresJournal(0)': (at) => API.postgresJournal(at({ url: 'postgres://127.0.0.1/shop' })),
  'packSpore(0)': (at) => API.packSpore(at(services.packing)),
  'setManifest(0)': (at) => API.setManifest(at({ folder: services.coordinator })),
  'startInspector(1)': (at) => API.startInspector([], at()),
  'waitForFlow(1)': (at) => API.waitForFlow(() => false, at({ timeoutMs: 0 })),
  'exploreTree(0)': (at) => API.exploreTree(at({ id: 'shop' })),
  'exploreTree(1)': (at) => API.exploreTree({ id: 'shop' }, at()),
  'expose(2)': (at) => withTree((tree) => API.expose(tree, 'shop/order', at(exposing))),
  'Exposed.handle(1)': (at) =>
    withTree((tree) =>
      API.expose(tree, 'shop/order', exposing).handle(
        new Request('http://localhost/', { method: 'PUT' }),
        at(),
      ),
    ),
  'UserApiClient.attest(1)': (at) => services.owner.attest({}, at()),
};
/** By the interface that declares a method: the objects that have it, and the arguments before its options. */
const OWNERS = [
  [
    /^(Typed)?Tree\.(ask|sendDurably)/,
    (call) => withTree((tree) => call(tree, ['shop/worker', pay], { timeoutMs: 1 })),
  ],
  [
    /^(Typed)?Tree\.startChild/,
    (call) => withTree((tree) => call(tree, ['shop'], { id: 'new', logic })),
  ],
  [/^Tree\./, (call) => withTree((tree) => call(tree, ['shop', 'worker']))],
  [
    /^SupervisorHandle\.startChild/,
    (call) => withTree((tree) => call(tree.supervisor('shop'), [], { id: 'new', logic })),
  ],
  [/^SupervisorHandle\./, (call) => withTree((tree) => call(tree.supervisor('shop'), ['worker']))],
  [
    /^ClusterOperations\./,
    (call) =>
      withTree((tree) =>
        call(tree.cluster, ['shop/order/1', { rev: 1, snapshot: { status: 'done' } }]),
      ),
  ],
  [/^UserAPI\./, (call) => call(services.owner.userApi, [{}])],
];
const SERVICES = [
  [/^(PeerControl|PeerApi|RunningPeer)\./, 'peer'],
  [/^\w+Control\./, 'mesh'],
  [/^WorkerPool\./, 'pool'],
];

/** Returns each way to make the call. */
function callsOf({ call: name, position }) {
  const own = CALLS[`${name}(${position})`];
  if (own) return [own];
  const [, method] = name.split('.');
  const argumentsWith = (before, options) => [
    ...Array.from({ length: position }, (_, at) => before[at]),
    options,
  ];

  if (method === undefined) {
    const before =
      name === 'checkRelease'
        ? [testing.savedRelease(logic), logic]
        : name in testing
          ? [logic]
          : [];
    return [(at) => API[name](...argumentsWith(before, at()))];
  }
  const [, onOwner] = OWNERS.find(([pattern]) => pattern.test(name)) ?? [];
  if (onOwner)
    return [
      (at) => onOwner((owner, before, base) => owner[method](...argumentsWith(before, at(base)))),
    ];
  const [, kind] = SERVICES.find(([pattern]) => pattern.test(name)) ?? [];
  if (!kind) throw new Error(`Add a way to call ${name} to this spec.`);
  return services[kind].map(
    (service) => (at) => service[method](...argumentsWith([], inert(at()))),
  );
}

/** Resolves to the message of the error that names `key`. Other errors are due to the options that the call lacks. */
const refusalOf = (key, call) =>
  Promise.try(call).then(
    () => undefined,
    ({ message }) => (message.includes(key) ? message : undefined),
  );

const { options: all } = publicInputs();
const places = all.filter(({ id }) => !EXEMPT.some(([pattern]) => pattern.test(id)));

describe.each(places.map((place) => [place.id, place]))('%s', (id, place) => {
  const { keys } = place;
  // A policy is stored under a digest.
  const path = place.path.map((step, at) =>
    place.path[at - 1] === 'policies' ? 'a'.repeat(64) : step,
  );
  const tried = (key, call) =>
    refusalOf(key, () => call((base) => placed(base, path, { [key]: 1 })));

  it('refuses an unknown key, and knows the keys of its type', async () => {
    for (const call of callsOf(place)) {
      const message = await tried('zebraStripes', call);
      expect(message).toBeDefined();
      if (UNLISTED.test(id)) continue;

      const known = /The known names are: (.*)\./.exec(message)?.[1].split(', ');
      if (PARTIAL.test(id)) expect(known).toEqual(expect.arrayContaining(keys));
      else expect(known?.toSorted()).toEqual(keys.toSorted());
    }
  });

  it('suggests the nearest name', async () => {
    // The list in the other error has shown that every name is known.
    for (const call of callsOf(place))
      for (const key of UNLISTED.test(id) ? keys : keys.slice(-1))
        expect(await tried(`x${key}`, call)).toMatch(
          new RegExp(`did you mean \\W?(\\w+\\.)*${key}\\W?\\?`, 'i'),
        );
  });
});

describe('the lists in this spec', () => {
  it('name only what exists', () => {
    expect(EXEMPT.filter(([pattern]) => !all.some(({ id }) => pattern.test(id)))).toEqual([]);
  });
});

it('throws at once from a method that returns an async iterable', () => {
  for (const mesh of services.mesh) expect(() => mesh.logs({ ap: 'shop' })).toThrow('`app`');
});

describe('the names of actors', () => {
  const spec = { id: 'shop', children: [WORKER] };

  it.each([
    ['outputs', () => API.modelTests(logic, { outputs: { chrage: [1] } })],
    ['errors', () => API.testMachine(logic, { errors: { chrage: [1] } })],
    ['snapshots', () => API.edgePaths(logic, { samples: [], snapshots: { chrage: [] } })],
    ['outputs', () => API.savedRelease(logic, { model: { outputs: { chrage: [1] } } })],
    ['effects', () => API.exploreTree(spec, { effects: { chrage: {} } })],
  ])('are checked in %s', async (option, call) => {
    expect(await refusalOf('chrage', call)).toContain(`\`${option}.charge\`?`);
  });

  it('include the id or the state of an inline actor, and the actors of a child machine in a release', async () => {
    const src = fromPromise(async () => 1);
    const machine = createMachine({
      initial: 'loading',
      states: { loading: { invoke: [{ src }, { src, id: 'mail' }, { src: logic, id: 'order' }] } },
    });
    const message = await refusalOf('known', () => {
      API.modelTests(machine, { outputs: { loading: [1], mail: [1], order: [1] } });
      API.savedRelease(machine, { model: { outputs: { charge: [1] } } });
    });
    expect(message).toBeUndefined();
  });

  it('name `always` first for `invariants`', async () => {
    const message = await refusalOf('invariants', () => API.modelTests(logic, { invariants: {} }));
    expect(message).toContain('The known names are: always,');
  });
});
