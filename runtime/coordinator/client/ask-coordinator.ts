/** One NewMeshCert, asked of the first Coordinator of a link that gives an answer. */
import type { KeyObject } from 'node:crypto';
import { ATTEST_ERRORS } from '../../../machines/coordinator/attest-errors.ts';
import { COORDINATOR_IDENTITY } from '../../../machines/coordinator/identities.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { createProcessIssuer, type ProcessFacts } from '../attest/process-evidence.ts';
import { createValidator } from '../attest/validator.ts';
import { createTlsIdentity } from '../attested-tls/tls-identity.ts';
import { connectMeshApi, connectUserApi } from '../rpc/client.ts';
import type { Certifier, Standing } from './certifier.ts';
import type { CoordinatorSource } from './coordinator-link.ts';
import type { IssuedIdentity } from './identity-files.ts';

export interface Asking extends CoordinatorSource {
  readonly clock: Clock;
}

/** For the handshake with one address, and again for the call. */
const STEP_TIMEOUT_MS = 5_000;

/** What another try, here or at another Coordinator, may do away with. */
const PASSING = new Set([
  'MESH_ERR_COORDINATOR_NO_MANIFEST',
  'MESH_ERR_COORDINATOR_NEEDS_RECOVERY',
  'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
  'MESH_ERR_COORDINATOR_STATE_CHANGED',
  // It is made anew for each handshake.
  'MESH_ERR_ATTEST_EXPIRED',
]);
const OTHERS = ['MESH_ERR_TRANSPORT_', 'MESH_ERR_RPC_', 'MESH_ERR_HISTORY_'];

/** The code that the other end gave, where it gave one. */
function refusalIn(error: CodedError): string {
  const code = error.code === 'MESH_ERR_TRANSPORT_PEER_REFUSED' ? error.details?.['code'] : '';
  return typeof code === 'string' && code !== '' ? code : error.code;
}

/** What one try came to, in the words of certificates. */
export function explained(error: unknown, whom: string, isAttested: boolean): CodedError {
  const about = `Asking ${whom} for a certificate`;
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
  // Attestation errors of this end are about the other one: its own are told as a refusal.
  if (!isAttested && error.code.startsWith('MESH_ERR_ATTEST_'))
    return certificateError(
      'MESH_ERR_CERTIFICATE_UNTRUSTED',
      `${about}: it did not prove to be a Coordinator of this mesh (${code}).`,
      { cause: error, details },
    );
  const isPassing = PASSING.has(code) || OTHERS.some((start) => code.startsWith(start));
  const own = isPassing ? 'MESH_ERR_CERTIFICATE_UNAVAILABLE' : 'MESH_ERR_CERTIFICATE_REFUSED';
  return certificateError(own, `${about}: ${code}, ${error.message}`, { cause: error, details });
}

/**
 * A leaf for this key, for what the facts prove. MESH_ERR_CERTIFICATE_REFUSED, _UNAVAILABLE,
 * _UNTRUSTED: of the last address that was asked. A refusal is not asked for again elsewhere.
 */
export async function askCoordinator(
  asking: Asking,
  facts: ProcessFacts,
  key: KeyObject,
  signal: AbortSignal,
): Promise<IssuedIdentity> {
  const { keys, nodeKey, clock } = asking;
  const identity = createTlsIdentity(clock.now(), key);
  const issuer = createProcessIssuer(nodeKey, facts, clock);
  const validator = createValidator(
    { hardware: 'optional', process: { nodeKeys: [...keys] } },
    { clock },
  );
  const options = { identity, issuer, validator, clock, signal, timeoutMs: STEP_TIMEOUT_MS };
  const addresses = await asking.addresses();
  let last: CodedError | undefined;
  for (const [at, { host, port }] of [...addresses, ...addresses].entries()) {
    signal.throwIfAborted();
    if (at >= addresses.length && !hasMoved(last)) break;
    let isAttested = false;
    try {
      await using client = await connectMeshApi({ ...options, host, port });
      if (client.peer.identity !== COORDINATOR_IDENTITY) throw noCoordinator(`${host}:${port}`);
      isAttested = true;
      return await newMeshCert(client, signal);
    } catch (error) {
      const found = isRefusedForClock(error) ? await clockFault({ ...options, host, port }) : null;
      last = explained(found ?? error, `the Coordinator at ${host}:${port}`, isAttested);
      if (codeOf(last) === 'MESH_ERR_CERTIFICATE_REFUSED') break;
    }
  }
  throw last ?? certificateError('MESH_ERR_CERTIFICATE_UNAVAILABLE', NOBODY);
}

const isRefusedForClock = (error: unknown): boolean =>
  error instanceof CodedError && refusalIn(error) === 'MESH_ERR_ATTEST_CLOCK';

/** A refusal is only a code. What time the Coordinator has is in its own evidence. */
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

/** A new manifest closes what was asked under the last one; the same question is answered by it. */
const hasMoved = (error: CodedError | undefined): boolean =>
  MOVED.has(String(error?.details?.['code']));

const MOVED = new Set([
  'MESH_ERR_RPC_UNAVAILABLE',
  'MESH_ERR_TRANSPORT_CLOSED',
  'MESH_ERR_COORDINATOR_STATE_CHANGED',
]);

const NOBODY = 'Asking for a certificate: no Coordinator listens yet.';

const noCoordinator = (where: string): CodedError =>
  certificateError(
    'MESH_ERR_CERTIFICATE_UNTRUSTED',
    `Asking the Coordinator at ${where} for a certificate: it proved to be something else.`,
  );

async function newMeshCert(
  { meshApi }: Awaited<ReturnType<typeof connectMeshApi>>,
  signal: AbortSignal,
): Promise<IssuedIdentity> {
  const answer = await meshApi.newMeshCert({}, { timeoutMs: STEP_TIMEOUT_MS, signal });
  return {
    chain: answer.certChain,
    root: answer.rootCaCert,
    meshAuthority: answer.meshCaCert,
    otherRoots: answer.otherRootCaCerts,
    secret: answer.workloadSecret,
  };
}

/** All certificates of a mesh ask at about the same time: one answer does for them. */
const STANDING_KEPT_MS = 10_000;

/** The Coordinators of a source. */
export function certifierOf(asking: Asking): Certifier {
  const { clock } = asking;
  let kept: Promise<Standing | undefined> | undefined;
  let keptUntilMs = 0;
  return {
    isBuiltIn: false,
    ask: (...question) => askCoordinator(asking, ...question),
    standing: () => {
      if (kept === undefined || clock.now() >= keptUntilMs) {
        kept = askStanding(asking).catch(() => undefined); // Without addresses there is no answer either.
        keptUntilMs = clock.now() + STANDING_KEPT_MS;
      }
      return kept;
    },
  };
}

/** What it says decides nothing but that a certificate is asked for again, so nobody has to prove anything. */
async function askStanding({ addresses, clock }: Asking): Promise<Standing | undefined> {
  const timeoutMs = STEP_TIMEOUT_MS;
  for (const { host, port } of await addresses())
    try {
      await using client = await connectUserApi({ host, port, clock, timeoutMs });
      const { trustDomain, roots } = await client.userApi.getStatus({}, { timeoutMs });
      const ends = roots.map((one) => ({ ...one, trustedUntil: one.trustedUntil || null }));
      if (trustDomain !== '') return { trustDomain, roots: ends };
    } catch {
      // It says nothing; the next one may, and renewal by age goes on anyway.
    }
  return undefined;
}
