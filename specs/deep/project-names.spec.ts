/** Which apps a project may change, on a real mesh. Apps without instances start no process. */
import { describe, expect, it } from 'vitest';
import { applyProject } from '../../runtime/index.ts';
import { parseProject } from '../../runtime/deploy/apps-file.ts';
import { appName } from '../../runtime/deploy/compose/service.ts';
import { renameApps } from '../../runtime/deploy/project-names.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { put } from '../support/scratch.ts';
import { errorWith } from '../support/thrown-code.ts';

const refusal = (words) => errorWith('MESH_ERR_CLI_PROJECT_INVALID', words);

async function startWorld() {
  const world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  put(world.file('app'), { 'index.html': 'Hello', 'mesh.json': '{ "health": { "stableMs": 0 } }' });
  const warnings = [];
  const onProgress = (event) => warnings.push(JSON.stringify(event));
  const applyText = (text, options = {}) =>
    applyProject(mesh, { file: world.file('apps.toml'), text, onProgress, ...options });
  /** Writes the tables as `mesh convert` does. An empty folder name gives apps without a project. */
  const apply = async (folder, services, options = {}) => {
    const project = appName(folder);
    const tables = Object.entries(services).map(
      ([name, more]) =>
        `[apps.${project && `${project}-`}${name}]\nsource = "app"\ninstances = 0\n${more}\n` +
        (project && `project = "${project}"\nformerName = "${name}"\n`),
    );
    return (await applyText(tables.join('').replaceAll('FOLDER', folder), options)).apps.map(
      ({ app }) => app,
    );
  };
  return { ...world, mesh, apply, applyText, warnings };
}

describe('applyProject', () => {
  it('keeps the names of adopted apps, and keeps other projects away from them', async () => {
    await using world = await startWorld();
    const { apply, applyText, mesh, warnings } = world;
    const db = (password) => `initialSecrets.PASSWORD = "${password}"`;
    const blog = { db: db('one'), web: 'env.TITLE = "blog"' };
    await apply('', blog);

    for (const services of [blog, { ...blog, cache: '' }, { db: db('two'), pages: '' }])
      await expect(apply('blog', services)).rejects.toThrow(refusal('--adopt'));
    expect((await mesh.apps()).map(({ app }) => app)).toEqual(['db', 'web']);
    await applyText('project = "wiki"\napps.wiki-db = { source = "app", instances = 0 }');
    expect(await apply('wiki', { db: '', web: '' })).toEqual(['wiki-db', 'wiki-web']);

    expect(await apply('blog', blog, { adopt: true })).toEqual(['db', 'web']);
    await mesh.stopApp('db');
    expect(await apply('news', blog, { dryRun: true })).toEqual(['news-db', 'news-web']);
    expect(await apply('news', { db: '' }, { adopt: true, dryRun: true })).toEqual(['news-db']);
    await expect(apply('', blog)).rejects.toThrow(refusal('db belongs to the project blog'));
    await expect(applyText('project = "shop"\napps.wiki-db.source = "app"')).rejects.toThrow(
      refusal('wiki-db belongs to the project wiki'),
    );

    warnings.length = 0;
    expect(await apply('blog', { ...blog, cache: '' })).toEqual(['db', 'web', 'blog-cache']);
    expect(warnings.join()).not.toContain('differs');
    await apply('blog', { ...blog, db: db('swordfish') });
    expect(warnings.join()).toContain('The secret PASSWORD of db differs');
    expect(warnings.join()).not.toContain('swordfish');

    await mesh.configure({ app: 'a', secrets: { URL: 'db://me:pw@{address:db}/x' } });
    const differing = (URL) => mesh.differingSecrets({ app: 'a', secrets: { URL } });
    expect(await differing('db://me:pw@db:5432/x')).toEqual([]);
    expect(await differing('db://me:new@db:5432/x')).toEqual(['URL']);
  });

  const IN_FOLDER = 'projectFromFolder = "FOLDER"\n';
  const STORE = `${IN_FOLDER}data = true\n`;
  const DRY = { dryRun: true };

  it('refuses the folder of another release, unless it adopts the apps', async () => {
    await using world = await startWorld();
    const { apply } = world;
    const db = (version, password = 'one') =>
      `${STORE}env.V = ${version}\ninitialSecrets.PASSWORD = "${password}"`;
    await apply('', { db: db(1) });
    const changed = { db: db(2), cache: IN_FOLDER };
    for (const folder of ['r2', 'green'])
      await expect(apply(folder, changed)).rejects.toThrow(refusal('unclear'));

    expect(await apply('r2', { db: db(1) }, { adopt: true })).toEqual(['db']);
    expect(await apply('r2', { db: db(1) })).toEqual(['db']);
    // Any of these could be the first release of another project.
    for (const folder of ['r3', '1', '20250131120000', 'a1b2c3d', 'tmp.Xk3PqLw9Za', 'wiki-1.2'])
      for (const services of [{ db: db(1) }, { ...changed, db: db(2, 'two') }])
        await expect(apply(folder, services), folder).rejects.toThrow(refusal('unclear'));
    expect(await apply('r4', changed, { adopt: true, ...DRY })).toEqual(['db', 'cache']);

    const named = { db: 'data = true' };
    await expect(apply('blog', named)).rejects.toThrow(refusal('--adopt'));
    expect(await apply('blog', { db: db(1) }, { adopt: true })).toEqual(['db']);
    expect(await apply('blog', named, DRY)).toEqual(['db']);

    await expect(apply('green', changed)).rejects.toThrow(refusal('db of the project blog'));
    expect(await apply('wiki', { db: db(1, 'two') }, DRY)).toEqual(['wiki-db']);
    expect(await apply('r4', named, DRY)).toEqual(['r4-db']);
  });

  it('deploys copies of a project with prefixed names, but not a second release', async () => {
    await using world = await startWorld();
    for (const folder of ['shop-1', 'shop-2', 'r1'])
      expect(await world.apply(folder, { db: `${STORE}initialSecrets.PASSWORD = "old"` })).toEqual([
        `${folder}-db`,
      ]);

    const rotated = { db: `${STORE}initialSecrets.PASSWORD = "new"` };
    for (const folder of ['r2', 'tmp.aB7cDe2FgH', '2025-01-31T09-45-00Z', 'v1.2.3-rc.1'])
      await expect(world.apply(folder, rotated), folder).rejects.toThrow(refusal('r1-db'));
    for (const folder of ['shop-1@2', 'shop-1.x7KqPw'])
      await expect(world.apply(folder, rotated), folder).rejects.toThrow(refusal('shop-1-db'));
    expect(await world.apply('shop-WebStore', rotated, DRY)).toEqual(['shop-webstore-db']);
  });

  it('does not overlook a secret or a volume under a former name', async () => {
    await using world = await startWorld();
    const { apply, mesh, warnings } = world;
    for (const app of ['web', 'api']) await mesh.configure({ app, secrets: { KEY: 'k' } });
    await expect(apply('blog', { web: 'secrets = ["KEY"]' })).rejects.toThrow(refusal('KEY'));
    expect(await apply('blog', { api: '' })).toEqual(['blog-api']);
    expect(warnings.join()).toContain('mesh secret set blog-api KEY');

    put(homePaths(mesh.home).data, { 'db/rows': '' });
    await expect(apply('wiki', { db: STORE })).rejects.toThrow(refusal('the volume db'));
    expect(await apply('wiki', { db: STORE }, { adopt: true, ...DRY })).toEqual(['db']);
  });

  it('deletes a volume that a failed first deployment created, and no other', async () => {
    await using world = await startWorld();
    const { applyText, mesh } = world;
    const command = 'touch $MESH_DATA_DIR/half; exit 1';
    const text = `[apps.db]\nsource = "app"\ntype = "tcp"\ndata = true\ncommand = "${command}"`;
    const entriesAfterApply = async () => {
      await expect(applyText(text)).rejects.toMatchObject({ details: { left: [] } });
      return (await mesh.describeData('db')).entries;
    };
    expect(await entriesAfterApply()).toEqual([]);

    const runtime = { command: 'sh', args: ['-c', command, '{binary}'] };
    const manifest = { type: 'tcp', data: true, runtime };
    const digest = await world.spore({ name: 'db', version: '1.0.0', manifest });
    await deploy(mesh, digest, { app: 'db' });
    const { warnings } = await mesh.run({ app: 'db', digest, min: 0, max: 0 });
    expect(warnings).toEqual([expect.stringContaining('mesh rm db --data')]);
    await mesh.remove('db');
    expect(await entriesAfterApply()).toEqual(['half']);
  });
});

it('renames the references to an app and to its ports, and nothing else', () => {
  const text = `[apps]
a-db = { source = "a-db" }
a-web = { source = ".", after = ["a-db"], links = { "db:1" = "a-db-p1" }, env = { A = "a-db {address:a-db} $MESH_SERVICE_A_DB {address:a-db2}" } }`;
  expect(
    Object.fromEntries(renameApps(parseProject(text, ''), new Map([['a-db', 'db']]))),
  ).toMatchObject({
    db: { source: 'a-db' },
    'a-web': {
      after: ['db'],
      links: { 'db:1': 'db-p1' },
      env: { A: 'a-db {address:db} $MESH_SERVICE_DB {address:a-db2}' },
    },
  });
});
