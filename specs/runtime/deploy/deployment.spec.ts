import { once } from 'node:events';
import { expect, it } from 'vitest';
import { waitForDeployment } from '../../../runtime/deploy/deployment.ts';
import { controlError } from '../../../runtime/system/socket/errors.ts';
import { DIGEST_1, deploymentOf, progressOf } from '../../support/control/records.ts';

const PLAN = { app: 'shop', generation: 1 };

const PENDING = deploymentOf({ ...PLAN, digest: DIGEST_1 }, PLAN.generation, 'pending');
const step = (serving: number) => progressOf(PENDING, serving);

it('waitForDeployment keeps following a deployment while the runtime is replaced', async () => {
  const responses = [
    'MESH_ERR_CONTROL_DISCONNECTED',
    'MESH_ERR_CONTROL_UNREACHABLE',
    null,
  ] as const;
  let calls = 0;
  const control = {
    async *follow() {
      const code = responses[calls++];
      yield code === null ? progressOf({ ...PENDING, outcome: 'succeeded' }, 1) : step(0);
      if (code) throw controlError(code, 'The runtime is replaced.');
    },
  };
  const last = await waitForDeployment(control, PLAN, {});
  expect([calls, last.serving]).toEqual([3, 1]);
});

it('waitForDeployment rejects immediately on an error that a reconnect cannot fix', async () => {
  const control = {
    async *follow() {
      yield step(0);
      throw controlError('MESH_ERR_CONTROL_TIMED_OUT', 'No answer.');
    },
  };
  await expect(waitForDeployment(control, PLAN, {})).rejects.toMatchObject({
    code: 'MESH_ERR_CONTROL_TIMED_OUT',
  });
});

it('waitForDeployment times out if the deployment does not finish', async () => {
  const control = {
    async *follow(_app, _generation, signal) {
      yield step(0);
      if (!signal.aborted) await once(signal, 'abort');
    },
  };
  await expect(waitForDeployment(control, PLAN, { timeoutMs: 1 })).rejects.toMatchObject({
    code: 'MESH_ERR_CLI_TIMED_OUT',
    details: PLAN,
  });
});
