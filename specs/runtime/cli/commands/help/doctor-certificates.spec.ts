/** @module-tag slow */
import { expect, it, onTestFinished, vi } from 'vitest';
import { checkAll } from '../../../../../runtime/cli/commands/help/doctor-checks.ts';
import { serveControl } from '../../../../../runtime/mesh/control/server.ts';
import { meshWorld } from '../../../../support/mesh/world.ts';

it('the doctor reports a certificate that the running mesh has refused', async () => {
  vi.stubEnv('MESH_DOCTOR_HOST', 'localhost');
  onTestFinished(() => void vi.unstubAllEnvs());
  await using world = await meshWorld();
  const { home } = world;
  const certificateFiles = [{ cert: world.file('shop.crt'), key: world.file('shop.key') }];
  const mesh = await world.start({ nodes: 1, edge: { certificateFiles } });
  await using stack = new AsyncDisposableStack();
  stack.adopt(await serveControl(mesh, { home }), (control) => control.close());

  const findings = await checkAll({
    home,
    port: 0,
    nodes: 1,
    sources: {},
    projectFile: null,
    edge: {},
  });
  expect(findings.filter(({ check }) => check === 'certificates')).toMatchObject([
    { verdict: 'failed', found: expect.stringContaining('shop.crt') },
  ]);
});
