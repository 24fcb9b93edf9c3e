/** Calls NewMeshCert for a spore, as an agent does for an instance. Documented in `runtime/coordinator-calls.ts`. */
import { askCoordinator } from '../../coordinator/client/ask-coordinator.ts';
import {
  linkTo,
  sourceOf,
  type CoordinatorLink,
} from '../../coordinator/client/coordinator-link.ts';
import { checkIssued, identityPem, newKey } from '../../coordinator/client/identity-files.ts';
import { systemClock } from '../../system/clock.system.ts';
import { deployError } from '../errors.ts';
import { scriptCall } from '../script-call.ts';
import { trustedSpore, type SporeOptions } from '../spores.ts';

export interface NewMeshCertOptions extends SporeOptions {
  /** The result of `startCoordinator`, or the addresses and keys of Coordinators in other processes. */
  readonly coordinator:
    | { readonly host: string; readonly port: number; readonly nodeKey: string }
    | CoordinatorLink;
  /** The instance name in the evidence. Default: the app's name. */
  readonly instance?: string | undefined;
}

/** A mesh certificate. `cert`, `key` and `ca` are PEM, as the options of `node:tls` expect. */
export interface MeshCert {
  readonly spiffeId: string;
  /** Lower-case hex. */
  readonly serialNumber: string;
  /** The expiry time, in RFC 3339. */
  readonly notAfter: string;
  /** The leaf certificate, followed by the intermediate. */
  readonly cert: string;
  /** The leaf's private key. It is generated for this call and never leaves the process. */
  readonly key: string;
  /** The mesh's CA certificates. */
  readonly ca: string;
}

function coordinatorOf({ coordinator: given }: NewMeshCertOptions): CoordinatorLink {
  if (typeof given === 'object' && given !== null && ('addresses' in given || 'host' in given))
    return linkTo(given);
  throw deployError('MESH_ERR_CLI_USAGE', 'newMeshCert requires the option "coordinator".', {
    hint: 'Pass the result of `openCoordinator` or `startCoordinator`, or `{ addresses, keys }`.',
  });
}

export const newMeshCert = (options: NewMeshCertOptions): Promise<MeshCert> =>
  scriptCall('newMeshCert', options, ['home', 'spore'], async () => {
    const { home, signal = new AbortController().signal } = options;
    const source = await sourceOf(coordinatorOf(options), home);
    // The node key vouches for the spore, so verify it first.
    const { digest, manifest } = await trustedSpore(options);
    const { name: app, integrity } = manifest;
    const { instance = app } = options;
    const facts = { spore: digest, binary: integrity.binary_sha256, instance, app };
    const leafKey = await newKey();
    const issued = await askCoordinator({ ...source, clock: systemClock }, facts, leafKey, signal);
    const { spiffeId, serialNumber, notAfterMs } = checkIssued(issued, leafKey, systemClock.now());
    const { certificates: cert, key, authorities: ca } = identityPem(issued, leafKey);
    return { spiffeId, serialNumber, notAfter: new Date(notAfterMs).toISOString(), cert, key, ca };
  });
