/**
 * `mesh db add`, and a compose file of images, with real PostgreSQL and Redis.
 * @module-tag nightly
 */
import { chmodSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { Client } from 'pg';
import { describe, expect, it } from 'vitest';
import { tryLock } from '../../../runtime/system/sqlite/file-lock.sqlite.ts';
import { appWorld } from '../../support/apps/app-world.ts';
import { keyValueImage, postgresImage, shopImage } from '../../support/debian-images.ts';
import { buildImage, startRegistry } from '../../support/images.ts';
import { mesh } from '../../support/mesh/command.ts';
import { needs } from '../../support/needs.ts';
import { pace } from '../../support/pace.ts';
import { repetitions } from '../../support/repetitions.ts';
import { put } from '../../support/scratch.ts';
import { needsSshd, startSshServer } from '../../support/ssh-server.ts';
import { until } from '../../support/until.ts';

const TOOLS = ['root', 'runc', 'skopeo', 'umoci', 'pasta', 'redis-server'] as const;
const ALL_TOOLS = needs(...TOOLS, 'docker-registry', 'postgres', 'restic');

/** Answers with its REDIS_URL, and does not start while it has BREAKS. */
const CLIENT = {
  'server.js': `if (process.env.BREAKS) process.exit(1);
require('http').createServer((q, r) => r.end(process.env.REDIS_URL)).listen(process.env.PORT, '127.0.0.1');`,
};

async function commandWorld() {
  const world = await appWorld();
  const run = (line) =>
    mesh(line.split(' '), { cwd: world.file('.'), input: 'four words of mine' });
  return {
    ...world,
    ok: async (line) => {
      const { exitCode, stdout, stderr } = await run(line);
      expect(exitCode, stderr).toBe(0);
      return stdout;
    },
    errorOf: async (line) => JSON.parse((await run(`${line} --json`)).stdout).error?.code,
    names: async () => (await world.mesh().control.apps()).map(({ app }) => app),
  };
}

describe('mesh db add', () => {
  const CONFLICT = 'MESH_ERR_DEPLOY_DATABASE';

  it(
    'gives an app a database with a password, and is safe to repeat',
    needs(...TOOLS),
    async () => {
      await using world = await commandWorld();
      const { control } = world.mesh();
      await keyValueImage(world.file('redis'));
      const add = 'db add redis --for shop --image redis';
      await world.ok(add);
      await world.deploy('shop', CLIENT);
      const url = await world.ask('shop');
      const { password, port } = new URL(url);
      const ping = async (env) => (await execa('redis-cli', ['-p', port, 'ping'], { env })).stdout;
      expect([await ping({}), await ping({ REDISCLI_AUTH: password })]).toEqual([
        expect.stringContaining('NOAUTH'),
        'PONG',
      ]);
      const pid = await world.pidOf('shop-redis');
      expect(readFileSync(`/proc/${pid}/cmdline`, 'utf8')).not.toContain(password);

      // This is the state that a command leaves if it is killed halfway.
      await control.configure({ app: 'shop', remove: ['REDIS_URL'] });
      await world.ok(add);
      expect([await world.ask('shop'), await world.pidOf('shop-redis')]).toEqual([url, pid]);
      expect(await world.errorOf(`${add} --name other`)).toBe(CONFLICT);
      const logs = globSync(world.file('.mesh/logs/**/*.log'));
      expect(logs.map((path) => readFileSync(path, 'utf8')).join('')).toContain('Ready to accept');
      expect(logs.filter((path) => readFileSync(path, 'utf8').includes(password))).toEqual([]);
    },
  );

  it(
    'leaves nothing behind when it fails, and takes over only its own data',
    ALL_TOOLS,
    async () => {
      await using world = await commandWorld();
      const { control } = world.mesh();
      await Promise.all([keyValueImage(world.file('redis')), buildImage(world.file('other'))]);
      await world.deploy('shop', CLIENT);
      const add = 'db add redis --for shop --image redis';
      for (const [line, code] of [
        ['db add postgres --for shop --image other', CONFLICT],
        ['db add redis --for blog --name shop --image redis', CONFLICT],
        ['db add redis --for shop --image other', 'MESH_ERR_CLI_DEPLOYMENT_FAILED'],
        [`${add} --variable BREAKS`, 'MESH_ERR_CLI_DEPLOYMENT_REVERTED'],
      ]) {
        expect(await world.errorOf(line), line).toBe(code);
        expect(await world.names()).toEqual(['shop']);
        for (const app of ['shop', 'shop-redis'])
          expect(await control.settings(app)).toEqual({ env: {}, secrets: [] });
        expect((await control.describeData('shop-redis')).entries).toEqual([]);
      }
      const lock = tryLock(world.file('.mesh/db-add.lock'));
      expect(await world.errorOf(add)).toBe(CONFLICT);
      lock.release();
      await world.ok(add);
      expect(JSON.parse(await world.ok(`${add} --json`)).changed).toBe(false);
      await world.ok('rm shop-redis');
      // The volume has kept its password, so the database comes back with its data.
      expect(JSON.parse(await world.ok(`${add} --json`)).changed).toBe(true);
      const { port, password } = new URL(await world.ask('shop'));
      const env = { REDISCLI_AUTH: password };
      expect((await execa('redis-cli', ['-p', port, 'ping'], { env })).stdout).toBe('PONG');
      expect((await control.describeData('shop-redis')).entries).toHaveLength(1);

      const late = 'db add redis --for blog --image redis --timeout 1'.split(' ');
      const { stderr } = await mesh(late, { cwd: world.file('.') });
      expect(stderr).toContain('blog-redis was not ready yet, and was not added.');
    },
  );

  it(
    'works with --host, as do the secrets of a compose file',
    { ...ALL_TOOLS, ...needsSshd },
    async () => {
      await using server = await startSshServer();
      await using registry = await startRegistry(join(server.laptop, 'registry'));
      chmodSync(join(server.laptop, '../server'), 0o711);
      const image = registry.push(await keyValueImage(join(server.laptop, 'redis')), 'redis');
      const type = async (...args) => {
        const { exitCode, stdout, stderr } = await server.type('--host', 'server', ...args);
        expect(exitCode, stderr).toBe(0);
        return stdout;
      };
      put(server.laptop, {
        'shop/server.js': CLIENT['server.js'].replace('REDIS_URL', 'REDIS_URL + process.env.TOKEN'),
        'compose.yaml':
          'services: { shop: { build: shop, expose: [80], environment: [TOKEN=/1] } }',
      });
      await type('db', 'add', 'redis', '--for', 'shop', '--image', image);
      // The app keeps the name that it had before the project got one.
      for (const name of ['', 'office']) {
        put(server.laptop, { '.env': `COMPOSE_PROJECT_NAME=${name}` });
        put(server.laptop, { 'apps.toml': await type('convert', 'compose.yaml') });
        const said = await type('apply', ...(name ? ['--adopt'] : []));
        expect(said).toContain(name ? 'shop: join project office' : 'shop: new');
      }
      expect(await (await fetch(`${server.edgeUrl}/shop/`)).text()).toMatch(
        /^redis:\/\/default:\w{48}@127\.0\.0\.1:\d+\/1$/,
      );
    },
  );

  it('adds a PostgreSQL that asks every client for its password', ALL_TOOLS, async () => {
    await using world = await commandWorld();
    await postgresImage(world.file('postgres'));
    await world.ok('db add postgres --for shop --image postgres');
    await world.deploy('shop', { 'server.js': CLIENT['server.js'].replace('REDIS', 'DATABASE') });
    const url = await world.ask('shop');
    const client = new Client(url);
    await client.connect();
    expect((await client.query('SELECT current_database() AS name')).rows).toEqual([
      { name: 'app' },
    ]);
    await client.end();
    const stranger = new Client(url.replace(/(?<=app:)\w+/, 'wrong'));
    await expect(stranger.connect()).rejects.toMatchObject({ code: '28P01' });

    await world.ok('run plain postgres --env POSTGRES_PASSWORD=swordfish');
    const [{ url: address }] = await world.mesh().control.endpoints('plain');
    const guesser = new Client(`postgres://postgres:wrong@${new URL(address).host}/postgres`);
    await expect(guesser.connect()).rejects.toMatchObject({ code: '28P01' });
  });
});

describe('a compose file with a web app, PostgreSQL and Redis', () => {
  it('loses no request in a redeployment, and no row in a restore', ALL_TOOLS, async () => {
    await using world = await commandWorld();
    const stored: number[] = [];
    const failed: string[] = [];
    let saved: number[];
    {
      await using registry = await startRegistry(world.file('registry'));
      registry.push(await postgresImage(world.file('postgres')), 'postgres:15');
      registry.push(await keyValueImage(world.file('redis')), 'redis:7');
      const shop = await shopImage(world.file('shop'));
      for (const tag of [1, 2]) registry.push(shop, `shop:${tag}`);
      const compose = `name: shop
services:
  web:
    image: ${registry.host}/shop:\${TAG}
    ports: ["8000:80"]
    environment:
      VERSION: v\${TAG}
      DATABASE_URL: postgres://shop:\${DB_PASSWORD}@db:5432/shop
      REDIS_URL: redis://default:\${DB_PASSWORD}@cache
    depends_on: { db: { condition: service_healthy }, cache: { condition: service_started } }
  db:
    image: ${registry.host}/postgres:15
    environment: { POSTGRES_USER: shop, POSTGRES_PASSWORD: "\${DB_PASSWORD}" }
    volumes: ["rows:/var/lib/postgresql/data"]
    healthcheck: { test: pg_isready -h 127.0.0.1 -U shop }
  cache:
    image: ${registry.host}/redis:7
    command: --appendonly yes --requirepass \${DB_PASSWORD}
volumes: { rows: }`;
      const apply = async (tag) => {
        world.put('.', { 'compose.yaml': compose, '.env': `TAG=${tag}\nDB_PASSWORD=swordfish` });
        const draft = await world.ok('convert compose.yaml');
        expect(draft).not.toContain('swordfish');
        world.put('.', { 'apps.toml': draft });
        return JSON.parse(await world.ok('apply --json')).apps;
      };
      await apply(1);

      const versions = new Set();
      const ending = new AbortController();
      let count = 0;
      const load = Array.from({ length: repetitions(1, 3) }, async () => {
        while (!ending.signal.aborted) {
          const number = count++;
          const answer = await world.ask('shop-web', `/?${number}`, '').catch(String);
          if (/^v\d$/.test(answer)) stored.push(number);
          else failed.push(answer);
          versions.add(answer);
          await pace();
        }
      });
      try {
        const changed = (await apply(2)).filter(({ changes }) => changes.length > 0);
        expect(changed.map(({ app }) => app)).toEqual(['shop-web']);
        await until(() => stored.length > 10 && versions.has('v2'), 'writes to the new version');
        saved = [...stored];
        await world.ok('backup ./backups');
      } finally {
        ending.abort();
        await Promise.all(load);
      }
      expect([failed, [...versions]]).toEqual([[], ['v1', 'v2']]);
    }

    // The registry and the first server are gone.
    await world.mesh().stop();
    await using empty = await commandWorld();
    await empty.mesh().stop();
    await empty.ok(`restore ${world.file('backups')}`);
    await empty.restart();
    await until(async () => (await empty.ask('shop-web', '/rows')).includes('\n'));
    const lists = (await empty.ask('shop-web', '/rows')).split('\n').map((line) => line.split(' '));
    expect(lists).toHaveLength(2);
    for (const rows of lists)
      expect(saved.filter((number) => !rows.includes(String(number)))).toEqual([]);
    expect(await empty.ask('shop-web', '/?0', '')).toBe('v2');
  });
});
