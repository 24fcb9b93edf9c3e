/** The host of the page belongs to the mesh, and to no app. */
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { HostClaim, Plan } from '../../../machines/workload/plan.ts';
import type { RoutingTable } from '../../edge/routing-table.ts';
import { inspectError } from '../../inspector/errors.ts';
import { RECORDING_BYTES_MAX } from '../../inspector/recording/bounds.ts';

/**
 * To be called before an app is given hosts. `pageHost`: undefined where the page has none.
 * MESH_ERR_INSPECT_HOST_TAKEN.
 */
export function refusePageHost(
  { pageHost }: { readonly pageHost?: string | undefined },
  hosts: readonly HostClaim[] = [],
): void {
  const taken = hosts.find(({ host }) => host === pageHost);
  if (taken !== undefined)
    throw inspectError(
      'MESH_ERR_INSPECT_HOST_TAKEN',
      `The host ${taken.host} was refused: the page of the mesh answers there.`,
    );
}

/** No app can be named so. */
const PAGE = '@page';

/** Leads the host to the page. Without a socket nobody serves it yet: visitors are told to come back in a moment. */
export function publishPage(
  routes: Pick<RoutingTable, 'publish'>,
  host: string,
  socket?: string,
): void {
  const target = { app: PAGE, instance: PAGE, host: 'localhost', port: 0 };
  routes.publish(PAGE, socket === undefined ? [] : [{ ...target, socket }], {
    hosts: [{ host, path: '/' }],
    isOwnPage: true,
    limits: { bodyBytesMax: RECORDING_BYTES_MAX },
  });
}

/** The app that has the host already; undefined where none has. */
export function appAt(fabric: Pick<Fabric, 'watchPlans'>, pageHost: string): string | undefined {
  let plans: readonly Plan[] = [];
  // It is called before this returns.
  fabric.watchPlans((found) => (plans = found))();
  return plans.find(({ hosts = [] }) => hosts.some(({ host }) => host === pageHost))?.app;
}
