/**
 * Runs one certificate actor for each instance that needs one. The actor starts before the instance
 * and stops after it.
 */
import { certificateError, downgradeError } from '../../machines/workload/certificate-errors.ts';
import {
  failureOf,
  type CertificateFailure,
  type CertificateSubject,
  type CertificateInfo,
} from '../../machines/workload/certificate-rules.ts';
import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import type { LaunchSettings } from '../../machines/workload/instance-rules.ts';
import {
  certificateChildSpec,
  createCertificateLogic,
  type CertificateChange,
} from './certificate.actor.ts';
import { keepChild, type ManagedChild } from './keep-child.ts';
import { certificatesPath } from './paths.ts';
import type { Certificates } from './ports/certificates.ts';
import type { WorkloadPorts } from './ports/instance.ts';

/** How long a launch waits for a required certificate. This allows a few attempts. */
export const REQUIRED_WAIT_MS = 15_000;
/** How long a launch waits for an optional certificate, unless the first attempt fails sooner. */
export const OPTIONAL_WAIT_MS = 3_000;
/**
 * The wait for the built-in Coordinator, which may still be loading on a busy server. Must be below
 * `CERTIFY_TIMEOUT_MS`.
 */
const BUILT_IN_WAIT_MS = 28_000;

type ManagerPorts = Pick<WorkloadPorts, 'tree' | 'clock' | 'random' | 'warn' | 'certificates'>;
type Environment = Readonly<Record<string, string>>;

/** Certificate operations for instance actors. */
export interface InstanceCertificates {
  /**
   * Resolves with the certificate's environment variables once its files exist. The result is empty
   * if the manifest needs no certificate, or an optional one is unavailable. Rejects with
   * MESH_ERR_CERTIFICATE_NO_COORDINATOR, _TIMEOUT or _NAME, or with the last attempt's error.
   */
  certify(
    record: InstanceRecord,
    settings: LaunchSettings,
    signal: AbortSignal,
  ): Promise<Environment>;
  /** Resumes renewals for an adopted instance that has a certificate. */
  keep(record: InstanceRecord): Promise<void>;
  /** Stops renewals. The files are removed with the instance's directory. Idempotent. */
  release(record: InstanceRecord): Promise<void>;
}

const subjectOf = ({ app, node, instance, digest }: InstanceRecord): CertificateSubject => ({
  kind: 'instance',
  app,
  node,
  instance,
  digest,
});

/** The app name in a SPIFFE ID, which the proxy uses to authenticate an instance. */
export const certifiedAppOf = (spiffeId: string): string =>
  /^spiffe:\/\/[^/]+\/workload\/([^/]+)$/.exec(spiffeId)?.[1] ?? '';

function checkName({ app, instance }: InstanceRecord, { spiffeId }: CertificateInfo): void {
  if (certifiedAppOf(spiffeId) === app) return;
  throw certificateError(
    'MESH_ERR_CERTIFICATE_NAME',
    `The certificate of ${instance} is for ${spiffeId}, but the proxy expects the app ${app}.`,
  );
}

/** Turns a failure back into an error, which becomes the deployment's failure reason. */
const errorOf = (instance: string, { code, message }: CertificateFailure): Error =>
  Object.assign(new Error(`Instance ${instance} was not started: ${message}`), { code });

/** Appends the hint to the message, because a deployment's failure reason has no hint field. */
function downgradeReason(record: InstanceRecord, cause: unknown): Error {
  const { code, message, hint } = downgradeError(record, failureOf(cause));
  return Object.assign(new Error(`${message} ${hint}`), { code });
}

/** Launches that are waiting for an instance's first certificate. */
class CertificateWaiters {
  readonly #ends = new Map<string, (change: CertificateChange) => void>();

  notify(subject: CertificateSubject, change: CertificateChange): void {
    if (subject.kind === 'instance') this.#ends.get(subject.instance)?.(change);
  }

  /**
   * Resolves with the first certificate. Rejects if it is refused, or with the last failure on
   * timeout. An optional certificate gets only one attempt, so that an outage does not slow down
   * every start.
   */
  async first(
    instance: string,
    { clock, certificates }: Pick<WorkloadPorts, 'clock' | 'certificates'>,
    isRequired: boolean,
    signal: AbortSignal,
  ): Promise<CertificateInfo> {
    const isBuiltIn = certificates?.isBuiltIn === true;
    const usualMs = isRequired ? REQUIRED_WAIT_MS : OPTIONAL_WAIT_MS;
    const timeoutMs = isBuiltIn ? BUILT_IN_WAIT_MS : usualMs;
    const { promise, resolve, reject } = Promise.withResolvers<CertificateInfo>();
    let last: Error = certificateError(
      'MESH_ERR_CERTIFICATE_TIMEOUT',
      `Instance ${instance} was not started: no Coordinator issued a certificate within ${timeoutMs} ms.`,
    );
    this.#ends.set(instance, (change) => {
      if (change.type === 'held') return resolve(change.certificate);
      last = errorOf(instance, change.failure);
      const { code, isFinal } = change.failure;
      const waitsForRetry = isRequired || (isBuiltIn && code !== 'MESH_ERR_CERTIFICATE_IO');
      return isFinal || !waitsForRetry ? reject(last) : undefined;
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

export function createInstanceCertificates(ports: ManagerPorts): InstanceCertificates {
  const { certificates } = ports;
  return certificates === undefined ? withoutCoordinator : createManager(ports, certificates);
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

function createManager(ports: ManagerPorts, certificates: Certificates): InstanceCertificates {
  const { tree, clock, random, warn } = ports;
  const waiting = new CertificateWaiters();
  const onChange = (subject: CertificateSubject, change: CertificateChange): void =>
    waiting.notify(subject, change);
  const logic = createCertificateLogic({ certificates, clock, warn, onChange });

  /** Running instances that have a certificate. */
  const holders = new Map<string, InstanceRecord>();
  const replacesHolder = ({ app, generation, digest, restart }: InstanceRecord): boolean =>
    [...holders.values()].some(
      (one) =>
        one.app === app &&
        one.generation < generation &&
        (one.digest !== digest || one.restart !== restart),
    );

  /**
   * Keyed by instance. Like the process, a certificate actor survives crashes of the instance
   * actor.
   */
  const actors = new Map<string, ManagedChild>();

  const start = async (record: InstanceRecord): Promise<void> => {
    if (actors.has(record.instance)) return;
    const input = { subject: subjectOf(record), jitter: random.fraction() };
    const spec = certificateChildSpec(record.instance, logic, input);
    const child = keepChild(tree, certificatesPath(record.node), spec, (error) =>
      warn(`renewing the certificate of ${record.instance}`, error),
    );
    actors.set(record.instance, child);
    const started = await child.started;
    if (started.ok || started.reason === 'already_started') return;
    throw certificateError(
      'MESH_ERR_CERTIFICATE_FAILED',
      `Could not start the certificate actor of ${record.instance}: ${started.reason}.`,
    );
  };
  const release: InstanceCertificates['release'] = async (record) => {
    const child = actors.get(record.instance);
    holders.delete(record.instance);
    actors.delete(record.instance);
    await child?.remove();
    // Wait for pending writes, or a key could be left behind in a directory that is being removed.
    await certificates.settled(subjectOf(record));
  };
  const certify = async (
    record: InstanceRecord,
    settings: LaunchSettings,
    signal: AbortSignal,
  ): Promise<Environment> => {
    const isRequired = settings.identity === 'required' || replacesHolder(record);
    const firstCertificate = waiting.first(record.instance, ports, isRequired, signal);
    const [certificate] = await Promise.all([firstCertificate, start(record)]);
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
        // The certificate is optional. Only a timeout is logged here, because the actor logs failed
        // attempts.
        if (failureOf(error).code === 'MESH_ERR_CERTIFICATE_TIMEOUT')
          warn(
            `starting ${record.instance} without a certificate`,
            'No certificate was issued in time.',
          );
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
