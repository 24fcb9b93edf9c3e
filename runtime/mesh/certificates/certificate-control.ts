/** Mesh-wide certificate operations, as opposed to those of a single instance. */
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { certificateError, downgradeError } from '../../../machines/workload/certificate-errors.ts';
import { OBTAIN_TIMEOUT_MS, failureOf } from '../../../machines/workload/certificate-rules.ts';
import type { IssuedCertificate } from '../../coordinator/client/issued.fs.ts';
import type { CertificateControl } from './certificate-operations.ts';
import type { MeshParts } from '../compose.ts';
import { queryAll } from '../server-api/server-views.ts';
import { instanceRows } from '../apps/mesh-view.ts';
import { manifestOfPlan } from '../jobs/jobs.ts';

/** Follows the rules of `CertificateReloader`, which can check only what a TLS server presents. */
async function appsNotReloading(mesh: MeshParts): Promise<readonly string[]> {
  const certified = (await instanceRows(mesh)).filter(({ identity }) => identity?.spiffeId);
  const apps = [];
  for (const app of new Set(certified.map((row) => row.app))) {
    const plan = await mesh.fabric.plan(app);
    // An app with an unreadable package is not notified either.
    const manifest = plan && (await manifestOfPlan(mesh, plan).catch(() => undefined));
    const { onRenewal, serve } = manifest ?? {};
    if (onRenewal === 'none' || (onRenewal === undefined && serve?.tls !== 'mesh')) apps.push(app);
  }
  return apps;
}

export const certificateControl = (mesh: MeshParts): CertificateControl => ({
  issuedCertificates: async () => {
    const [{ answers, silent: unreachable }, authority, notReloading] = await Promise.all([
      queryAll(mesh, 'issued'),
      mesh.identities?.certifier.trust(),
      appsNotReloading(mesh),
    ]);
    const withEnd = (one: IssuedCertificate): IssuedCertificate => {
      if (authority === undefined || authority.roots.length === 0) return one;
      const root = authority.roots.find(({ serialNumber }) => serialNumber === one.root);
      const rootEnd = root === undefined ? 'ended' : root.trustedUntil;
      return rootEnd === null ? one : { ...one, rootEnd };
    };
    const all = answers.flatMap(({ answer }) => answer).map(withEnd);
    return {
      silent: unreachable,
      notReloading,
      certificates: all.toSorted((a, b) => b.issuedAt.localeCompare(a.issuedAt)),
    };
  },
  replaceRoot: async (replacement) => {
    const owned = mesh.identities?.builtIn ?? mesh.coordinator;
    if (owned?.replaceRoot !== undefined) return owned.replaceRoot(replacement);
    throw certificateError(
      'MESH_ERR_CERTIFICATE_NO_COORDINATOR',
      'Cannot replace the root certificate: this mesh does not run its own Coordinator.',
      { hint: 'Specify your Coordinator with --folder or --address.' },
    );
  },
});

interface Version {
  readonly app: string;
  readonly digest: Digest;
  readonly restart?: boolean;
}

/**
 * Throws MESH_ERR_CERTIFICATE_DOWNGRADE if the serving version has a certificate and its
 * replacement would not get one. This is checked up front, because a release command cannot be
 * undone and `stop_first` stops the old version first.
 */
export async function refuseDowngrade(mesh: MeshParts, next: Version): Promise<void> {
  const { app, digest } = next;
  const { certificates } = mesh.ports;
  if (certificates?.rehearse === undefined || mesh.identities?.builtIn !== undefined) return;
  const certified = (await instanceRows(mesh, { app })).filter((row) => row.identity?.spiffeId);
  if (!certified.some((row) => row.digest !== digest || next.restart === true)) return;
  try {
    await certificates.rehearse({ app, digest }, AbortSignal.timeout(OBTAIN_TIMEOUT_MS));
  } catch (error) {
    if (codeOf(error)?.startsWith('MESH_ERR_REPO_') === true) throw error;
    throw downgradeError(next, failureOf(error));
  }
}
