/** One server of the previous release and one of this release, which are upgraded by a restart. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { Deployment } from '../../machines/workload/plan.ts';
import { PREVIOUS_RELEASE, ROOT, sharedCheckOut } from '../compat/releases.ts';
import { openLab, type LabServer } from '../support/mesh/lab.ts';
import { instancesOn, statesOn } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { eventually } from '../support/until.ts';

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
  const before = sharedCheckOut(PREVIOUS_RELEASE);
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
  await eventually(() => {
    const history = JSON.parse(beta.mesh('history', 'hello', '--json')) as Deployment[];
    const entry = {
      outcome: 'succeeded',
      origin: { by: expect.stringContaining('@') },
      changes: [{ kind: 'version', from: '0.0.0' }],
    };
    expect(history.slice(0, 2)).toMatchObject(
      [3, 2].map((generation) => ({ ...entry, generation })),
    );
  });
  for (const end of loads) expect((await end()).failures).toEqual([]);
  await upgrade(alpha);
  alpha.mesh('restart', 'hello');
  expect(beta.get('/hello/')).toContain('three');
});
