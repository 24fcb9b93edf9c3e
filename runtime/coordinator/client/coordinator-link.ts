/** How a mesh's agents and edge reach and authenticate their Coordinator. */
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { homePaths } from '../../system/home.ts';
import { readKey } from '../../workload/spore/keys.fs.ts';
import type { KeyFile } from '../../workload/spore/signing.ts';
import type { CoordinatorParts } from '../compose-coordinator.ts';
import { ensureNodeKey } from '../coordinator-identity.ts';

/**
 * The `coordinator` option of `startMesh`. If it is set, instances get their mesh certificates from
 * these Coordinators.
 */
export interface CoordinatorLink {
  /**
   * The `HOST:PORT` of each Coordinator's attested service. If one does not respond, the next is
   * tried.
   */
  readonly addresses: readonly string[];
  /**
   * The Coordinators' Ed25519 public keys, each as 64 lower-case hex digits. At least one is
   * required. A server is trusted as a Coordinator only if one of these keys signs its evidence.
   */
  readonly keys: readonly string[];
  /**
   * The file with the key that this mesh's agents sign evidence with, as written by `mesh keygen`.
   * The mesh manifest must list its public key under `referenceValues.process.nodeKeys`. Default:
   * `keys/node.key` in the state directory, which is created if it is missing.
   */
  readonly nodeKey?: string;
}

/** The result of `openCoordinator` or `startCoordinator`. */
export interface StartedCoordinator {
  readonly host: string;
  readonly port: number;
  readonly nodeKey: string;
}

export function linkTo(given: StartedCoordinator | CoordinatorLink): CoordinatorLink {
  if ('addresses' in given) return given;
  const { host, port, nodeKey } = given;
  return {
    addresses: [`${host.includes(':') ? `[${host}]` : host}:${port}`],
    keys: [nodeKey],
  };
}

/**
 * Returns the state directory's node key, and creates it (mode 0600) on first use. Rejects with
 * MESH_ERR_KEY_*.
 */
export const nodeKeyOf = (home: string): Promise<KeyFile> => ensureNodeKey(homePaths(home).keys);

/** The Coordinators' current addresses, and the keys that authenticate them and the agents. */
export interface CoordinatorSource {
  /** Returns the addresses in the order in which to try them. */
  addresses(): Promise<readonly CoordinatorAddress[]>;
  readonly keys: readonly string[];
  readonly nodeKey: KeyFile;
}

/**
 * Creates a source from a link. Rejects with MESH_ERR_CERTIFICATE_LINK, or MESH_ERR_KEY_* for an
 * unusable node key.
 */
export async function sourceOf(link: CoordinatorLink, home: string): Promise<CoordinatorSource> {
  const addresses = addressesOf(link);
  const nodeKey = link.nodeKey === undefined ? await nodeKeyOf(home) : readKey(link.nodeKey);
  return { addresses: () => Promise.resolve(addresses), keys: link.keys, nodeKey };
}

/** Creates a source for the Coordinator that runs inside this mesh. */
export async function sourceOfOwn(
  { nodeKey, view }: Pick<CoordinatorParts, 'nodeKey' | 'view'>,
  home: string,
): Promise<CoordinatorSource> {
  return {
    addresses: async () => {
      const { address } = await view();
      return address === null ? [] : [address];
    },
    keys: [nodeKey],
    nodeKey: await nodeKeyOf(home),
  };
}

/** A parsed address. */
export interface CoordinatorAddress {
  readonly host: string;
  readonly port: number;
}

const ADDRESSES_MAX = 16;
const KEYS_MAX = 16;

/** Validates a link and returns its addresses. Throws MESH_ERR_CERTIFICATE_LINK. */
export function addressesOf({ addresses, keys }: CoordinatorLink): readonly CoordinatorAddress[] {
  if (addresses.length === 0 || addresses.length > ADDRESSES_MAX)
    throw linkError(`expected 1 to ${ADDRESSES_MAX} addresses, got ${addresses.length}`);
  if (keys.length === 0 || keys.length > KEYS_MAX)
    throw linkError(`expected 1 to ${KEYS_MAX} keys, got ${keys.length}`);
  for (const key of keys)
    if (!/^[0-9a-f]{64}$/.test(key)) throw linkError('each key must be 64 lower-case hex digits');
  return addresses.map(addressOf);
}

function addressOf(address: string): CoordinatorAddress {
  const parts = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s/:[\]]+)):(\d{1,5})$/.exec(address);
  const [host, port] = [parts?.[1] ?? parts?.[2], Number(parts?.[3])];
  if (host === undefined || !(port >= 1 && port <= 65_535))
    throw linkError(`the address "${address.slice(0, 100)}" is not HOST:PORT`);
  return { host, port };
}

const linkError = (found: string): Error =>
  certificateError('MESH_ERR_CERTIFICATE_LINK', `Invalid Coordinator link: ${found}.`);
