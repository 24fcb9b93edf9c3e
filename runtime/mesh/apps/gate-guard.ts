/** Keeps a deployment or a rollback from opening an app that has a gate. */
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import {
  gateIn,
  mayRouteTo,
  widenedField,
  type WrittenGate,
} from '../../../machines/workload/gate.schema.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { PlanRequest } from '../../../machines/workload/plan.ts';
import type { MeshParts } from '../compose.ts';
import { manifestOf } from '../data/data-guards.ts';

type Request = Pick<PlanRequest, 'app' | 'digest' | 'rollbackTo'>;

/** Stands for the gate of a lost package. A new version has to state both fields. */
const UNKNOWN_GATE = { basicAuth: [], allowFrom: [] };

/** Rejects with MESH_ERR_FABRIC_INVALID or MESH_ERR_FABRIC_NO_ROLLBACK. */
export async function refuseOpening(mesh: MeshParts, request: Request, next: SporeManifest) {
  const { app, digest } = request;
  const plan = await mesh.fabric.plan(app);
  if (plan?.digest === digest || plan?.ties?.partOf !== undefined) return;

  const current = plan && (await manifestOf(mesh, plan.digest));
  if (gateIn(next.edge) && !gateIn(current?.edge)) refuseOlderServers(mesh, app, next);
  if (plan === null) return;

  const isLostGate =
    !current &&
    !(await mesh.fabric.endpoints(app)).every((endpoint) => mayRouteTo(endpoint, undefined));
  refuseWider(request, isLostGate ? UNKNOWN_GATE : current?.edge, next.edge);
}

/** The edge cannot tell a local proxy that reports its client from one that passes on forged headers. */
export function trustWarnings({ trustedProxies }: MeshParts, app: string, { edge }: SporeManifest) {
  if (!edge?.allowFrom || trustedProxies !== undefined) return [];
  return [
    `${app} has edge.allowFrom, but trusted_proxies is not set. If a proxy or tunnel on this server does not report the client's address, visitors can forge one. ` +
      'In mesh.toml, set trusted_proxies to "127.0.0.1, ::1" if a local proxy sets X-Forwarded-For, or else to "none".',
  ];
}

function refuseWider({ app, rollbackTo }: Request, current?: WrittenGate, next?: WrittenGate) {
  const widened = widenedField(current, next);
  if (rollbackTo !== undefined && widened)
    throw fabricError(
      'MESH_ERR_FABRIC_NO_ROLLBACK',
      `Cannot roll back ${app}: generation ${rollbackTo} admits clients that edge.${widened} now refuses.`,
      { hint: `Deploy the earlier code with the current value of edge.${widened}.` },
    );

  for (const field of ['basicAuth', 'allowFrom'] as const)
    if (current?.[field] && next?.[field] === undefined)
      throw fabricError(
        'MESH_ERR_FABRIC_INVALID',
        `Cannot deploy ${app}: this version lacks edge.${field}, so it would open the app.`,
        {
          hint: `Keep edge.${field} in mesh.json, or in apps.toml with \`mesh apply\`. To remove the restriction, set it to false.`,
        },
      );
}

/**
 * An older release cannot serve a gated app. But it keeps routing to the additional ports that it
 * knows, so an app with such ports also waits for servers that are down.
 */
function refuseOlderServers({ servers, server }: MeshParts, app: string, { ports }: SporeManifest) {
  const older = [...(servers?.members.keys() ?? [])].filter(
    (name) => name !== server && !(servers?.hasGates(name) ?? ports === undefined),
  );
  if (older.length === 0) return;
  throw fabricError(
    'MESH_ERR_FABRIC_INVALID',
    `Cannot restrict access to ${app}: these servers run an older release or are down: ${older.join(', ')}.`,
    { hint: 'Upgrade or start them first. `mesh node ls` shows their releases.' },
  );
}
