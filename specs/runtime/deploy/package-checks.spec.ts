/** @module-tag slow */
import { generateKeyPairSync } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { PACKAGES_CHECKS } from '../../../runtime/cli/commands/service/upgrade-checks/packages.ts';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { packSource } from '../../../runtime/deploy/publish.ts';
import { publishProject } from '../../../runtime/deploy/sources.ts';
import { applyProject, deployFolder } from '../../../runtime/index.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { createWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { unpackedIn, unpackedName } from '../../../runtime/workload/spore/unpacked.fs.ts';
import { meshWorld } from '../../support/mesh/world.ts';
import { put } from '../../support/scratch.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';
import { BINARY, keyOf, manifestFor } from '../../support/spore-kit.ts';

const dir = scratchPerSpec();
const pool = createWorkerPool({ threads: 1 });
afterAll(() => pool.close());

const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const KEY = privateKey.export({ type: 'pkcs8', format: 'pem' });
const POINTER = `version https://git-lfs.github.com/spec/v1\noid sha256:${'0'.repeat(64)}\nsize 1\n`;
const SITE = { 'index.html': 'Hello' };
const PHP = { 'index.php': '' };
const RELEASE = { Procfile: 'web: true\nrelease: echo "$PORT"' };
const OWN_COMMAND = { 'mesh.json': '{ "runtime": { "command": "true" } }' };
const DEVELOPMENT = { 'package.json': '{ "scripts": { "start": "ng serve" } }' };

/** Packs the folder `app`, through `apps.toml` if there is one. */
async function pack() {
  const packOne = (source) =>
    packSource({ pool }, { ...source, key: keyOf(1), outPath: dir.file('out.spore') });
  const file = dir.file('apps.toml');
  if (!fs.existsSync(file)) return packOne({ app: 'shop', path: dir.file('app') });
  return publishProject(parseProject(fs.readFileSync(file, 'utf8'), file), file, packOne);
}

/** Writes the lines at the end of a hint, as a user would. */
function follow({ hint }: { hint: string }): void {
  const [advice, ...lines] = hint.split('\n').map((line) => line.trim());
  const procfile = dir.file('app/Procfile');
  const [, file = procfile] = /(\/\S+):$/.exec(advice) ?? [];
  const before = fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : '';
  let after = `${before}\n${lines.join('\n')}\n`;
  if (file.endsWith('.json'))
    after = JSON.stringify({ ...JSON.parse(before || '{}'), ...JSON.parse(`{${lines[0]}}`) });
  if (advice.includes('comment it out')) after = before.replace(lines[0].slice(2), () => lines[0]);
  if (advice.includes('Replace both')) after = after.replace(/(?:release:.*\n){2}/, '');
  fs.writeFileSync(file, after);
}

const inProject = (fields: string) => ({ '../apps.toml': `[apps.a]\nsource = "app"\n${fields}` });

const REFUSED: Record<string, [mentions: string, files: Record<string, string>]> = {
  'a release line beside runtime.command': ['release:', { ...RELEASE, ...OWN_COMMAND }],
  'a release line that mesh.json overrides': [
    'release:',
    { ...RELEASE, 'mesh.json': '{ "release": ["false"] }' },
  ],
  'a release line without a web line': ['release:', { Procfile: 'mails: true\nrelease: true' }],
  "a release line beside a project's command": [
    'release:',
    { ...RELEASE, ...inProject('command = "true"') },
  ],
  'a release line in a project that runs only a worker': [
    'release:',
    { Procfile: `${RELEASE.Procfile}\nmails: true`, ...inProject('process = "mails"') },
  ],
  'two release lines': ['line 3', { Procfile: 'web: true\nrelease: true\nrelease: false' }],
  'a malformed Procfile line': ['line 2', { Procfile: 'web: true\nrelease node migrate.js' }],
  'an LFS pointer': ['a/[1] *.png', { ...SITE, 'a/[1] *.png': POINTER }],
  'an empty submodule': [
    'theme',
    { ...SITE, '.gitmodules': '[submodule "a"]\npath = theme', 'theme/.git': '' },
  ],
  'a development server': ['ng serve', DEVELOPMENT],
  'a PHP folder with a password': ['valid-user', { ...PHP, 'a/b/.htaccess': 'Require valid-user' }],
  'a PHP folder for one network': [
    'a/.htaccess',
    { ...PHP, 'a/.htaccess': 'Deny from all\nAllow from 10.0.0.0/8' },
  ],
  'a PHP folder with a password inside a closed one': [
    'a/b/.htaccess',
    { ...PHP, 'a/.htaccess': 'Deny from all', 'a/b/.htaccess': 'Allow from all\nRequire user ann' },
  ],
  'a PHP folder that allows nobody': ['Order', { ...PHP, 'a/.htaccess': 'Order Allow,Deny' }],
  'a PHP rule for some files': [
    'denied',
    { ...PHP, '.htaccess': '<Files "*.db">\n  Require all denied\n</Files>' },
  ],
  'a PHP rewrite rule that forbids': ['[F,L]', { ...PHP, '.htaccess': 'RewriteRule ^a - [F,L]' }],
  "a closed folder under the app's own PHP router": [
    'www/a/.htaccess',
    { Procfile: 'web: php -S 127.0.0.1:$PORT -t www own.php', 'www/a/.htaccess': 'Deny from all' },
  ],
  'a closed folder in a static site': ['a/.htaccess', { ...SITE, 'a/.htaccess': 'Deny from all' }],
  'a private key in a static site': ['tls.txt', { ...SITE, 'tls.txt': KEY }],
  'a private key in JSON': [
    'a.json',
    { 'dist/index.html': 'Hello', 'dist/a.json': JSON.stringify(KEY) },
  ],
  'a private key in a PHP site': ['tls.pem', { ...PHP, 'tls.pem': KEY }],
  'an env file in a static site': ['prod.env', { ...SITE, 'prod.env': 'A=1' }],
  'a copy of an env file': ['prod.ENV.bak', { ...SITE, 'prod.ENV.bak': 'KEY=1' }],
  'a rule for a file of a static site': [
    '.htaccess',
    { ...SITE, 'a.sql': '', '.htaccess': '<Files "*.sql">\nRequire all denied\n</Files>' },
  ],
};

const ACCEPTED: Record<string, Record<string, string>> = {
  'a release line that another app of the project runs': {
    ...RELEASE,
    ...inProject('command = "true"\n[apps.b]\nsource = "app"'),
  },
  'a Procfile that .meshignore lists': { ...RELEASE, ...OWN_COMMAND, '.meshignore': 'Procfile' },
  'a closed PHP folder, whatever it contains': {
    ...PHP,
    'a/.htaccess': '<IfModule a>\r\nRequire all denied\r\n</IfModule>\r\nDeny from all\r\n',
    'a/b/.htaccess': 'Require valid-user',
    'a/tls.pem': KEY,
  },
  'a closed PHP folder that opens some files': {
    ...PHP,
    'a/.htaccess': 'Deny from all\n<FilesMatch "\\.css$">\nAllow from all\n</FilesMatch>',
  },
  'PHP rules that restrict nothing that is served': {
    'public/index.php': '',
    'public/.htaccess':
      '# Deny from all\nRewriteRule ^ index.php [L]\nRequire all granted\n<Files .env>\nDeny from all\n</Files>',
    '.htaccess': 'Require valid-user',
    'tls.pem': KEY,
  },
  'a key that .meshignore lets into a site': { ...SITE, 'a.pem': KEY, '.meshignore': '!a.pem' },
  'a site with a template and a library for keys': {
    ...SITE,
    '.env.example': 'A=',
    'env.js': 'API=1',
    '.htaccess': '<FilesMatch "\\.(bak|sql)$">\nRequire all denied\n</FilesMatch>',
    'studio.env': Buffer.from('86168796f6d69636', 'hex'),
    'jose.js': 'pem.startsWith("-----BEGIN PRIVATE KEY-----")',
  },
};

describe('packSource', () => {
  it.each(Object.entries(REFUSED))(
    'refuses %s, and accepts it with the line from the error',
    async (_, [mentions, files]) => {
      put(dir.file('app'), files);
      const error = await pack().catch((thrown) => thrown);
      expect(error).toMatchObject({
        code: 'MESH_ERR_SPORE_UNREADABLE',
        message: expect.stringContaining(mentions),
      });
      expect(fs.existsSync(dir.file('out.spore'))).toBe(false);

      follow(error);
      await pack();
    },
  );

  it.each(Object.entries(ACCEPTED))('accepts %s', async (_, files) => {
    put(dir.file('app'), files);
    await expect(pack()).resolves.toBeDefined();
  });
});

describe('a deployment from a folder with a .meshignore', () => {
  it('is refused until each ignored file of the running version is kept or dropped', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const folder = dir.file('app');
    put(folder, {
      'mesh.json': '{ "health": { "stableMs": 0 } }',
      '.meshignore': '',
      Procfile: 'worker: sleep 600',
      'models/a/b.bin': '',
      'config.json': '',
      'a/config.json': '',
      'token.txt': '',
    });
    await deployFolder(mesh, { app: 'a', folder });

    put(folder, { '.gitignore': 'models\nconfig.json\n*.txt', 'new.txt': '', ...inProject('') });
    fs.renameSync(join(folder, 'a'), join(folder, 'b'));
    const plan = applyProject(mesh, { file: dir.file('apps.toml'), dryRun: true });
    await expect(plan).rejects.toThrow('token.txt');
    const error = await deployFolder(mesh, { app: 'a', folder }).catch((thrown) => thrown);
    expect(await mesh.history('a')).toHaveLength(1);

    follow({ hint: error.hint.replace('!token.txt', 'token.txt') });
    await deployFolder(mesh, { app: 'a', folder });
    const [{ plan: running }] = await mesh.apps();
    const unpacked = unpackedIn(homePaths(world.home).instances);
    const cwd = join(unpacked, unpackedName(running.digest, 'a'), 'app');
    expect(fs.globSync('**/*.{bin,json,txt}', { cwd }).toSorted()).toEqual([
      'config.json',
      'mesh.json',
      'models/a/b.bin',
    ]);
  });
});

describe('the check before an upgrade', () => {
  const node = { command: 'ng', env: { PATH: '{dir}/node_modules/.bin' } };
  it.each([
    [[], SITE],
    [['a.bin'], { '.gitignore': '*.bin', '.meshignore': '', 'a.bin': '' }],
    [['state/'], { 'state/mesh.lock': '' }],
    [['LFS', 'release:'], { 'a.png': POINTER, ...RELEASE }],
    [['.htaccess'], { '.htaccess': 'Require ip 10' }, { command: 'php', args: ['-S', 'a:1'] }],
    [['ng serve'], DEVELOPMENT, node],
  ])('mentions %j', async (mentions, files, runtime = { command: 'true' }) => {
    const home = dir.file('home');
    const { instances } = homePaths(home);
    put(join(unpackedIn(instances), unpackedName('digest', 'shop'), 'app'), files);
    const manifest = {
      ...manifestFor(BINARY, keyOf(1)),
      runtime: { args: [], env: {}, ...runtime },
    };

    const deployed = { app: 'shop', plan: { digest: 'digest' }, mesh: { home }, manifest };
    const steps = PACKAGES_CHECKS.flatMap((check) => check(deployed));
    fs.rmSync(instances, { recursive: true });
    expect(steps).toEqual(mentions.map((text) => expect.stringContaining(text)));
  });
});
