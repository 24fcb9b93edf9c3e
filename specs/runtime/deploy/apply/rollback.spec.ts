/** What a failed apply restores depends on what has happened to each app in the meantime. */
import { expect, it } from 'vitest';
import { rollOut } from '../../../../runtime/deploy/apply.ts';

/** The deployment of generation 2 fails. `newest` is what the mesh reports afterwards. */
it.each([
  ['run', { generation: 2, outcome: 'reverted' }, [], 0],
  ['run', { generation: 2, outcome: 'pending' }, ['run old'], 0],
  ['stop', { generation: 2, outcome: 'reverted' }, ['run old', 'stop'], 0],
  ['run', { generation: 3, outcome: 'succeeded' }, [], 1],
  [undefined, { generation: 2, outcome: 'reverted' }, ['remove'], 0],
  [undefined, { generation: 3, outcome: 'pending' }, [], 1],
])(
  'the rollback of an app with the earlier intent %s and the deployment %j calls %j',
  async (intent, newest, expected, left) => {
    const calls = [];
    const control = {
      run: async ({ app, digest }) => ({ app, generation: 1 + calls.push(`run ${digest}`) }),
      async *follow(_, generation) {
        if (generation === 2) throw new Error('It failed.');
        yield { deployment: { outcome: 'succeeded' } };
      },
      status: async () => ({ plan: {}, deployments: [newest] }),
      apps: async () => [],
      stopApp: async () => calls.push('stop'),
      remove: async () => calls.push('remove'),
      settings: async () => ({ env: {}, secrets: [] }),
      configure: async () => undefined,
    };
    const plans = new Map(intent ? [['db', { app: 'db', digest: 'old', intent }]] : []);
    const before = { plans, settings: new Map(), manifests: new Map() };
    const steps = [{ app: 'db', request: { app: 'db', digest: 'new' } }];
    await expect(rollOut({ control, before }, steps)).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_PROJECT_FAILED',
      details: { left: { length: left } },
    });
    expect(calls).toEqual(['run new', ...expected]);
  },
);

it('rolls back to the last successful deployment of the previous package', async () => {
  const calls = [];
  const control = {
    async run({ app, digest, rollbackTo }) {
      calls.push([digest, rollbackTo]);
      return { app, generation: 3 + calls.length };
    },
    async *follow(_, generation) {
      if (generation === 4) throw new Error('It failed.');
      yield { deployment: { outcome: 'succeeded' } };
    },
    status: async () => ({
      plan: {},
      deployments: [
        { generation: 4, outcome: 'pending' },
        { generation: 2, outcome: 'reverted' },
        { generation: 1, outcome: 'succeeded', digest: 'old' },
      ],
    }),
    apps: async () => [],
    settings: async () => ({ env: {}, secrets: [] }),
  };
  const plans = new Map([['db', { app: 'db', digest: 'old', intent: 'run', generation: 3 }]]);
  const before = { plans, settings: new Map(), manifests: new Map() };
  const steps = [{ app: 'db', request: { app: 'db', digest: 'new' } }];
  await expect(rollOut({ control, before }, steps)).rejects.toMatchObject({
    details: { left: [] },
  });
  expect(calls).toEqual([
    ['new', undefined],
    ['old', 1],
  ]);
});

it('names the app whose newer command has cancelled the project', async () => {
  const code = 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN';
  const control = { run: () => Promise.reject(Object.assign(new Error('Cancelled.'), { code })) };
  const request = { mark: () => ({ request: '1' }), cancelled: new Set(['shop']) };
  const before = { plans: new Map(), settings: new Map(), manifests: new Map() };
  const steps = [{ app: 'mail', request: { app: 'mail', digest: 'new' } }];
  await expect(rollOut({ control, request, before }, steps)).rejects.toMatchObject({
    code,
    hint: expect.stringContaining('mesh history shop'),
  });
});
