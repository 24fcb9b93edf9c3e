/** Checks a Coordinator against its owner's expected manifest. Documented in `runtime/coordinator-calls.ts`. */
import { hash } from 'node:crypto';
import { join, resolve } from 'node:path';
import { encodeTransition } from '../../../machines/coordinator/transition.ts';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { GetManifestsResponse } from '../../coordinator/rpc/generated/user-api.ts';
import { readCertificate } from '../../coordinator/x509/certificate-profile.ts';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { scriptCall } from '../script-call.ts';
import { connectTo, manifestFor, attest, type CoordinatorTarget } from './connection.ts';
import { checkRoot, saveHistory, savedTransitions, fetchHistory } from './owner-files.ts';
import { withOwnerLock, finishChange, manifestPathIn } from './owner-manifest.ts';

export interface VerifyCoordinatorOptions extends CoordinatorTarget {
  /** The expected manifest, or its path. Default: `manifest.json` in `folder`. */
  readonly manifest?: string | MeshManifest | undefined;
  /** The folder for the copy of the history. Default: `verified` in `folder`. */
  readonly out?: string | undefined;
}

export interface CoordinatorReport {
  /** True only if all five checks passed. */
  readonly ok: boolean;
  readonly checks: readonly MeshCheck[];
  /** The paths of the saved history and CA certificates, or null if a check failed. */
  readonly files: {
    readonly manifests: readonly string[];
    readonly transitions: string;
    readonly latest: string;
    readonly rootCa: string;
    readonly meshCa: string;
  } | null;
}

export const verifyCoordinator = (options: VerifyCoordinatorOptions): Promise<CoordinatorReport> =>
  scriptCall('verifyCoordinator', options, ['folder'], () =>
    withOwnerLock(options.folder, () => verify(options)),
  );

async function verify(options: VerifyCoordinatorOptions): Promise<CoordinatorReport> {
  const { folder, manifest: given = manifestPathIn(folder) } = options;
  const { bytes, manifest } = manifestFor(folder, given);
  const target = resolve(options.out ?? join(folder, 'verified'));
  await using client = await connectTo(options);
  const evidence = await runCheck('evidence', () => attest(client, manifest));
  const response = await fetchHistory(client);
  const active = response.manifests.at(-1) ?? new Uint8Array();
  const isOwn = evidence.ok && typeof given === 'string' && (await finishChange(given, active));
  const checks: MeshCheck[] = [
    evidence,
    await runCheck('history', () => checkHistory(response, savedTransitions(target))),
    await runCheck('manifest', () => checkManifest(response, isOwn ? active : bytes)),
    await runCheck('authority', () => checkAuthority(response)),
    await runCheck('root', () => checkRoot(response, join(target, 'root-ca.pem'))),
  ];
  const ok = checks.every((check) => check.ok);
  // Save nothing if a check failed, so that unverified data cannot be mistaken for verified data.
  const files = ok ? await saveHistory(target, response) : null;
  return { ok, checks, files };
}

/** The result of one check, with the reason if it failed. */
export interface MeshCheck {
  readonly name: 'evidence' | 'history' | 'manifest' | 'authority' | 'root';
  readonly ok: boolean;
  readonly message?: string;
  readonly code?: string;
}

const sha256 = (bytes: Uint8Array): Digest => hash('sha256', bytes) as Digest;

/** Runs one check and turns an error into a failed result. */
export async function runCheck(name: MeshCheck['name'], check: () => unknown): Promise<MeshCheck> {
  try {
    await check();
    return { name, ok: true };
  } catch (error) {
    const message = errorMessage(error);
    const code = codeOf(error);
    return { name, ok: false, message, ...(code !== undefined && { code }) };
  }
}

/**
 * Checks that each transition is the hash of its manifest and its predecessor, and that the history
 * extends the one saved earlier.
 */
export function checkHistory(
  { manifests, transitionHashes }: GetManifestsResponse,
  saved: readonly string[] = [],
): void {
  if (manifests.length === 0 || manifests.length !== transitionHashes.length)
    throw new Error('The history has different numbers of manifests and transitions.');
  const ids = transitionHashes.map((hash) => Buffer.from(hash).toString('hex') as Digest);
  for (const [index, manifest] of manifests.entries()) {
    const previous = ids[index - 1] ?? null;
    const expected = sha256(encodeTransition({ manifest: sha256(manifest), previous }));
    if (expected !== ids[index])
      throw new Error(
        `Transition ${String(ids[index])} does not match its manifest and predecessor.`,
      );
  }
  const lost = saved.find((id, index) => ids[index] !== id);
  if (lost !== undefined)
    throw new Error(`Transition ${lost} was saved earlier but is missing from the history.`);
}

/** Checks that the active manifest is identical to the expected one, byte for byte. */
export function checkManifest({ manifests }: GetManifestsResponse, expected: Uint8Array): void {
  const found = manifests.at(-1) ?? new Uint8Array();
  if (Buffer.compare(found, expected) === 0) return;
  const at = manifests.findIndex((one) => Buffer.compare(one, expected) === 0);
  const position =
    at === -1 ? 'which was never set' : `which was set earlier, as generation ${at + 1}`;
  throw new Error(`The active manifest is ${sha256(found)}, not ${sha256(expected)}, ${position}.`);
}

/** Checks that both CA certificates match the certificate profile and are self-signed. */
export function checkAuthority({ rootCaCert, meshCaCert }: GetManifestsResponse): void {
  for (const [der, kind] of [
    [rootCaCert, 'root'],
    [meshCaCert, 'mesh'],
  ] as const) {
    const certificate = readCertificate(der, kind);
    if (!certificate.verify(certificate.publicKey) || !certificate.checkIssued(certificate))
      throw new Error(`The ${kind} certificate is not signed by its own key.`);
  }
}
