/**
 * `process` evidence: an agent signs a statement of which spore it runs. SOFTWARE ONLY: this proves that the
 * key's holder made the statement, not that it is true. A manifest that requires hardware rejects it.
 *
 * The bytes are a DSSE v1 envelope (secure-systems-lab/dsse, envelope.md) with one signature, in
 * canonical JSON (RFC 8785), and its payload is canonical JSON as well:
 *
 *     { "app", "binary", "instance", "issuedAtMs", "kind": "ProcessEvidence", "nodeKey",
 *       "reportData", "signer", "spore", "version": 1 }          "app" and "signer" may be missing
 *
 * Ed25519 signs the pre-authentication encoding with the payload type below, so that no other
 * signature by the same key can pass as evidence.
 */
import { createPrivateKey, sign } from 'node:crypto';
import { z } from 'zod';
import type { Issuer } from '../../../actors/coordinator/ports/attestation.ts';
import { attestError, type AttestErrorCode } from '../../../machines/coordinator/attest-errors.ts';
import { EVIDENCE_TYPES, type ProcessClaims } from '../../../machines/coordinator/evidence.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { preAuthEncoding } from '../../../machines/workload/dsse.ts';
import { parseStrictJsonBytes } from '../../../machines/workload/strict-json.ts';
import { canonicalJsonBytes } from '../../system/canonical-json.ts';
import { verifyEd25519 } from '../../system/ed25519.ts';
import { appIdentity } from '../app-identity.ts';
import { keyId, type KeyFile } from '../../workload/spore/signing.ts';

const PAYLOAD_TYPE = 'application/vnd.mycelium-mesh.process-evidence.v1+json';
/** The size limit of an envelope. The payload is about 500 bytes, and base64 adds a third. */
const ENVELOPE_BYTES_MAX = 4096;

const hex = (bytes: number) => z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));
const statementSchema = z.strictObject({
  kind: z.literal('ProcessEvidence'),
  version: z.literal(1),
  nodeKey: hex(32),
  spore: hex(32),
  binary: hex(32),
  instance: z.string().min(1).max(128),
  app: z.string().refine(isName).exactOptional(),
  signer: hex(32).exactOptional(),
  reportData: hex(64),
  issuedAtMs: z.int().min(0),
});
const envelopeSchema = z.strictObject({
  payload: z.base64(),
  payloadType: z.literal(PAYLOAD_TYPE),
  signatures: z.tuple([z.strictObject({ keyid: hex(32), sig: z.base64().length(88) })]),
});

/** An agent's statement about an instance that it launches. */
export interface ProcessFacts {
  /** The spore's digest, as 64 lower-case hex digits. */
  readonly spore: string;
  /** SHA-256 of the binary, 64 lower-case hex digits. */
  readonly binary: string;
  readonly instance: string;
  /** The app that the spore runs as. A policy can list the app instead of each version. */
  readonly app?: string;
  /** The id of the key that signed the spore. Only the built-in Coordinator needs it. */
  readonly signer?: string;
}

/** A verified statement and the report data that it is bound to. */
export interface VerifiedProcessEvidence {
  readonly claims: ProcessClaims;
  readonly reportData: Buffer;
}

/**
 * Creates an issuer that signs with the agent's key. Verifiers report its evidence as `isHardware:
 * false`.
 */
export function createProcessIssuer(
  key: Pick<KeyFile, 'publicKey' | 'secretKey'>,
  facts: ProcessFacts,
  clock: Pick<Clock, 'now'>,
): Issuer {
  const d = Buffer.from(key.secretKey.subarray(0, 32)).toString('base64url');
  const x = Buffer.from(key.publicKey).toString('base64url');
  const jwk = { kty: 'OKP', crv: 'Ed25519', d, x };
  const privateKey = createPrivateKey({ key: jwk, format: 'jwk' });
  const about = {
    kind: 'ProcessEvidence',
    version: 1,
    nodeKey: Buffer.from(key.publicKey).toString('hex'),
    spore: facts.spore,
    binary: facts.binary,
    instance: facts.instance,
    ...(facts.app !== undefined && { app: facts.app }),
    ...(facts.signer !== undefined && { signer: facts.signer }),
  };
  const keyid = keyId(key.publicKey);
  return {
    type: EVIDENCE_TYPES.process,
    issue: async (reportData) => {
      const bound = {
        reportData: Buffer.from(reportData).toString('hex'),
        issuedAtMs: clock.now(),
      };
      const payload = canonicalJsonBytes(statementSchema.parse({ ...about, ...bound }));
      const signature = sign(null, preAuthEncoding(PAYLOAD_TYPE, payload), privateKey);
      const bytes = canonicalJsonBytes({
        payload: Buffer.from(payload).toString('base64'),
        payloadType: PAYLOAD_TYPE,
        signatures: [{ keyid, sig: signature.toString('base64') }],
      });
      return { type: EVIDENCE_TYPES.process, bytes };
    },
  };
}

/**
 * Verifies the envelope with the key that it contains. The manifest decides whether that key is
 * trusted. Throws MESH_ERR_ATTEST_MALFORMED or MESH_ERR_ATTEST_SIGNATURE.
 */
export function verifyProcessEvidence(bytes: Uint8Array): VerifiedProcessEvidence {
  if (bytes.length > ENVELOPE_BYTES_MAX)
    throw processError(
      'MESH_ERR_ATTEST_MALFORMED',
      `expected at most ${ENVELOPE_BYTES_MAX} bytes, got ${bytes.length}`,
    );
  const envelope = parseCanonical(envelopeSchema, bytes, 'the envelope');
  const payload = Buffer.from(envelope.payload, 'base64');
  const statement = parseCanonical(statementSchema, payload, 'the statement');
  const publicKey = Buffer.from(statement.nodeKey, 'hex');
  const [{ keyid, sig }] = envelope.signatures;
  if (keyid !== keyId(publicKey))
    throw processError('MESH_ERR_ATTEST_MALFORMED', 'the key id does not match the node key');
  const signature = Buffer.from(sig, 'base64');
  if (!verifyEd25519(publicKey, preAuthEncoding(PAYLOAD_TYPE, payload), signature))
    throw processError('MESH_ERR_ATTEST_SIGNATURE', 'the signature does not match the node key');
  return { claims: claimsOf(statement), reportData: Buffer.from(statement.reportData, 'hex') };
}

/** Returns the claims that are checked against a manifest. */
export function claimsOf(
  statement: ProcessFacts & Pick<ProcessClaims, 'nodeKey' | 'issuedAtMs'>,
): ProcessClaims {
  const { nodeKey, spore, binary, instance, issuedAtMs, app, signer } = statement;
  const claims = { nodeKey, spore, binary, instance, issuedAtMs, ...(signer && { signer }) };
  return app === undefined ? claims : { ...claims, appIdentity: appIdentity(app) };
}

/** Accepts only canonical JSON, so that each statement has exactly one signed encoding. */
function parseCanonical<Schema extends z.ZodType>(
  schema: Schema,
  bytes: Uint8Array,
  what: string,
): z.output<Schema> {
  let value: unknown;
  try {
    value = parseStrictJsonBytes(bytes);
  } catch (cause) {
    throw processError('MESH_ERR_ATTEST_MALFORMED', `${what} is not strict JSON`, cause);
  }
  const parsed = schema.safeParse(value);
  if (!parsed.success || !Buffer.from(canonicalJsonBytes(value)).equals(bytes))
    throw processError(
      'MESH_ERR_ATTEST_MALFORMED',
      `${what} is not canonical JSON with the expected fields`,
    );
  return parsed.data;
}

function processError(code: AttestErrorCode, found: string, cause?: unknown): Error {
  return attestError(code, `Invalid process evidence: ${found}.`, { cause });
}
