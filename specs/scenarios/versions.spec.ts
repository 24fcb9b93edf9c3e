/** One machine with the release before, one with this version. `MESH_BEFORE=COMMIT` names another one to compare with. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, it } from 'vitest';
import type { Deployment } from '../../machines/workload/plan.ts';
import { openLab, type LabServer } from '../support/mesh/lab.ts';
import { instancesOn, statesOn } from '../support/mesh/servers.ts';
import { steadyLoad } from '../support/mesh/steady-load.ts';
import { needs, releaseBefore } from '../support/needs.ts';
import { NIGHTLY } from '../support/repetitions.ts';
import { scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** Sources of the release before, with the packages of this one. */
function checkOut(folder: string): string {
  const before = join(folder, 'before');
  mkdirSync(before);
  const archive = ['-C', ROOT, 'archive', releaseBefore() ?? 'HEAD'];
  const input = execFileSync('git', archive, { maxBuffer: 1e9 });
  execFileSync('tar', ['-x', '-C', before], { input });
  symlinkSync(join(ROOT, 'node_modules'), join(before, 'node_modules'));
  return before;
}

function write(folder: string, text: string): string {
  writeFileSync(
    join(folder, 'server.mjs'),
    `import { createServer } from 'node:http';
     createServer((request, response) => response.end('${text} ' + process.env.MESH_NODE))
       .listen(process.env.PORT, '127.0.0.1');`,
  );
  return join(folder, 'server.mjs');
}

const need = needs('root', 'ip', 'etcd', 'curl', 'an earlier release');

it('deploys across servers of two versions, and upgrades them one at a time', need, async () => {
  await using lab = openLab(2);
  const [alpha, beta] = lab.machines as [LabServer, LabServer];
  const before = checkOut(lab.folder);
  for (const server of lab.machines) server.use(before);
  await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
  const [, ...command] = alpha.mesh('invite').trim().split(' ');
  await beta.up(...command, '--name', 'beta');
  alpha.mesh('run', 'hello', write(lab.folder, 'one'), '--min', '2');

  const upgrade = async (server: LabServer): Promise<void> => {
    server.kill('main.ts');
    server.use(ROOT);
    await server.up('up');
    await eventually(() => {
      for (const one of lab.machines) expect(statesOn(one)).toEqual(['alive', 'alive']);
      expect(instancesOn(alpha)).toHaveLength(2);
    });
  };
  await upgrade(beta);
  const loads = lab.machines.map((server) => server.load('/hello/'));
  for (const [server, text] of [
    [beta, 'two'],
    [alpha, 'three'],
  ] as const) {
    server.mesh('run', 'hello', write(lab.folder, text));
    for (const one of lab.machines)
      await eventually(() => expect(one.get('/hello/')).toContain(text));
  }
  // The machine of the release before carried it out, and does not know who wanted it.
  await eventually(() => {
    const [newest, own] = JSON.parse(beta.mesh('history', 'hello', '--json')) as Deployment[];
    expect(newest).toMatchObject({ generation: 3, outcome: 'succeeded' });
    expect(newest).not.toHaveProperty('changes');
    expect(own).toMatchObject({ generation: 2, outcome: 'succeeded' });
    expect(own?.origin?.by).toMatch(/@/);
    expect(own?.changes).toEqual([{ kind: 'version', from: '0.0.0' }]);
  });
  for (const end of loads) expect((await end()).failures).toEqual([]);
  await upgrade(alpha);
  alpha.mesh('restart', 'hello');
  expect(beta.get('/hello/')).toContain('three');
});

// compat/upgrade.long.spec.ts does the same with an app that has keyed actors.
it(
  '`mesh upgrade` replaces a mesh of the previous release without a failed request',
  { ...needs('an earlier release'), ...NIGHTLY },
  async () => {
    using folder = scratch();
    const main = 'runtime/cli/main.ts';
    const before = join(checkOut(folder.path), main);
    const env = { MESH_HOME: folder.file('home'), MESH_APPS_DIR: folder.file('apps') };
    const run = (program, ...args) =>
      execa(process.execPath, [program, ...args], { cwd: folder.path, env, reject: false });
    const up = run(before, 'up', '--port', '0', '--nodes', '1');
    let output = '';
    up.stderr?.on('data', (text) => (output += text));
    await until(
      () => /serves at (http:\S+?)[,.]?\s/.test(output),
      () => output,
    );
    const [, url] = /serves at (http:\/\/[\d.:]+)/.exec(output) ?? [];
    expect(await run(before, 'run', 'hello', write(folder.path, 'one'))).toMatchObject({
      exitCode: 0,
    });
    const load = steadyLoad(`${url}/hello/`, 50, { mayReconnect: true });
    expect(await run(join(ROOT, main), 'upgrade')).toMatchObject({ exitCode: 0 });
    const { stdout } = await run(join(ROOT, main), 'history', 'hello', '--json');
    expect(JSON.parse(stdout)).toMatchObject([{ generation: 1, outcome: 'succeeded' }]);
    expect((await load.stop()).failures).toEqual([]);
    up.kill('SIGTERM');
    await up;
  },
);
