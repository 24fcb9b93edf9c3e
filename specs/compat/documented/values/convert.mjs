// A script that converts Compose files, and reads the drafts and their JSON.
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parse } from 'smol-toml';
import { show } from './lib/show.mjs';

const FILES = {
  'My Shop/.env': 'TAG=7\nEMPTY=',
  'My Shop/web.env': 'B=file\nC=file$TAG',
  'My Shop/init/a.sql': '',
  'My Shop/base.yaml': 'services: { app: { build: ./shop, environment: { A: base, B: base } } }',
  'My Shop/infra/compose.yaml': `services:
    cache: { image: "redis:$TAG", command: "--requirepass \${PASS:-swordfish}" }`,
  'My Shop/compose.yaml': `
include: [infra/compose.yaml]
services:
  web:
    extends: { file: base.yaml, service: app }
    env_file: [web.env]
    environment: { B: own, MODE: "\${EMPTY:-live}", DB_URL: "postgres://a:swordfish@main_db/a" }
    labels: ["traefik.http.routers.web.rule=Host(\`shop.example.com\`)"]
    deploy: { replicas: 2 }
    volumes: ["media:/media"]
    depends_on: { migrate: { condition: service_completed_successfully } }
  migrate: { build: ./shop, command: node migrate.js, restart: "no" }
  mails:
    build: ./shop
    command: [node, mails.js, two words]
    environment: { DB_HOST: pg, REDIS_HOST: cache }
    volumes: ["media:/in"]
  main_db:
    image: postgres:17
    container_name: pg
    environment: [POSTGRES_PASSWORD=swordfish, OPTIONS=a=b]
    volumes: ["db:/var/lib/postgresql/data", "./init:/docker-entrypoint-initdb.d"]
  debug: { image: debug, profiles: [debug] }`,
  'images/compose.yaml': `
name: Wiki_2
services:
  proxy: { image: nginxproxy/nginx-proxy }
  site:
    image: wiki
    ports: ["8000:80"]
    depends_on: [store]
    environment: { VIRTUAL_HOST: wiki.example.com, API: "http://api/v1", SMTP_HOST: mail, SMTP_PORT: 1025 }
    healthcheck: { test: "a || b", interval: 5s, retries: 2, start_period: 1m30s }
    deploy: { resources: { limits: { cpus: "0.5", memory: 1g } } }
    stop_signal: INT
    shm_size: 256mb
  jobs: { image: wiki, command: celery -A wiki }
  api:
    image: api
    labels: ["traefik.http.routers.api.rule=Host(\`a.example.com\`) && PathPrefix(\`/api\`)"]
  admin:
    image: admin
    healthcheck: { test: [CMD, curl, -f, "http://localhost:3000/ready"] }
    labels: { caddy: admin.example.com, caddy.basicauth.bob: b }
  store: { image: store, expose: [9000, 9001] }
  bucket: { image: client, command: mc mb store/files, restart: "no" }
  mail: { image: mail }`,
  'invalid/compose.yaml': 'services: { a_b: {}, a-b: {} }',
};
for (const [path, text] of Object.entries(FILES)) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

const manifest = fileURLToPath(import.meta.resolve('mycelium-mesh/package.json'));
const mesh = join(dirname(manifest), 'runtime/cli/main.ts');
const convert = (cwd, args, env) =>
  spawnSync(process.execPath, [mesh, 'convert', 'compose.yaml', ...args], {
    cwd,
    env: { ...process.env, ...env },
    encoding: 'utf8',
  });

const sorted = (table = {}) => Object.entries(table).toSorted(([a], [b]) => (a < b ? -1 : 1));

/** A recorded object may get more fields, so the tables whose keys are data become lists. */
const listed = (fields) => ({
  type: null,
  hosts: [],
  ...fields,
  // Under their own names, a recording keeps only the types of these two.
  numbers: [fields.port, fields.shmBytes],
  env: sorted(fields.env),
  links: sorted(fields.links),
});

async function showApps(label, apps) {
  await show(`${label}: names`, Object.keys(apps));
  for (const [name, fields] of Object.entries(apps))
    await show(`${label}: ${name}`, listed(fields));
}

for (const folder of ['My Shop', 'images']) {
  const { stdout } = convert(folder, []);
  await showApps(`draft of ${folder}`, parse(stdout).apps);
  await show(`draft of ${folder} has a secret`, stdout.includes('swordfish'));

  const json = JSON.parse(convert(folder, ['--json']).stdout);
  const apps = json.apps.map(({ app, fields }) => [app, fields]);
  await showApps(`JSON of ${folder}`, Object.fromEntries(apps));
  await show(
    `scoped names of ${folder}`,
    json.scoped.map(({ app }) => app),
  );
}

const plain = convert('My Shop', [], { COMPOSE_PROJECT_NAME: '', COMPOSE_PROFILES: 'debug' });
await show('no project name, and a profile', Object.keys(parse(plain.stdout).apps));

const { status, stdout, stderr } = convert('invalid', ['--json']);
await show('names that collide', [status, /MESH_ERR_\w+/.exec(stdout + stderr)[0]]);
