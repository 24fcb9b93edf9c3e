/**
 * The mesh manifest, version 1. It defines which workloads may join and under which names, who may
 * update the manifest or recover the mesh, and what evidence is required. It is stored and sent as
 * strict JSON. The exact bytes matter, because the transition contains their SHA-256.
 */
import { z } from 'zod';
import type { CodedError } from '../kernel/coded-error.ts';
import { coordinatorError } from './errors.ts';
import type { AttestedClaims } from './evidence.ts';
import {
  UNIQUE,
  hexBytes,
  isUnique,
  measurementName,
  nodeKeyList,
  referenceValuesSchema,
} from './reference-values.schema.ts';
import { revokedSchema, rootListOf, rootSchema } from './roots.ts';
import { suggestKeys } from '../kernel/unknown-keys.ts';

/** Size limit for a manifest: enough for a thousand policies with long names. */
export const MESH_MANIFEST_BYTES_MAX = 256 * 1024;
/** Size limit for each policy document sent with a manifest. */
export const POLICY_BYTES_MAX = 256 * 1024;
export const POLICIES_MAX = 1024;
/** Names per policy. Some TLS stacks reject certificates with more. */
const SAN_MAX = 32;

const FINDINGS_MAX = 20;
const KEYS_MAX = 16;
const MEASUREMENTS_MAX = 64;

const LABEL = '[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?';
const NAME = new RegExp(`^${LABEL}$`);
/**
 * RFC 1123 §2.1. Wildcards are not allowed, because they would let one workload impersonate
 * another.
 */
const HOST = new RegExp(`^(?=.{1,253}$)${LABEL}(?:\\.${LABEL})*$`);
/** Some parsers treat a host whose last label is numeric as an IPv4 address (RFC 3696 §2). */
const isHost = (text: string): boolean => HOST.test(text) && !/(?:^|\.)\d+$/.test(text);
const isAddress = (text: string): boolean =>
  z.ipv4().safeParse(text).success || z.ipv6().safeParse(text).success;

/** Whether `text` can appear in a certificate as a DNS name or IP address. */
export const isUsableSan = (text: string): boolean => isHost(text) || isAddress(text);

const policy = z.strictObject({
  /** Names the workload in its SPIFFE ID. */
  name: z.string().regex(NAME, 'must be a lower-case DNS label'),
  /** The edge is the proxy of a mesh; its policy is keyed by `EDGE_IDENTITY`. */
  role: z.enum(['workload', 'coordinator', 'edge']),
  san: z
    .array(z.string().refine(isUsableSan, 'must be a host name or an IP address'))
    .min(1, 'has no subject alternative name')
    .max(SAN_MAX)
    .refine(isUnique, UNIQUE),
  workloadSecretId: z
    .string()
    .regex(/^[A-Za-z0-9][A-Za-z0-9._/-]{0,127}$/, 'is not a valid secret ID')
    .exactOptional(),
  /**
   * Node keys whose `process` evidence may prove this identity. Default: every key in the reference
   * values for workloads, and none for other roles.
   */
  nodeKeys: nodeKeyList.exactOptional(),
  /** IDs of the keys allowed to have signed the spore, as reported by the node. Default: any. */
  signers: z.array(hexBytes(32)).min(1).max(KEYS_MAX).exactOptional(),
  /**
   * Names of the reference values (`name` in `sevSnp` and `tdx`) that may prove this identity. If
   * omitted, no hardware evidence is accepted, because the host chooses the identity in that
   * evidence at launch.
   */
  measurements: z
    .array(measurementName)
    .min(1)
    .max(MEASUREMENTS_MAX)
    .refine(isUnique, UNIQUE)
    .exactOptional(),
});

/** RSA public keys: SubjectPublicKeyInfo in canonical base64. The key size is checked on use. */
const rsaKey = z.base64().min(300).max(1600);

/** The whole manifest; unknown fields are refused at every level. */
const meshManifestSchema = z.strictObject({
  kind: z.literal('MeshManifest'),
  version: z.literal(1),
  trustDomain: z.string().max(255).refine(isHost, 'is not a valid trust domain'),
  /** Keyed by attested identity: a spore digest, or a guest's host data. */
  policies: z
    .record(hexBytes(32), policy)
    .refine((all) => Object.keys(all).length > 0, 'has no policy')
    .refine((all) => Object.keys(all).length <= POLICIES_MAX, `has over ${POLICIES_MAX} policies`),
  /**
   * SHA-256 of the SubjectPublicKeyInfo of each key that may set the next manifest. If empty, the
   * manifest is final.
   */
  workloadOwnerKeyDigests: z.array(hexBytes(32)).max(KEYS_MAX).refine(isUnique, UNIQUE),
  /**
   * Keys that can recover a Coordinator when no peer can. If empty, losing every Coordinator loses
   * the mesh.
   */
  seedShareOwnerKeys: z.array(rsaKey).max(KEYS_MAX).refine(isUnique, UNIQUE),
  referenceValues: referenceValuesSchema,
  /** Default: the mesh's original root. */
  roots: rootListOf(rootSchema).exactOptional(),
  revoked: revokedSchema.exactOptional(),
});

/** A manifest that passed every check. */
export type MeshManifest = z.output<typeof meshManifestSchema>;
/** The permissions that the manifest grants to one identity. */
export type MeshPolicy = MeshManifest['policies'][string];
export type { ReferenceValues } from './reference-values.schema.ts';

/** Validates a manifest. Throws MESH_ERR_COORDINATOR_MANIFEST_INVALID, listing the violations. */
export function parseMeshManifest(value: unknown): MeshManifest {
  const parsed = meshManifestSchema.safeParse(value, { error: suggestKeys });
  if (!parsed.success) throw manifestInvalid(findingsOf(parsed.error));
  return parsed.data;
}

/** Returns the policy for an identity, if the manifest has one. */
export const policyOf = (manifest: MeshManifest, identity: string): MeshPolicy | undefined =>
  Object.hasOwn(manifest.policies, identity) ? manifest.policies[identity] : undefined;

/** The verified claims that select a policy. */
export interface ProvenClaims {
  readonly identity: string;
  readonly attested?: AttestedClaims;
  /** Names of the reference values that hardware evidence matched. */
  readonly measurements?: readonly string[];
}

/**
 * Returns the policy for verified evidence, looked up by identity and then by app, provided that
 * the policy accepts the evidence's node key or measurement.
 */
export function policyFor(manifest: MeshManifest, proven: ProvenClaims): MeshPolicy | undefined {
  const { identity, attested } = proven;
  const claims = attested?.kind === 'process' ? attested.claims : undefined;
  if (claims && manifest.revoked?.includes(claims.instance)) return undefined;
  const app = claims?.appIdentity;
  const ofApp = app === undefined ? undefined : policyOf(manifest, app);
  const policy = policyOf(manifest, identity) ?? (ofApp?.role === 'workload' ? ofApp : undefined);
  return policy && isProvenBy(policy, proven) ? policy : undefined;
}

function isProvenBy(policy: MeshPolicy, { attested, measurements = [] }: ProvenClaims): boolean {
  if (attested === undefined) return false;
  if (attested.kind !== 'process')
    return policy.measurements?.some((name) => measurements.includes(name)) ?? false;
  if (policy.signers?.includes(attested.claims.signer ?? '') === false) return false;
  return policy.nodeKeys?.includes(attested.claims.nodeKey) ?? policy.role === 'workload';
}

/** The SPIFFE ID of a policy (SPIFFE ID §2). Names are DNS labels, so nothing needs escaping. */
export const spiffeIdOf = ({ trustDomain }: MeshManifest, { role, name }: MeshPolicy): string =>
  `spiffe://${trustDomain}/${role}/${name}`;

const findingsOf = ({ issues }: z.ZodError): readonly string[] =>
  issues.map(({ path, message }) => `${path.map(String).join('.') || 'the manifest'}: ${message}`);

/** Creates MESH_ERR_COORDINATOR_MANIFEST_INVALID with the first `FINDINGS_MAX` findings. */
export function manifestInvalid(findings: readonly string[]): CodedError {
  const listed = findings.slice(0, FINDINGS_MAX);
  const more = findings.length - listed.length;
  return coordinatorError(
    'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
    `Invalid mesh manifest: ${listed.join('; ')}${more > 0 ? `; ${more} more` : ''}.`,
    { details: { findings: listed } },
  );
}
