/** Debian's nginx, Redis and PostgreSQL as folders and as images, with their own clients. */
import { hash, randomBytes } from 'node:crypto';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { deployFolder } from '../../../runtime/deploy/deploy-folder.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { createWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { systemProgram } from '../../../runtime/workload/image/support.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { postgresImage, shellImage } from '../../support/debian-images.ts';
import { needs } from '../../support/needs.ts';
import { pace } from '../../support/pace.ts';
import { repetitions } from '../../support/repetitions.ts';

/** 20 MB in lines, so that they are also rows of a table. */
const LARGE = randomBytes(10e6)
  .toString('hex')
  .replaceAll(/.{200}/g, '$&\n')
  .trim();
const HELD_MS = 30_000;

const output = async (file: string, args: string[], input?: string) =>
  (await execa(file, args, { input })).stdout;
const curl = ({ url }, path, ...args) =>
  output('curl', ['-sSf', '--noproxy', '*', ...args, url + path]);
const redis = ({ port }, args, input?) => output('redis-cli', ['-e', '-p', port, ...args], input);
const psql = ({ port }, ...commands) =>
  output('psql', [
    '-XqAt',
    '-vON_ERROR_STOP=1',
    `postgres://app@127.0.0.1:${port}/postgres`,
    ...commands.map((sql) => `-c${sql}`),
  ]);

/** Each script runs in the app's volume, and reports $VERSION through the program's own settings. */
const PROGRAMS = {
  nginx: {
    image: (folder) => shellImage(folder, [systemProgram('nginx')]),
    manifest: { stopSignal: 'SIGQUIT', edge: { bodyBytesMax: 0 } },
    script: `for kind in client_body proxy fastcgi uwsgi scgi; do paths="$paths \${kind}_temp_path tmp;"; done
      echo "daemon off; pid pid; events {} http { $paths access_log off; client_max_body_size 0;
        server { listen 127.0.0.1:$PORT; root files; dav_methods PUT; location = / { return 200 $VERSION; } } }" > conf
      mkdir -p files; exec ${systemProgram('nginx')} -e stderr -p "$PWD" -c conf`,
    version: (app) => curl(app, ''),
    store: (app, file) => curl(app, 'large', '-T', file),
    load: (app) => curl(app, 'large', '--limit-rate', '20M'),
  },
  redis: {
    image: (folder) => shellImage(folder, ['redis-server', 'redis-cli']),
    manifest: { type: 'tcp' },
    check: 'redis-cli -e -p {port} ping',
    script:
      'exec redis-server --port $PORT --bind 127.0.0.1 --protected-mode no --rdbcompression no --syslog-ident $VERSION',
    version: async (app) => (await redis(app, ['config', 'get', 'syslog-ident'])).split('\n')[1],
    store: (app) => redis(app, ['-x', 'set', 'large'], LARGE),
    load: (app) => redis(app, ['get', 'large']),
  },
  postgres: {
    image: postgresImage,
    manifest: { type: 'tcp', stopSignal: 'SIGINT' },
    check: 'pg_isready -h 127.0.0.1 -p {port}',
    script: `PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
      [ -d db ] || { initdb --no-sync -U app db; echo 'host all all all trust' > db/pg_hba.conf; }
      exec postgres -F -D db -h 127.0.0.1 -p $PORT -k '' --cluster_name=$VERSION`,
    version: (app) => psql(app, 'SHOW cluster_name'),
    store: (app, file) =>
      psql(
        app,
        'CREATE TABLE large (id serial PRIMARY KEY, line text)',
        `\\copy large (line) FROM '${file}'`,
      ),
    load: (app) => psql(app, '\\copy (SELECT line FROM large ORDER BY id) TO STDOUT'),
  },
};

/** On an overloaded computer, an update can take longer than the mesh holds a connection. */
async function versionOrError(program, address): Promise<string> {
  const ask = (): Promise<string> => program.version(address);
  return ask()
    .catch((error) => (error.durationMs >= HELD_MS ? ask() : Promise.reject(error)))
    .catch(String);
}

const TOOLS = needs(
  'root',
  'runc',
  'skopeo',
  'umoci',
  'pasta',
  'nginx',
  'curl',
  'redis-server',
  'postgres',
);

const FORMS = ['folder', 'image'];

describe('a real program', TOOLS, () => {
  let world: AppWorld;
  let pool: ReturnType<typeof createWorkerPool>;
  beforeAll(async () => {
    world = await appWorld();
    pool = createWorkerPool();
    chmodSync(world.file(''), 0o711);
    writeFileSync(world.file('large'), LARGE);
  });
  afterAll(async () => {
    await pool?.close();
    await world?.[Symbol.asyncDispose]();
  });

  function deploy(app: string, { script, check, manifest: own }, version: string) {
    const command = check && { command: check.split(' ') };
    const manifest = {
      ...own,
      health: { path: '/', stableMs: 0, startTimeoutMs: 120_000, ...command },
    };
    const scriptIn = (volume: string) => `VERSION=${version}; cd ${volume}; ${script}`;
    const target = { ...world.mesh().control, home: world.file('.mesh'), pool };
    const source = { app, folder: world.file(app) };

    if (app.endsWith('-image')) {
      const image = {
        entrypoint: ['sh', '-c', scriptIn('/kept')],
        user: 'app',
        volumes: ['/kept'],
        manifest,
      };
      return deployFolder(target, { ...source, image });
    }
    const runtime = { command: 'sh', args: ['start.sh'] };
    world.put(app, {
      'start.sh': scriptIn('$MESH_DATA_DIR'),
      'mesh.json': JSON.stringify({ ...manifest, runtime, data: true }),
    });
    return deployFolder(target, source);
  }

  // The programs take turns with the two forms. Only the nightly proof runs each program in both.
  it.each(
    Object.keys(PROGRAMS).flatMap((name, at) =>
      repetitions([FORMS[at % FORMS.length]], FORMS).map((form) => [name, form]),
    ),
  )(
    'takes 20 MB, is updated under traffic, and returns them: %s from its %s',
    async (name, form) => {
      const program = PROGRAMS[name];
      const app = `${name}-${form}`;
      if (form === 'image') await program.image(world.file(app));
      await deploy(app, program, 'one');

      const port = readFileSync(join(homePaths(world.file('.mesh')).services, app), 'utf8').trim();
      const address = { port, url: `${world.mesh().edgeUrl}/${app}/` };
      await program.store(address, world.file('large'));

      const answers = new Set([await program.version(address)]);
      const updated = deploy(app, program, 'two');
      do answers.add(await versionOrError(program, address));
      while (!(await Promise.race([updated, pace()])));
      answers.add(await program.version(address));
      expect([...answers]).toEqual(['one', 'two']);

      expect(hash('sha256', await program.load(address))).toBe(hash('sha256', LARGE));
      await world.mesh().control.stopApp(app);
    },
  );
});
