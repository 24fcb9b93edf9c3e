import { describe, expect, it } from 'vitest';
import { rollOut } from '../../../runtime/deploy/apply.ts';
import { deploy, meshWorld } from '../../support/mesh/world.ts';

/** Apps without instances deploy without starting a process. */
const NO_INSTANCES = { min: 0, max: 0 };

describe('rollOut', () => {
  it('undoes a failed apply in reverse order, starting with the app that failed', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const old = await world.spore({ name: 'db', version: '1.0.0' });
    const next = await world.spore({ name: 'db', version: '2.0.0' });
    const broken = await world.spore({ version: '1.0.0', mode: 'exit:9' });
    await deploy(mesh, old, { app: 'db', ...NO_INSTANCES });
    const plans = new Map([['db', (await mesh.status('db')).plan]]);

    const calls = [];
    const control = {
      ...mesh,
      run: (request) => (calls.push(`run ${request.app}`), mesh.run(request)),
      remove: (app, ...rest) => (calls.push(`remove ${app}`), mesh.remove(app, ...rest)),
    };
    const steps = [
      { app: 'db', digest: next, ...NO_INSTANCES },
      { app: 'web', digest: next, ...NO_INSTANCES },
      { app: 'api', digest: broken },
      { app: 'unreached', digest: next },
    ].map((request) => ({ app: request.app, request: { ...request, anyName: true } }));
    const before = { plans, settings: new Map(), manifests: new Map() };

    await expect(rollOut({ control, before }, steps)).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_PROJECT_FAILED',
      details: { app: 'api', left: [] },
    });
    expect(calls).toEqual(['run db', 'run web', 'run api', 'remove api', 'remove web', 'run db']);
    expect(await mesh.apps()).toMatchObject([{ plan: { app: 'db', digest: old } }]);
  });
});
