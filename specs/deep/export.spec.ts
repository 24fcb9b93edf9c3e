/**
 * Apply, export, and apply on an empty mesh give the same apps, and the file names every difference.
 * Each run deals all samples out to a few apps. The fields come from the schemas, so a new field fails
 * until it has a sample.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import * as fc from 'fast-check';
import { parse, stringify } from 'smol-toml';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { isRecord } from '../../machines/kernel/json.ts';
import { withGate } from '../../machines/workload/gate.schema.ts';
import { parseManifestSource, sourceSchema } from '../../machines/workload/manifest.schema.ts';
import { appSchema, MANIFEST_FIELDS } from '../../runtime/deploy/apps-file.ts';
import { deployCall } from '../../runtime/deploy/deploy-call.ts';
import { exportProject, formatExport } from '../../runtime/deploy/export.ts';
import { runningManifest } from '../../runtime/deploy/running-image.ts';
import { applyProject } from '../../runtime/index.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { readDependencies } from '../../runtime/workload/dependencies.fs.ts';
import { planRequestSchema } from '../../runtime/workload/fabric/arguments.schema.ts';
import { patched } from '../../runtime/workload/folder-manifest.ts';
import { buildImage, NEEDS_IMAGES } from '../support/images.ts';
import { deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { repetitions } from '../support/repetitions.ts';
import { RUN_SEED } from '../support/run-seed.ts';
import { put } from '../support/scratch.ts';
import { errorWith } from '../support/thrown-code.ts';

/** Is in every value that must stay out of the file. */
const CANARY = 'canary';
const LOGIN = `ann:{SHA}${CANARY.padEnd(27, 'A')}=`;
const COMMAND = ['true', CANARY];

/** Values for each field of the manifest, including its default. */
const MANIFEST = {
  kind: ['Spore'],
  version: ['1.2.3'],
  'runtime.command': ['sh'],
  'runtime.args': [[CANARY]],
  'runtime.env': [{ KEY: CANARY }],
  'health.path': ['/up', '/health', '/'],
  'health.startTimeoutMs': [90_000, 30_000],
  'health.intervalMs': [500, 1_000],
  'health.failuresMax': [5, 3],
  'health.warmupMs': [0, 200],
  'health.replaceAfterMs': [0],
  'health.stableMs': [1],
  'health.readyPath': ['/ready'],
  'health.headers': [{ authorization: CANARY }],
  'health.port': [9_001],
  'health.command': [COMMAND],
  drainTimeoutMs: [0, 10_000],
  provides: [['mail']],
  'nutrients.cpu_milli': [250, 100],
  'nutrients.memory_mb': [128, 64],
  'nutrients.processes': [50],
  type: ['web', 'tcp', 'worker'],
  port: [9_002],
  ports: [{ admin: 9_003 }],
  processes: [{ mail: { command: 'true', args: [CANARY], env: {} } }],
  dataName: ['shared'],
  data: [true, false],
  keep: [['uploads']],
  cache: [['tmp/cache.db']],
  backup: [COMMAND],
  release: [COMMAND],
  needs: [['LOG']],
  schedule: ['30 3 29 2 *'],
  timeZone: ['Europe/Berlin'],
  overlap: [true, false],
  jobTimeoutMs: [1_000],
  withoutMajority: ['run', 'stop'],
  stopSignal: ['SIGINT'],
  stopTimeoutMs: [0],
  mayExit: [true, false],
  shmBytes: [1_048_576],
  'slo.p99_budget_ms': [100],
  identity: ['none', 'required'],
  onRenewal: ['restart', { signal: 'SIGHUP' }, { command: COMMAND }],
  'serve.tls': ['mesh'],
  'serve.protocol': ['h2c'],
  'edge.bodyBytesMax': [0],
  'edge.headBytesMax': [2_048],
  'edge.fieldsMax': [20],
  'edge.responseTimeoutMs': [1_000],
  'edge.bodyIdleTimeoutMs': [1_000],
  'edge.waitMs': [0],
  'edge.requests': ['stream'],
  'edge.requestsPerSecond': [5],
  'edge.sessions': ['cookie'],
  'edge.compress': [false, true],
  'edge.keepPath': [true],
  'edge.redirectToFirstHost': [true],
  'edge.basicAuth': [[LOGIN], false],
  'edge.allowFrom': [['10.0.0.0/8', '::1'], false],
  'security.lsm_profile': [''],
  'security.read_only_fs': [true, false],
  'security.root': [false],
};
/** What a field needs beside it. */
const COMPANIONS = {
  dataName: { data: true },
  keep: { data: true },
  'serve.tls': { identity: 'required' },
};

/** The keys that only a project file has. Apps without instances start no process. */
const TABLES = {
  web: { source: 'desk', instances: { min: 1, max: 2 }, strategy: 'stop_first' },
  db: { source: 'site', type: 'tcp', project: 'blog', projectFromFolder: 'blog', formerName: 'db' },
  hosted: { source: 'site', hosts: ['a.example', '*.b.example', 'c.example/api', 'x=d.example'] },
  line: { source: 'site', command: `true ${CANARY}`, env: { A: 'two\nlines', DB: '{address:db}' } },
  odd: {
    source: 'site',
    hosts: ['xn--bcher-kva.example'],
    env: {
      EMPTY: '',
      'log.level': '007',
      QUOTES: `'''"\\ # \t\u007F€`,
      LITERAL: '{{address:db}} $${MESH_SERVICE_DB} $${KEY}',
    },
  },
  clerk: { source: 'clerk', process: 'mail' },
  job: { source: 'site', schedule: '30 3 29 2 *', strategy: 'stop_first', after: ['db'] },
  desk: {
    source: 'desk',
    secrets: ['KEY'],
    initialSecrets: { KEY: CANARY },
    secretFiles: ['KEY'],
    secretsFrom: 'absent.yaml#desk',
    unconverted: [],
    processes: { mail: 1, fax: { instances: 0, env: { QUEUE: 'fax' } } },
  },
};
const IMAGE_TABLES = {
  box: {
    entrypoint: ['perl', CANARY],
    command: [CANARY],
    user: 'app',
    volumes: ['/var/data'],
    files: { '/etc/box.conf': 'site/index.html' },
    links: { 'db:5432': 'once' },
  },
  once: { once: true, type: 'worker', command: ['-e', '1', CANARY], entrypoint: ['perl'] },
};

const runAgain = async (mesh, app, request) =>
  mesh.run({ app, digest: (await mesh.status(app)).plan.digest, anyName: true, ...request });

/** Commands that set a field of a plan in a way that a project file cannot. Of the workers, they change only `fax`. */
const COMMANDS = {
  budget: [
    (mesh) => mesh.setBudget({ app: 'hosted', maxInstances: 3 }),
    (mesh) => mesh.setBudget({ app: 'desk-fax', memoryMb: 512 }),
  ],
  configuration: [
    (mesh) => mesh.configure({ app: 'hosted', secrets: { PEM: CANARY }, asFiles: true }),
    (mesh) => runAgain(mesh, 'hosted', { env: { RUN: '1', PEM: 'x', MESH_ACCEPT: 'all' } }),
    (mesh) => mesh.configure({ app: 'desk-fax', remove: ['KEY'] }),
    (mesh) => mesh.configure({ app: 'web-fax', remove: ['LOG'] }),
  ],
  strategy: [(mesh) => runAgain(mesh, 'web-fax', { strategy: 'stop_first' })],
  intent: [(mesh) => mesh.stopApp('clerk')],
};
/** The other fields of a plan, which follow from the tables or describe a single deployment. */
const FROM_TABLES = 'gate app digest version min max nutrients hosts processes ties origin';
const OF_ONE_DEPLOYMENT = 'restart takesHosts rollbackTo dataOn';

/** The only accepted differences, each with the words that the app's comments (for a worker, the file) must have. */
const MAY_DIFFER: readonly (readonly [RegExp, string])[] = [
  [/^manifest\.(release|backup|health\.command|health\.headers|onRenewal\.command)\b.*/, '$1'],
  [/^manifest\.(runtime|processes|type$|image\.entrypoint).*/, 'command'],
  [/^manifest\.image\.files/, 'files'],
  [/^budget\..*/, 'the budget of APP'],
  [/^settings\.(?:env\.(MESH_ACCEPT|PEM))$/, 'env.$1'],
  [/^process\.settings\.(env\.LOG|secrets)$/, 'removed from a single worker'],
  [/^process\.plan\.strategy$/, "a worker's own strategy"],
];

const leavesOf = (schema, path = []): string[] =>
  schema.properties
    ? Object.entries(schema.properties).flatMap(([key, one]) => leavesOf(one, [...path, key]))
    : [path.join('.')];

const flat = (value, path = []) =>
  isRecord(value)
    ? Object.entries(value).flatMap(([key, one]) => flat(one, [...path, key]))
    : [[path.join('.'), value]];

const nested = (path, value) => path.split('.').reduceRight((one, key) => ({ [key]: one }), value);

const IMAGE = {
  architecture: 'amd64',
  entrypoint: [],
  user: '',
  volumes: [],
  files: [],
  links: {},
};

function isValid(manifest, isImage): boolean {
  const base = { name: 'app', version: '1.0.0', runtime: { command: 'true' } };
  try {
    parseManifestSource(patched({ ...base, ...(isImage && { image: IMAGE }) }, manifest), 'folder');
    return true;
  } catch {
    return false;
  }
}

/** Puts each sample in `mesh.json`, and in a table where it overrides another value or none. */
async function deal(seed: number, isImage: boolean) {
  const samples = Object.entries(MANIFEST).flatMap(([path, values]) =>
    values.flatMap((value, at) => {
      const sample = (one) => patched({ ...COMPANIONS[path] }, nested(path, one));
      const other = values.at(at - 1);
      const overrides = !isImage && other !== value && !isRecord(other) && !isRecord(value);
      const inTable = { path, json: overrides ? sample(other) : {}, table: sample(value) };
      return isImage ? [inTable] : [inTable, { path, json: sample(value), table: {} }];
    }),
  );
  const usable = samples.filter(
    ({ path, json, table }) =>
      Object.keys(table).every((key) => MANIFEST_FIELDS.includes(key)) &&
      isValid(patched(json, table), isImage) &&
      // In an image, this command would start a container, which `once` already does.
      !(isImage && path === 'release'),
  );

  const all = { minLength: usable.length };
  const [shuffled] = await fc.sample(fc.shuffledSubarray(usable, all), { seed, numRuns: 1 });
  const apps = [];
  const manifestOf = ({ json, table }) => patched(json, table);
  for (const { json, table } of shuffled) {
    const sample = { json, table };
    const paths = flat(manifestOf(sample)).map(([path]) =>
      path.replace(/^onRenewal.*/, 'onRenewal'),
    );
    const fits = (app) =>
      !paths.some((path) => app.paths.includes(path)) &&
      [patched(app, sample).json, manifestOf(patched(app, sample))].every((one) =>
        isValid(one, isImage),
      );
    const at = apps.findIndex(fits);
    if (at === -1) apps.push({ ...sample, paths });
    else apps[at] = { ...patched(apps[at], sample), paths: [...apps[at].paths, ...paths] };
  }
  return apps;
}

/** Everything that a mesh knows about its apps, as values by app and path. */
async function stateOf(mesh) {
  const state = new Map();
  for (const { app, plan, budget, deployments } of await mesh.apps()) {
    // `env` has the same values as `envParts`.
    const { gate = {}, envParts: _, ...settings } = await mesh.settings(app);
    const packed = { ...(await runningManifest(mesh, mesh.home, app)), integrity: 0, package: 0 };
    const manifest = withGate(packed, gate);
    const { digest: _a, generation: _b, restart: _c, publishedAtMs: _d, ...wanted } = plan;
    const own = { plan: wanted, settings };
    const values = {
      ...(plan.ties?.partOf ? { process: own } : { ...own, manifest }),
      budget,
      project: deployments[0].origin?.project,
      after: readDependencies(mesh.home).get(app)?.toSorted(),
    };
    state.set(app, { parent: plan.ties?.partOf ?? app, values: new Map(flat(values)) });
  }
  return state;
}

async function startWorld() {
  const world = await meshWorld();
  const mesh = await world.start({ nodes: 1, builtInCoordinator: true });
  const server = `require('http').createServer((q, r) => r.end()).listen(process.env.PORT, '127.0.0.1');`;
  const program = { 'server.js': server };
  const Procfile = 'web: node server.js\nmail: sleep 1000\nfax: sleep 1000';
  put(world.file('site'), { 'index.html': 'Hello' });
  for (const name of ['desk', 'clerk']) put(world.file(name), { ...program, Procfile });
  const file = world.file('apps.toml');
  return {
    ...world,
    mesh,
    apply: (apps, options = {}) =>
      applyProject(mesh, { file, text: stringify({ apps }), ...options }),
    exported: async () =>
      formatExport(await deployCall(mesh, {}, (context) => exportProject(mesh, context))),
  };
}

/** The comments above each app's table. */
const commentsIn = (text: string) =>
  new Map(
    [...text.matchAll(/((?:^#.*\n)*)^\[apps\.([\w-]+)\]$/gm)].map(([, all, app]) => [app, all]),
  );

const idle = (table) => ({
  ...(table.schedule === undefined && { instances: 0 }),
  ...table,
  env: { LOG: 'info', ...table.env },
  health: { stableMs: 0, ...table.health },
});

async function expectRoundTrip(old, tables, commands = []) {
  await old.apply(tables);
  for (const change of commands) {
    const plan = await change(old.mesh);
    if (plan?.generation) await deploymentOf(old.mesh, plan.app, plan.generation);
  }
  const before = await stateOf(old.mesh);
  const text = await old.exported();
  expect(text).not.toContain(CANARY);

  // The file describes the mesh that it came from.
  const { apps } = parse(text);
  const changes = (await old.apply(apps, { dryRun: true })).apps.flatMap((one) => one.changes);
  expect(changes.filter((one) => !/^remove variable (PEM|MESH_ACCEPT)$/.test(one))).toEqual([]);

  // Its owner fills in the sources, sets the secrets, and supplies a password only if that is demanded.
  await using fresh = await startWorld();
  const comments = commentsIn(text);
  const apply = (only, dryRun) => fresh.apply(only, { file: old.file('apps.toml'), dryRun });
  for (const [app, table] of Object.entries(apps)) {
    table.source = tables[app].source;
    const secrets = Object.fromEntries((table.secrets ?? []).map((name) => [name, CANARY]));
    await fresh.mesh.configure({ app, secrets });
    if (!before.get(app).values.get('manifest.edge.basicAuth')) continue;
    expect(comments.get(app)).toContain('edge.basicAuth');
    await expect(apply({ [app]: table }, true)).rejects.toThrow('edge.basicAuth');
    table.edge.basicAuth = [LOGIN];
  }
  await apply(apps, false);

  const after = await stateOf(fresh.mesh);
  const unnamed = [...before].flatMap(([app, { parent, values }]) => {
    if (!comments.has(parent)) return new RegExp(`^#.* ${parent}\\b`, 'm').test(text) ? [] : [app];
    const now = after.get(app)?.values ?? new Map();
    const isNamed = (path) =>
      (!path.startsWith('process.') || app.endsWith('-fax')) &&
      MAY_DIFFER.some(
        ([pattern, words]) =>
          pattern.test(path) &&
          (path.startsWith('process.') ? text : comments.get(parent)).includes(
            path.replace(pattern, words.replace('APP', app)),
          ),
      );
    return [...new Set([...values.keys(), ...now.keys()])]
      .filter((path) => !isDeepStrictEqual(values.get(path), now.get(path)) && !isNamed(path))
      .map((path) => `${app} ${path}: ${JSON.stringify([values.get(path), now.get(path)])}`);
  });
  expect(unnamed).toEqual([]);
  expect([...after.keys()].filter((app) => !before.has(app))).toEqual([]);
}

const SEEDS = Array.from({ length: repetitions(1, 10) }, (_, at) => RUN_SEED + at);

describe('mesh export', () => {
  it('is tested with every field of the manifest, the project file and the plan', async () => {
    const manifest = leavesOf(z.toJSONSchema(sourceSchema, { io: 'input' }));
    const dealt = [...(await deal(1, false)), ...(await deal(1, true))].flatMap(
      ({ paths }) => paths,
    );
    const isDealt = (path) => dealt.some((one) => `${one}.`.startsWith(`${path}.`));
    expect(manifest.filter((path) => !isDealt(path) && !/^(name$|image\.)/.test(path))).toEqual([]);

    const keys = Object.values({ ...TABLES, ...IMAGE_TABLES }).flatMap(Object.keys);
    expect(Object.keys(appSchema.shape).filter((key) => !keys.includes(key))).toEqual([]);

    const planned = [Object.keys(COMMANDS), FROM_TABLES.split(' '), OF_ONE_DEPLOYMENT.split(' ')];
    expect(planned.flat()).toEqual(expect.arrayContaining(Object.keys(planRequestSchema.shape)));
  });

  it.each(SEEDS)('holds or names every field of a manifest, with seed %i', async (seed) => {
    await using old = await startWorld();
    const tables = (await deal(seed, false)).map(({ json, table }, at) => {
      put(old.file(`app${at}`), { 'server.js': '', 'mesh.json': JSON.stringify(json) });
      const isJob = patched(json, table).schedule !== undefined;
      const processes = json.processes && { processes: { mail: 0 } };
      const { instances, ...rest } = idle({ source: `app${at}`, ...table, ...processes });
      return [`app${at}`, isJob ? rest : { instances, ...rest }];
    });
    await expectRoundTrip(old, Object.fromEntries(tables));
  });

  it('holds or names every key of a project file, and what commands have changed', async () => {
    await using old = await startWorld();
    const tables = Object.entries(TABLES).map(([app, table]) => [app, idle(table)]);
    const more = { hosted: { ports: { x: 'auto' } }, web: { processes: { mail: 0, fax: 0 } } };
    const commands = Object.values(COMMANDS).flat();
    await expectRoundTrip(old, patched(Object.fromEntries(tables), more), commands);
  });

  it.each(SEEDS)(
    'holds or names every field of an image, with seed %i',
    NEEDS_IMAGES,
    async (seed) => {
      await using old = await startWorld();
      const source = await buildImage(old.file('image'));
      const dealt = (await deal(seed, true)).map(({ table }, at) => [`app${at}`, table]);
      const tables = [...dealt, ...Object.entries(IMAGE_TABLES)];
      await expectRoundTrip(
        old,
        Object.fromEntries(tables.map(([app, table]) => [app, idle({ source, ...table })])),
      );
    },
  );

  it('writes a valid file for apps that refer to each other, are stopped or lack their package', async () => {
    await using world = await startWorld();
    const site = (table) => idle({ source: 'site', ...table });
    await world.apply({ a: site(), b: site(), c: site() });
    await world.apply({
      a: site({ env: { B: '{address:b}' }, after: ['c'] }),
      b: site({ env: { A: '{address:a}' } }),
      c: site(),
    });
    await world.mesh.stopApp('c');
    const text = await world.exported();
    const { apps } = await world.apply(parse(text).apps, { dryRun: true });
    expect(apps.flatMap(({ changes }) => changes)).toEqual([]);
    expect(text).toMatch(/^#.*circular[^]*^# Stopped.*: c\.$/m);

    const { digest } = (await world.mesh.status('b')).plan;
    rmSync(join(homePaths(world.home).repo, `${digest}.spore`));
    expect(commentsIn(await world.exported()).get('b')).toContain('edge.basicAuth');
  });

  it('gives a file in which a changed setting of the package is refused', async () => {
    await using world = await startWorld();
    await world.apply({ a: idle({ source: 'site', edge: { allowFrom: ['10.0.0.0/8'] } }) });
    const { apps } = parse(await world.exported());
    const edits = [{ edge: { keepPath: true } }, { edge: { basicAuth: ['ann'] } }];
    for (const edit of [...edits, { user: 'app' }, { release: COMMAND }, { once: true }])
      await expect(world.apply(patched(apps, { a: edit }))).rejects.toThrow(
        errorWith('MESH_ERR_CLI_PROJECT_INVALID', Object.keys(edit)[0]),
      );

    // The gate is not part of the package.
    const regated = await world.apply(patched(apps, { a: { edge: { allowFrom: ['10.0.0.1'] } } }));
    expect(regated.apps).toEqual([{ app: 'a', changes: ['set edge.allowFrom'] }]);
  });
});
