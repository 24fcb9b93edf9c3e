import { expect, it } from 'vitest';
import { BY_RENEWAL } from '../../../../machines/workload/certificate-rules.ts';
import { HISTORY_PER_APP_MAX } from '../../../../runtime/workload/fabric/limits.ts';
import { inMemory, join, planRequest } from '../../../support/fabric-world.ts';
import { DIGEST_B } from '../../../../runtime/built-in-machines/models/workload-samples.ts';

it(
  "an app's history retains its versions through months of restarts for certificate renewals",
  { tags: ['slow'] },
  async () => {
    const world = inMemory();
    const { fabric } = world;
    await join(world, 'node-1');
    const deploy = async (request) => {
      const { generation } = await fabric.publishPlan(planRequest(request));
      await fabric.endDeployment('hello', generation, 'succeeded', null);
    };
    await deploy({});
    await deploy({ digest: DIGEST_B, origin: { by: 'alice' } });
    for (let nth = 0; nth < HISTORY_PER_APP_MAX; nth++)
      await deploy({ digest: DIGEST_B, restart: true, origin: { by: BY_RENEWAL } });
    const generations = (await fabric.history('hello')).map(({ generation }) => generation);
    await fabric.close();
    expect(generations).toHaveLength(HISTORY_PER_APP_MAX);
    expect([generations[0], ...generations.slice(-3)]).toEqual([HISTORY_PER_APP_MAX + 2, 5, 2, 1]);
  },
);
