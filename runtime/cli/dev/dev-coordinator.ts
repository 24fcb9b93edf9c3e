/** The Coordinator of `mesh dev`. It is stored in the state directory and acts as its own owner. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { nodeKeyOf } from '../../coordinator/client/coordinator-link.ts';
import { optionsOf, readCoordinatorConfig } from '../../coordinator/coordinator-config.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import { coordinatorPaths } from '../../coordinator/coordinator-identity.ts';
import { ensureOwnerKeys } from '../../coordinator/home-owner.ts';
import type { OwnCoordinatorOptions } from '../../coordinator/mesh-coordinator.ts';
import { etcdOfMesh } from '../../mesh/servers/mesh-etcd.ts';
import { freePort } from '../../system/free-port.ts';

const TRUST_DOMAIN = 'mesh.local';
/** The first port to try. */
const PORT = 7443;

/**
 * Generates the owner keys. This is slow and has no dependencies, so call it concurrently with
 * other work.
 */
export async function prepareDevCoordinator(home: string): Promise<void> {
  const { folder, keys } = pathsIn(home);
  if (!existsSync(coordinatorPaths(folder).config)) await ensureOwnerKeys(keys);
}

const pathsIn = (home: string) => coordinatorPaths(join(home, 'coordinator'));

/**
 * Returns the Coordinator options for `startMesh`. A folder created by `mesh coordinator init` has
 * real owners, so no manifest is set or recovered on their behalf. With `isAnyPort` the kernel
 * picks the port, which avoids a race for it.
 */
export async function devCoordinator(
  home: string,
  workloads: readonly { readonly digest: string; readonly app: string }[],
  isAnyPort: boolean,
): Promise<OwnCoordinatorOptions> {
  const { folder, config } = pathsIn(home);
  if (existsSync(config))
    return optionsOf(folder, readCoordinatorConfig(folder), () => etcdOfMesh(home));
  const { publicKey } = await nodeKeyOf(home);
  return {
    folder,
    port: isAnyPort ? 0 : await freePort(PORT),
    owner: {
      trustDomain: TRUST_DOMAIN,
      nodeKeys: [Buffer.from(publicKey).toString('hex')],
      workloads,
    },
  };
}

/** Formats the banner line: `ready  https://127.0.0.1:7443`. */
export function formatCoordinator(view: CoordinatorView | undefined): string {
  if (view === undefined) return 'none';
  const { state, address } = view;
  const url = address === null ? '' : `  https://${address.host}:${String(address.port)}`;
  return `${state}${url}`;
}
