/** Reserves the dashboard's host name, so that no app can use it. */
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { HostClaim, Plan } from '../../../machines/workload/plan.ts';
import type { RoutingTable } from '../../edge/routing-table.ts';
import { RECORDING_BYTES_MAX } from '../../library/inspector/recording/bounds.ts';
import { dashboardError } from '../../dashboard/errors.ts';

/**
 * Call this before assigning hosts to an app. Throws MESH_ERR_INSPECT_HOST_TAKEN if one of them is
 * `pageHost`.
 */
export function refuseDashboardHost(
  { pageHost }: { readonly pageHost?: string | undefined },
  hosts: readonly HostClaim[] = [],
): void {
  const taken = hosts.find(({ host }) => host === pageHost);
  if (taken !== undefined)
    throw dashboardError(
      'MESH_ERR_INSPECT_HOST_TAKEN',
      `The host ${taken.host} is reserved for the mesh dashboard.`,
    );
}

/** Cannot collide with an app name. */
const DASHBOARD = '@page';
/** The dashboard starts after the edge, in a thread that must first load its code. */
const START_WAIT_MS = 30_000;

/** Routes the host to the dashboard. Without a socket, requests wait for the dashboard to start. */
export function publishDashboard(
  routes: Pick<RoutingTable, 'publish'>,
  host: string,
  socket?: string,
): void {
  const target = { app: DASHBOARD, instance: DASHBOARD, host: 'localhost', port: 0 };
  routes.publish(DASHBOARD, socket === undefined ? [] : [{ ...target, socket }], {
    hosts: [{ host, path: '/' }],
    isOwnPage: true,
    waitMs: START_WAIT_MS,
    limits: { bodyBytesMax: RECORDING_BYTES_MAX },
  });
}

/** The app that already uses the host, if any. */
export function appAt(fabric: Pick<Fabric, 'watchPlans'>, pageHost: string): string | undefined {
  let plans: readonly Plan[] = [];
  // The listener is called synchronously.
  fabric.watchPlans((found) => (plans = found))();
  return plans.find(({ hosts = [] }) => hosts.some(({ host }) => host === pageHost))?.app;
}
