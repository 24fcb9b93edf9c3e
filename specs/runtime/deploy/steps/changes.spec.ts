/** `mesh apply` notices each difference between a project and a mesh, in both directions. */
import { expect, it } from 'vitest';
import { parseProject } from '../../../../runtime/deploy/apps-file.ts';
import { stepsWithDependencies } from '../../../../runtime/deploy/dependencies.ts';
import { stepsOf } from '../../../../runtime/deploy/steps.ts';
import { errorWith } from '../../../support/thrown-code.ts';

const BASE = { name: 'shop', runtime: { env: {} }, integrity: {}, processes: { mail: {} } };
const PLAN = { digest: 'plain', min: 2, max: 3, intent: 'run' };
const projectOf = (text) => parseProject(`[apps]\n${text}`, '');

/** `shop` and its process `mail` are running. */
const meshOf = ({ shop = {}, mail = {} } = {}) => ({
  plans: new Map([
    ['shop', { ...PLAN, app: 'shop', ...shop }],
    ['shop-mail', { ...PLAN, app: 'shop-mail', ties: { partOf: 'shop' }, ...shop, ...mail }],
  ]),
  settings: new Map(),
  manifests: new Map([
    ['plain', BASE],
    ['data', { ...BASE, data: true }],
    ['db', { name: 'db', runtime: { env: {} } }],
    ['job', { name: 'db', runtime: { env: {} }, schedule: '* * * * *' }],
  ]),
});

it.each([
  [2, 3, 0],
  [1, 3, 1],
  [3, 3, 1],
  [2, 2, 1],
  [2, 4, 1],
])(
  'stepsOf compares a range of %i to %i instances with the running range of 2 to 3',
  (min, max, changes) => {
    for (const key of ['instances', 'processes.mail.instances']) {
      const project = projectOf(
        `shop = { source = "plain", ${key} = { min = ${min}, max = ${max} } }`,
      );
      expect(stepsOf(project, meshOf())[0].changes, key).toHaveLength(changes);
    }
  },
);

it.each([
  ['data', {}, ['change data']],
  ['plain', { shop: { digest: 'data' } }, ['change data']],
  ['plain', { mail: { intent: 'stop' } }, ['start mail']],
  ['plain', { mail: { intent: 'stop', digest: 'data' } }, []],
  ['plain', { mail: { intent: 'stop', ties: { partOf: 'shop-2' } } }, []],
])('stepsOf compares the package %s with the running apps %j', (source, running, changes) => {
  expect(stepsOf(projectOf(`shop.source = "${source}"`), meshOf(running))).toMatchObject([
    { changes },
  ]);
});

it('stepsOf does not mistake a separate app for a Procfile process of the same name', () => {
  const project = projectOf('shop = { source = "plain", processes.mail.env.A = "b" }');
  expect(() => stepsOf(project, meshOf({ mail: { ties: undefined } }))).toThrow(
    errorWith('MESH_ERR_CLI_PROJECT_INVALID', 'shop-mail'),
  );
});

it.each([
  ['db', { shop: [9], 'shop-mail': [9] }, false],
  ['db', { shop: [9, 1] }, true],
  ['db', { shop: [9], 'shop-mail': [1] }, true],
  ['job', { shop: [1] }, false],
])(
  'stepsWithDependencies compares the address time of %s with the instance start times %j',
  (source, starts, restarts) => {
    const mesh = meshOf();
    const statuses = Object.entries(starts).map(([app, times]) => ({
      app,
      plan: mesh.plans.get(app),
      instances: times.map((ms) => ({ role: 'active', since: new Date(ms).toISOString() })),
    }));
    const project = projectOf(
      `shop = { source = "plain", after = ["db"] }\ndb.source = "${source}"`,
    );
    const { steps } = stepsWithDependencies(project, mesh, statuses, new Map([['db', 5]]));
    expect(steps.at(-1).request.restart === true).toBe(restarts);
  },
);
