/**
 * The twelve apps of an office, as files. PostgreSQL, Redis and the ticket shop are real. Nothing in the others hides what
 * is done twice: no table has a key, and no file is replaced. `/all` lists what an app has stored.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { LIBRARY } from '../apps/office.ts';
import { copyTicketShop, install } from '../keyed/shop-folder.ts';
import { buildImage } from '../images.ts';
import { put } from '../scratch.ts';
import { REAL_FILE_TIMES } from '../shifted-clock.ts';

/** Lets a program see the clock of `/etc/faketimerc`. Its timers stay as they are. */
export const MOVED_CLOCK = {
  LD_PRELOAD: '/usr/$LIB/faketime/libfaketimeMT.so.1',
  FAKETIME_CACHE_DURATION: '1',
  FAKETIME_DONT_FAKE_MONOTONIC: '1',
  ...REAL_FILE_TIMES,
};

/** The states of an order that a release of the ticket shop renames. */
export const RENAMED = { __proto__: null, unpaid: 'awaitingPayment', confirmed: 'ticketed' };

const POSTGRES = '/usr/lib/postgresql/15/bin';

/** `post` tells the world outside. `query` waits for a connection, and never repeats a statement that writes. */
const SHARED = `${LIBRARY}
const post = (path) => http(env.OUTSIDE, path);
const own = () => ({ cert: lines(env.MESH_CERT_FILE), key: lines(env.MESH_KEY_FILE), ca: lines(env.MESH_CA_FILE) });
const connected = async (work) => {
  const client = await again(async () => {
    const one = new (require('pg').Client)({ connectionString: 'postgres://app@' + env.MESH_SERVICE_DB + '/postgres', query_timeout: 30000 });
    await one.on('error', () => {}).connect();
    return one;
  });
  try { return await work(client); } finally { client.end(); }
};
const query = (text, ...values) => connected((client) => client.query(text, values));
const column = async (text) => (await again(() => query(text))).rows.map(({ id }) => id + '\\n').join('');
`;

const PROGRAMS = {
  'web/migrate.js': `again(() => query('CREATE TABLE IF NOT EXISTS letters (id text, sent boolean); CREATE TABLE IF NOT EXISTS said (id text)'));`,
  'web/server.js': `serve({
  put: (id) => query('INSERT INTO letters VALUES ($1, false)', id),
  all: () => column('SELECT id FROM letters'),
  visits: () => again(() => new Promise((ok, fail) => {
    const socket = net.connect(env.MESH_SERVICE_CACHE.split(':')[1], '127.0.0.1');
    socket.setTimeout(5000, () => socket.destroy()).on('error', fail).on('close', fail).once('data', (count) => (ok(count), socket.end())).write('INCR visits\\r\\n');
  })),
  price: () => new Promise((ok, fail) => require('https').get('https://' + env.MESH_SERVICE_PRICES, { ...own(), servername: 'prices', agent: false },
    (answer) => require('stream/consumers').text(answer).then((text) => (text.endsWith('/workload/web') ? ok(text) : fail(text)), fail)).on('error', fail)),
});`,
  // Only a worker that is killed between a mail and its note sends it again.
  'web/worker.js': `let isOver = false, unnoted = [];
process.on('SIGTERM', () => (isOver = true));
const round = (client) => client.query('BEGIN').then(async () => {
  const { rows } = await client.query('SELECT id FROM letters WHERE NOT sent LIMIT 20 FOR UPDATE SKIP LOCKED');
  for (const { id } of rows) if (!unnoted.includes(id)) await post('/mail/' + id + '/' + env.MAIL_PASSWORD), unnoted.push(id);
  await client.query('UPDATE letters SET sent = true WHERE id = ANY($1)', [unnoted]);
  await client.query('COMMIT');
  unnoted = [];
});
(async () => {
  while (!isOver || unnoted.length > 0) await connected(round).catch((error) => console.error(String(error))), await new Promise((ok) => setTimeout(ok, 1000));
  process.exit();
})();`,
  'web/clock.js': `const me = Math.random();
setInterval(() => post('/tick/' + me + '/' + process.hrtime.bigint() / 1000000n).catch(() => {}), 500);`,
  'uploads/server.js': `serve({
  put: (id) => fs.writeFileSync(DATA + '/' + id + '.' + Math.random(), id.repeat(500), { flush: true }),
  all: () => fs.readdirSync(DATA).map((file) => [file.split('.')[0], lines(DATA + '/' + file)]).filter(([id, text]) => text === id.repeat(500)).map(([id]) => id + '\\n').join(''),
});`,
  'wiki/server.js': `const db = new (require('node:sqlite').DatabaseSync)(DATA + '/wiki.sqlite', { timeout: 30000 });
db.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS pages (id text)');
serve({
  put: (id) => db.prepare('INSERT INTO pages VALUES (?)').run(id).changes,
  all: () => db.prepare('SELECT id FROM pages').all().map(({ id }) => id + '\\n').join(''),
});`,
  'chat/server.js': `new (require('ws').WebSocketServer)({ server: serve({ all: () => column('SELECT id FROM said') }) }).on('connection', (socket) =>
  socket.on('error', () => {}).on('message', (id) => query('INSERT INTO said VALUES ($1)', String(id)).then(() => socket.send(String(id)), () => socket.close())));`,
  'prices/server.js': `require('https').createServer({ ...own(), requestCert: true }, (request, response) =>
  response.end(VERSION + ' ' + request.socket.getPeerCertificate().subjectaltname.split('URI:')[1])).listen(env.PORT, '127.0.0.1');`,
  'billing/index.js': `post('/job/' + Date.parse(process.env.MESH_JOB_DUE) / 60000);`,
};

/** The program of the container image. Its argument is its version. */
const GALLERY = String.raw`$SIG{TERM} = sub { $isOver = 1 }; $SIG{PIPE} = 'IGNORE';
socket(S, 2, 1, 0); bind(S, pack('Sn x12', 2, $ENV{PORT})) or die "bind: $!"; listen(S, 64); $SIG{CHLD} = 'IGNORE';
until ($isOver) { accept(C, S) or next; if (fork) { close C; next }
  sysread(C, $asked, 9999) or exit; $text = $ARGV[0];
  if ($asked =~ m{^POST /put/(\w+)}) { open(F, '>>', '/data/ids') && syswrite(F, "$1\n") or die $! }
  if ($asked =~ m{^GET /all}) { open(F, '<', '/data/ids'); $text = join('', <F>) }
  syswrite(C, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: " . length($text) . "\r\n\r\n$text"); exit }`;

const SCRIPTS = {
  'audit/start.sh': 'exec sleep infinity',
  'db/start.sh': `[ -d "$MESH_DATA_DIR/db" ] || ${POSTGRES}/initdb -U app --auth=trust --no-sync --wal-segsize=1 "$MESH_DATA_DIR/db"
exec ${POSTGRES}/postgres -D "$MESH_DATA_DIR/db" -h 127.0.0.1 -p "$PORT" -k "" -c shared_buffers=4MB -c min_wal_size=2MB -c max_wal_size=8MB`,
  'cache/start.sh': `exec redis-server --port "$PORT" --bind 127.0.0.1 --save ''`,
  'tickets/start.sh': `DATABASE_URL=postgres://app@$MESH_SERVICE_DB/postgres exec node shop.ts`,
};

const SH = { command: 'sh', args: ['start.sh'] };
const MANIFESTS = {
  db: {
    type: 'tcp',
    data: true,
    stopSignal: 'SIGINT',
    runtime: SH,
    health: { command: [`${POSTGRES}/pg_isready`, '-h', '127.0.0.1', '-p', '{port}'] },
  },
  cache: { type: 'tcp', runtime: SH },
  prices: { identity: 'required', serve: { tls: 'mesh' } },
  web: {},
  uploads: { data: true },
  wiki: { data: true },
  chat: {},
  site: {},
  tickets: { runtime: SH },
  billing: { schedule: '* * * * *', runtime: { command: 'node', args: ['index.js'] } },
  audit: { schedule: '0 0 29 2 *', runtime: SH },
};

const APPS = [...Object.keys(MANIFESTS), 'gallery'];
/** Those with a host, which is `APP.example.com`. */
export const PUBLIC = ['web', 'uploads', 'wiki', 'chat', 'site', 'tickets', 'gallery'];

const PROJECT = {
  gallery: ['health.stableMs = 500'],
  prices: ['instances = 2'],
  web: ['instances = 2', 'after = ["db", "cache", "prices"]', 'secrets = ["MAIL_PASSWORD"]'],
  chat: ['instances = 2', 'after = ["web"]'],
  site: ['instances = 2'],
  tickets: ['instances = 2', 'after = ["db"]'],
};
/** They look at certificates, or at the time. */
const WITH_CLOCK = ['prices', 'web', 'billing'];

/** An image with a volume, whose program does not run as root. */
async function writeGallery(folder: string, version: number): Promise<void> {
  rmSync(folder, { recursive: true, force: true });
  await buildImage(folder, {
    config: {
      User: 'app',
      Cmd: [`v${version}`],
      ExposedPorts: { '8080/tcp': {} },
      Volumes: { '/data': {} },
    },
    layers: [{ 'serve.pl': GALLERY, data: { type: 'directory', uid: 1000 } }],
  });
}

/** Writes that version of an app into the project `folder`. `health` is added to that of its manifest. */
export async function writeApp(folder: string, app: string, version: number, health = {}) {
  if (app === 'gallery') return writeGallery(join(folder, app), version);
  const manifest = MANIFESTS[app];
  const times = { path: '/', stableMs: 500, startTimeoutMs: 120_000 };
  const type = app === 'tickets' ? 'module' : 'commonjs';
  const files = {
    ...Object.fromEntries(
      Object.entries(PROGRAMS).map(([path, code]) => [
        path,
        `const VERSION = 'v${version}';\n${SHARED}${code}`,
      ]),
    ),
    ...Object.fromEntries(
      Object.entries(SCRIPTS).map(([path, code]) => [path, `# v${version}\n${code}\n`]),
    ),
    'site/index.html': `v${version}`,
    'web/Procfile':
      'release: node migrate.js\nweb: node server.js\nworker: node worker.js\nclock: node clock.js\n',
    'tickets/package.json': JSON.stringify({ type }),
    [`${app}/mesh.json`]: JSON.stringify({
      ...manifest,
      health: { ...manifest.health, ...times, ...health },
    }),
  };
  put(
    folder,
    Object.fromEntries(Object.entries(files).filter(([path]) => path.startsWith(`${app}/`))),
  );
}

/** The first version of all, and `apps.toml`. `outside`: where mails go. `actors`: the built package of that name. */
export async function writeProject(folder: string, outside: string, actors: string) {
  copyTicketShop(join(folder, 'tickets'), actors);
  for (const app of APPS) await writeApp(folder, app, 1);
  for (const app of ['web', 'chat']) install(join(folder, app), 'pg');
  install(join(folder, 'chat'), 'ws');
  put(folder, { 'apps.toml': projectFile(outside) });
}

export function projectFile(outside: string): string {
  const env = Object.entries({ OUTSIDE: outside, ...MOVED_CLOCK });
  const tables = APPS.map((app) =>
    [
      `[apps.${app}]`,
      `source = "./${app}"`,
      ...(PUBLIC.includes(app) ? [`hosts = ["${app}.example.com"]`] : []),
      ...(PROJECT[app] ?? []),
      ...(WITH_CLOCK.includes(app) ? env.map(([name, value]) => `env.${name} = "${value}"`) : []),
    ].join('\n'),
  );
  return `${tables.join('\n\n')}\n`;
}
