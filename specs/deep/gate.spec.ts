/** The ways around a gate that lie outside the proxy. */
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { applyProject } from '../../runtime/index.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';

const login = (user: string) => `${user}:{SHA}${hash('sha1', 'swordfish', 'base64')}`;

it('a project that fails does not bring back a revoked password', async () => {
  await using world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  const gatedFor = (user: string, version: string) =>
    world.spore({ version, manifest: { edge: { basicAuth: [login(user)] } } });
  await deploy(mesh, await gatedFor('bob', '1.0.0'), { min: 1, max: 1 });

  const source = await gatedFor('ann', '2.0.0');
  const binary = world.file('broken.mjs');
  writeFileSync(binary, 'process.exit(1);');
  const broken = await world.spore({ name: 'broken', version: '1.0.0', binary });
  const text = `apps.hello.source = "${source}"\napps.broken = { source = "${broken}", after = ["hello"] }`;
  await expect(applyProject(mesh, { text, file: world.file('apps.toml') })).rejects.toMatchObject({
    code: 'MESH_ERR_CLI_PROJECT_FAILED',
    details: { app: 'broken', left: [expect.stringContaining('edge.basicAuth')] },
  });
  expect(await mesh.status('hello')).toMatchObject({
    plan: { digest: source },
    gate: ['basicAuth'],
  });
});
