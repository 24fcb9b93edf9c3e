import { hash } from 'node:crypto';
import { COORDINATOR_IDENTITY, EDGE_IDENTITY } from '../../machines/coordinator/identities.ts';
import {
  isUsableSan,
  MESH_MANIFEST_BYTES_MAX,
  POLICIES_MAX,
  parseMeshManifest,
  policyOf,
  type MeshManifest,
} from '../../machines/coordinator/mesh-manifest.schema.ts';
import { appIdentity } from './app-identity.ts';

/** The entries of a first manifest. Keys are 64 hex digits unless stated otherwise. */
export interface ManifestTemplate {
  readonly trustDomain: string;
  /** The node keys of the Coordinators. No other key may prove that identity. */
  readonly coordinatorKeys: readonly string[];
  /** The node keys of the agents. */
  readonly nodeKeys: readonly string[];
  /** The spores that get certificates, each with its digest and app name. */
  readonly workloads: readonly { readonly digest: string; readonly app: string }[];
  /** The workload owner's key, as a DER SubjectPublicKeyInfo. */
  readonly workloadOwner: Uint8Array;
  /** The seed share owner's key, as a DER SubjectPublicKeyInfo. Default: none. */
  readonly seedShareOwner?: Uint8Array;
}

/**
 * These names match any local process, so only Coordinators get them, for their owners to connect
 * to.
 */
const LOCAL = ['localhost', '127.0.0.1'];

/**
 * Builds a single-server manifest in which the Coordinators, the edge and the spores all use
 * process evidence. Throws MESH_ERR_COORDINATOR_MANIFEST_INVALID for an invalid entry.
 */
export function manifestOf(template: ManifestTemplate): MeshManifest {
  const { trustDomain, coordinatorKeys, nodeKeys, workloads, seedShareOwner } = template;
  const agents = unique(nodeKeys);
  const byAgents = agents.length > 0 ? { nodeKeys: agents } : {};
  const spores = workloads.map((one) => [one.digest, policyFor(one, trustDomain, agents)]);
  const edge = { name: 'edge', role: 'edge', san: ['edge', `edge.${trustDomain}`], ...byAgents };
  return parseMeshManifest({
    kind: 'MeshManifest',
    version: 1,
    trustDomain,
    policies: withOwnNames(trustDomain, {
      [COORDINATOR_IDENTITY]: {
        name: 'coordinator',
        role: 'coordinator',
        san: ['coordinator', `coordinator.${trustDomain}`, ...LOCAL],
        nodeKeys: unique(coordinatorKeys),
      },
      ...(agents.length > 0 && { [EDGE_IDENTITY]: edge }),
      ...Object.fromEntries(spores),
    }),
    workloadOwnerKeyDigests: [hash('sha256', template.workloadOwner)],
    seedShareOwnerKeys: seedShareOwner ? [Buffer.from(seedShareOwner).toString('base64')] : [],
    referenceValues: {
      process: { nodeKeys: unique([...coordinatorKeys, ...nodeKeys]) },
      hardware: 'optional',
    },
  });
}

/**
 * The number of versions of one app that the manifest keeps, which covers the running, next and
 * previous versions.
 */
const VERSIONS_MAX = 8;

/** Drops an app's oldest versions above the limit. Deploying one of them adds it again. */
function newestVersions<Policy extends Named>(
  policies: Readonly<Record<string, Policy>>,
): Record<string, Policy> {
  const counts = new Map<string, number>();
  const newestFirst = Object.entries(policies).toReversed();
  return Object.fromEntries(
    newestFirst
      .filter(([, { role, name }]) => {
        const count = (counts.get(`${role}/${name}`) ?? 0) + 1;
        counts.set(`${role}/${name}`, count);
        return count <= VERSIONS_MAX;
      })
      .toReversed(),
  );
}

interface Named {
  readonly role: string;
  readonly name: string;
  readonly san: readonly string[];
}

/**
 * Makes each subject alternative name unique to one workload. A later policy loses the names that
 * are already taken, for example by the edge if an app is called `edge`.
 */
function withOwnNames<Policy extends Named>(
  trustDomain: string,
  policies: Readonly<Record<string, Policy>>,
): Record<string, Policy> {
  const owners = new Map<string, string>();
  return Object.fromEntries(
    Object.entries(policies).map(([identity, policy]) => {
      const owner = `${policy.role}/${policy.name}`;
      const own = policy.san.filter((one) => (owners.get(one) ?? owner) === owner);
      const san = own.length > 0 ? own : [`${policy.name}.${policy.role}.${trustDomain}`];
      for (const one of san) owners.set(one, owner);
      return [identity, { ...policy, san }];
    }),
  );
}

/** Builds a spore's policy. If `agents` is empty, evidence from any node key is accepted. */
const policyFor = (
  { app }: ManifestTemplate['workloads'][number],
  trustDomain: string,
  agents: readonly string[],
) => ({
  name: app,
  role: 'workload' as const,
  // A name of only digits would be parsed as an IP address.
  san: [app, `${app}.${trustDomain}`].filter(isUsableSan),
  workloadSecretId: app,
  ...(agents.length > 0 && { nodeKeys: [...agents] }),
});

/**
 * Adds a policy for a spore, accepting the same node keys as the edge's policy, and keeps only the app's newest `versionsMax`
 * builds. A build that is allowed again becomes the newest. Returns `undefined` if nothing changes.
 * Throws MESH_ERR_COORDINATOR_MANIFEST_INVALID for an invalid entry.
 */
export function withWorkload(
  manifest: MeshManifest,
  workload: ManifestTemplate['workloads'][number],
  versionsMax = Infinity,
): MeshManifest | undefined {
  const { digest, app } = workload;
  const known = policyOf(manifest, digest);
  const builds = buildsIn(manifest).get(app) ?? [];
  const isRollback = builds.slice(0, -1).includes(digest);
  const surplus = builds
    .filter((one) => one !== digest)
    .toReversed()
    .slice(versionsMax - 1);
  if (known !== undefined && surplus.length === 0 && !isRollback) return undefined;

  const agents = policyOf(manifest, EDGE_IDENTITY)?.nodeKeys ?? [];
  const policy = known ?? policyFor(workload, manifest.trustDomain, agents);
  const { [digest]: _, ...others } = manifest.policies;
  const policies = withOwnNames(manifest.trustDomain, { ...others, [digest]: policy });
  for (const one of surplus) delete policies[one];
  const next = { ...manifest, policies };
  makeRoom(next);
  return parseMeshManifest(next);
}

/** The digests of each app's builds, oldest first. A policy with measurements names a guest, not a build. */
function buildsIn({ policies }: MeshManifest): Map<string, string[]> {
  const builds = Object.keys(policies).filter((digest) => {
    const { role, name = '', measurements } = policies[digest] ?? {};
    return role === 'workload' && measurements === undefined && digest !== appIdentity(name);
  });
  return Map.groupBy(builds, (digest) => policies[digest]?.name ?? '');
}

/** Room for the other changes of a manifest, such as revocations. */
const SPARE_BYTES = 16 * 1024;

/** While the manifest is full, removes the oldest build of the app that has the most. Every app keeps its newest builds. */
function makeRoom(manifest: MeshManifest): void {
  const isTooLarge = (spareBytes: number): boolean =>
    Buffer.byteLength(manifestText(manifest)) + spareBytes > MESH_MANIFEST_BYTES_MAX ||
    Object.keys(manifest.policies).length > POLICIES_MAX;
  if (!isTooLarge(0)) return;
  while (isTooLarge(SPARE_BYTES)) {
    const [most = []] = [...buildsIn(manifest).values()].toSorted((a, b) => b.length - a.length);
    const [oldest] = most;
    if (oldest === undefined || most.length <= VERSIONS_MAX) return;
    Reflect.deleteProperty(manifest.policies, oldest);
  }
}

/**
 * Adds a Coordinator's node key to the manifest. Returns `undefined` if the key is already listed.
 */
export function withCoordinator(manifest: MeshManifest, nodeKey: string): MeshManifest | undefined {
  const policy = policyOf(manifest, COORDINATOR_IDENTITY);
  const { process } = manifest.referenceValues;
  if (policy === undefined || policy.nodeKeys?.includes(nodeKey)) return undefined;
  const nodeKeys = unique([...(policy.nodeKeys ?? []), nodeKey]);
  const accepted = { nodeKeys: unique([...(process?.nodeKeys ?? []), nodeKey]) };
  return parseMeshManifest({
    ...manifest,
    policies: { ...manifest.policies, [COORDINATOR_IDENTITY]: { ...policy, nodeKeys } },
    referenceValues: { ...manifest.referenceValues, process: accepted },
  });
}

/**
 * Adds a template's missing identities and node keys to the current manifest. Returns `undefined`
 * if nothing is missing, or if the manifest requires hardware, which templates do not support.
 */
export function amend(inForce: MeshManifest, template: ManifestTemplate): MeshManifest | undefined {
  const wanted = manifestOf(template);
  const { process, hardware } = inForce.referenceValues;
  if (hardware === 'required') return undefined;
  const policies = Object.entries(wanted.policies).filter(
    ([identity]) => policyOf(inForce, identity) === undefined,
  );
  const known = process?.nodeKeys ?? [];
  const nodeKeys = unique([...known, ...(wanted.referenceValues.process?.nodeKeys ?? [])]);
  if (policies.length === 0 && nodeKeys.length === known.length) return undefined;
  return parseMeshManifest({
    ...inForce,
    policies: withOwnNames(
      inForce.trustDomain,
      newestVersions({ ...inForce.policies, ...Object.fromEntries(policies) }),
    ),
    referenceValues: { ...inForce.referenceValues, process: { nodeKeys } },
  });
}

const unique = (keys: readonly string[]): string[] => [...new Set(keys)];

/** Formats a manifest for reading and editing. These exact bytes are what is stored and hashed. */
export const manifestText = (manifest: MeshManifest): string =>
  `${JSON.stringify(manifest, null, 2)}\n`;
