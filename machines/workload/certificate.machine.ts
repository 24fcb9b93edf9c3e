/**
 * The lifecycle of one instance's or the proxy's mesh certificate. The certificate is obtained,
 * renewed halfway through its lifetime, retried with backoff while the Coordinator is unavailable,
 * and expires if the outage lasts. Effects handle the keys and files, and notify callers waiting
 * for the first certificate. Deadlines are absolute, so restarts and system suspends do not shift
 * them.
 * Source: the initializer in the mesh API's NewMeshCert flow. Bound by
 * `actors/workload/certificate.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { unbound, unboundAction, unboundWatch } from '../kernel/unbound.ts';
import {
  OBTAIN_TIMEOUT_MS,
  READ_TIMEOUT_MS,
  REFUSED_MS,
  TIMED_OUT,
  failureOf,
  retryMs,
  type CertificateContext,
  type CertificateEvent,
  type CertificateFact,
  type CertificateFailure,
  type CertificateInput,
  type CertificateSubject,
  type CertificateInfo,
} from './certificate-rules.ts';

interface Args {
  readonly context: CertificateContext;
}

const subjectOf = ({ context: { subject } }: Args) => ({ subject });

const failError = {
  type: 'assignFailure',
  params: ({ event }: { readonly event: { readonly error: unknown } }) => ({
    failure: failureOf(event.error),
  }),
} as const;
const failTimeout = { type: 'assignFailure', params: { failure: TIMED_OUT } } as const;
const notifyFailed = {
  type: 'tellFailed',
  params: ({ context }: Args) => ({
    subject: context.subject,
    failure: context.failure,
    failures: context.failures,
  }),
} as const;
const assignCertificate = {
  type: 'assignCertificate',
  params: ({ event }: { readonly event: { readonly output: CertificateInfo } }) => ({
    certificate: event.output,
  }),
} as const;

export const certificateMachine = setup({
  types: {} as { input: CertificateInput; context: CertificateContext; events: CertificateEvent },
  actors: {
    readCertificate: unbound<CertificateInfo | null, { subject: CertificateSubject }>(
      'readCertificate',
    ),
    obtainCertificate: unbound<CertificateInfo, { subject: CertificateSubject }>(
      'obtainCertificate',
    ),
    watchLife: unboundWatch<CertificateFact, { certificate: CertificateInfo | null }>('watchLife'),
  },
  guards: {
    isThere: (_, { found }: { found: CertificateInfo | null }) => found !== null,
    isFinal: (_, { failure }: { failure: CertificateFailure }) => failure.isFinal,
  },
  actions: {
    tellHeld: unboundAction<{ subject: CertificateSubject; certificate: CertificateInfo | null }>(
      'tellHeld',
    ),
    tellFailed: unboundAction<{
      subject: CertificateSubject;
      failure: CertificateFailure | null;
      failures: number;
    }>('tellFailed'),
    tellExpired: unboundAction<{ subject: CertificateSubject }>('tellExpired'),
    assignCertificate: assign((_, { certificate }: { certificate: CertificateInfo | null }) => ({
      certificate,
      failure: null,
      failures: 0,
    })),
    assignFailure: assign(({ context }, { failure }: { failure: CertificateFailure }) => ({
      failure,
      failures: context.failures + 1,
    })),
    countRenewal: assign({ renewals: ({ context }) => context.renewals + 1 }),
  },
  delays: {
    READ_TIMEOUT_MS,
    OBTAIN_TIMEOUT_MS,
    REFUSED_MS,
    retry: ({ context }) => retryMs(context.failures, context.jitter),
  },
}).createMachine({
  id: 'certificate',
  context: ({ input }) => ({
    ...input,
    certificate: null,
    failures: 0,
    failure: null,
    renewals: 0,
  }),
  initial: 'reading',
  on: { 'mesh.stop': '.stopped' },
  states: {
    reading: {
      invoke: {
        src: 'readCertificate',
        input: subjectOf,
        onDone: [
          {
            guard: { type: 'isThere', params: ({ event }) => ({ found: event.output }) },
            target: 'held',
            actions: {
              type: 'assignCertificate',
              params: ({ event }) => ({ certificate: event.output }),
            },
          },
          { target: 'missing' },
        ],
        // Files that cannot be read are replaced.
        onError: 'missing',
      },
      after: { READ_TIMEOUT_MS: 'missing' },
    },
    missing: {
      initial: 'obtaining',
      states: {
        obtaining: {
          invoke: {
            src: 'obtainCertificate',
            input: subjectOf,
            onDone: { target: '#certificate.held', actions: assignCertificate },
            onError: [
              {
                guard: {
                  type: 'isFinal',
                  params: ({ event }) => ({ failure: failureOf(event.error) }),
                },
                target: 'refused',
                actions: failError,
              },
              { target: 'waiting', actions: failError },
            ],
          },
          after: { OBTAIN_TIMEOUT_MS: { target: 'waiting', actions: failTimeout } },
        },
        waiting: {
          entry: notifyFailed,
          on: { renew: 'obtaining' },
          after: { retry: 'obtaining' },
        },
        refused: {
          entry: notifyFailed,
          on: { renew: 'obtaining' },
          after: { REFUSED_MS: 'obtaining' },
        },
      },
    },
    held: {
      entry: {
        type: 'tellHeld',
        params: ({ context: { subject, certificate } }) => ({ subject, certificate }),
      },
      invoke: {
        src: 'watchLife',
        input: ({ context: { certificate } }) => ({ certificate }),
      },
      on: {
        'certificate.expired': {
          target: 'missing',
          actions: { type: 'tellExpired', params: subjectOf },
        },
      },
      initial: 'fresh',
      states: {
        fresh: { on: { 'renewal.due': 'renewing', renew: 'renewing' } },
        renewing: {
          invoke: {
            src: 'obtainCertificate',
            input: subjectOf,
            onDone: {
              target: '#certificate.held',
              reenter: true,
              actions: [assignCertificate, 'countRenewal'],
            },
            onError: { target: 'waiting', actions: failError },
          },
          after: { OBTAIN_TIMEOUT_MS: { target: 'waiting', actions: failTimeout } },
        },
        // Renewal failed, but the certificate is still valid, so its holder is unaffected.
        waiting: {
          entry: notifyFailed,
          on: { renew: 'renewing' },
          after: { retry: 'renewing' },
        },
      },
    },
    stopped: { type: 'final' },
  },
});
