/** Builds the public view of a mesh's certificates from the snapshots of their actors. */
import { EDGE_CERTIFICATE, certificatePath } from '../../../actors/workload/paths.ts';
import {
  AUTHORITY_LEFT_MS,
  renewAtMs,
  type CertificateContext,
  type CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { MeshParts } from '../compose.ts';
import type { CertificateState, CertificateView } from '../../workload/mesh-status.ts';

type Owner = Pick<CertificateView, 'app' | 'node' | 'instance'>;

type Viewed = Pick<MeshParts, 'tree'> & Partial<Pick<MeshParts, 'identities'>>;

interface CertificateSnapshot {
  readonly value: string | { readonly missing?: string; readonly held?: string };
  readonly context: CertificateContext;
}

const EDGE_OWNER: Owner = { app: null, node: null, instance: null };

/** Maps the state machine's state to a certificate state. */
export function certificateState({ value, context }: CertificateSnapshot): CertificateState {
  if (typeof value === 'string') return 'obtaining';
  if (value.held !== undefined) return value.held === 'fresh' ? 'valid' : 'renewing';
  if (context.certificate !== null) return 'expired';
  return context.failure?.isFinal === true ? 'refused' : 'obtaining';
}

const timeOf = (atMs: number): string => new Date(atMs).toISOString();

function viewOf({ tree, identities }: Viewed, path: string, owner: Owner): CertificateView | null {
  const snapshot = tree.snapshotOf(path) as unknown as CertificateSnapshot | undefined;
  if (snapshot?.context === undefined) return null;
  const { certificate, failure, renewals } = snapshot.context;
  const served = identities?.served.get(owner.instance ?? '');
  const authorityMs = certificate?.authorityNotAfterMs;
  return {
    ...owner,
    state: certificateState(snapshot),
    spiffeId: certificate?.spiffeId ?? null,
    serialNumber: certificate?.serialNumber ?? null,
    notAfter: certificate && timeOf(certificate.notAfterMs),
    renewAt: certificate && timeOf(renewAtMs(certificate)),
    renewals,
    failure: failure && `${failure.code}: ${failure.message}`,
    ...(served && {
      served: { serialNumber: served.serialNumber, notAfter: timeOf(served.notAfterMs) },
    }),
    ...(authorityMs !== undefined && { authorityNotAfter: timeOf(authorityMs) }),
  };
}

/** The certificate of one instance, or null if the instance does not use one. */
export const certificateOf = (
  mesh: Viewed,
  { app, node: agent, instance }: Pick<InstanceRecord, 'app' | 'node' | 'instance'>,
): CertificateView | null =>
  viewOf(mesh, certificatePath(agent, instance), { app, node: agent, instance });

/**
 * The certificate held by the actor at `path`, and its renewal step. Undefined if the actor holds
 * no valid certificate.
 */
export function currentCertificateOf(
  { tree }: Viewed,
  path: string,
): { readonly cert: CertificateInfo; readonly step: string } | undefined {
  const snapshot = tree.snapshotOf(path) as unknown as CertificateSnapshot | undefined;
  const step = typeof snapshot?.value === 'object' ? snapshot.value.held : undefined;
  const cert = snapshot?.context.certificate;
  return cert && step !== undefined ? { cert, step } : undefined;
}

/**
 * Lists the edge's certificate, then those of instances by app. Empty if the mesh has no
 * Coordinator.
 */
export async function certificateRows(
  mesh: Viewed & Pick<MeshParts, 'fabric'>,
): Promise<readonly CertificateView[]> {
  const edge = viewOf(mesh, EDGE_CERTIFICATE, EDGE_OWNER);
  if (edge === null) return [];
  const records = await mesh.fabric.instances();
  const views = records.flatMap((record) => certificateOf(mesh, record) ?? []);
  return [edge, ...views.toSorted((a, b) => sortKey(a).localeCompare(sortKey(b)))];
}

/**
 * Warns of expiries that renewal alone does not fix: at most one warning for the CA and one for
 * each app.
 */
export function certificateWarnings(rows: readonly CertificateView[], nowMs: number) {
  const warnings = new Map<string, { app: string | null; text: string; command: string }>();
  for (const { app, authorityNotAfter: end, served, renewAt, notAfter } of rows) {
    if (end !== undefined && Date.parse(end) - nowMs < AUTHORITY_LEFT_MS)
      warnings.set('mesh-authority', {
        app: null,
        text: `The certificate authority that signs app certificates expires on ${end.slice(0, 10)}`,
        command: 'mesh cert rotate',
      });
    // Halfway between renewal and expiry, so the restart has failed or the manifest forbids it.
    const quarterMs = (Date.parse(notAfter ?? '') - Date.parse(renewAt ?? '')) / 2;
    if (served !== undefined && Date.parse(served.notAfter) - nowMs < quarterMs)
      warnings.set(`served-certificate ${app}`, {
        app,
        text: `${app} has not loaded its renewed certificate; the one it serves expires at ${served.notAfter}`,
        command: `mesh restart ${app}`,
      });
  }
  return [...warnings].map(([key, warning]) => ({ key, ...warning }));
}

const sortKey = ({ app, node: agent, instance }: Owner): string => `${app} ${agent} ${instance}`;
