/** @module-tag slow */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { describe, expect, it } from 'vitest';
import { openExternalEtcd } from '../../../../runtime/mesh/servers/external-etcd.ts';
import { EtcdClient } from '../../../../runtime/system/etcd/etcd-client.ts';
import { openEtcdFabric } from '../../../support/etcd-fabric.ts';
import { startEtcd } from '../../../support/etcd.ts';
import { planRequest } from '../../../support/fabric-world.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import { eventually } from '../../../support/until.ts';

/** A busy etcd may answer late, and has done it all the same. */
const ask = (client: EtcdClient, path: string, body: object): Promise<void> =>
  eventually(async () => {
    await client.admin(path, body).catch((error: Error) => {
      if (!/already exists|user name is empty/.test(error.message)) throw error;
    });
  });

it.each([
  [404, 'Not Found', '--enable-grpc-gateway'],
  [503, 'connection closed', 'clientAuth'],
  [503, 'etcdserver: no leader', 'mesh.toml'],
])('an etcd gateway that returns %i (%s) gets a hint', async (status, message, hint) => {
  await using server = createServer((_, response) =>
    response.writeHead(status, { connection: 'close' }).end(JSON.stringify({ message })),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');

  const urls = [`http://127.0.0.1:${server.address().port}`];
  await expect(openExternalEtcd({ urls })).rejects.toMatchObject({
    hint: expect.stringContaining(hint),
  });
});

describe('an external etcd', needs('etcd'), () => {
  it('is accessed with a user name and password, even after the token has expired', async () => {
    using folder = scratch();
    await using etcd = await startEtcd(1, { 'bcrypt-cost': '4' });
    const { urls } = etcd;
    const admin = new EtcdClient({ urls });
    await ask(admin, 'auth/user/add', { name: 'root', password: 'open sesame' });
    await ask(admin, 'auth/user/grant', { user: 'root', role: 'root' });
    await ask(admin, 'auth/enable', {});
    const password = folder.file('password');
    const open = (text: string) => {
      writeFileSync(password, text);
      return openExternalEtcd({ urls, user: 'root', password });
    };
    await eventually(() =>
      expect(openExternalEtcd({ urls })).rejects.toThrow(
        errorWith('MESH_ERR_MACHINE_STORE', '/mesh/'),
      ),
    );
    await eventually(() =>
      expect(open('shut')).rejects.toThrow(
        errorWith('MESH_ERR_MACHINE_STORE', /password.*authentication failed/),
      ),
    );
    await expect(openExternalEtcd({ urls, user: 'root' })).rejects.toThrow(
      errorWith('MESH_ERR_MACHINE_STORE', 'etcd_password_file'),
    );
    let store;
    await eventually(async () => void (store = await open('open sesame\n')));
    const client = new EtcdClient({ urls, tls: () => store });
    await ask(client, 'auth/user/changepw', { name: 'root', password: 'open sesame' });
    await eventually(async () => expect((await client.read('/mesh/x')).records).toEqual([]));
  });

  it('is reported as full after a NOSPACE alarm, at startup and later', async () => {
    await using etcd = await startEtcd(1);
    const fabric = await openEtcdFabric(etcd, '/mesh/m', 'a', { cpuMilli: 0, memoryMb: 0 });
    const alarm = { action: 'ACTIVATE', alarm: 'NOSPACE', memberID: '1' };
    await ask(new EtcdClient(etcd), 'maintenance/alarm', alarm);
    await eventually(() =>
      expect(openExternalEtcd({ urls: etcd.urls })).rejects.toThrow(
        errorWith('MESH_ERR_MACHINE_STORE', 'full'),
      ),
    );
    await eventually(() =>
      expect(fabric.publishPlan(planRequest({}))).rejects.toThrow(
        errorWith('MESH_ERR_FABRIC_UNAVAILABLE', 'full'),
      ),
    );
    await fabric.close();
  });
});
