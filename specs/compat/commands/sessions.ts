/**
 * Scripts that use every `mesh` command with `--json`. `documented/commands/SESSION.jsonl` has what the previous release
 * printed, by command line. Add steps for a new command. Changing an existing step needs an entry in `changes.json`.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { buildImage } from '../../support/images.ts';
import type { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { MORE } from '../recording.ts';

export interface Step {
  /** The command must exit with a code other than 0. */
  readonly fails?: true;
  /** The text on its stdin. */
  readonly input?: string;
  /** The command keeps running under this name, and its first output is the result. */
  readonly service?: string;
  /** The number of the server that runs it, from 1. */
  readonly server?: number;
  /** A command to put before it. */
  readonly inside?: readonly string[];
  /** Repeats the command until this holds. */
  until?(json): unknown;
  /** Returns values for `$NAME` in later steps. */
  save?(json): object;
  /** Selects what is frozen, if the rest depends on timing or on the computer. */
  pick?(json): unknown;
}

export interface Session {
  readonly needs: Parameters<typeof needs>;
  readonly files?: Readonly<Record<string, string>>;
  readonly servers?: number;
  readonly steps: readonly (string | [string, Step] | ((shell) => unknown))[];
}

const fails = { fails: true } as const;
const succeeds = { until: () => true };
const first = { pick: (json) => [json].flat()[0] };
const last = { pick: (json) => [json].flat().at(-1) };
/** For a list that may grow. */
const some = (holds) => ({ pick: (rows) => [MORE, ...rows.filter(holds)] });
const without = (...keys: string[]) => ({
  pick: (json) =>
    JSON.parse(JSON.stringify(json), (key, value) => (keys.includes(key) ? '<any>' : value)),
});
/** For measurements, of which only the type is frozen. */
const numbersIn = (json) =>
  JSON.parse(JSON.stringify(json), (_, value) => (typeof value === 'number' ? '<number>' : value));
const run =
  (program, ...args) =>
  ({ cwd, env }) =>
    execFileSync(program, args, { cwd, env, stdio: 'pipe' });
const stop = (name) => (shell) => shell.stop(name);

const SERVER = `const { PORT, MESH_DATA_DIR } = process.env;
if (MESH_DATA_DIR) require('fs').writeFileSync(MESH_DATA_DIR + '/note', 'kept');
require('http').createServer((_, response) => response.end('ok')).listen(PORT, '127.0.0.1');
console.log('started');`;
const app = (name, manifest = {}, program = SERVER) => ({
  [`${name}/server.js`]: program,
  [`${name}/package.json`]: '{}',
  [`${name}/mesh.json`]: JSON.stringify({
    version: '1.0.0',
    health: { warmupMs: 0, stableMs: 0, startTimeoutMs: 180_000 },
    ...manifest,
  }),
});
const door = (state) => `import { createMachine } from 'xstate';
export const door = createMachine({ id: 'door', initial: 'closed', states: { closed: { on: { open: '${state}' } }, ${state}: { after: { 5000: 'closed' } } } });`;

/** Runs a command with an empty /run and /etc/systemd/system, and with the `systemctl` and `ssh` of the session. */
const withFakeSystemd = {
  inside: [
    'unshare',
    '--mount',
    '--net',
    'sh',
    '-ec',
    `mount -t tmpfs none /run; mkdir -p /run/systemd/system
    mount -t tmpfs none /etc/systemd; mkdir /etc/systemd/system; touch /etc/systemd/system/mesh.service; exec "$@"`,
    'sh',
  ],
};

const offline: Session = {
  needs: ['root', 'mount'],
  files: {
    ...app('shop', { name: 'shop' }),
    'plain/index.html': '',
    'door.mjs': door('opened'),
    'renamed.mjs': door('ajar'),
    'compose.yaml': 'services:\n  web:\n    build: ./shop\n    environment:\n      A: b\n',
    'bin/systemctl': `#!/bin/sh\nprintf 'Id=mesh.%s\\nActiveState=active\\nUnitFileState=enabled\\nMainPID=7\\nNRestarts=2\\n\\n' socket service`,
    'bin/ssh': '#!/bin/sh\n[ "$1" = -G ] && exit; for command; do :; done; exec sh -c "$command"',
  },
  steps: [
    'version',
    'help ps',
    'completion bash',
    ['explain', some((code) => code === 'MESH_ERR_CLI_USAGE')],
    'explain MESH_ERR_CONTROL_UNREACHABLE',
    ['doctor --port $PORT', first],
    ['ps', fails],
    ['ps --unknown', fails],
    'tour --write tour',
    'init plain',
    'convert compose.yaml',
    'keygen me',
    ['keygen me', fails],
    'build shop --key me.key -o shop.spore',
    ['verify shop.spore', fails],
    'trust add me.pub --app shop',
    'trust ls',
    'verify shop.spore',
    ['verify shop.spore --app other', fails],
    'publish shop.spore',
    'trust rm me',
    'trust ls',
    [
      'machine ls',
      { pick: (all) => [MORE, numbersIn(all.find(({ name }) => name === 'rollout'))] },
    ],
    'machine graph ./door.mjs',
    'machine graph ./door.mjs --format json -o door.json',
    'machine check door.json ./door.mjs',
    ['machine check door.json ./renamed.mjs', fails],
    'machine test ./door.mjs',
    'service install --print',
    ({ cwd }) => ['ssh', 'systemctl'].map((name) => chmodSync(join(cwd, 'bin', name), 0o755)),
    ['service status', withFakeSystemd],
    [
      'setup --host root@127.0.0.1 --plan --behind-proxy',
      {
        ...withFakeSystemd,
        pick: (plan) => ({ ...plan, changes: [MORE, { what: '<string>', how: '<string>' }] }),
      },
    ],
    ['service uninstall', withFakeSystemd],
    ['dev --ephemeral --port 0 --nodes 1 --inspect-port 0', { service: 'dev' }],
  ],
};

const apps: Session = {
  needs: ['root', 'git', 'restic', 'ssh-keygen'],
  files: {
    ...app('shop', { data: true }),
    ...app('site'),
    ...app('broken', {}, 'process.exit(3)'),
    ...app('report', { schedule: '30 3 29 2 *', health: undefined }, 'console.log("done")'),
    'apps.toml': '[apps.blog]\nsource = "./site"\nenv = { A = "b" }\n',
    'mesh.toml': 'page_host = "page.localhost"\n',
  },
  steps: [
    ['up --port $PORT --nodes 1 --allow-send', { service: 'up' }],
    ['run shop shop --env A=1', last],
    ['run site site --host site.example.com', last],
    ['run report report', last],
    ['run broken broken', { ...fails, ...last }],
    'rm broken',
    ['ps', { until: (rows) => rows.every(({ identity }) => identity?.state === 'valid') }],
    // The rows are sorted by load.
    ['top', { pick: (rows) => [rows].flat().find(({ app }) => app === 'shop') }],
    'status',
    'status site',
    ['status nothing', fails],
    'node ls',
    ['tree', { pick: (root) => ({ ...root, children: [MORE] }) }],
    [
      'logs site',
      {
        until: (lines) => JSON.stringify(lines).includes('started'),
        pick: (lines) => [lines].flat().find((one) => JSON.stringify(one).includes('"started"')),
      },
    ],
    ({ variables }) =>
      fetch(`http://127.0.0.1:${variables.PORT}/site/`).then((answer) => answer.text()),
    ['logs site --access', { until: (lines) => [lines].flat().length > 0, ...first }],
    [
      'traffic site',
      {
        // Memory is null until the mesh has sampled the app's usage.
        until: ({ total }) => total.memoryBytes !== null,
        pick: (json) => numbersIn({ ...json, periods: [MORE] }),
      },
    ],
    ['env set site B=2 C=3', last],
    ['secret set site TOKEN', { input: 'sesame', ...last }],
    ['env rm site C', last],
    'env ls site',
    ['scale site 2', last],
    ['restart site', last],
    ['rollback site 1', last],
    'history site',
    ['exec site echo hello', { input: '\n' }],
    'job run report',
    'job ls report',
    'data export shop -o shop.tar.gz',
    ['data import shop shop.tar.gz', last],
    'data replaced shop',
    ['data undo shop', last],
    'data prune shop',
    ['backup $HERE/vault', { input: 'words' }],
    ['backup ls', { input: 'words' }],
    ['restore --app shop', { input: 'words', ...last }],
    ['cert ls shop', first],
    'cert rotate',
    ['cert revoke site', { pick: (json) => ({ ...json, serialNumbers: [MORE, '<string>'] }) }],
    'apply --plan',
    ['apply', last],
    'export',
    'git create blog',
    'git ls',
    'git rm blog',
    'notify add http://127.0.0.1:$PORT/blog/ --name ops --app shop',
    'notify test',
    ['notify ls', without('open', 'troubles')],
    'notify rm ops',
    run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', '', '-f', 'alice'),
    'access add alice.pub --app site',
    'access set alice --look',
    'access ls',
    'access link alice',
    'access logout alice',
    'access rm alice',
    'send mesh/edge/listener {"type":"unknown"}',
    ['send mesh/nothing {"type":"unknown"}', fails],
    ['inspect', { input: '\n' }],
    ['inspect record -o night.jsonl --for 1s', { pick: numbersIn }],
    ['inspect open night.jsonl --port 0', { service: 'recording' }],
    ['inspect listen --port 0', { service: 'apps' }],
    ['stop shop', last],
    'upgrade --plan',
    'upgrade',
    'rm shop --data',
  ],
};

const volumes: Session = {
  needs: ['root', 'runc', 'skopeo', 'umoci', 'pasta'],
  files: { ...app('blog'), ...app('notes', { data: true }) },
  steps: [
    ['up --port $PORT --nodes 1', { service: 'up' }],
    ['run blog blog', last],
    // The health check of the database runs `sh`, which always succeeds in this image.
    ({ cwd }) =>
      buildImage(join(cwd, 'image'), {
        config: {
          ExposedPorts: { '5432/tcp': {} },
          Env: ['PATH=/usr/bin', 'PORT=5432'],
          Volumes: { '/data': {} },
        },
        layers: [{ 'usr/bin/sh': '#!/usr/bin/perl\n' }],
      }),
    'db add postgres --for blog --image ./image',
    ['run notes notes', last],
    'stop notes',
    [
      'ps',
      {
        until: (rows) => rows.every(({ app }) => app !== 'notes'),
        pick: (rows) => rows.map(({ app }) => app),
      },
    ],
    run('rm', '-r', 'home/data/notes'),
    ['data init notes', last],
  ],
};

const coordinator: Session = {
  needs: [],
  files: app('shop', { name: 'shop' }),
  steps: [
    'keygen me',
    'trust add me.pub',
    'build shop --key me.key -o shop.spore',
    'coordinator init --listen 127.0.0.1:$PORT',
    ['coordinator start', { service: 'coordinator' }],
    'coordinator status',
    'coordinator set-manifest home/coordinator/manifest.json',
    'coordinator allow shop.spore --set',
    'coordinator add-owner seed-share anna --set',
    ['coordinator manifest', { save: ({ manifest }) => ({ MANIFEST: manifest }) }],
    ({ cwd, variables }) => writeFileSync(join(cwd, 'next.json'), variables.MANIFEST),
    'coordinator set-manifest next.json --prepare next.tosign',
    'coordinator sign next.tosign --key home/coordinator/keys/workload-owner.key',
    'coordinator verify --out verified',
    run('sh', '-c', 'cat verified/*root*.pem >root.pem'),
    'cert show root.pem',
    stop('coordinator'),
    ['coordinator start', { service: 'coordinator' }],
    'coordinator recover',
    'coordinator status',
  ],
};

const keyAs = (name) => ({ save: ({ publicKey }) => ({ [name]: publicKey }) });
const whileSyncing = without(
  'state',
  'since',
  'counts',
  'unread',
  'deliveries',
  'outcome',
  'queriedAt',
  'completedAt',
);
const gossip: Session = {
  needs: [],
  steps: [
    ['--home post relay start --port $PORT', { service: 'relay' }],
    ['peer id', keyAs('ALICE')],
    ['--home bob peer id', keyAs('BOB')],
    ['--home carol peer id', keyAs('CAROL')],
    ['--home dave peer id', keyAs('DAVE')],
    'peer add $BOB --name bob',
    'peer ls',
    ['msg post hello', { save: ({ id }) => ({ ID: id }) }],
    'msg reply $ID again',
    'msg keep $ID',
    ['msg send bob secret', { save: ({ id }) => ({ DIRECT: id }) }],
    ['msg send nobody secret', fails],
    'msg resend $DIRECT',
    'msg ls',
    'msg ls --kind direct --search secret',
    'peer status',
    'group create ops',
    'group invite ops bob',
    'group send ops code',
    '--home bob peer add $ALICE --name alice',
    ['peer start --relay http://127.0.0.1:$PORT', { service: 'alice', ...whileSyncing }],
    ['--home bob peer start --relay http://127.0.0.1:$PORT', { service: 'bob', ...whileSyncing }],
    ['--home bob group join ops', succeeds],
    ['--home bob sync --timeout 120', { pick: (json) => numbersIn([json].flat().at(-1)) }],
    ['msg tail --lines 1', { service: 'tail', ...whileSyncing }],
    ['msg feed --port 0', { service: 'feed' }],
    ['group ls', { until: ([ops]) => ops.members.length > 0 }],
    'group rotate ops',
    'group leave ops',
    ['peer invite erin --relay http://127.0.0.1:$PORT', { save: ({ line }) => ({ LINE: line }) }],
    ['--home erin peer join $LINE --timeout 120', whileSyncing],
    'peer invite frank --relay http://127.0.0.1:$PORT',
    'peer invitations',
    'peer revoke frank',
    stop('alice'),
    'peer add $CAROL --name carol',
    'peer replace carol $DAVE',
    'peer mute carol',
    'peer block carol',
    'peer unblock carol',
    'peer rm carol',
    'peer rotate',
  ],
};

/** Stores orders in `JOURNAL`. With `reset`, its machine has another id, so that their snapshots are quarantined. */
const ORDERS = `import { startTree } from 'mycelium-mesh';
import { assign, createMachine } from 'xstate';
const [, , what, journal] = process.argv;
const logic = createMachine({ id: what === 'reset' ? 'other' : 'order', initial: 'open', context: { items: 0 },
  on: { crash: { actions: assign(() => { throw new Error('on purpose'); }) } },
  states: { open: { on: { place: 'placed' } }, placed: { after: { 3_600_000: 'open' } } } });
const resume = { from: 'snapshot', ...(what === 'reset' && { beginAnew: () => undefined }), ...(what === 'serve' && { history: 3 }) };
const keyed = { id: 'order', type: 'supervisor', strategy: 'simple_one_for_one', keyed: {}, children: [{ id: 'one', logic, resume }] };
const isLocal = journal === 'local.sqlite';
const tree = await startTree({ id: 'shop', type: 'supervisor', children: [isLocal ? { id: 'a', logic, resume } : keyed] }, { journal, stopOnSignals: true });
const send = (key, type) => tree.sendDurably(isLocal ? 'shop/a' : 'shop/order/' + key, { type }, { timeoutMs: 120_000 });
await send('a', 'place');
if (!isLocal && what === 'store') await send('ab', 'crash'), await send('b', 'place');
while (!isLocal && (await tree.cluster.overview()).mail.waiting > 0) await new Promise((done) => setTimeout(done, 20));
if (what === 'serve' && isLocal) await tree.terminateChild('shop', 'a');
if (what === 'serve') tree.ended.then(clearInterval.bind(null, setInterval(() => {}, 1000))), console.log('serving');
else await tree.stop();`;
const orders = (...args) => run(process.execPath, '--no-warnings', 'orders.mjs', ...args);

async function serveOrders({ cwd, env, stack }, journal) {
  const args = ['--no-warnings', 'orders.mjs', 'serve', journal];
  const program = execa(process.execPath, args, { cwd, env, reject: false });
  stack.defer(async () => void (program.kill(), await program));
  await Promise.race([once(program.stdout, 'data'), program]);
}

const keyed: Session = {
  needs: ['postgres'],
  files: { 'orders.mjs': ORDERS },
  steps: [
    orders('store', 'local.sqlite'),
    orders('reset', 'local.sqlite'),
    ['journal ls local.sqlite', without('record')],
    'journal restore local.sqlite shop/a',
    ['journal restore local.sqlite shop/b', fails],
    ['journal show local.sqlite shop/a', { save: (json) => ({ SHOWN: JSON.stringify(json) }) }],
    ({ cwd, variables }) => writeFileSync(join(cwd, 'a.json'), variables.SHOWN ?? ''),
    'journal repair local.sqlite shop/a a.json',
    'journal discard local.sqlite shop/a',
    (session) => serveOrders(session, 'local.sqlite'),
    'journal retry local.sqlite shop/a',
    'journal backup local.sqlite backup.sqlite',
    orders('store', 'shop.sqlite'),
    'cluster ls shop.sqlite',
    'cluster ls shop.sqlite --find a',
    async ({ variables, stack }) => (variables.DATABASE = stack.use(await startPostgres()).url),
    'cluster import shop.sqlite $DATABASE',
    orders('reset', 'shop.sqlite'),
    'cluster restore shop/order/a shop.sqlite',
    'cluster pause shop/order/b shop.sqlite',
    (session) => serveOrders(session, session.variables.DATABASE),
    ['cluster count $DATABASE', { until: (json) => !JSON.stringify(json).includes('unknown') }],
    'cluster history shop/order/a $DATABASE',
    'cluster pause shop/order/a $DATABASE',
    ['cluster pause shop/order/nobody $DATABASE', fails],
    ['cluster show shop/order/a $DATABASE', { save: (json) => ({ SHOWN: JSON.stringify(json) }) }],
    ({ cwd, variables }) => writeFileSync(join(cwd, 'a.json'), variables.SHOWN ?? ''),
    'cluster repair shop/order/a a.json $DATABASE',
    'cluster ls $DATABASE --suspended',
    'cluster ls $DATABASE --failing',
    'cluster resume shop/order/a $DATABASE',
    'cluster retry shop/order/a $DATABASE',
    'cluster dead-letters shop/order/ab shop.sqlite',
    'cluster replay shop/order/ab shop.sqlite',
    ['cluster delete shop/order $DATABASE --state placed', fails],
    'cluster delete shop/order $DATABASE --state placed --yes',
    'cluster count $DATABASE',
  ],
};

const on = (server: number, more: Step = {}) => ({ server, ...more });
const invitation = { save: (json) => ({ JOIN: json.invitation }) };
const servers: Session = {
  needs: ['root', 'ip', 'etcd'],
  servers: 4,
  files: app('shop', { data: true }),
  steps: [
    ['up --address 10.77.0.1 --name alpha', on(1, { service: 'alpha' })],
    ['run shop shop', on(1, last)],
    ['invite', on(1, invitation)],
    ['up --join $JOIN --name beta', on(2, { service: 'beta' })],
    [
      'node ls',
      on(1, {
        until: (all) =>
          all.length === 2 && all.every((one) => one.hasMajority && one.freeBytes !== null),
      }),
    ],
    ['node promote alpha', on(1)],
    ['node demote beta', on(1)],
    ['node rename beta gamma', on(1)],
    ['data move shop gamma', on(1)],
    ['node drain alpha', on(1)],
    ['node drain alpha --off', on(1)],
    ['node rm gamma', on(1, fails)],
    stop('beta'),
    ['node replace gamma', on(1, { ...invitation, ...succeeds })],
    ['up --join $JOIN --name delta', on(3, { service: 'delta' })],
    ['leave', on(3, succeeds)],
    ['invite', on(1, invitation)],
    ['up --join $JOIN --name epsilon', on(4, { service: 'epsilon' })],
    stop('epsilon'),
    ['node rm epsilon', on(1, succeeds)],
  ],
};

export const SESSIONS = { offline, apps, volumes, coordinator, gossip, keyed, servers };
