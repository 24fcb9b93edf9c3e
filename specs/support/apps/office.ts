/**
 * An office of eleven apps and a nightly dump. PostgreSQL is real. The others are small programs that use data, ports and
 * each other as their models do. Each that stores takes `/put/ID`, and lists what it has at `/all`.
 */
import { realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { initdb } from '../postgres.ts';

const bin = initdb && dirname(realpathSync(initdb));

/** In front of each program. Clients of databases connect again, as pools do; a call by HTTP is made once. */
export const LIBRARY = `const fs = require('fs'), net = require('net'), { env } = process, DATA = env.MESH_DATA_DIR;
const lines = (file) => (fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : '');
const serve = (routes, port = env.PORT) => require('http').createServer(async (q, r) => {
  const [, name, id] = q.url.split('/');
  try { r.end(String(name === '' ? VERSION : await routes[name](id))); }
  catch (error) { r.writeHead(500).end(error + ' ' + error.cause); }
}).listen(port, '127.0.0.1');
const store = (file) => ({ put: (id) => fs.appendFileSync(file, id + '\\n'), all: () => lines(file) });
const serveLines = ({ put, all }) => net.createServer((c) => c.on('error', () => {}).once('data', (id) =>
  c.end((String(id) === 'all' ? all() : put(id) ?? '') + '.'))).listen(env.PORT, '127.0.0.1');
const again = async (call) => {
  for (let left = 300; ; left--)
    try { return await call(); } catch (error) { if (left === 0) throw error; await new Promise((ok) => setTimeout(ok, 200)); }
};
const tcp = (address, line) => again(async () => {
  const [host, port] = address.split(':'), socket = net.connect(port, host);
  socket.write(line);
  const answer = await require('stream/consumers').text(socket);
  if (!answer.endsWith('.')) throw new Error('The answer is cut.');
  return answer.slice(0, -1);
});
const http = async (address, path) => {
  const response = await fetch('http://' + address + path);
  if (!response.ok) throw new Error(await response.text());
  return response.text();
};
const sql = (query) => again(async () => (await require('util').promisify(require('child_process').execFile)(
  '${bin}/psql', ['-XAtc', query, 'postgres://app@' + env.MESH_SERVICE_POSTGRES + '/postgres'])).stdout);
`;

const PROGRAMS = {
  // It writes the path of its data into its own settings.
  'gitea/server.js': `if (!lines(DATA + '/app.ini')) fs.writeFileSync(DATA + '/app.ini', DATA + '/repositories');
serve(store(lines(DATA + '/app.ini')));`,
  'valkey/server.js': `serveLines(store(DATA + '/appendonly.aof'));`,
  'mosquitto/server.js': `serveLines(store(DATA + '/retained'));`,
  'nodered/server.js': `serve({ put: (id) => tcp(env.MESH_SERVICE_MOSQUITTO, id), all: () => tcp(env.MESH_SERVICE_MOSQUITTO, 'all') });`,
  'verdaccio/server.js': `serve(store('storage/packages'));`,
  'minio/server.js': `serve(store(DATA + '/objects'));
serve({ dump: () => lines(DATA + '/dump.sql'), all: () => lines(DATA + '/objects') }, env.PORT_CONSOLE);`,
  'prometheus/server.js': `const samples = store(DATA + '/samples');
serve({ ...samples, put: async (id) => { await http(env.MESH_SERVICE_GITEA, '/'); samples.put(id); } });`,
  'adminer/server.js': `serve({ all: () => sql('SELECT * FROM orders') });`,
  'site/server.js': `serve({ put: (id) => http(env.MESH_SERVICE_MINIO, '/put/' + id), all: () => http(env.MESH_SERVICE_MINIO_CONSOLE, '/all') });`,
  'django/migrate.js': `sql('CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY)');`,
  'django/server.js': `serve({
  put: async (id) => {
    await sql("INSERT INTO orders VALUES ('" + id + "') ON CONFLICT DO NOTHING");
    fs.writeFileSync('media/' + id, '', { mode: 0o600 });
    await tcp(env.MESH_SERVICE_VALKEY, id);
  },
  all: () => lines('media/done'),
  beat: () => lines('media/beat'),
});`,
  // An order is done once the worker has read its upload. After a restore the queue may be ahead of the uploads.
  'django/celery.js': `const work = async () => {
  const done = new Set(lines('media/done').split('\\n'));
  for (const id of (await tcp(env.MESH_SERVICE_VALKEY, 'all')).split('\\n'))
    if (id && !done.has(id) && fs.existsSync('media/' + id))
      fs.appendFileSync('media/done', id + fs.readFileSync('media/' + id) + '\\n');
  setTimeout(work, 300);
};
work();`,
  'django/beat.js': `setInterval(() => fs.writeFileSync('media/beat', VERSION + ' ' + env.SECRET_KEY), 300);`,
};

/** Those that take `/put/ID`. */
export const STORES = ['gitea', 'nodered', 'verdaccio', 'prometheus', 'site', 'django'];

/** Between two requests of one person. */
const THINK_MS = 300;

/** Somebody stores in each of them during `work`, and once more after it. */
export async function failuresDuring(work, store): Promise<string[]> {
  const failures = [];
  const over = new AbortController();
  const users = STORES.map(async (app) => {
    for (let isLast = false; !isLast; await pause(THINK_MS)) {
      isLast = over.signal.aborted;
      await store(app).catch((error) => failures.push(`${app}: ${error}`));
    }
  });
  try {
    await work();
  } finally {
    over.abort();
    await Promise.all(users);
  }
  return failures;
}

const APPS = {
  postgres: [
    'type = "tcp"',
    'data = true',
    'command = "sh start.sh"',
    'stopSignal = "SIGINT"',
    `health.command = ["${bin}/pg_isready", "-h", "127.0.0.1", "-p", "{port}"]`,
  ],
  valkey: ['type = "tcp"', 'data = true'],
  mosquitto: ['type = "tcp"', 'data = true', 'port = FIXED'],
  gitea: ['data = true', 'hosts = ["git.example.com"]'],
  nodered: ['after = ["mosquitto"]'],
  verdaccio: ['data = true', 'keep = ["storage/"]'],
  minio: [
    'data = true',
    'dataName = "files"',
    'ports.console = "auto"',
    'hosts = ["s3.example.com", "console=files.example.com"]',
  ],
  prometheus: ['data = true', 'after = ["gitea"]'],
  adminer: ['after = ["postgres"]'],
  site: ['instances = 2', 'after = ["minio"]'],
  django: [
    'data = true',
    'keep = ["media/"]',
    'secrets = ["SECRET_KEY"]',
    'after = ["postgres", "valkey"]',
  ],
  dump: [
    'data = true',
    'dataName = "files"',
    'command = "sh dump.sh"',
    'schedule = "0 3 29 2 *"',
    'after = ["postgres"]',
  ],
};

/** By path. All sources differ from those of another version. `fixedPort`: that of Mosquitto. */
export function officeFiles(version: string, fixedPort: number) {
  const tables = Object.entries(APPS).map(([app, lines]) =>
    [
      `[apps.${app}]`,
      `source = "${app}"`,
      'health.stableMs = 0',
      'health.startTimeoutMs = 120000',
      ...lines,
    ].join('\n'),
  );
  const programs = Object.entries(PROGRAMS).map(([path, code]) => [
    path,
    `const VERSION = '${version}';\n${LIBRARY}${code}`,
  ]);
  return {
    ...Object.fromEntries(programs),
    'apps.toml': tables.join('\n\n').replace('FIXED', String(fixedPort)),
    'django/Procfile':
      'release: node migrate.js\nweb: node server.js\nworker: node celery.js\nbeat: node beat.js\n',
    'dump/dump.sh': `# ${version}\nexec ${bin}/pg_dump -f "$MESH_DATA_DIR/dump.sql" "postgres://app@$MESH_SERVICE_POSTGRES/postgres"`,
    'postgres/start.sh': `# ${version}
[ -d "$MESH_DATA_DIR/db" ] || ${bin}/initdb -U app --auth=trust --no-sync --wal-segsize=1 "$MESH_DATA_DIR/db"
exec ${bin}/postgres -D "$MESH_DATA_DIR/db" -h 127.0.0.1 -p "$PORT" -k "" -F -c shared_buffers=1MB -c min_wal_size=2MB -c max_wal_size=4MB`,
  };
}
