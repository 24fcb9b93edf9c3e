/**
 * The manifest of a mesh, version 1: who may join it and under which names, who may change it, who
 * can recover it, and what evidence must show. On disk and on the wire it is strict JSON; what
 * counts are its exact bytes, whose SHA-256 is in the transition.
 *
 * Version history: 1 is the first.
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

/** Bytes of a manifest: a thousand policies with long names. */
export const MESH_MANIFEST_BYTES_MAX = 256 * 1024;
/** Bytes of one policy document given along with a manifest. */
export const POLICY_BYTES_MAX = 256 * 1024;
/** Policies of one manifest. */
const POLICIES_MAX = 1024;
/** Names of one policy: certificates with more are refused by some TLS stacks. */
const SAN_MAX = 32;

const FINDINGS_MAX = 20;
const KEYS_MAX = 16;
const MEASUREMENTS_MAX = 64;

const LABEL = '[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?';
const NAME = new RegExp(`^${LABEL}$`);
/** RFC 1123 §2.1; no wildcard: it would let one workload speak for another. */
const HOST = new RegExp(`^(?=.{1,253}$)${LABEL}(?:\\.${LABEL})*$`);
/** A host whose last label is a number reads as an IPv4 address to some (RFC 3696 §2). */
const isHost = (text: string): boolean => HOST.test(text) && !/(?:^|\.)\d+$/.test(text);
const isAddress = (text: string): boolean =>
  z.ipv4().safeParse(text).success || z.ipv6().safeParse(text).success;

/** Whether a text can stand in a certificate as a DNS name or an address. */
export const isUsableSan = (text: string): boolean => isHost(text) || isAddress(text);

const policy = z.strictObject({
  /** Names the workload in its SPIFFE ID. */
  name: z.string().regex(NAME, 'is not a DNS label in lower case'),
  /** The edge is the proxy of a mesh; its policy is keyed by `EDGE_IDENTITY`. */
  role: z.enum(['workload', 'coordinator', 'edge']),
  san: z
    .array(z.string().refine(isUsableSan, 'is neither a host name nor an address'))
    .min(1, 'has no subject alternative name')
    .max(SAN_MAX)
    .refine(isUnique, UNIQUE),
  workloadSecretId: z
    .string()
    .regex(/^[A-Za-z0-9][A-Za-z0-9._/-]{0,127}$/, 'is not the id of a secret')
    .exactOptional(),
  /**
   * Node keys whose `process` evidence may prove this identity. Default for workloads: all of the
   * reference values; for other roles: none.
   */
  nodeKeys: nodeKeyList.exactOptional(),
  /** Ids of the keys that may have signed the spore, as the node says. Default: any. */
  signers: z.array(hexBytes(32)).min(1).max(KEYS_MAX).exactOptional(),
  /**
   * Names of the reference values (`name` in `sevSnp` and `tdx`) that may prove this identity. Without
   * any no evidence of hardware does: the identity in it is what the host has said at the launch.
   */
  measurements: z
    .array(measurementName)
    .min(1)
    .max(MEASUREMENTS_MAX)
    .refine(isUnique, UNIQUE)
    .exactOptional(),
});

/** RSA public keys: SubjectPublicKeyInfo, canonical base64. Their size is checked where they are used. */
const rsaKey = z.base64().min(300).max(1600);

/** The whole manifest; unknown fields are refused at every level. */
const meshManifestSchema = z.strictObject({
  kind: z.literal('MeshManifest'),
  version: z.literal(1),
  trustDomain: z.string().max(255).refine(isHost, 'is not a trust domain'),
  /** By the identity that evidence proves: the digest of a spore, or the host data of a guest. */
  policies: z
    .record(hexBytes(32), policy)
    .refine((all) => Object.keys(all).length > 0, 'has no policy')
    .refine((all) => Object.keys(all).length <= POLICIES_MAX, `has over ${POLICIES_MAX} policies`),
  /** SHA-256 of the SubjectPublicKeyInfo of those who may set the next manifest; none: it is the last. */
  workloadOwnerKeyDigests: z.array(hexBytes(32)).max(KEYS_MAX).refine(isUnique, UNIQUE),
  /** Who can recover a Coordinator when no peer can. Without any, the mesh ends with the last of them. */
  seedShareOwnerKeys: z.array(rsaKey).max(KEYS_MAX).refine(isUnique, UNIQUE),
  referenceValues: referenceValuesSchema,
  /** Default: the root that the mesh began with. */
  roots: rootListOf(rootSchema).exactOptional(),
  revoked: revokedSchema.exactOptional(),
});

/** A manifest that passed every check. */
export type MeshManifest = z.output<typeof meshManifestSchema>;
/** What the manifest grants one identity. */
export type MeshPolicy = MeshManifest['policies'][string];
export type { ReferenceValues } from './reference-values.schema.ts';

/** Checks a manifest; MESH_ERR_COORDINATOR_MANIFEST_INVALID with every finding. */
export function parseMeshManifest(value: unknown): MeshManifest {
  const parsed = meshManifestSchema.safeParse(value);
  if (!parsed.success) throw manifestInvalid(findingsOf(parsed.error));
  return parsed.data;
}

/** The policy of an identity; `undefined` where the manifest names none. */
export const policyOf = (manifest: MeshManifest, identity: string): MeshPolicy | undefined =>
  Object.hasOwn(manifest.policies, identity) ? manifest.policies[identity] : undefined;

/** What sound evidence proves, as far as a policy is chosen by it. */
export interface ProvenClaims {
  readonly identity: string;
  readonly attested?: AttestedClaims;
  /** Names of the reference values that evidence of hardware has met. */
  readonly measurements?: readonly string[];
}

/**
 * The policy that sound evidence is given: that of its identity, or else of its app, if the policy
 * accepts the node key or the measurement behind it.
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

/** The one SPIFFE ID of a policy (SPIFFE ID §2): names are labels, so nothing needs escaping. */
export const spiffeIdOf = ({ trustDomain }: MeshManifest, { role, name }: MeshPolicy): string =>
  `spiffe://${trustDomain}/${role}/${name}`;

const findingsOf = ({ issues }: z.ZodError): readonly string[] =>
  issues.map(({ path, message }) => `${path.map(String).join('.') || 'the manifest'}: ${message}`);

/** MESH_ERR_COORDINATOR_MANIFEST_INVALID with these findings, or the first of them. */
export function manifestInvalid(findings: readonly string[]): CodedError {
  const listed = findings.slice(0, FINDINGS_MAX);
  const more = findings.length - listed.length;
  return coordinatorError(
    'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
    `Reading a mesh manifest: ${listed.join('; ')}${more > 0 ? `; ${more} more` : ''}.`,
    { details: { findings: listed } },
  );
}
