/** Calls NewMeshCert on the first Coordinator that responds. */
import type { KeyObject } from 'node:crypto';
import { ATTEST_ERRORS } from '../../../machines/coordinator/attest-errors.ts';
import { COORDINATOR_IDENTITY } from '../../../machines/coordinator/identities.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import type { FlowSource } from '../../library/flows/flow-log.ts';
import { createProcessIssuer, type ProcessFacts } from '../attest/process-evidence.ts';
import { createValidator } from '../attest/validator.ts';
import { createTlsIdentity } from '../attested-tls/tls-identity.ts';
import { recordCertificateRequest } from '../coordinator-flows.ts';
import { connectMeshApi, connectUserApi } from '../rpc/client.ts';
import type { Certifier, TrustState } from './certifier.ts';
import type { CoordinatorSource } from './coordinator-link.ts';
import type { IssuedIdentity } from './identity-files.ts';

export interface RequestContext extends CoordinatorSource {
  readonly clock: Clock;
  /** The tree whose Flows view shows the requests. */
  readonly tree?: FlowSource | undefined;
}

/** The timeout for the handshake with one address, and separately for the call. */
const STEP_TIMEOUT_MS = 5_000;

/** Transient errors, which a retry here or at another Coordinator may resolve. */
const TRANSIENT = new Set([
  'MESH_ERR_COORDINATOR_NO_MANIFEST',
  'MESH_ERR_COORDINATOR_NEEDS_RECOVERY',
  'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
  'MESH_ERR_COORDINATOR_STATE_CHANGED',
  // Evidence is created fresh for each handshake.
  'MESH_ERR_ATTEST_EXPIRED',
]);
const TRANSIENT_PREFIXES = ['MESH_ERR_TRANSPORT_', 'MESH_ERR_RPC_', 'MESH_ERR_HISTORY_'];

/** Returns the peer's error code if it sent one, and the error's own code otherwise. */
function refusalIn(error: CodedError): string {
  const code = error.code === 'MESH_ERR_TRANSPORT_PEER_REFUSED' ? error.details?.['code'] : '';
  return typeof code === 'string' && code !== '' ? code : error.code;
}

/** Converts the error of one attempt into a certificate error. */
export function toCertificateError(
  error: unknown,
  address: string,
  isAttested: boolean,
): CodedError {
  const about = `The certificate request to ${address} failed`;
  if (!(error instanceof CodedError))
    return certificateError('MESH_ERR_CERTIFICATE_UNAVAILABLE', `${about}: ${String(error)}`, {
      cause: error,
    });
  if (error.code === 'MESH_ERR_CERTIFICATE_UNTRUSTED') return error;
  const code = refusalIn(error);
  const details = { code };
  if (code === 'MESH_ERR_ATTEST_CLOCK')
    return certificateError(
      'MESH_ERR_CERTIFICATE_UNAVAILABLE',
      `${about}: ${code}, ${error.message}`,
      {
        cause: error,
        details,
        hint: ATTEST_ERRORS[code].hint,
      },
    );
  // A local attestation error means that the peer's evidence is bad. Bad local evidence arrives as
  // a refusal.
  if (!isAttested && error.code.startsWith('MESH_ERR_ATTEST_'))
    return certificateError(
      'MESH_ERR_CERTIFICATE_UNTRUSTED',
      `${about}: it could not prove that it is a Coordinator of this mesh (${code}).`,
      { cause: error, details },
    );
  const isTransient =
    TRANSIENT.has(code) || TRANSIENT_PREFIXES.some((start) => code.startsWith(start));
  const own = isTransient ? 'MESH_ERR_CERTIFICATE_UNAVAILABLE' : 'MESH_ERR_CERTIFICATE_REFUSED';
  return certificateError(own, `${about}: ${code}, ${error.message}`, { cause: error, details });
}

/**
 * Requests a leaf for `key` with the identity that the facts prove. Rejects with the last address's
 * error: MESH_ERR_CERTIFICATE_REFUSED, _UNAVAILABLE or _UNTRUSTED. A refusal is not retried at
 * other addresses.
 */
export async function askCoordinator(
  context: RequestContext,
  facts: ProcessFacts,
  key: KeyObject,
  signal: AbortSignal,
  actors: readonly string[] = [],
): Promise<IssuedIdentity> {
  const { keys, nodeKey, clock, tree: source = { snapshotOf: () => undefined } } = context;
  const identity = createTlsIdentity(clock.now(), key);
  const issuer = createProcessIssuer(nodeKey, facts, clock);
  const validator = createValidator(
    { hardware: 'optional', process: { nodeKeys: [...keys] } },
    { clock },
  );
  const options = { identity, issuer, validator, clock, signal, timeoutMs: STEP_TIMEOUT_MS };
  const addresses = await context.addresses();
  let last: CodedError | undefined;
  for (const [at, { host, port }] of [...addresses, ...addresses].entries()) {
    signal.throwIfAborted();
    if (at >= addresses.length && !hasMoved(last)) break;
    let isAttested = false;
    try {
      const request = {
        holder: facts.instance,
        coordinator: `${host}:${port}`,
        publicKey: identity.publicKey,
      };
      return await recordCertificateRequest({ source, actors }, request, async (onAttested) => {
        await using client = await connectMeshApi({ ...options, host, port });
        if (client.peer.identity !== COORDINATOR_IDENTITY) throw noCoordinator(`${host}:${port}`);
        isAttested = true;
        onAttested();
        return await newMeshCert(client, signal);
      });
    } catch (error) {
      const found = isRefusedForClock(error) ? await clockFault({ ...options, host, port }) : null;
      last = toCertificateError(found ?? error, `the Coordinator at ${host}:${port}`, isAttested);
      if (codeOf(last) === 'MESH_ERR_CERTIFICATE_REFUSED') break;
    }
  }
  throw last ?? certificateError('MESH_ERR_CERTIFICATE_UNAVAILABLE', NO_COORDINATOR_TEXT);
}

const isRefusedForClock = (error: unknown): boolean =>
  error instanceof CodedError && refusalIn(error) === 'MESH_ERR_ATTEST_CLOCK';

/** A refusal carries only a code, so fetch the Coordinator's own evidence to learn its time. */
async function clockFault(options: Parameters<typeof connectMeshApi>[0]): Promise<unknown> {
  const { host, port, clock, validator } = options;
  try {
    await using client = await connectUserApi({ host, port, clock, timeoutMs: STEP_TIMEOUT_MS });
    await client.attest(validator);
    return null;
  } catch (error) {
    return codeOf(error) === 'MESH_ERR_ATTEST_CLOCK' ? error : null;
  }
}

/**
 * A new manifest closes requests made under the previous one. Those requests can simply be
 * repeated.
 */
const hasMoved = (error: CodedError | undefined): boolean =>
  MOVED.has(String(error?.details?.['code']));

const MOVED = new Set([
  'MESH_ERR_RPC_UNAVAILABLE',
  'MESH_ERR_TRANSPORT_CLOSED',
  'MESH_ERR_COORDINATOR_STATE_CHANGED',
]);

const NO_COORDINATOR_TEXT = 'Cannot request a certificate: no Coordinator is listening yet.';

const noCoordinator = (where: string): CodedError =>
  certificateError(
    'MESH_ERR_CERTIFICATE_UNTRUSTED',
    `Cannot request a certificate from ${where}: its attested identity is not a Coordinator.`,
  );

async function newMeshCert(
  { meshApi }: Awaited<ReturnType<typeof connectMeshApi>>,
  signal: AbortSignal,
): Promise<IssuedIdentity> {
  const response = await meshApi.newMeshCert({}, { timeoutMs: STEP_TIMEOUT_MS, signal });
  return {
    chain: response.certChain,
    root: response.rootCaCert,
    meshAuthority: response.meshCaCert,
    otherRoots: response.otherRootCaCerts,
    secret: response.workloadSecret,
  };
}

/**
 * How long the trust state is cached, because all certificates of a mesh check it at about the same
 * time.
 */
const TRUST_CACHE_MS = 10_000;

/** Creates a `Certifier` that uses remote Coordinators. */
export function certifierOf(context: RequestContext): Certifier {
  const { clock } = context;
  let cached: Promise<TrustState | undefined> | undefined;
  let cachedUntilMs = 0;
  return {
    isBuiltIn: false,
    ask: (...args) => askCoordinator(context, ...args),
    trust: () => {
      if (cached === undefined || clock.now() >= cachedUntilMs) {
        cached = fetchTrust(context).catch(() => undefined); // For example, there are no addresses.
        cachedUntilMs = clock.now() + TRUST_CACHE_MS;
      }
      return cached;
    },
  };
}

/** Needs no attestation, because the answer can only trigger an early renewal. */
async function fetchTrust({ addresses, clock }: RequestContext): Promise<TrustState | undefined> {
  const timeoutMs = STEP_TIMEOUT_MS;
  for (const { host, port } of await addresses())
    try {
      await using client = await connectUserApi({ host, port, clock, timeoutMs });
      const { trustDomain, roots } = await client.userApi.getStatus({}, { timeoutMs });
      const trustedRoots = roots.map((one) => ({ ...one, trustedUntil: one.trustedUntil || null }));
      if (trustDomain !== '') return { trustDomain, roots: trustedRoots };
    } catch {
      // Try the next address. Renewal by age continues in any case.
    }
  return undefined;
}
