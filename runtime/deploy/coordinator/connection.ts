/** Connects to a Coordinator as one of its owners, and attests it against a manifest. */
import type { KeyObject } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import type { ProvenIdentity } from '../../../actors/coordinator/ports/attestation.ts';
import { readManifest } from '../../../actors/coordinator/read-history.ts';
import { authoriseCoordinator } from '../../../actors/coordinator/recover-state.ts';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { createCollateral } from '../../coordinator/attest/collateral.ts';
import { createValidator } from '../../coordinator/attest/validator.ts';
import { transportError } from '../../coordinator/attested-tls/errors.ts';
import { createTlsIdentity } from '../../coordinator/attested-tls/tls-identity.ts';
import { peersOfFolder, runningIn } from '../../coordinator/coordinator-config.ts';
import { coordinatorPaths } from '../../coordinator/coordinator-identity.ts';
import { manifestText } from '../../coordinator/manifest-template.ts';
import { ownerKeyPath, readOwnerKey } from '../../coordinator/owner-keys.ts';
import { connectUserApi, type UserApiClient } from '../../coordinator/rpc/client.ts';
import { systemClock } from '../../system/clock.system.ts';
import { plainJson, savedText } from '../../system/saved-text.ts';
import { etcdOfMesh } from '../../mesh/servers/mesh-etcd.ts';
import { note, type ProgressOptions } from '../deploy-context.ts';
import { deployError } from '../errors.ts';

/** A Coordinator's listening address. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Identifies a running Coordinator and the folder with its owner's files. */
export interface CoordinatorTarget extends ProgressOptions {
  /** The folder that `initCoordinator` created. It holds the owner keys, `manifest.json` and the seed shares. */
  readonly folder: string;
  /** The Coordinator's address, or a function that finds it. Default: the Coordinator that runs in `folder`, or one of its peers if it is down. */
  readonly address?: Address | (() => Promise<Address>) | undefined;
}

/** Returns the address of the folder's Coordinator. Rejects with MESH_ERR_TRANSPORT_CONNECT if it is not running. */
export async function addressIn(folder: string, hint: string): Promise<Address> {
  const running = await runningIn(folder);
  if (running !== undefined) return running;
  throw transportError('MESH_ERR_TRANSPORT_CONNECT', `No Coordinator is running in ${folder}.`, {
    hint,
  });
}

interface ConnectOptions extends CoordinatorTarget {
  /** Whether a peer may replace a Coordinator that is down. Default: true, unless `address` is set. */
  readonly canFailOver?: boolean;
  /** The state directory, whose etcd lists the peers on other servers. Default: the parent of `folder`. */
  readonly home?: string;
}

/** Lists the folder's peers. If they cannot be listed, the caller reports that its own Coordinator is down. */
export const standbysFor = ({ folder, home = dirname(folder) }: ConnectOptions) =>
  peersOfFolder(folder, () => etcdOfMesh(home)).catch(() => []);

const isDown = (error: unknown): boolean =>
  codeOf(error)?.startsWith('MESH_ERR_TRANSPORT_') === true;

/**
 * Connects to a Coordinator, as an owner if `key` is given. Aborting the target's signal closes the connection. Rejects
 * with the errors of `addressIn` and `connectUserApi`.
 */
export async function connectTo(target: ConnectOptions, key?: KeyObject): Promise<UserApiClient> {
  const { folder, canFailOver = target.address === undefined } = target;
  try {
    return await connectToOne(target, key);
  } catch (error) {
    if (!canFailOver || !isDown(error)) throw error;

    for (const address of await standbysFor(target))
      try {
        const client = await connectToOne({ ...target, address }, key);
        note(target, `The Coordinator in ${folder} is down. Using ${address.name} instead.`);
        return client;
      } catch (peerError) {
        if (!isDown(peerError)) throw peerError;
      }
    throw error;
  }
}

async function connectToOne(target: CoordinatorTarget, key?: KeyObject): Promise<UserApiClient> {
  const { folder, signal } = target;
  const {
    address = () =>
      addressIn(folder, 'Call `openCoordinator` or `startCoordinator`, or pass `address`.'),
  } = target;
  const { host, port } = typeof address === 'function' ? await address() : address;
  const identity = key && createTlsIdentity(systemClock.now(), key);
  const client = await connectUserApi({
    host,
    port,
    clock: systemClock,
    ...(identity && { identity }),
  });
  const close = (): void => {
    signal?.removeEventListener('abort', close);
    client.close();
  };
  signal?.addEventListener('abort', close);
  if (signal?.aborted) close();
  return { ...client, close, [Symbol.asyncDispose]: async () => close() };
}

/** Reads the workload owner's key at `path`, or else the one in the folder, if any. The first manifest needs no key. */
export function workloadOwnerKey(folder: string, path: string | undefined): KeyObject | undefined {
  const own = ownerKeyPath(coordinatorPaths(folder).keys, 'workload-owner');
  if (path === undefined && !existsSync(own)) return undefined;
  return readOwnerKey(path ?? own, 'workload-owner');
}

/** Cache for the attestation collateral from AMD and Intel, shared by all meshes. */
const collateralFolder = (): string =>
  join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'mycelium-mesh', 'collateral');

/**
 * Attests the Coordinator against the manifest. Call this before sending it anything. Throws
 * MESH_ERR_ATTEST_* or MESH_ERR_COORDINATOR_NOT_AUTHORISED.
 */
export async function attest(
  client: UserApiClient,
  manifest: MeshManifest,
): Promise<ProvenIdentity> {
  const collateral = createCollateral({ folder: collateralFolder(), clock: systemClock });
  const validator = createValidator(manifest.referenceValues, { clock: systemClock, collateral });
  const attested = await client.attest(validator);
  authoriseCoordinator(manifest, attested);
  return attested;
}

/** Reads a file. Throws MESH_ERR_CLI_INPUT if it is unreadable. */
export function readBytes(path: string): Uint8Array<ArrayBuffer> {
  try {
    return new Uint8Array(readFileSync(path));
  } catch (cause) {
    const found = errorMessage(cause);
    throw deployError('MESH_ERR_CLI_INPUT', `Cannot read ${path}: ${found}.`, { cause });
  }
}

/**
 * Reads a manifest and its exact bytes, minus editor artifacts such as a byte order mark. Throws
 * MESH_ERR_CLI_INPUT or MESH_ERR_COORDINATOR_MANIFEST_INVALID.
 */
export function readManifestFile(path: string) {
  if (!existsSync(path))
    throw deployError('MESH_ERR_CLI_INPUT', `The manifest ${path} does not exist.`, {
      hint: 'Specify the file, or create your own Coordinator with `mesh coordinator init`. The built-in Coordinator allows every app that you deploy.',
    });
  const saved = savedText(readBytes(path), path, { keepsLineEnds: true });
  const bytes = new TextEncoder().encode(plainJson(saved));
  return { bytes, manifest: readManifest(bytes) };
}

/** Returns a manifest and its exact bytes. `given` is a path or an object, and defaults to the folder's `manifest.json`. */
export function manifestFor(folder: string, given: string | MeshManifest | undefined) {
  if (typeof given !== 'object') return readManifestFile(given ?? join(folder, 'manifest.json'));
  const bytes = new TextEncoder().encode(manifestText(given));
  return { bytes, manifest: readManifest(bytes) };
}
