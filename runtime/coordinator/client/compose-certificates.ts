/**
 * Wires up the certificate components of a mesh. This file is loaded only if the mesh has a
 * Coordinator.
 */
import {
  certificateChildSpec,
  createCertificateLogic,
} from '../../../actors/workload/certificate.actor.ts';
import { EDGE_CERTIFICATE_ID } from '../../../actors/workload/paths.ts';
import type { Certificates } from '../../../actors/workload/ports/certificates.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type {
  CertificateSubject,
  CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import { ONLY_SERVER } from '../../../machines/workload/plan.ts';
import type { ChildSpec, Logger } from '../../../supervisor/index.ts';
import { homeIdOf } from '../../system/home.ts';
import { BuiltInCoordinator, type BuiltInOptions } from '../built-in/built-in.ts';
import { hasOwnCoordinator } from '../built-in/has-own-coordinator.ts';
import type { CoordinatorParts } from '../compose-coordinator.ts';
import type { MeshCoordinator } from '../mesh-coordinator.ts';
import { AddressTls, type AddressTlsOptions } from './address-tls.ts';
import type { Certifier } from './certifier.ts';
import { CommandCertificates } from './command-certificates.ts';
import {
  createCertificates,
  type CertificatesOptions,
  signerOf,
} from './coordinator-certificates.ts';
import { sourceOf, sourceOfOwn, type CoordinatorLink } from './coordinator-link.ts';
import { recordIssued } from './issued.fs.ts';
import { MeshTls, type ServedCertificate } from './mesh-tls.ts';

/** The certificates of the instances and the edge, and the edge's mutual TLS client. */
export interface MeshIdentities {
  readonly certificates: Certificates;
  readonly tls: MeshTls;
  /** The actor that manages the edge's own certificate. */
  readonly edge: ChildSpec;
  /** Creates the TLS handler for app addresses. */
  readonly addressTls: (fabric: AddressTlsOptions['fabric']) => AddressTls;
  readonly certifier: Certifier;
  /** Set if the built-in Coordinator is the certifier. Close it after the tree has stopped. */
  readonly builtIn: BuiltInCoordinator | undefined;
  /**
   * The certificate that each instance was last seen serving, if it differs from the latest one
   * issued.
   */
  readonly served: Map<string, ServedCertificate>;
}

/** The first of `link`, `own` and `builtIn` that is set selects the Coordinator. */
export interface MeshIdentitiesOptions extends Pick<
  CertificatesOptions,
  'paths' | 'repo' | 'clock'
> {
  readonly link: CoordinatorLink | undefined;
  readonly tree?: BuiltInOptions['tree'];
  readonly own: (CoordinatorParts & Pick<MeshCoordinator, 'replaceRoot'>) | undefined;
  readonly builtIn?:
    | (Pick<BuiltInOptions, 'share' | 'tree'> & { readonly fabric: Fabric })
    | undefined;
  /** This server's name. */
  readonly machine?: string | undefined;
  readonly random: Random;
  readonly warn: Warn;
  readonly logger?: Logger | undefined;
}

/** The network client is imported only if it is needed. */
async function certifierFor(options: MeshIdentitiesOptions): Promise<Certifier | undefined> {
  const { link, own, builtIn, clock, paths } = options;
  const source = link
    ? await sourceOf(link, paths.home)
    : own && (await sourceOfOwn(own, paths.home));
  if (source !== undefined)
    return (await import('./ask-coordinator.ts')).certifierOf({
      ...source,
      clock,
      tree: options.tree,
    });
  if (builtIn === undefined) return undefined;
  const planned = () => plannedIn(builtIn.fabric, options.repo);
  if (!hasOwnCoordinator(paths.home))
    return new BuiltInCoordinator({ ...options, ...builtIn, planned, home: paths.home });
  const found =
    'This state directory has its own Coordinator. Specify it with --coordinator, or in a script with the option `coordinator`.';
  options.warn('apps get no certificates', found);
  return undefined;
}

/** Skips apps that cannot be read. Their instances report the error. */
async function plannedIn(fabric: Fabric, repo: MeshIdentitiesOptions['repo']) {
  const found = await Promise.allSettled(
    (await fabric.apps().catch(() => [])).map(async (app) => {
      const plan = await fabric.plan(app);
      if (plan?.intent !== 'run') return [];
      const { identity, integrity } = await repo.manifest(plan.digest);
      return identity === 'none' ? [] : [[app, signerOf(integrity)] as const];
    }),
  );
  return found.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
}

/** Records an issued certificate in the log and in the list of certificates. */
const issuedRecorder =
  ({ paths, machine: server = ONLY_SERVER, logger, warn }: MeshIdentitiesOptions) =>
  async (subject: CertificateSubject, info: CertificateInfo): Promise<void> => {
    const { serialNumber, spiffeId, roots: [root = ''] = [] } = info;
    const { app, instance } = subject.kind === 'edge' ? { app: null, instance: 'edge' } : subject;
    const issuedAt = new Date(info.issuedAtMs).toISOString();
    const notAfter = new Date(info.notAfterMs).toISOString();
    const holder = app === null ? 'the edge' : `${app}, instance ${instance}`;
    const message = `certificate ${serialNumber} issued to ${holder} on ${server}, until ${notAfter}`;
    logger?.({ level: app === null ? 'debug' : 'info', message });
    const issued = {
      serialNumber,
      app,
      instance,
      machine: server,
      spiffeId,
      root,
      issuedAt,
      notAfter,
    };
    await recordIssued(paths.home, issued).catch((error: unknown) => {
      warn(`adding ${serialNumber} to the list of certificates`, error);
    });
  };

/**
 * Resolves with undefined if there is no Coordinator to use. Rejects with the errors of `sourceOf`.
 */
export async function composeCertificates(
  options: MeshIdentitiesOptions,
): Promise<MeshIdentities | undefined> {
  const { clock, random, warn } = options;
  const certifier = await certifierFor(options);
  if (certifier === undefined) return undefined;
  const builtIn = certifier instanceof BuiltInCoordinator ? certifier : undefined;
  const tls = new MeshTls(clock);
  const certificates = createCertificates({
    ...options,
    certifier,
    onEdge: (pem, spiffeId) => tls.setIdentity(pem, spiffeId),
    onIssued: issuedRecorder(options),
  });
  const commands = new CommandCertificates({ certificates, clock, warn });
  const logic = createCertificateLogic({ certificates, clock, warn });
  const input = { subject: { kind: 'edge' }, jitter: random.fraction() } as const;
  const edge = certificateChildSpec(EDGE_CERTIFICATE_ID, logic, input);
  const homeId = homeIdOf(options.paths.home);
  const addressTls: MeshIdentities['addressTls'] = (fabric) =>
    new AddressTls({ certificates, commands, fabric, homeId, clock, warn });
  const rest = { tls, edge, addressTls, certifier, builtIn, served: new Map() };
  // The mesh starts a Coordinator that it owns, so it waits for that one as it does for the
  // built-in one.
  const isOwned = options.link === undefined && options.own?.replaceRoot !== undefined;
  const isBuiltIn = certifier.isBuiltIn || isOwned;
  return { certificates: { ...certificates, commands, isBuiltIn }, ...rest };
}
