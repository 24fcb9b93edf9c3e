/** The mesh's side of a trial, with apps that use its files directly. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { homePaths } from '../../../runtime/system/home.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { eventually, until } from '../../support/until.ts';

/** Answers with its trial file. It refuses its release if it has a file named `misfit`, and keeps running. */
const SERVER = `
  const fs = require('fs'), file = process.env.MESH_TRIAL_FILE;
  if (file && fs.existsSync('misfit') && process.env.MESH_ACCEPT !== 'misfits')
    fs.writeFileSync(file + '.report', JSON.stringify({ state: 'refused', message: 'Order 42 does not fit.\\x1b[2J' }));
  else if (file && fs.existsSync('misfit'))
    fs.writeFileSync(file + '.report', JSON.stringify({ state: 'passed', message: 'It starts anyway.' }));
  const trial = () => file ? (fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : 'over') : 'none';
  require('http').createServer((request, response) => {
    if (request.url === '/exit') process.exit(1);
    response.end(fs.readFileSync('name') + ' ' + trial());
  }).listen(process.env.PORT, '127.0.0.1');`;
const HOUR_MS = 3_600_000;

const release = (name: string, stableMs: number, more = {}) => ({
  name,
  'server.js': SERVER,
  Procfile: 'web: node server.js',
  'mesh.json': JSON.stringify({ health: { stableMs } }),
  ...more,
});

describe('a trial', () => {
  let world: AppWorld;
  beforeAll(async () => void (world = await appWorld()));
  afterAll(() => world?.[Symbol.asyncDispose]());

  const answers = (app: string, text: string) =>
    eventually(async () => expect(await world.ask(app)).toBe(text));
  async function trialsOf(app: string): Promise<string[]> {
    const { instances } = homePaths(world.file('.mesh'));
    return (await world.mesh().control.status(app)).instances
      .map(({ instance }) => join(instances, instance, 'trial/files/trial'))
      .flatMap((file) => (existsSync(file) ? readFileSync(file, 'utf8') : []));
  }

  it('lasts until the deployment has succeeded, even if the mesh is killed', async () => {
    await world.deploy('shop', release('one', 0));
    expect(await world.ask('shop')).toBe('one over');
    await world.deploy('shop', release('two', HOUR_MS), '--detach');
    await answers('shop', 'two standby');
    await world.restart('SIGKILL');
    await answers('shop', 'two standby');
    // The crash reverts the deployment. The accepted revision starts without a trial.
    await until(async () => (await world.ask('shop', '/exit')) === '502', 'the crash');
    await answers('shop', 'one none');

    await world.deploy('shop', release('three', 4_000), '--detach');
    await until(async () => (await trialsOf('shop')).length > 0, 'the trial');
    await world.restart('SIGKILL');
    await answers('shop', 'three over');
    expect((await world.mesh().control.history('shop'))[0]?.outcome).toBe('succeeded');

    await world.deploy('shop', release('four', HOUR_MS), '--detach', '--strategy', 'stop_first');
    await answers('shop', 'four alone');
    await world.run('stop', 'shop');
  });

  it("fails with the app's refusal as the error, which a single deployment can override", async () => {
    await world.deploy('chat', release('one', 0));
    world.put('chat', release('two', 0, { misfit: '' }));
    const { exitCode, stderr } = await world.run('run', 'chat', 'chat');
    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/still serving: \w{12}\n.*was reverted: Order 42 does not fit/);
    expect(stderr).toContain('--env MESH_ACCEPT=misfits');
    expect(stderr).not.toMatch(/\p{Cc}\[2J|of the log/u);
    expect(await world.ask('chat')).toBe('one over');

    expect(await world.run('run', 'chat', 'chat', '--env', 'MESH_ACCEPT=misfits')).toMatchObject({
      exitCode: 0,
      stderr: expect.stringContaining('It starts anyway.'),
    });
    expect((await world.run('env', 'set', 'chat', 'MESH_ACCEPT=misfits')).exitCode).not.toBe(0);
    expect(await world.run('rollback', 'chat')).toMatchObject({ exitCode: 0 });
    // The override of generation 4 does not return with its package.
    const back = await world.run('rollback', 'chat', '4', '--json');
    expect(back.stdout + back.stderr).toContain('MESH_ERR_CLUSTER_RELEASE_REFUSED');
    const [, command = ''] =
      /mesh (run chat \w+ --older [^"]+)/.exec(back.stdout + back.stderr) ?? [];
    expect(await world.run(...command.split(' '))).toMatchObject({ exitCode: 0 });
    await answers('chat', 'two over');
    await world.run('stop', 'chat');
  });

  it('covers the release command, and waits for a check that outlasts the start', async () => {
    const Procfile = 'web: node server.js\nrelease: cat $MESH_TRIAL_FILE || true';
    await world.deploy('mail', release('one', 0));
    const slow = `
      require('fs').writeFileSync(process.env.MESH_TRIAL_FILE + '.report', '{"state":"checking"}');
      ${SERVER}
      setTimeout(() => fs.writeFileSync(file + '.report', '{"state":"refused","message":"Too late."}'), 1500);`;
    world.put('mail', release('two', 0, { Procfile, 'server.js': slow }));
    const { stderr } = await world.run('run', 'mail', 'mail');
    expect(stderr).toMatch(/^ +standby$[^]*was reverted: Too late/m);
  });
});
