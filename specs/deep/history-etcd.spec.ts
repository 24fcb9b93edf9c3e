import { randomUUID } from 'node:crypto';
import { afterAll, describe, it } from 'vitest';
import { createEtcdHistory } from '../../runtime/coordinator/history/history.etcd.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { historySuite } from '../compliance/history.suite.ts';
import { startEtcd } from '../support/etcd.ts';
import { needs } from '../support/needs.ts';

const need = needs('etcd');

if ('skip' in need)
  describe('history in etcd', () => {
    it('satisfies the history contract', need, () => {});
  });
else {
  const cluster = await startEtcd(1);
  afterAll(() => cluster[Symbol.asyncDispose]());
  historySuite('history in etcd', async () => {
    const prefix = `/mesh/${randomUUID()}/history`;
    const etcd = new EtcdClient({ urls: cluster.urls });
    const [history, other] = [
      createEtcdHistory({ etcd, prefix }),
      createEtcdHistory({ etcd: new EtcdClient({ urls: cluster.urls }), prefix }),
    ];
    const write = async (name: string, bytes: Uint8Array | null): Promise<void> => {
      const value = bytes && Buffer.from(bytes).toString('base64');
      await etcd.transact({ unchanged: {}, write: [{ key: `${prefix}/${name}`, value }] });
    };
    return {
      history,
      other,
      damage: (kind, digest, bytes) => write(`content/${kind}/${digest}`, bytes),
      damageLatest: (bytes) => write('latest', bytes),
      remove: (kind, digest) => write(`content/${kind}/${digest}`, null),
      [Symbol.asyncDispose]: async () => {
        await Promise.all([history.close(), other.close()]);
      },
    };
  });
}
