/** Binds the certificate machine to the Coordinator, the certificate files and the wall clock. */
import { fromCallback, fromPromise } from 'xstate';
import type { Clock } from '../../machines/kernel/clock.ts';
import { certificateMachine } from '../../machines/workload/certificate.machine.ts';
import {
  renewAtMs,
  type CertificateFact,
  type CertificateFailure,
  type CertificateInput,
  type CertificateSubject,
  type CertificateInfo,
} from '../../machines/workload/certificate-rules.ts';
import { childSpec, type ChildSpec } from '../../supervisor/index.ts';
import type { Certificates } from './ports/certificates.ts';
import type { Warn } from './ports/instance.ts';

type Provided = NonNullable<Parameters<typeof certificateMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

/** A notification for callers that are waiting for a certificate. */
export type CertificateChange =
  | { readonly type: 'held'; readonly certificate: CertificateInfo }
  | { readonly type: 'failed'; readonly failure: CertificateFailure };

export interface CertificateActorPorts {
  readonly certificates: Certificates;
  readonly clock: Clock;
  readonly warn: Warn;
  /** Called synchronously during a transition, so it must only record the change. */
  readonly onChange?: (subject: CertificateSubject, change: CertificateChange) => void;
}

/** A clock change or a system suspend is noticed within this time. */
export const POLL_MS_MAX = 60_000;
/** A new trust domain or root is noticed within this time. */
export const OUTDATED_MS = 20_000;

/** Names the holder in log lines. */
const formatSubject = (subject: CertificateSubject): string =>
  subject.kind === 'edge' ? 'the edge' : `instance ${subject.instance}`;

/** Logs only the 1st, 2nd, 4th, 8th, … consecutive failure. */
const shouldLog = (failures: number): boolean => Number.isInteger(Math.log2(failures));

/**
 * Calls back when the mesh's trust domain or roots no longer match the certificate. Returns a
 * function that stops watching.
 */
function watchOutdated(
  { certificates, clock }: Pick<CertificateActorPorts, 'certificates' | 'clock'>,
  certificate: CertificateInfo,
  onChanged: () => void,
): () => void {
  let isOver = false;
  let timer: unknown;
  const poll = async (): Promise<void> => {
    const isOutdated = await certificates.isOutdated?.(certificate);
    if (isOver) return;
    if (isOutdated === true) onChanged();
    else timer = clock.setTimeout(() => void poll(), OUTDATED_MS);
  };
  // A certificate read from disk may be old, so the first check may be due immediately.
  const firstMs = Math.max(0, certificate.issuedAtMs + OUTDATED_MS - clock.now());
  if (certificates.isOutdated)
    timer = clock.setTimeout(() => void poll(), Math.min(OUTDATED_MS, firstMs));
  return () => {
    isOver = true;
    clock.clearTimeout(timer);
  };
}

const createExpiryWatch = (ports: Pick<CertificateActorPorts, 'certificates' | 'clock'>) =>
  fromCallback<CertificateFact, { certificate: CertificateInfo | null }>(
    ({ input: { certificate }, sendBack }) => {
      if (certificate === null) return undefined;
      const { clock } = ports;
      const dueAtMs = renewAtMs(certificate);
      let isDueSent = false;
      let timer: unknown;
      const stopWatching = watchOutdated(ports, certificate, () => {
        isDueSent = true;
        sendBack({ type: 'renewal.due' });
      });
      const poll = (): void => {
        const nowMs = clock.now();
        if (nowMs >= certificate.notAfterMs) return sendBack({ type: 'certificate.expired' });
        if (nowMs >= dueAtMs && !isDueSent) {
          isDueSent = true;
          sendBack({ type: 'renewal.due' });
        }
        const nextMs = (isDueSent ? certificate.notAfterMs : dueAtMs) - nowMs;
        timer = clock.setTimeout(poll, Math.min(POLL_MS_MAX, nextMs));
      };
      // Defer the first check, so that its event arrives after the state has been entered.
      timer = clock.setTimeout(poll, 0);
      return () => {
        stopWatching();
        clock.clearTimeout(timer);
      };
    },
  );

export function createCertificateLogic(ports: CertificateActorPorts) {
  const { certificates, warn, onChange } = ports;
  const actors: Bindings = {
    readCertificate: fromPromise(({ input }) => certificates.read(input.subject)),
    obtainCertificate: fromPromise(({ input, signal }) =>
      certificates.obtain(input.subject, signal),
    ),
    watchLife: createExpiryWatch(ports),
  };
  return certificateMachine.provide({
    actors,
    actions: {
      tellHeld: (_, { subject, certificate }) => {
        if (certificate !== null) onChange?.(subject, { type: 'held', certificate });
      },
      tellFailed: (_, { subject, failure, failures }) => {
        if (failure === null) return;
        onChange?.(subject, { type: 'failed', failure });
        const { code, message } = failure;
        if (shouldLog(failures))
          warn(`getting a certificate for ${formatSubject(subject)}`, `${code}: ${message}`);
      },
      tellExpired: (_, { subject }) => {
        const found = 'It could not be renewed in time.';
        warn(`the certificate of ${formatSubject(subject)} has expired`, found);
      },
    },
  });
}

/** Permanent. After a restart, the actor continues from the certificate on disk. */
export const certificateChildSpec = (
  id: string,
  logic: ReturnType<typeof createCertificateLogic>,
  input: CertificateInput,
): ChildSpec =>
  childSpec({
    id,
    logic,
    input,
    restart: 'permanent',
    // The edge's listener starts next, and needs the stored certificate for its first request.
    ...(input.subject.kind === 'edge' && { ready: (snapshot) => !snapshot.matches('reading') }),
    shutdown: 1_000,
    backoff: { minMs: 100, maxMs: 10_000, factor: 2, jitter: 0.2, resetAfterMs: 30_000 },
  });
