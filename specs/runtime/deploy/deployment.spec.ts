import { expect, it } from 'vitest';
import { watchDeployment } from '../../../runtime/cli/output/follow-deployment.ts';
import { Output } from '../../../runtime/cli/output/output.ts';
import { controlError } from '../../../runtime/system/socket/errors.ts';
import { DIGEST_1, deploymentOf, progressOf } from '../../support/control/records.ts';

const OUT = new Output({ json: false, progress: 'quiet' });
const SIGNAL = new AbortController().signal;
const PLAN = { app: 'shop', generation: 1 };

const PENDING = deploymentOf({ ...PLAN, digest: DIGEST_1 }, PLAN.generation, 'pending');
const step = (serving: number) => progressOf(PENDING, serving);

it('follows a deployment while the runtime is replaced', async () => {
  const answers = ['MESH_ERR_CONTROL_DISCONNECTED', 'MESH_ERR_CONTROL_UNREACHABLE', null] as const;
  let asked = 0;
  const control = {
    async *follow() {
      const code = answers[asked++];
      yield step(code === null ? 1 : 0);
      if (code) throw controlError(code, 'The runtime is replaced.');
    },
  };
  const last = await watchDeployment(OUT, control, PLAN, SIGNAL);
  expect([asked, last?.serving]).toEqual([3, 1]);
});

it('rejects at once with what no other runtime would answer otherwise', async () => {
  const control = {
    async *follow() {
      yield step(0);
      throw controlError('MESH_ERR_CONTROL_TIMED_OUT', 'No answer.');
    },
  };
  await expect(watchDeployment(OUT, control, PLAN, SIGNAL)).rejects.toMatchObject({
    code: 'MESH_ERR_CONTROL_TIMED_OUT',
  });
});
