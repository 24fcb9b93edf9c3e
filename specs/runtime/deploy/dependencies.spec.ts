import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { addressTimesOfMesh, stepsWithDependencies } from '../../../runtime/deploy/dependencies.ts';
import { errorWith } from '../../support/thrown-code.ts';

const STARTED_MS = 5_000;
const manifest = (name, more = {}) => [name, { name, runtime: { env: {} }, ...more }];
const plan = { digest: 'shop', min: 1, max: 1, intent: 'run' };
const instances = [{ role: 'active', since: new Date(STARTED_MS).toISOString() }];
const MESH = {
  plans: new Map([['shop', plan]]),
  settings: new Map(),
  manifests: new Map([
    manifest('shop'),
    manifest('db', { ports: { admin: 'auto' } }),
    manifest('mail', { type: 'worker' }),
  ]),
};

function apply(shop: string, assignedAtMs = {}, running = { app: 'shop', plan, instances }) {
  const text = `[apps]\nshop = { source = "shop", ${shop} }\ndb.source = "db"\nmail.source = "mail"`;
  const times = new Map(Object.entries(assignedAtMs));
  return stepsWithDependencies(parseProject(text, ''), MESH, [running], times);
}
const restarted = ({ steps }) => steps.filter((one) => one.request.restart).map(({ app }) => app);
const OLD = { db: STARTED_MS - 1, 'db-admin': STARTED_MS - 1 };

it('addressTimesOfMesh uses the deployment time for an address that one server assigned late', () => {
  const deployments = [
    { digest: 'db', startedAtMs: 20 },
    { digest: 'earlier', startedAtMs: 10 },
  ];
  const statuses = ['db', 'mail'].map((app) => ({ app, plan: { digest: app }, deployments }));
  const late = new Map(Object.entries({ db: 99, 'db-admin': 99, other: 99 }));
  const times = Object.fromEntries(addressTimesOfMesh(late, statuses, MESH));
  expect(times).toEqual({ db: 10, 'db-admin': 20, other: 99 });
});

describe('stepsWithDependencies', () => {
  it.each([
    ['after = ["db"]', {}, ['shop']],
    ['after = ["db"]', OLD, []],
    ['after = ["db"]', { ...OLD, db: STARTED_MS + 1 }, ['shop']],
    ['after = ["db"]', { db: STARTED_MS - 1 }, ['shop']],
    ['after = ["mail"]', {}, []],
    ['env.URL = "$MESH_SERVICE_OTHER"', { other: STARTED_MS + 1 }, ['shop']],
    ['env.URL = "$MESH_SERVICE_SHOP"', {}, []],
  ])('with %s and addresses from %j restarts %j', (shop, times, apps) => {
    expect(restarted(apply(shop, times))).toEqual(apps);
  });

  it('restarts an app whose Procfile process needs a new address', () => {
    const process = { app: 'shop-work', plan: { ties: { partOf: 'shop' } }, instances };
    expect(restarted(apply('after = ["db"]', {}, process))).toEqual(['shop']);
  });

  it('treats an address in env as a dependency', () => {
    const { steps, dependencies } = apply('env.URL = "http://${MESH_SERVICE_DB_ADMIN}/"');
    expect(steps.map(({ app }) => app)).toEqual(['db', 'shop', 'mail']);
    expect(dependencies.get('shop')).toEqual(['db']);
  });

  it('accepts an escaped or optional address as text', () => {
    const value = '$${MESH_SERVICE_DB} $$MESH_SERVICE_DBB {{address:db}} {address:city}';
    expect(apply(`env.URL = "${value}"`).dependencies.get('shop')).toEqual([]);
  });

  it.each(['${MESH_SERVICE_DBB}', '$MESH_SERVICE_MAIL'])('refuses %s', (value) => {
    expect(() => apply(`env.URL = "${value}"`)).toThrow(
      errorWith('MESH_ERR_CLI_PROJECT_INVALID', /URL.*shop/),
    );
  });
});
