/** The etcd client repeats a slow request, so a request may reach etcd twice. */
import { describe, expect, it } from 'vitest';
import { EtcdMembers } from '../../runtime/mesh/servers/etcd-members.ts';
import { peerUrlOf } from '../../runtime/mesh/servers/etcd-process.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { startEtcd } from '../support/etcd.ts';
import { needs } from '../support/needs.ts';
import { eventually } from '../support/until.ts';

describe('removing an etcd member', needs('etcd'), () => {
  /** Removes a learner that never started. `attempt` decides how often the request reaches etcd. */
  async function removeLearner(attempt) {
    await using cluster = await startEtcd(1);
    const client = new EtcdClient({ urls: cluster.urls });
    const address = new URL(cluster.urls[0]).hostname;
    const count = async () => (await client.admin('cluster/member/list', {})).members.length;
    const learner = { peerURLs: [peerUrlOf(address)], isLearner: true };
    await eventually(
      async () => (await count()) === 2 || client.admin('cluster/member/add', learner),
    );
    const admin = (path, body) => {
      const send = () => client.admin(path, body);
      return path.endsWith('remove') ? attempt(send) : send();
    };
    await new EtcdMembers({ identity: {}, etcd: { admin } }).remove(address);
    return await count();
  }

  it('succeeds if the request is repeated after its answer was lost', async () => {
    expect(await removeLearner((send) => send().then(send))).toBe(1);
  });

  it('fails if the member is still there', async () => {
    const refuse = () => Promise.reject(new Error('no leader'));
    await expect(removeLearner(refuse)).rejects.toThrow('no leader');
  });
});

it('revoking an etcd lease can be repeated', needs('etcd'), async () => {
  await using cluster = await startEtcd(1);
  const client = new EtcdClient({ urls: cluster.urls });
  const lease = await client.grant(600);
  await client.revoke(lease);
  await client.revoke(lease);
  expect(await client.keepAlive(lease)).toBe(false);
});
