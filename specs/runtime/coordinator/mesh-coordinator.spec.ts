/** @module-tag slow */
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { nodeKeyOf } from '../../../runtime/coordinator/client/coordinator-link.ts';
import { runningIn } from '../../../runtime/coordinator/coordinator-config.ts';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { startMesh } from '../../../runtime/mesh/mesh.ts';
import { mesh as command } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';
import { eventually } from '../../support/until.ts';

describe('startMesh({ ownCoordinator })', () => {
  it("runs the Coordinator in the mesh's tree, gets certificates, and reports it on the control socket", async () => {
    using dir = scratch();
    const home = dir.file('home');
    const folder = join(home, 'coordinator');
    const { publicKey } = await nodeKeyOf(home);
    const nodeKeys = [Buffer.from(publicKey).toString('hex')];
    const owner = { trustDomain: 'mesh.local', nodeKeys, workloads: [] };
    const mesh = await startMesh({ home, port: 0, nodes: 1, ownCoordinator: { folder, owner } });
    const server = await serveControl(mesh, { home });
    try {
      const { state: running, children } = await mesh.describe();
      expect([running, children[1]?.path]).toEqual(['running', 'mesh/coordinator']);
      const view = await connectControl(home).coordinator();
      const connections: unknown = expect.anything();
      expect(view).toEqual({ ...(await mesh.coordinator()), connections });
      expect(view).toMatchObject({ state: 'ready', reason: null, generation: 1 });
      await eventually(async () =>
        expect(await runningIn(folder)).toMatchObject({ ...view?.address, state: 'ready' }),
      );
      await eventually(async () =>
        expect(await mesh.certificates()).toEqual([expect.objectContaining({ state: 'valid' })]),
      );

      // As its owner it revokes, by a manifest with another root.
      const rotated = await command(['cert', 'rotate', '--home', home], { cwd: dir.path });
      expect(rotated.stdout, rotated.stderr).toContain('The new root is trusted');
      await mesh.replaceRoot({ overlapMs: 240_000, revoked: ['shop-1'] });
      const { generation, roots } = await mesh.coordinator();
      expect([generation, roots.length]).toEqual([3, 2]);
    } finally {
      await server.close();
      await mesh.stop();
    }
    expect(await runningIn(folder)).toBeUndefined();
  });

  it('reports on the control socket that a mesh has no Coordinator', async () => {
    using dir = scratch();
    const mesh = await startMesh({ home: dir.path, port: 0, nodes: 1 });
    const server = await serveControl(mesh, { home: dir.path });
    try {
      expect(await connectControl(dir.path).coordinator()).toBeUndefined();
    } finally {
      await server.close();
      await mesh.stop();
    }
  });
});
