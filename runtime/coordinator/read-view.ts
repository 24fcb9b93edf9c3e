/** Builds a Coordinator's view from its components. */
import { X509Certificate, hash } from 'node:crypto';
import type { CoordinatorState } from '../../actors/coordinator/state-cell.ts';
import { FRONT_ID, RECOVERY_ID, STATEGUARD_ID } from '../../actors/coordinator/paths.ts';
import type { CoordinatorPorts } from '../../actors/coordinator/ports/services.ts';
import type { Supervision } from '../../actors/workload/ports/supervision.ts';
import type { FrontContext } from '../../machines/coordinator/coordinator-front.machine.ts';
import type { RecoveryReason } from '../../machines/coordinator/recovery.machine.ts';
import type {
  GuardStatus,
  StateguardContext,
} from '../../machines/coordinator/stateguard.machine.ts';
import { AUTHORITY_LEFT_MS } from '../../machines/workload/certificate-rules.ts';
import { FIRST_ROOTS, rootsAt } from '../../machines/coordinator/roots.ts';
import { authoritiesAt, serialOf } from './x509/certificate-authority.ts';
import type { KnownPeer } from './history/peers.fs.ts';
import { spiffeIdOf, type MeshManifest } from '../../machines/coordinator/mesh-manifest.schema.ts';
import {
  MANIFESTS_SHOWN_MAX,
  POLICIES_SHOWN_MAX,
  type AuthorityCertificate,
  type CollateralState,
  type CoordinatorView,
  type ManifestEntry,
  type OwnerKeys,
  type PolicyEntry,
  type RootEntry,
} from './coordinator-view.ts';

export interface ViewSources {
  readonly name: string;
  readonly ports: Pick<CoordinatorPorts, 'cell' | 'clock'>;
  readonly supervision: Pick<Supervision, 'snapshotOf'>;
  /** The path of the Coordinator's supervisor. */
  readonly path: string;
  readonly peers: () => Promise<readonly KnownPeer[]>;
  readonly connections: () => CoordinatorView['connections'];
  readonly collateral: () => readonly CollateralState[];
  readonly startedAtMs: number;
}

const REASONS: Readonly<Record<Exclude<GuardStatus, 'ready'>, string>> = {
  empty: 'No manifest is set.',
  recovering: 'The state in the history has not been recovered yet.',
  stale: 'The history has a newer state than this Coordinator.',
  storeUnavailable: 'The history cannot be read.',
};

/** The maximum number of transitions whose first-seen time is recorded. */
const SEEN_MAX = 1024;

/**
 * Returns a function that reads the current view. Its only state is when each transition was first
 * seen.
 */
export function createViewReader(sources: ViewSources): () => Promise<CoordinatorView> {
  const { cell, clock } = sources.ports;
  const seenAt = new Map<string, string>();
  const timeOf = (atMs: number): string => new Date(atMs).toISOString();

  cell.onStatus(({ held: current }) => {
    if (current === null || seenAt.has(current.transition) || seenAt.size >= SEEN_MAX) return;
    // A manifest that already existed at startup has no known time.
    const isFirst = seenAt.size === 0 && current.generation > 1;
    seenAt.set(current.transition, isFirst ? '' : timeOf(clock.now()));
  });

  const contextOf = <Context>(id: string): Context | undefined =>
    (
      sources.supervision.snapshotOf(`${sources.path}/${id}`) as
        | { readonly context?: Context }
        | undefined
    )?.context;

  return async () => {
    const { status: state } = cell.published;
    const { current } = cell;
    const front = contextOf<FrontContext>(FRONT_ID);
    const recovery = contextOf<{ failure: RecoveryReason | null }>(RECOVERY_ID);
    const guard = contextOf<StateguardContext>(STATEGUARD_ID);

    const failure = recovery?.failure ?? null;
    const isBehind = state === 'recovering' || state === 'stale';
    const detail = state === 'storeUnavailable' ? guard?.failure : isBehind ? failure?.message : '';
    const served = state === 'recovering' ? guard?.served : null;
    const authority = current && authorityOf(current, clock.now());
    const lost = served ? `Generation ${served.generation} was served before the restart.` : '';

    return {
      name: sources.name,
      address: front && front.port > 0 ? { host: front.host, port: front.port } : null,
      state,
      reason: state === 'ready' ? null : [REASONS[state], lost, detail].filter(Boolean).join(' '),
      warnings: [
        ...(cell.historyFailure && state !== 'storeUnavailable'
          ? [`The history cannot be used: ${cell.historyFailure}`]
          : []),
        ...(authority ? endWarnings(authority, clock.now()) : []),
        ...collateralWarnings(sources.collateral(), clock.now()),
      ],
      trustDomain: current?.manifest.trustDomain ?? null,
      generation: current?.generation ?? null,
      transition: current?.record.transition ?? null,
      manifests: current ? entriesOf(current, seenAt) : [],
      policies: current ? policiesOf(current.manifest) : [],
      policyCount: current ? Object.keys(current.manifest.policies).length : 0,
      owners: current && ownersOf(current.manifest),
      authority,
      roots: current ? rootsOf(current, clock.now()) : [],
      certificate: front?.certificate
        ? {
            spiffeId: front.certificate.spiffeId,
            notAfter: timeOf(front.certificate.notAfterMs),
          }
        : null,
      peers: await sources.peers(),
      connections: sources.connections(),
      collateral: sources.collateral(),
      lastRecoveryFailure: failure,
      startedAt: timeOf(sources.startedAtMs),
    };
  };
}

/** Vendors publish new lists every few weeks, so a week without a refresh needs attention. */
const COLLATERAL_OLD_MS = 7 * 24 * 3_600_000;

/** Returns warnings for missing or old collateral. */
export const collateralWarnings = (
  states: readonly CollateralState[],
  nowMs: number,
): readonly string[] =>
  states.flatMap(({ name, fetchedAtMs, failure }) => {
    if (fetchedAtMs === null)
      return [`${name} is missing, so hardware that needs it is rejected: ${failure}`];
    const ageMs = nowMs - fetchedAtMs;
    if (ageMs < COLLATERAL_OLD_MS) return [];
    const days = Math.floor(ageMs / (24 * 3_600_000));
    return [`${name} is ${days} days old${failure === null ? '' : `: ${failure}`}.`];
  });

const entriesOf = (
  { chain, manifests }: CoordinatorState,
  seenAt: ReadonlyMap<string, string>,
): readonly ManifestEntry[] =>
  chain
    .map((transition, index): ManifestEntry => ({
      generation: index + 1,
      transition,
      manifest: manifests[index] ?? '',
      seenAt: seenAt.get(transition) || null,
    }))
    .slice(-MANIFESTS_SHOWN_MAX)
    .toReversed();

/** Sorts by role, name and then identity, because two spores of one app have the same name. */
export const policiesOf = (manifest: MeshManifest): readonly PolicyEntry[] =>
  Object.entries(manifest.policies)
    .map(([identity, policy]): PolicyEntry => ({
      identity,
      name: policy.name,
      role: policy.role,
      spiffeId: spiffeIdOf(manifest, policy),
      san: policy.san,
      nodeKeys: policy.nodeKeys?.length ?? null,
    }))
    .toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1))
    .slice(0, POLICIES_SHOWN_MAX);

const rank = ({ role, name, identity }: PolicyEntry): string => `${role} ${name} ${identity}`;

const ownersOf = ({ workloadOwnerKeyDigests, seedShareOwnerKeys }: MeshManifest): OwnerKeys => ({
  workload: workloadOwnerKeyDigests.length,
  seedShare: seedShareOwnerKeys.length,
});

function authorityOf(state: CoordinatorState, nowMs: number) {
  const [issuing = state.authority] = authoritiesAt(state, nowMs);
  return {
    root: certificateOf(issuing.rootCertificate),
    mesh: certificateOf(issuing.meshCertificate),
  };
}

export const rootsOf = (
  { manifest, authority }: CoordinatorState,
  nowMs: number,
): readonly RootEntry[] =>
  rootsAt(manifest.roots ?? FIRST_ROOTS, nowMs).map(({ id, issuesFrom, trustedUntil }) => ({
    serialNumber: serialOf(authority.under(id).rootCertificate),
    issuesFrom: issuesFrom ?? null,
    trustedUntil: trustedUntil ?? null,
  }));

/**
 * Warns of CA certificates that expire soon. Rotating the root also replaces the mesh authority.
 */
export const endWarnings = (
  { root, mesh }: NonNullable<CoordinatorView['authority']>,
  nowMs: number,
): readonly string[] =>
  Object.entries({ root, 'mesh authority': mesh })
    .filter(([, { notAfter }]) => Date.parse(notAfter) - nowMs < AUTHORITY_LEFT_MS)
    .map(
      ([name, { notAfter }]) =>
        `The ${name} expires on ${notAfter.slice(0, 10)}. Replace it: mesh cert rotate`,
    );

function certificateOf(der: Uint8Array): AuthorityCertificate {
  const { subject, publicKey, validFromDate, validToDate } = new X509Certificate(der);
  const spki = publicKey.export({ type: 'spki', format: 'der' });
  return {
    subject,
    fingerprint: hash('sha256', spki),
    notBefore: validFromDate.toISOString(),
    notAfter: validToDate.toISOString(),
  };
}
