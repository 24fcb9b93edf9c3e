/** Programs as people have them: each runs by one command, and survives what happens to it. */
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import { deployFolder } from '../../../runtime/deploy/deploy-folder.ts';
import { createWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { needsRegistry } from '../../support/built-package.ts';
import { repetitions } from '../../support/repetitions.ts';
import { eventually } from '../../support/until.ts';

interface Program {
  /** VERSION in them is `one`, then `two`. */
  readonly files: Readonly<Record<string, string>>;
  /** The folder among them that is run. Default: all of them. */
  readonly source?: string;
  /** Whether this machine has what it takes; how to get it. */
  readonly isHere?: () => boolean;
  readonly install?: string;
  readonly prepare?: (world: AppWorld, folder: string) => void | Promise<void>;
  /** What it answers, also after it was killed, deployed in a new version, and the mesh restarted. */
  readonly answers?: Readonly<Record<string, string>>;
  /** What its deployment says. */
  readonly note?: string;
  /** What else it has to do then. */
  readonly check?: (world: AppWorld, version: string) => Promise<void>;
}

const hasRegistry = (await needsRegistry()).skip !== true;
const has = (program: string, ...args: string[]) => spawnSync(program, args).status === 0;

const FLASK = ['flask', 'werkzeug', 'jinja2', 'click', 'itsdangerous', 'blinker', 'markupsafe'];
function installFlask(_: AppWorld, folder: string): void {
  const packages = join(folder, '.venv/lib/python3/site-packages');
  mkdirSync(packages, { recursive: true });
  for (const name of FLASK) {
    const find = `import ${name}, os
from importlib.metadata import distribution
print(os.path.dirname(${name}.__file__), distribution("${name}")._path, sep="\\n")`;
    const found = execFileSync('python3', ['-c', find], { encoding: 'utf8' }).trim();
    for (const path of found.split('\n'))
      cpSync(path, join(packages, basename(path)), { recursive: true });
  }
}

const NOTES = `
import os, sqlite3
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
assert os.environ["DATABASE_PASSWORD"] == "swordfish"
def db():
    found = sqlite3.connect(os.environ["MESH_DATA_DIR"] + "/notes.db")
    found.execute("CREATE TABLE IF NOT EXISTS notes (text TEXT)")
    return found
class Notes(BaseHTTPRequestHandler):
    def answer(self, text):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(text.encode())
    def do_GET(self):
        if self.path == "/version":
            return self.answer("VERSION")
        self.answer(",".join(text for (text,) in db().execute("SELECT text FROM notes")))
    def do_POST(self):
        text = self.rfile.read(int(self.headers["content-length"])).decode()
        with db() as at:
            at.execute("INSERT INTO notes VALUES (?)", (text,))
        self.answer("saved")
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Notes).serve_forever()
`;

const JAVA = `import com.sun.net.httpserver.*; import java.net.*;
public class App { public static void main(String[] a) throws Exception {
  HttpServer s = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(System.getenv("PORT"))), 0);
  s.createContext("/", x -> { byte[] b = "java VERSION".getBytes(); x.sendResponseHeaders(200, b.length);
    x.getResponseBody().write(b); x.close(); }); s.start(); } }`;

const POSTGRES = `set -e
PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
[ -s "$MESH_DATA_DIR/db/postgresql.conf" ] ||
  printenv PGPASSWORD | initdb -U app --auth=scram-sha-256 --pwfile=/dev/stdin "$MESH_DATA_DIR/db"
echo VERSION
exec postgres -D "$MESH_DATA_DIR/db" -h 127.0.0.1 -p "$PORT" -k ""`;

/** Of each version, while a client stays connected, for which other signals than SIGINT would wait. */
async function keepsRows(world: AppWorld, version: string): Promise<void> {
  const psql = (sql: string, before = '') => {
    const line = `${before} psql -X -q -A -t -h 127.0.0.1 -p "\${MESH_SERVICE_POSTGRES#*:}" -U app postgres -c "$0"`;
    return world.run('exec', 'postgres', '--', 'sh', '-c', line, sql);
  };
  const { stdout, stderr } = await psql(`create table if not exists versions (name text unique);
    insert into versions values ('${version}') on conflict do nothing;
    select string_agg(name, ',' order by name) from versions`);
  expect(stdout.trim(), stderr).toBe(version === 'one' ? 'one' : 'one,two');
  if (version === 'one')
    expect((await psql('select 1', 'PGPASSWORD=wrong')).stderr).toContain('authentication failed');
  const { stdout: log } = await world.run('logs', 'postgres', '--lines', '1000');
  expect(log).not.toContain('smart shutdown');
}

/** Two people at the address of the app, one of whom hears the other. */
async function chat(world: AppWorld, version: string): Promise<void> {
  const { port } = new URL(world.mesh().edgeUrl);
  const join = async () => {
    const headers = { host: `chat.localhost:${port}` };
    const socket = new WebSocket(`ws://127.0.0.1:${port}/ws`, { headers });
    await once(socket, 'open');
    return socket;
  };
  const [one, other] = [await join(), await join()];
  const received = once(other, 'message') as Promise<[Buffer]>;
  one.send('hello');
  expect((await received)[0].toString()).toBe(`${version} hello`);
  one.terminate();
  other.terminate();
}

const PROGRAMS: Readonly<Record<string, Program>> = {
  caddy: {
    isHere: () => has('caddy', 'version'),
    install: 'apt-get install caddy',
    files: {
      'index.html': 'by caddy VERSION',
      'mesh.json': JSON.stringify({
        runtime: {
          command: 'caddy',
          args: ['file-server', '--listen', '127.0.0.1:{port}', '--root', '{dir}'],
        },
        health: { path: '/' },
      }),
    },
    answers: { '/': 'by caddy VERSION' },
  },
  links: {
    isHere: () => has('python3', '-c', 'import flask'),
    install: 'pip install flask',
    files: {
      'requirements.txt': 'flask',
      'app.py': `import os
from flask import Flask, url_for
app = Flask(__name__)
@app.get('/')
def index(): return url_for('index') + 'VERSION'
app.run(host='127.0.0.1', port=int(os.environ['PORT']))`,
    },
    prepare: installFlask,
    answers: { '/': '/VERSION' },
  },
  chat: {
    isHere: () => hasRegistry,
    install: 'npm needs access to a registry for express and ws',
    files: {
      'package.json':
        '{"scripts":{"start":"node server.js"},"dependencies":{"express":"^4","ws":"^8"}}',
      'server.js': `const app = require('express')();
app.get('/', (q, r) => r.send('chat VERSION'));
const server = app.listen(process.env.PORT);
const { clients } = new (require('ws').WebSocketServer)({ server, path: '/ws' })
  .on('connection', (one) => one.on('message', (text) => clients.forEach((all) => all.send('VERSION ' + text))));`,
    },
    prepare: async (_, cwd) => {
      await execa('npm', ['install', '--prefer-offline', '--ignore-scripts', '--no-audit'], {
        cwd,
      });
    },
    answers: { '/': 'chat VERSION' },
    check: chat,
  },
  // Both listen on Unix sockets.
  gunicorn: {
    isHere: () => has('gunicorn', '--version'),
    install: 'apt-get install gunicorn',
    files: {
      Procfile: 'web: gunicorn app:app --bind unix:{socket}',
      'app.py': `def app(environ, start):
    start("200 OK", [("Content-Type", "text/plain")])
    return [b"wsgi VERSION"]`,
    },
    answers: { '/': 'wsgi VERSION' },
  },
  path: {
    files: {
      Procfile: 'web: PORT={socket} node server.js',
      'server.js': `const { PORT } = process.env;
require('http').createServer((q, r) => r.end(\`\${isNaN(PORT)} VERSION\`)).listen(PORT);`,
    },
    answers: { '/': 'true VERSION' },
  },
  // Neither can be told where to listen or to write.
  guestbook: {
    files: {
      'package.json':
        '{"scripts":{"prestart":"mkdir dist && cp server.js dist","start":"node dist/server.js"}}',
      'server.js': `const { appendFileSync, readFileSync } = require('fs');
appendFileSync('visits.txt', 'VERSION');
require('http').createServer((q, r) => r.end(readFileSync('visits.txt'))).listen(18473, '127.0.0.1');`,
      'visits.txt': 'visited by ',
      'mesh.json': '{"port":18473}',
    },
    answers: { '/': 'visited by VERSION' },
  },
  workspace: {
    files: {
      'package.json': '{"workspaces":["apps/*","packages/*"]}',
      'packages/words/package.json': '{"name":"words","version":"1.0.0"}',
      'packages/words/index.js': `module.exports = 'shared VERSION'`,
      'apps/web/package.json':
        '{"version":"1.0.0","scripts":{"start":"node server.js"},"dependencies":{"words":"*"}}',
      'apps/web/server.js': `const words = require('words');
require('http').createServer((q, r) => r.end(words)).listen(process.env.PORT, '127.0.0.1');`,
    },
    source: 'apps/web',
    prepare: (_, folder) => {
      mkdirSync(join(folder, 'node_modules'), { recursive: true });
      const link = join(folder, 'node_modules/words');
      if (!existsSync(link)) symlinkSync('../packages/words', link);
    },
    answers: { '/': 'shared VERSION' },
    note: 'of all workspaces in ',
  },
  jar: {
    isHere: () => has('javac', '-version') && has('java', '-version'),
    install: 'apt-get install default-jdk-headless',
    files: { 'App.java': JAVA, 'manifest.txt': 'Main-Class: App\n' },
    prepare: (_, folder) => {
      execFileSync('javac', ['--release', '17', 'App.java'], { cwd: folder });
      execFileSync('jar', ['cfm', 'app.jar', 'manifest.txt', 'App.class'], { cwd: folder });
    },
    answers: { '/': 'java VERSION' },
  },
  php: {
    isHere: () => has('php', '--version'),
    install: 'apt-get install php-cli',
    files: {
      'index.php': '<?php echo "php VERSION";',
      'a.css': 'style',
      '.htpasswd': 'secret',
      'apps.toml': '',
    },
    answers: {
      '/': 'php VERSION',
      '/sitemap.xml': 'php VERSION',
      '/a.css': 'style',
      '/.htpasswd': '404',
      '/%61pps.toml/x': '404',
    },
  },
  notes: {
    isHere: () => has('python3', '--version'),
    install: 'apt-get install python3',
    files: {
      'app.py': NOTES,
      'mesh.json': JSON.stringify({
        runtime: { command: 'python3', args: ['app.py'] },
        health: { path: '/' },
        data: true,
        needs: ['DATABASE_PASSWORD'],
      }),
    },
    answers: { '/': 'kept', '/version': 'VERSION' },
    prepare: async (world, folder) => {
      world.put('.', { password: 'swordfish\n' });
      const from = ['--from-file', join(folder, '../password')];
      await world.run('secret', 'set', 'notes', 'DATABASE_PASSWORD', ...from);
    },
  },
  postgres: {
    isHere: () => has('sh', '-c', 'ls /usr/lib/postgresql/*/bin/initdb && psql --version'),
    install: 'apt-get install postgresql',
    files: {
      'start.sh': POSTGRES,
      'mesh.json': JSON.stringify({
        type: 'tcp',
        data: true,
        stopSignal: 'SIGINT',
        runtime: { command: 'sh', args: ['start.sh'] },
        health: { command: ['pg_isready', '-h', '127.0.0.1', '-p', '{port}'] },
        needs: ['PGPASSWORD'],
      }),
    },
    prepare: async (world) => {
      world.put('postgres-secret', { value: 'a password' });
      await world.run(
        'secret',
        'set',
        'postgres',
        'PGPASSWORD',
        '--from-file',
        world.file('postgres-secret/value'),
      );
    },
    check: keepsRows,
  },
  queue: {
    files: {
      Procfile: 'worker: node worker.js',
      'worker.js': `setInterval(() => console.log('job VERSION done'), 200);`,
    },
    check: async (world, version) => {
      const { stdout } = await world.run('logs', 'queue', '--lines', '1');
      expect(stdout).toContain(`job ${version} done`);
    },
  },
  site: {
    files: {
      'index.html': '<script src="/assets/app.js"></script>',
      'assets/app.js': 'let VERSION;',
    },
    answers: { '/assets/app.js': 'let VERSION;' },
  },
};

let world: AppWorld;
let pool: ReturnType<typeof createWorkerPool>;
beforeAll(async () => {
  world = await appWorld();
  pool = createWorkerPool();
});
afterAll(async () => {
  await pool?.close();
  await world?.[Symbol.asyncDispose]();
});

async function write(name: string, version: string): Promise<string> {
  const { files, prepare, source = '' } = PROGRAMS[name];
  const texts = Object.entries(files).map(([path, text]) => [
    path,
    text.replaceAll('VERSION', version),
  ]);
  world.put(name, Object.fromEntries(texts));
  await prepare?.(world, world.file(name));
  return join(name, source);
}

const works = (name: string, version: string) =>
  eventually(async () => {
    const { answers = {}, check } = PROGRAMS[name];
    for (const [path, text] of Object.entries(answers))
      expect(await world.ask(name, path)).toBe(text.replace('VERSION', version));
    expect(await world.pidOf(name)).toBeGreaterThan(0);
    await check?.(world, version);
  });

describe('a program that is deployed with one command', () => {
  const running: string[] = [];

  // Side by side: most of the time each watches whether a new version holds.
  it.concurrent.for(Object.entries(PROGRAMS))('%s', async ([name, program], { skip }) => {
    skip(program.isHere?.() === false, `the ${name} sample cannot run (${program.install})`);
    const { exitCode, stderr } = await world.run('run', name, await write(name, 'one'));
    expect(exitCode, stderr).toBe(0);
    expect(stderr).toContain(program.note ?? '');
    if (name === 'notes') await world.ask(name, '/', 'kept');
    await works(name, 'one');

    process.kill(await world.pidOf(name), 'SIGKILL');
    await works(name, 'one');

    // The mesh updates, adopts and stops all programs alike, so only the nightly proof continues with them all.
    const { control } = world.mesh();
    if (repetitions(0, 1) === 0 && !['notes', 'postgres', 'gunicorn'].includes(name)) {
      await control.stopApp(name);
      return;
    }

    const folder = world.file(await write(name, 'two'));
    await deployFolder({ ...control, home: world.file('.mesh'), pool }, { app: name, folder });
    await works(name, 'two');
    running.push(name);
  });

  it.for(['SIGKILL', 'SIGTERM'])('works after the mesh got %s', async (signal, { skip }) => {
    skip(running.length === 0, 'none of its samples ran');
    await world.restart(signal);
    for (const name of running) await works(name, 'two');
  });
});

describe('a checkout from Windows, installed by Yarn', () => {
  it("runs its script with Yarn's package map loaded", async () => {
    world.put('shop', {
      '.gitignore': '.pnp.*\r\n',
      '.pnp.cjs': `globalThis.table = 'loaded';`,
      'package.json': '\uFEFF{"scripts":{"start":"./start.sh"}}',
      'start.sh': '#!/bin/sh\r\nexec node server.js\r\n',
      'server.js': `require('http').createServer((q, r) => r.end(table + ' ' + process.env.NODE_ENV)).listen(process.env.PORT, '127.0.0.1');`,
    });
    const { exitCode, stderr } = await world.run('run', 'shop', 'shop');
    expect(exitCode, stderr).toBe(0);
    expect(stderr).toContain('Windows line endings');
    expect(await world.ask('shop', '/')).toBe('loaded production');
    // The mesh found the app's program on its own pool, without starting another thread.
    expect(await world.mesh().control.metrics()).toMatch(/"inspect",outcome="succeeded"\} [1-9]/);
  });
});
