import { expect, it, vi } from 'vitest';
import { runCli } from '../../../../../runtime/cli/program.ts';
import { serveControl } from '../../../../../runtime/mesh/control/server.ts';
import { createFakeMesh } from '../../../../support/control/fake-mesh.ts';
import { put, scratch } from '../../../../support/scratch.ts';

it('`mesh apply --plan` lists a new app without deploying it', async () => {
  using dir = scratch();
  put(dir.path, { 'mesh.apps.toml': '[apps.site]\nsource = "site"\n', 'site/index.html': 'Hello' });
  const mesh = createFakeMesh({ empty: true });
  const server = await serveControl(mesh, { home: dir.file('home') });
  using stdout = vi.spyOn(process.stdout, 'write').mockReturnValue(true);
  const argv = [
    'apply',
    dir.file('mesh.apps.toml'),
    '--plan',
    '--json',
    '--home',
    dir.file('home'),
  ];
  await runCli(argv).finally(() => server.close());
  expect(JSON.parse(stdout.mock.calls.join(''))).toMatchObject({ apps: [{ app: 'site' }] });
  expect(mesh.calls.map(({ method }) => method)).not.toContain('run');
});
