/**
 * Authorizes a change inside the mesh, against the current user list. The client has checked the
 * app, but cannot read the package, and the user may have been removed since then.
 */
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { Ties } from '../../../machines/workload/plan.ts';
import { authorize } from '../access/authorize.ts';
import { readUsers } from '../access/users.ts';
import { activeUser, type UserOrigin } from '../access/revocation.ts';
import type { MeshParts } from '../compose.ts';
import { manifestOf } from '../data/data-guards.ts';
import { portService } from '../services/services.ts';

export interface NextVersion {
  readonly manifest: SporeManifest;
  readonly ties: Ties;
  /** The app and the Procfile processes that are deployed with it. */
  readonly apps: readonly string[];
}

/** Rejects with MESH_ERR_ACCESS_REFUSED. An administrator's changes are always allowed. */
export async function authorizeChange(
  mesh: MeshParts,
  { app, origin = {} }: { readonly app: string; readonly origin?: UserOrigin },
  next?: NextVersion,
): Promise<void> {
  const { by: name = '', userSince: since } = origin;
  if (since === undefined) return;
  const plan = await mesh.fabric.plan(app);
  const { ports: known = {} } = (plan && (await manifestOf(mesh, plan.digest))) ?? {};
  const names = Object.keys(next?.manifest.ports ?? {})
    .filter((port) => !Object.hasOwn(known, port))
    .map((port) => portService(app, port));
  for (const one of next?.apps ?? []) if ((await mesh.fabric.plan(one)) === null) names.push(one);
  const users = await readUsers(mesh.paths.home);
  // The secrets of a removed app are for those who may use its volume.
  const ties = plan ? plan.ties : await mesh.fabric.ties(app, 0);
  const scope = { app, ties: [ties, next?.ties], names, users };
  authorize(activeUser(users, { name, since }), next ? 'run' : 'configure', scope);
}
