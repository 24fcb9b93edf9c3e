/**
 * A short name changes the settings of a project's app only if the folder or COMPOSE_PROJECT_NAME names
 * that project. Otherwise nothing changes, and the error has a working command for each meaning.
 */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { execa } from 'execa';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { applyProject } from '../../../runtime/index.ts';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import { meshArgs } from '../../support/bundled.ts';
import { repetitions } from '../../support/repetitions.ts';
import { minimalEnv } from '../../support/run-folder.ts';
import { RUN_SEED } from '../../support/run-seed.ts';
import { put } from '../../support/scratch.ts';
import { needsSshd, startSshServer } from '../../support/ssh-server.ts';

const DEPLOYED = { blog: ['blog-api', 'blog-db', 'blog-web'], wiki: ['wiki-db'], shop: ['web'] };
const APPS = [...Object.values(DEPLOYED).flat(), 'api', 'db', 'new'];

const table = (app) =>
  `[apps.${app}]\nsource = "../site"\ninstances = 0\nhealth.stableMs = 0\nenv.OLD = "1"\n`;
const projectFile = (project, apps = DEPLOYED[project]) => ({
  'apps.toml': `project = "${project}"\n${apps.map(table).join('')}`,
});
const FOLDERS = {
  site: { 'index.html': 'Hello' },
  blog: projectFile('blog'),
  wiki: projectFile('wiki'),
  shop: projectFile('shop'),
  'blog/sub': {},
  compose: { 'compose.yaml': 'name: blog\nservices: { api: { image: api } }' },
  broken: { 'apps.toml': 'project = "blog' },
  planned: projectFile('blog', ['blog-api', 'api']),
};

/** A folder, COMPOSE_PROJECT_NAME, and the app that `api` and `db` mean there, if any. */
const PLACES = [
  ['site', undefined, {}],
  ['blog', undefined, { api: 'blog-api', db: 'blog-db' }],
  ['wiki', undefined, { db: 'wiki-db' }],
  ['site', 'Blog', { api: 'blog-api', db: 'blog-db' }],
  ['blog', 'wiki', { api: 'blog-api' }],
  ['compose', undefined, { api: 'blog-api', db: 'blog-db' }],
  ['planned', undefined, { api: 'api', db: 'blog-db' }],
  ['broken', '', {}],
  ['blog/sub', 'shop', {}],
] as const;
const MEANINGS = { api: ['blog-api', 'api'], db: ['blog-db', 'wiki-db', 'db'] };

/** Each reads its input from stdin or a file. `db add` names its app in an error, before it needs an image. */
const COMMANDS = [
  `env set NAME "NEW=it's new" -d`,
  'secret set NAME NEW',
  'db add redis --for NAME --variable OLD',
  'secret set NAME --env-file .env',
  'secret set --import NAME',
  'config:set NAME NEW=1',
];

const pick = (values, count) =>
  fc.sample(fc.constantFrom(...values), { seed: RUN_SEED, numRuns: count });

/** Every place and every command occurs. The nightly proof tries each pair with and without `--host`. */
async function cases() {
  const pairs = PLACES.length * COMMANDS.length;
  const count = repetitions(PLACES.length, 2 * pairs);
  const names = await pick(['api', 'api', 'db'], count);
  const generated = names.map((name, at) => ({
    place: PLACES[at % PLACES.length],
    command: COMMANDS[(at + RUN_SEED + Math.floor(at / pairs)) % COMMANDS.length],
    name,
    isRemote: at % 2 === 1,
    isJson: at % 3 === 0,
  }));
  const exact = { place: PLACES[1], command: COMMANDS[0] };
  return [...generated, { ...exact, name: 'web', isRemote: true }, { ...exact, name: 'new' }];
}

it('changes the app that a short name means here, or nothing', needsSshd, async () => {
  await using server = await startSshServer();
  const control = connectControl(server.home);
  const folder = (name) => join(server.laptop, name);
  for (const [name, files] of Object.entries(FOLDERS))
    put(folder(name), { ...files, '.env': 'NEW=1' });
  for (const project of Object.keys(DEPLOYED))
    await applyProject(control, { file: folder(`${project}/apps.toml`) });
  // The folder in which the server runs the command says nothing about what its caller means.
  const program = `"${process.execPath}" "${meshArgs([]).join('" "')}" "$@"`;
  server.put('mesh', `cd ${folder('blog')} && exec ${program}`);

  /** Runs a line as a user would paste it, and returns the apps that it affected. */
  async function run(line, [cwd, COMPOSE_PROJECT_NAME]) {
    const settings = () => Promise.all(APPS.map((app) => control.settings(app)));
    for (const [at, { env, secrets }] of (await settings()).entries()) {
      const remove = [...Object.keys(env), ...secrets].filter((name) => name === 'NEW');
      if (remove.length > 0 || !('OLD' in env))
        await control.configure({ app: APPS[at], env: { OLD: '1' }, remove });
    }

    const before = await settings();
    const { exitCode, stdout, stderr } = await execa(
      'sh',
      ['-c', `mesh() { ${program}; }; ${line}`],
      {
        cwd: folder(cwd),
        env: { ...minimalEnv(), ...server.env, COMPOSE_PROJECT_NAME },
        extendEnv: false,
        input: 'NEW=1',
        reject: false,
      },
    );
    const after = await settings();
    const changed = APPS.filter((_, at) => !isDeepStrictEqual(before[at], after[at]));
    const [, owner] = /(\S+) already has OLD/.exec(stdout + stderr) ?? [];
    return { exitCode, stdout, stderr, affected: owner ? [...changed, owner] : changed };
  }

  for (const { place, command, name, isRemote, isJson } of await cases()) {
    const target = isRemote ? '--host server' : `--home ${server.home}`;
    const line = `mesh ${target} ${command.replace('NAME', name)}${isJson ? ' --json' : ''}`;
    const { exitCode, stdout, stderr, affected } = await run(line, place);
    const context = `In ${place[0]}, with ${place[1]}: ${line}\n${stdout}${stderr}`;
    const meant = name in MEANINGS ? place[2][name] : name;
    expect(affected, context).toEqual(meant ? [meant] : []);
    if (meant) continue;

    expect(exitCode, context).toBe(2);
    const hint = isJson ? JSON.parse(stdout).error.hint : stderr;
    const results = [];
    for (const [, printed] of hint.matchAll(/: (mesh .*)/g))
      results.push((await run(printed, place)).affected);
    expect(results, context).toEqual(MEANINGS[name].map((app) => [app]));
  }

  const inBlog = (line) => run(`mesh --host server ${line}`, PLACES[1]);
  await control.configure({ app: 'api', env: { OWN: '1' } });
  expect((await inBlog('env ls api --exact')).stdout).toContain('OWN=1');
  // A removal takes a short name anywhere, unless a new app of that name has settings.
  const removal = (app) => `mesh --home ${server.home} env rm ${app} OLD`;
  expect(await run(removal('api'), PLACES[0])).toMatchObject({ exitCode: 2, affected: [] });
  expect((await run(`${removal('api')} --exact`, PLACES[0])).affected).toEqual(['api']);
  const emptied = `mesh --home ${server.home} env rm api OLD OWN --exact && ${removal('api')}`;
  expect((await run(emptied, PLACES[0])).affected).toEqual(['blog-api', 'api']);
  // The database is named after the app's name as it was typed, as it is without `--host`.
  const { digest } = (await control.status('web')).plan;
  await control.run({ app: 'api-redis', digest, anyName: true, min: 0, max: 0 });
  expect((await inBlog('db add redis --for api')).stderr).toContain('api-redis is a different app');
});
