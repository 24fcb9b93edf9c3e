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

it.each([
  [{}, 403],
  [{ processes: 2 }, 403],
  [{ trustedProxies: ['127.0.0.1'] }, 200],
])('allowFrom with the edge settings %j gives conflicting headers %i', async (edge, status) => {
  await using world = await meshWorld();
  const mesh = await world.start({ nodes: 1, edge });
  const run = async (version: string, allowFrom) => {
    const digest = await world.spore({ version, manifest: { edge: { allowFrom } } });
    const plan = await mesh.run({ app: 'hello', digest });
    await deploymentOf(mesh, 'hello', plan.generation);
    return plan.warnings;
  };
  // Each request has its own connection, so that every process of the edge gets some.
  const statusesFor = async (realIp: string) => {
    const headers = { 'x-forwarded-for': '10.1.1.1', 'x-real-ip': realIp };
    const ask = () => fetch(`${mesh.edgeUrl}/hello/health`, { headers });
    const responses = await Promise.all(Array.from({ length: 40 }, ask));
    return [...new Set(responses.map((response) => response.status))];
  };
  const warnings = status === 403 ? [expect.stringContaining('trusted_proxies')] : undefined;

  expect(await run('1.0.0', ['10.0.0.0/8'])).toEqual(warnings);
  expect(await statusesFor('198.51.100.9')).toEqual([status]);
  expect(await statusesFor('10.1.1.1')).toEqual([200]);
  expect(await run('1.0.1', false)).toBeUndefined();
});
