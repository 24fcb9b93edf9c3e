/** The commands that keep an app's version: `scale`, `restart`, `env` and `secret`. */
import type { Origin, Plan } from '../../../machines/workload/plan.ts';
import { rangeName } from '../../../machines/workload/requests.ts';
import type { MeshParts } from '../compose.ts';
import type { ConfigureRequest, ScaleRequest } from '../control/mesh-control.ts';
import { rescueDatabases } from '../data/rescue.ts';
import { authorizeChange } from './authorize-change.ts';
import { assertFree } from './held-apps.ts';
import type { Checked } from './requests.ts';
import { refuseRetired } from './processes.ts';
import { planOf, publish, missingSettings } from './publish.ts';

export function scaleApp(mesh: MeshParts, { app, min, max, origin }: ScaleRequest): Promise<Plan> {
  return publish(mesh, { app, kind: 'adjustment', origin }, async () => {
    const plan = await planOf(mesh, app);
    if (max > 0) await refuseRetired(mesh, plan);
    const { digest, strategy, intent } = plan;
    const request = { app, digest, min, max, strategy, ...(origin && { origin }) };
    return { request, names: [rangeName(app)], ...(intent === 'run' && { counts: null }) };
  });
}

export function restartApp(mesh: MeshParts, app: string, origin?: Origin): Promise<Plan> {
  return publish(mesh, { app, kind: 'adjustment', origin }, async () => {
    const plan = await planOf(mesh, app);
    await refuseRetired(mesh, plan);
    const { digest, strategy, min, max } = plan;
    return {
      request: { app, digest, min, max, strategy, restart: true, ...(origin && { origin }) },
    };
  });
}

/** Changes environment variables and secrets; see `Fabric.configure`. */
export async function configureApp(
  mesh: MeshParts,
  request: ConfigureRequest,
): Promise<Plan | undefined> {
  const { app, origin } = request;
  const check = () => checkSettings(mesh, request);
  return (await mesh.requests.carryOut({ app, kind: 'adjustment', origin, check })) ?? undefined;
}

async function checkSettings(
  mesh: MeshParts,
  { app, env = {}, secrets: given = {}, asFiles, remove = [], origin }: ConfigureRequest,
): Promise<Checked<Plan | null>> {
  const { fabric, repo, secrets } = mesh;
  const plan = await fabric.plan(app);
  if (plan?.intent === 'run') await assertFree(mesh, plan);
  const { needs = [] } = plan?.intent === 'run' ? await repo.manifest(plan.digest) : {};
  const needed = needs.filter((name) => remove.includes(name));
  if (needed.length > 0) throw missingSettings(app, needed);
  const sealed: Record<string, string> = {};
  for (const [name, value] of Object.entries(given))
    sealed[name] = await secrets.seal(value, asFiles);
  const change = { env, secrets: sealed, remove, ...(origin && { origin }) };
  return {
    isUnconditional: remove.length === 0,
    async rescue() {
      const { warnings, stopFirst } = await rescueDatabases(mesh, app);
      return {
        async publish(condition) {
          await authorizeChange(mesh, { app, ...(origin && { origin }) });
          const next = await fabric.configureIf(app, change, { ...condition, stopFirst });
          if (next === null || typeof next === 'string') return next;
          return { ...next, ...(warnings.length > 0 && { warnings }) };
        },
      };
    },
  };
}
