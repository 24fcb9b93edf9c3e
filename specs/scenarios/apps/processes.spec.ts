/** The lines of a Procfile as one app, and data that apps share, by the command. */
import { rmSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { appWorld } from '../../support/apps/app-world.ts';
import { errorWith } from '../../support/thrown-code.ts';
import { eventually } from '../../support/until.ts';

const manifest = (more) => JSON.stringify({ data: true, health: { stableMs: 300 }, ...more });
const DESK = {
  'mesh.json': manifest({ keep: ['media/'] }),
  Procfile: 'web: node server.js\nmail_queue: node worker.js\nconsole: node',
  'server.js': `const fs = require('fs');
fs.appendFileSync('media/note', '', { mode: 0o600 });
require('http').createServer((q, r) => r.end(fs.readFileSync('media/note'))).listen(process.env.PORT, '127.0.0.1');`,
};
const worker = (version) => ({
  'worker.js': `const fs = require('fs'), { KEY } = process.env;
fs.writeFileSync('media/note', '${version} ' + (KEY && fs.readFileSync(KEY)));
setInterval(() => {}, 1e3);`,
});

async function commandWorld() {
  const world = await appWorld();
  const ends = (code) => async (line) => {
    const { exitCode, stderr } = await world.run(...line.split(' '));
    expect(exitCode === 0, stderr).toBe(code === 0);
    return stderr;
  };
  const plans = async () => (await world.mesh().control.apps()).map(({ plan }) => plan);
  return { ...world, ok: ends(0), fails: ends(1), plans };
}

describe('the processes of a Procfile', () => {
  it('share one version, settings and data, and roll back together', async () => {
    await using world = await commandWorld();
    const { ok, fails, plans } = world;
    const expectReply = (text) =>
      eventually(async () => expect(await world.ask('desk')).toBe(text));
    const digests = async () => new Set((await plans()).map(({ digest }) => digest));
    await world.mesh().control.configure({ app: 'desk', secrets: { KEY: 'k' }, asFiles: true });
    world.put('desk', { ...DESK, ...worker('v1') });
    expect(await ok('run desk desk')).toContain('desk-console is not started');
    await expectReply('v1 k');
    await ok('scale desk mail-queue=2');

    // It is watched until it fails, however long it takes to start.
    const watched = manifest({ keep: ['media/'], health: { stableMs: 600_000 } });
    world.put('desk', { 'mesh.json': watched, 'worker.js': 'throw new Error("no queue")' });
    expect(await fails('run desk desk')).toMatch(/no queue[^]*reverted: desk-mail-queue/);
    world.put('desk', { ...DESK, ...worker('v2') });
    await ok('run desk desk');
    await ok('run desk-mail-queue desk --process mail_queue');
    await expectReply('v2 k');
    expect(await fails('rollback desk-mail-queue')).toContain('mesh rollback desk');
    await ok('rollback desk');
    await expectReply('v1 k');
    expect(await fails('rollback desk')).toContain('MESH_ERR_FABRIC_NO_ROLLBACK');
    expect((await digests()).size).toBe(1);
    expect((await plans()).map(({ min }) => min)).toEqual([1, 0, 2]);

    // With other files it is an app of its own, and still has the data.
    world.put('desk', worker('v3'));
    await ok('run desk-mail-queue desk --process mail_queue');
    await expectReply('v3 k');
    expect(await fails('rm desk --data')).toContain('also used by desk-mail-queue');
    await ok('rm desk');
    expect((await plans()).map(({ app }) => app)).toEqual(['desk-mail-queue']);
  });

  it('keep their own settings through export and apply', async () => {
    await using world = await commandWorld();
    const { ok, fails, plans } = world;
    const { control } = world.mesh();
    const logged = `require('fs').appendFileSync('media/note', process.env.QUEUES + ';');
setInterval(() => {}, 1e3);`;
    world.put('desk', { ...DESK, 'worker.js': logged });
    const project = (queues, more = '') =>
      world.put('.', {
        'apps.toml': `[apps.desk]\nsource = "desk"
processes.mail-queue = { env = { QUEUES = "${queues}" }, secrets = ["KEY"] }\n${more}`,
      });
    project('mail');
    expect(await ok('apply')).toContain('mesh secret set desk-mail-queue KEY');
    await control.configure({ app: 'desk-mail-queue', secrets: { KEY: 'swordfish' } });
    await ok('apply');
    await eventually(async () => expect(await world.ask('desk')).toBe('mail;'));

    const { stdout } = await world.run('export');
    expect(parseProject(stdout, '').get('desk').processes).toEqual({
      console: 0,
      'mail-queue': { instances: { min: 1, max: 1 }, env: { QUEUES: 'mail' }, secrets: ['KEY'] },
    });
    project('fax', '[apps.broken]\nsource = "desk"\ncommand = "false"');
    await fails('apply');
    expect((await control.settings('desk-mail-queue')).env).toEqual({ QUEUES: 'mail' });
    expect((await plans()).map(({ min }) => min)).toEqual([1, 0, 1]);
  });

  it('do not run twice if --process renames one', async () => {
    await using world = await commandWorld();
    await world.deploy('desk', { ...DESK, 'worker.js': 'setInterval(() => {}, 1e3);' });
    expect(await world.ok('run mails desk --process mail_queue --detach')).toContain('scaled to 0');
    await world.ok('rm desk');
    expect(await world.ok('run desk desk')).toContain('mails already runs that process');
  });
});

describe('data that apps share', () => {
  it('is backed up and replaced for all apps, and no app starts without it', async () => {
    await using world = await commandWorld();
    const { ok, fails } = world;
    const files = {
      'mesh.json': manifest({ dataName: 'files' }),
      'server.js': `const fs = require('fs'), file = process.env.MESH_DATA_DIR + '/all';
require('http').createServer((q, r) => {
  fs.appendFileSync(file, q.url.slice(1), { mode: 0o600 });
  r.end(fs.readFileSync(file));
}).listen(process.env.PORT, '127.0.0.1');`,
    };
    for (const app of ['one', 'two']) await world.deploy(app, files);
    await world.ask('one', '/a');
    expect(await world.ask('two', '/b')).toBe('ab');
    await ok('data export two -o saved.tar.gz');

    world.put('two', { 'mesh.json': manifest() });
    expect(await fails('run two two')).toContain('"dataName": "files"');
    const { digest } = await world
      .mesh()
      .control.status('one')
      .then(({ plan }) => plan);
    await expect(
      world.mesh().control.run({ app: 'one', digest, onlyData: ['one'] }),
    ).rejects.toThrow(errorWith('MESH_ERR_ACCESS_REFUSED', 'files'));
    rmSync(world.file('.mesh/data/files'), { recursive: true });
    expect(await fails('restart one')).toContain('mesh data import files');
    await ok('data import files saved.tar.gz');
    expect([await world.ask('one', '/c'), await world.ask('two')]).toEqual(['abc', 'abc']);
  });
});
