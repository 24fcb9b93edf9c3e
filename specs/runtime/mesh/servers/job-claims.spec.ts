/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { JobClaims } from '../../../../runtime/mesh/servers/job-claims.ts';
import { EtcdClient } from '../../../../runtime/system/etcd/etcd-client.ts';
import { startEtcd } from '../../../support/etcd.ts';
import { needs } from '../../../support/needs.ts';
import { until } from '../../../support/until.ts';

describe('JobClaims', needs('etcd'), () => {
  it('grants each scheduled time to one server, and none without etcd', async () => {
    await using etcd = await startEtcd(1);
    const claims = new JobClaims(new EtcdClient(etcd), '/mesh/m', { records: new Map() });
    /** A busy etcd may answer late, and the call may be repeated. */
    const take = async (server: string, dueMs: number, app = 'bill'): Promise<boolean> => {
      let isOurs;
      await until(async () => {
        const claim = { dueMs, machine: server, instance: `${server} ${dueMs}` };
        [{ value: isOurs }] = await Promise.allSettled([claims.take(app, claim)]);
        return isOurs !== undefined;
      });
      return isOurs;
    };
    expect(await take('a', 5, 'billing')).toBe(true);
    const taken = await Promise.all(['a', 'b', 'c'].map((server) => take(server, 2)));
    expect(taken.filter(Boolean)).toHaveLength(1);
    expect(await take(['a', 'b', 'c'][taken.indexOf(true)], 2)).toBe(true);
    expect([await take('d', 1), await take('d', 3)]).toEqual([false, true]);
    // A clock that was a year ahead does not stop the job for a year.
    expect([await take('e', 4e10), await take('d', 4)]).toEqual([true, true]);
    await etcd.kill(0);
    await expect(claims.take('bill', { dueMs: 9, machine: 'a', instance: '' })).rejects.toThrow(
      'ECONNREFUSED',
    );
  });
});
