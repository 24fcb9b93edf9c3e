import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { mayRouteTo } from '../../../../machines/workload/gate.schema.ts';
import { deploy, deploymentOf, meshWorld } from '../../../support/mesh/world.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

const login = (user: string) => `${user}:{SHA}${hash('sha1', 'swordfish', 'base64')}`;

it('a gate opens only for a deployment that says so', async () => {
  await using world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  let count = 0;
  const deployWith = async (edge) =>
    deploy(mesh, await world.spore({ version: `1.0.${count++}`, manifest: { edge } }), {
      min: 1,
      max: 1,
    });
  const statusFor = async (user: string) => {
    const headers = { authorization: `Basic ${btoa(`${user}:swordfish`)}` };
    return (await fetch(`${mesh.edgeUrl}/hello/health`, { headers })).status;
  };

  await deployWith({});
  await deployWith({ basicAuth: [login('ann')] });
  await expectRefusal(mesh.rollback('hello'), 'MESH_ERR_FABRIC_NO_ROLLBACK');
  await expectRefusal(deployWith({ allowFrom: ['::/0'] }), 'MESH_ERR_FABRIC_INVALID');

  // A proxy that has not learned of the gate yet must not use the instance.
  const endpoints = await mesh.endpoints('hello');
  expect(endpoints.map((endpoint) => mayRouteTo(endpoint, undefined))).toEqual([false]);

  const { deployment } = await deployWith({ basicAuth: [login('ann'), login('bob')] });
  expect(await statusFor('bob')).toBe(200);
  await deploymentOf(mesh, 'hello', (await mesh.rollback('hello')).generation);
  expect([await statusFor('ann'), await statusFor('bob')]).toEqual([200, 401]);
  await expectRefusal(mesh.rollback('hello', deployment.generation), 'MESH_ERR_FABRIC_NO_ROLLBACK');

  await deployWith({ basicAuth: false });
  expect(await statusFor('bob')).toBe(200);
});
