/** A state directory with values that look like addresses, as a release before 0.4.0 left it. */
import { hash } from 'node:crypto';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import { createSecrets, createVariables } from '../../runtime/workload/secrets.fs.ts';
import { planRequest } from './fabric-world.ts';
import { put, scratch } from './scratch.ts';

export const TEXT = '$MESH_SERVICE_DB {address:db} $${MESH_SERVICE_DB} {{address:db}}';
/** What an app gets for TEXT, if it was set with 0.3.0, or with a later release. */
export const BY_030 = 'db:1 db:1 $db:1 {db:1}';
export const TODAY = 'db:1 db:1 ${MESH_SERVICE_DB} {address:db}';

/** The `earlier-release.json` with which 0.4.0 to 0.6.0 marked these `[name, stored]` pairs of an app. */
export function listOf(release, app, entries): string {
  const values = entries.map(([name, stored]) => hash('sha256', `${name}=${stored}`, 'base64url'));
  return JSON.stringify({ release, apps: { [app]: { values, packages: [], path: [] } } });
}

/** `options` go to the fabric. */
export function oldHome(options = {}) {
  const dir = scratch();
  const paths = homePaths(dir.path);
  put(dir.path, { 'services/db': '1' });
  const fabric = createFabric({ path: paths.fabric, clock: systemClock, ...options });
  const secrets = createSecrets(paths.secrets);
  const variables = createVariables(fabric, secrets, {
    files: { write: (_record, _name, text) => text },
    services: { environment: () => ({ MESH_SERVICE_DB: 'db:1' }) },
  });
  return {
    dir,
    paths,
    fabric,
    secrets,
    variables,
    /** Sets values, and deploys them. Resolves to the plan. */
    async set(env, sealed = {}, request = {}) {
      const { app = 'hello' } = request;
      await fabric.configure(app, { env, secrets: sealed, remove: [] });
      const plan = await fabric.publishPlan(planRequest(request));
      await fabric.endDeployment(app, plan.generation, 'succeeded', null);
      return plan;
    },
    valuesOf: async (app = 'hello') => variables.of(await fabric.plan(app)),
    usedBy: (release) =>
      put(dir.path, {
        'home.json': JSON.stringify({ kind: 'MeshHome', version: 1, path: dir.path, release }),
      }),
    async [Symbol.asyncDispose]() {
      await fabric.close();
      dir[Symbol.dispose]();
    },
  };
}
