/**
 * Cross-field rules for a well-formed manifest. They are checked only when a manifest is set, so
 * manifests already in the history stay readable.
 */
import { manifestInvalid, type MeshManifest, type MeshPolicy } from './mesh-manifest.schema.ts';

/** Throws MESH_ERR_COORDINATOR_MANIFEST_INVALID, listing every violation. */
export function checkManifestRules(manifest: MeshManifest): void {
  const findings = Object.entries(manifest.policies).flatMap(([identity, policy]) =>
    proofFaults(policy, manifest).map((fault) => `policies.${identity}: ${fault}`),
  );
  findings.push(...sharedNames(manifest));
  if (findings.length > 0) throw manifestInvalid(findings);
}

/** Reports a policy whose identity nobody could prove, or that anybody could claim. */
function proofFaults(policy: MeshPolicy, { referenceValues }: MeshManifest): readonly string[] {
  const { process, sevSnp = [], tdx = [], hardware } = referenceValues;
  const { role, nodeKeys, measurements = [] } = policy;
  const known = new Set([...sevSnp, ...tdx].flatMap(({ name }) => name ?? []));
  const unknown = measurements
    .filter((name) => !known.has(name))
    .map((name) => `lists the measurement ${name}, which is not in any reference value`);
  if (unknown.length > 0 || measurements.length > 0) return unknown;
  if (hardware === 'required') return ['lists no measurement, but the manifest requires hardware'];
  if (nodeKeys === undefined)
    return role === 'workload'
      ? []
      : [
          `has the role ${role} but lists neither node keys nor measurements, so any node could claim it`,
        ];
  const accepted = new Set(process?.nodeKeys);
  return nodeKeys
    .filter((key) => !accepted.has(key))
    .map((key) => `lists the node key ${key}, which is not in referenceValues.process.nodeKeys`);
}

/**
 * Plain HTTPS clients check only host names and addresses, so two workloads that share a name could
 * impersonate each other.
 */
function sharedNames({ policies }: MeshManifest): readonly string[] {
  const owners = new Map<string, string>();
  const shared = new Map<string, string>();
  for (const { role, name, san } of Object.values(policies)) {
    const owner = `${role}/${name}`;
    for (const one of san) {
      const first = owners.get(one) ?? owner;
      owners.set(one, first);
      if (first !== owner)
        shared.set(
          one,
          `policies: ${first} and ${owner} share the name ${one}; remove it from one of them`,
        );
    }
  }
  return [...shared.values()];
}
