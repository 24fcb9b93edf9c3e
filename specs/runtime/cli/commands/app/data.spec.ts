import { expect, it } from 'vitest';
import { undo } from '../../../../../runtime/cli/commands/app/data.ts';
import { serveControl } from '../../../../../runtime/mesh/control/server.ts';
import { createFakeMesh } from '../../../../support/control/fake-mesh.ts';
import { scratch } from '../../../../support/scratch.ts';

it('`mesh data undo` refuses an ambiguous ID prefix', async () => {
  using dir = scratch();
  const at = '2026-01-01T00:00:00.000Z';
  const replaced = ['1', '2'].map((end) => ({ id: end.padStart(16, 'a'), at, expires: at }));
  const describeData = async () => ({ entries: [], replaced });
  const home = dir.file('home');
  const server = await serveControl({ ...createFakeMesh({ empty: true }), describeData }, { home });
  const undoing = undo({ args: { app: 'hello' }, options: { id: 'aaaa' }, home });
  await expect(undoing.finally(() => server.close())).rejects.toMatchObject({
    code: 'MESH_ERR_CLI_INPUT',
    message: expect.stringContaining('aaaa'),
  });
});
