import { globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { execa } from 'execa';
import { parse, stringify } from 'smol-toml';
import { expect, it } from 'vitest';
import { applyProject } from '../../../runtime/index.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { serviceVariable } from '../../../runtime/workload/services.fs.ts';
import { officeFiles } from '../../support/apps/office.ts';
import { blocksOf } from '../../support/docs/markdown.ts';
import { deploymentOf, meshWorld } from '../../support/mesh/world.ts';
import { projectFile } from '../../support/month/apps.ts';
import { repetitions } from '../../support/repetitions.ts';
import { put } from '../../support/scratch.ts';

const ROOT = join(import.meta.dirname, '../../..');

const IN_MANUAL = globSync(['README.md', 'docs/*.md'], { cwd: ROOT }).flatMap((page) =>
  blocksOf(readFileSync(join(ROOT, page), 'utf8'))
    .filter(({ text }) => /^\[apps\.[\w-]+\]/m.test(text))
    .map(({ text }) => [page, () => text] as const),
);
const EXAMPLES = [
  ...IN_MANUAL,
  ['the office', () => officeFiles('1', 1)['apps.toml']] as const,
  ['the month', () => projectFile('')] as const,
];

/** Each app keeps its name, kind, ports and dependencies. Its program only prints its addresses. */
function copyOf(example: string, project: string, prefix: string): string {
  const apps = Object.entries(parse(example).apps).map(([app, entry]) => {
    const { type, ports, schedule, after = [] } = entry;
    const copy = { type, ports, schedule, after: after.map((other) => prefix + other) };
    return [prefix + app, { source: 'code', ...copy, ...(!schedule && { instances: 0 }) }];
  });
  return stringify({ project, apps: Object.fromEntries(apps) });
}

const variablesIn = (lines: string[]) => Object.fromEntries(lines.map((line) => line.split('=')));

async function projectWorld() {
  const world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  put(world.file('code'), {
    'mesh.json': '{ "health": { "stableMs": 0 } }',
    Procfile: 'web: sleep 600\nconsole: sh\nrelease: env | grep ^MESH_SERVICE_; true',
  });

  /** The variables that each app's release command got. */
  const released = new Map<string, Record<string, string>>();
  return {
    mesh,
    released,
    /** Starts the mesh as after an upgrade, with apps that 0.6.0 has adopted. */
    async upgrade() {
      await mesh.stop();
      using db = new DatabaseSync(homePaths(world.home).fabric);
      db.exec("UPDATE deployments SET origin = json_remove(origin, '$.shortNames')");
      rmSync(join(world.home, 'home.json'));
      return world.start({ nodes: 1 });
    },
    /** Resolves to the warnings. */
    async apply(text: string, options = {}) {
      const warnings: string[] = [];
      const onProgress = ({ type, app, logTail, message }) => {
        if (type === 'warning') warnings.push(message);
        if (type === 'release.succeeded') released.set(app, variablesIn(logTail));
      };
      await applyProject(mesh, { text, file: world.file('apps.toml'), onProgress, ...options });
      return warnings;
    },
    async environmentOf(app: string): Promise<Record<string, string>> {
      for await (const { file, args, env, cwd } of mesh.exec({ app, command: ['env'] })) {
        const { stdout } = await execa(file, args, { env, cwd, extendEnv: false, lines: true });
        return variablesIn(stdout);
      }
      throw new Error(`${app} has no environment.`);
    },
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

it.each(repetitions(IN_MANUAL, EXAMPLES))(
  'no short name leads out of either copy of %s',
  async (_, read) => {
    await using world = await projectWorld();
    const example = read();
    await world.apply(copyOf(example, 'live', ''));
    await world.apply(copyOf(example, 'staging', 'staging-'));

    const apps = (await world.mesh.apps()).map(({ app }) => app);
    const full = await world.environmentOf(apps.find((app) => !app.startsWith('staging-')));
    const names = Object.keys(full).filter((name) => /^MESH_SERVICE_(?!STAGING_)/.test(name));
    const inStaging = (name: string) => name.replace('SERVICE_', 'SERVICE_STAGING_');
    expect(names).toContain(serviceVariable(Object.keys(parse(example).apps)[0]));
    expect(new Set(names.flatMap((name) => [full[name], full[inStaging(name)]])).size).toBe(
      2 * names.length,
    );

    for (const app of apps) {
      const own = (name: string) => full[app.startsWith('staging-') ? inStaging(name) : name];
      const env = await world.environmentOf(app);
      // The release command runs before the project's later apps exist.
      const early = world.released.get(app.replace(/-console$/, ''));
      for (const name of names) {
        expect(env[name], `${name} in ${app}`).toBe(own(name));
        expect(env[inStaging(name)], `${name} in ${app}`).toBe(full[inStaging(name)]);
        expect([own(name), undefined], `${name} in the release of ${app}`).toContain(early[name]);
      }
    }
  },
);

const table = (app: string, lines = '') =>
  `[apps.${app}]\nsource = "code"\ninstances = 0\n${lines}\n`;
const LIVE = table('db') + table('search');
const STAGING = `project = "staging"\n${table('web', 'env.URL = "{address:db}"')}${table('staging-db')}`;

it("deploys the project's own service first, and never falls back to the other one", async () => {
  await using world = await projectWorld();
  const { mesh } = world;
  await world.apply(LIVE);
  expect(await world.apply(STAGING)).toEqual([]);

  const full = await world.environmentOf('search');
  expect(world.released.get('web')).toMatchObject({
    MESH_SERVICE_DB: full.MESH_SERVICE_STAGING_DB,
    MESH_SERVICE_SEARCH: full.MESH_SERVICE_SEARCH,
  });

  await deploymentOf(mesh, 'web', (await mesh.restart('web')).generation);
  expect((await world.environmentOf('web')).URL).toBe(full.MESH_SERVICE_STAGING_DB);
  await mesh.remove('staging-db');
  expect(await world.environmentOf('web')).not.toHaveProperty('MESH_SERVICE_DB');
});

it('adopts an app whose address would change only after it has been stopped', async () => {
  await using world = await projectWorld();
  const { mesh } = world;
  await world.apply(LIVE + table('web'));

  await expect(world.apply(STAGING, { adopt: true })).rejects.toThrow(
    /: MESH_SERVICE_DB changes from db to staging-db\. Run `mesh stop web`[^;]*$/,
  );
  expect((await mesh.apps()).map(({ app }) => app)).not.toContain('staging-db');

  await deploymentOf(mesh, 'web', (await mesh.stopApp('web')).generation);
  await world.apply(STAGING, { adopt: true });
  const { MESH_SERVICE_STAGING_DB } = await world.environmentOf('search');
  expect((await world.environmentOf('web')).URL).toBe(MESH_SERVICE_STAGING_DB);
});

it('holds back only the app whose address an upgrade changes', async () => {
  await using world = await projectWorld();
  // A worker has no address, so the name web does not change in staging-db.
  await world.apply(table('db') + table('web', 'type = "worker"'));
  await world.apply(`project = "staging"\n${table('staging-db')}${table('staging-web')}`);
  const mesh = await world.upgrade();

  const held = JSON.parse(readFileSync(join(mesh.home, 'held.json'), 'utf8'));
  expect(Object.keys(held).toSorted()).toEqual(['staging-web', 'staging-web-console']);
  await expect(mesh.restart('staging-web')).rejects.toThrow(
    'MESH_SERVICE_DB changes from db to staging-db',
  );
});

it('refuses a variable in a value, and passes on an escaped one', async () => {
  await using world = await projectWorld();
  await expect(world.apply(table('web', 'env.KEY = "${KEY}"'))).rejects.toThrow('KEY of web');
  expect(await world.mesh.apps()).toEqual([]);

  await world.apply(table('web', 'env = { KEY = "$${KEY}", MODE = "a" }'));
  expect((await world.environmentOf('web')).KEY).toBe('${KEY}');

  // A project that is converted again has secrets in place of some variables.
  const secrets = 'secrets = ["KEY", "MODE"]\nsecretFiles = ["KEY"]';
  await world.apply(table('web', `${secrets}\ninitialSecrets = { KEY = "b", MODE = "c" }`));
  expect(await world.environmentOf('web')).toMatchObject({
    KEY: expect.stringMatching(/^\/.*\/KEY$/),
    MODE: 'c',
  });
});

it('prefers an app of the same project that has the exact name', async () => {
  await using world = await projectWorld();
  await world.apply(table('search'));
  expect(await world.apply(STAGING + table('db'))).toEqual([]);

  const { MESH_SERVICE_DB } = await world.environmentOf('search');
  expect(world.released.get('web').MESH_SERVICE_DB).toBe(MESH_SERVICE_DB);
  expect((await world.environmentOf('web')).URL).toBe(MESH_SERVICE_DB);
});
