/** One certificate actor for each instance that wants one: started before it, ended after it. */
import { certificateError, downgradeError } from '../../machines/workload/certificate-errors.ts';
import {
  failureOf,
  type CertificateFailure,
  type CertificateSubject,
  type HeldCertificate,
} from '../../machines/workload/certificate-rules.ts';
import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import type { LaunchSettings } from '../../machines/workload/instance-rules.ts';
import {
  certificateChildSpec,
  createCertificateLogic,
  type CertificateChange,
} from './certificate.actor.ts';
import { keepChild, type KeptChild } from './keep-child.ts';
import { certificatesPath } from './paths.ts';
import type { Certificates } from './ports/certificates.ts';
import type { WorkloadPorts } from './ports/instance.ts';

/** How long a launch waits for a certificate that it must have: a few tries of the actor. */
export const REQUIRED_WAIT_MS = 15_000;
/** How long it waits for one that it may do without, unless the first try fails before. */
export const OPTIONAL_WAIT_MS = 3_000;
/** For the built-in Coordinator, which a busy machine may still be loading; less than `CERTIFY_TIMEOUT_MS`. */
const BUILT_IN_WAIT_MS = 28_000;

type KeeperPorts = Pick<WorkloadPorts, 'tree' | 'clock' | 'random' | 'warn' | 'certificates'>;
type Environment = Readonly<Record<string, string>>;

/** An instance's certificate, as its own actor sees it. */
export interface InstanceCertificates {
  /**
   * Resolves with what the process is told of its files, once they are there; with nothing where the
   * manifest asks for none, or does without. MESH_ERR_CERTIFICATE_NO_COORDINATOR, _TIMEOUT, _NAME,
   * and what the last try failed of.
   */
  certify(
    record: InstanceRecord,
    settings: LaunchSettings,
    signal: AbortSignal,
  ): Promise<Environment>;
  /** An adopted instance goes on being renewed, if it was given a certificate. */
  keep(record: InstanceRecord): Promise<void>;
  /** No renewal from now on; the files go with the instance's folder. Idempotent. */
  release(record: InstanceRecord): Promise<void>;
}

const subjectOf = ({ app, node, instance, digest }: InstanceRecord): CertificateSubject => ({
  kind: 'instance',
  app,
  node,
  instance,
  digest,
});

/** The edge believes an instance by this part of its SPIFFE ID. */
export const certifiedAppOf = (spiffeId: string): string =>
  /^spiffe:\/\/[^/]+\/workload\/([^/]+)$/.exec(spiffeId)?.[1] ?? '';

function checkName({ app, instance }: InstanceRecord, { spiffeId }: HeldCertificate): void {
  if (certifiedAppOf(spiffeId) === app) return;
  throw certificateError(
    'MESH_ERR_CERTIFICATE_NAME',
    `Certifying ${instance}: it is ${spiffeId}, and the edge looks for ${app}.`,
  );
}

/** As an error again, for the reason of a deployment. */
const errorOf = (instance: string, { code, message }: CertificateFailure): Error =>
  Object.assign(new Error(`Instance ${instance} was not started: ${message}`), { code });

/** The reason of a deployment has no hint of its own. */
function downgradeReason(record: InstanceRecord, cause: unknown): Error {
  const { code, message, hint } = downgradeError(record, failureOf(cause));
  return Object.assign(new Error(`${message} ${hint}`), { code });
}

/** Those who wait for the first certificate of an instance. */
class Waiting {
  readonly #ends = new Map<string, (change: CertificateChange) => void>();

  notify(subject: CertificateSubject, change: CertificateChange): void {
    if (subject.kind === 'instance') this.#ends.get(subject.instance)?.(change);
  }

  /**
   * Resolves when it is held; rejects when that is refused, or with the last failure in the end. What
   * may do without does not wait for a second try: an outage must not slow down every start.
   */
  async first(
    instance: string,
    { clock, certificates }: Pick<WorkloadPorts, 'clock' | 'certificates'>,
    isRequired: boolean,
    signal: AbortSignal,
  ): Promise<HeldCertificate> {
    const isBuiltIn = certificates?.isBuiltIn === true;
    const usualMs = isRequired ? REQUIRED_WAIT_MS : OPTIONAL_WAIT_MS;
    const timeoutMs = isBuiltIn ? BUILT_IN_WAIT_MS : usualMs;
    const { promise, resolve, reject } = Promise.withResolvers<HeldCertificate>();
    let last: Error = certificateError(
      'MESH_ERR_CERTIFICATE_TIMEOUT',
      `Instance ${instance} was not started: no Coordinator gave a certificate in ${timeoutMs} ms.`,
    );
    this.#ends.set(instance, (change) => {
      if (change.type === 'held') return resolve(change.certificate);
      last = errorOf(instance, change.failure);
      const { code, isFinal } = change.failure;
      const isPatient = isRequired || (isBuiltIn && code !== 'MESH_ERR_CERTIFICATE_IO');
      return isFinal || !isPatient ? reject(last) : undefined;
    });
    const timer = clock.setTimeout(() => reject(last), timeoutMs);
    const abort = (): void => reject(signal.reason as Error);
    signal.addEventListener('abort', abort, { once: true });
    try {
      return await promise;
    } finally {
      this.#ends.delete(instance);
      clock.clearTimeout(timer);
      signal.removeEventListener('abort', abort);
    }
  }
}

export function createInstanceCertificates(ports: KeeperPorts): InstanceCertificates {
  const { certificates } = ports;
  return certificates === undefined ? withoutCoordinator : createKeeper(ports, certificates);
}

const withoutCoordinator: InstanceCertificates = {
  certify: ({ instance }, { identity }) =>
    identity === 'required'
      ? Promise.reject(
          certificateError(
            'MESH_ERR_CERTIFICATE_NO_COORDINATOR',
            `Instance ${instance} was not started: it requires a certificate, and this mesh has ` +
              'no Coordinator.',
          ),
        )
      : Promise.resolve({}),
  keep: () => Promise.resolve(),
  release: () => Promise.resolve(),
};

function createKeeper(ports: KeeperPorts, certificates: Certificates): InstanceCertificates {
  const { tree, clock, random, warn } = ports;
  const waiting = new Waiting();
  const onChange = (subject: CertificateSubject, change: CertificateChange): void =>
    waiting.notify(subject, change);
  const logic = createCertificateLogic({ certificates, clock, warn, onChange });

  /** Instances that were given a certificate, and have not ended. */
  const holders = new Map<string, InstanceRecord>();
  const replacesHolder = ({ app, generation, digest, restart }: InstanceRecord): boolean =>
    [...holders.values()].some(
      (one) =>
        one.app === app &&
        one.generation < generation &&
        (one.digest !== digest || one.restart !== restart),
    );

  /** By instance. A certificate's actor outlives crashes of the instance's actor, as the process does. */
  const actors = new Map<string, KeptChild>();

  const start = async (record: InstanceRecord): Promise<void> => {
    if (actors.has(record.instance)) return;
    const input = { subject: subjectOf(record), jitter: random.fraction() };
    const spec = certificateChildSpec(record.instance, logic, input);
    const kept = keepChild(tree, certificatesPath(record.node), spec, (error) =>
      warn(`renewing for ${record.instance}`, error),
    );
    actors.set(record.instance, kept);
    const started = await kept.started;
    if (started.ok || started.reason === 'already_started') return;
    throw certificateError(
      'MESH_ERR_CERTIFICATE_FAILED',
      `Starting the certificate's actor of ${record.instance}: ${started.reason}.`,
    );
  };
  const release: InstanceCertificates['release'] = async (record) => {
    const kept = actors.get(record.instance);
    holders.delete(record.instance);
    actors.delete(record.instance);
    await kept?.remove();
    // A key that is written into a folder that is being removed would stay behind.
    await certificates.settled(subjectOf(record));
  };
  const certify = async (
    record: InstanceRecord,
    settings: LaunchSettings,
    signal: AbortSignal,
  ): Promise<Environment> => {
    const isRequired = settings.identity === 'required' || replacesHolder(record);
    const held = waiting.first(record.instance, ports, isRequired, signal);
    const [certificate] = await Promise.all([held, start(record)]);
    if (settings.tls === 'mesh') checkName(record, certificate);
    holders.set(record.instance, record);
    return certificates.environment(subjectOf(record));
  };
  return {
    release,
    certify: async (record, settings, signal) => {
      if ((settings.identity ?? 'none') === 'none') return {};
      try {
        return await certify(record, settings, signal);
      } catch (error) {
        await release(record);
        if (settings.identity === 'required' || signal.aborted) throw error;
        if (replacesHolder(record)) throw downgradeReason(record, error);
        // It may do without one. Of a try that has failed the actor has told.
        if (failureOf(error).code === 'MESH_ERR_CERTIFICATE_TIMEOUT')
          warn(`starting ${record.instance} without a certificate`, 'None came in time.');
        return {};
      }
    },
    keep: async (record) => {
      const { MESH_CERT_FILE } = await certificates.environment(subjectOf(record));
      if (MESH_CERT_FILE === undefined) return;
      holders.set(record.instance, record);
      await start(record);
    },
  };
}
