/**
 * What people may type works for them: the client of the mesh refuses each operation that it does not know.
 * @module-tag slow
 */
import { describe, expect, it } from 'vitest';
import { asUser } from '../../../../../runtime/mesh/access/current-user.ts';
import { serveControl } from '../../../../../runtime/mesh/control/server.ts';
import { createFakeMesh } from '../../../../support/control/fake-mesh.ts';
import { mesh } from '../../../../support/mesh/command.ts';
import { scratch } from '../../../../support/scratch.ts';

describe('a limited user', () => {
  it.each([
    'status',
    'status hello',
    'ps',
    'top',
    'node ls',
    'history hello',
    'restart hello --detach',
    'rollback hello --detach',
    'scale hello --min 2 --detach',
    'stop hello',
    'env ls hello',
    'env set hello A=B --detach',
    'job ls hello',
  ])('may run `mesh %s`', async (line) => {
    using folder = scratch();
    const server = await serveControl(createFakeMesh(), { home: folder.file('.mesh') });
    await using _ = { [Symbol.asyncDispose]: () => server.close() };
    const env = asUser({ name: 'alice', apps: ['hello'], may: 'deploy' });
    const { stderr } = await mesh(line.split(' '), { cwd: folder.path, env });
    expect(stderr).not.toContain('MESH_ERR_ACCESS_REFUSED');
  });
});
