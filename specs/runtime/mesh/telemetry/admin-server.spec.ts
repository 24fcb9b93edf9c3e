import { request, type IncomingMessage } from 'node:http';
import { createServer, type AddressInfo } from 'node:net';
import { once } from 'node:events';
import { describe, expect, it } from 'vitest';
import { serveAdmin } from '../../../../runtime/mesh/telemetry/admin-server.ts';

async function get(url: string) {
  const response = await fetch(url);
  return [response.status, await response.text()];
}

describe('serveAdmin', () => {
  it('serves metrics, liveness and readiness on the loopback', async () => {
    let why: string | null = 'hello is degraded';
    const admin = await serveAdmin(
      { metrics: () => Promise.resolve('m 1\n'), notReady: () => Promise.resolve(why) },
      0,
    );
    expect(admin.url).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
    expect(await get(`${admin.url}/metrics`)).toEqual([200, 'm 1\n']);
    expect(await get(`${admin.url}/livez`)).toEqual([200, 'ok\n']);
    expect(await get(`${admin.url}/readyz`)).toEqual([503, 'hello is degraded\n']);
    why = null;
    expect(await get(`${admin.url}/readyz`)).toEqual([200, 'ok\n']);
    expect((await get(`${admin.url}/`))[0]).toBe(404);
    await admin.close();
  });

  it('refuses a Host header that is not on the allowlist', async () => {
    const source = { metrics: async () => 'm 1\n', notReady: async () => null };
    const admin = await serveAdmin(source, 0, ['mesh.example']);
    const statusFor = async (host: string) => {
      const requests = request(`${admin.url}/metrics`, { headers: { host } }).end();
      const [response] = (await once(requests, 'response')) as [IncomingMessage];
      response.resume();
      return response.statusCode;
    };
    expect(await statusFor('evil.example:9090')).toBe(403);
    expect(await statusFor('mesh.example:9090')).toBe(200);
    await admin.close();
  });

  it('responds with 500 if the mesh cannot be queried', async () => {
    const broken = () => Promise.reject(new Error('closed'));
    const admin = await serveAdmin({ metrics: broken, notReady: broken }, 0);
    expect(await get(`${admin.url}/metrics`)).toEqual([500, 'Error: closed\n']);
    expect((await get(`${admin.url}/livez`))[0]).toBe(200);
    await admin.close();
  });

  it('refuses a port that is taken', async () => {
    const occupant = createServer().listen(0, '127.0.0.1');
    await once(occupant, 'listening');
    const { port } = occupant.address() as AddressInfo;
    const source = { metrics: () => Promise.resolve(''), notReady: () => Promise.resolve(null) };
    await expect(serveAdmin(source, port)).rejects.toMatchObject({
      code: 'MESH_ERR_CONTROL_ADMIN_PORT',
    });
    occupant.close();
  });
});
