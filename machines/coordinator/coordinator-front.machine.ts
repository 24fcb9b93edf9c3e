/**
 * The lifecycle of a Coordinator's network listener (the "front"): it opens the port, renews its
 * certificate and announces itself to peers. Connections are served by
 * `runtime/coordinator/front.ts`. If the listener closes unexpectedly, this actor crashes and its
 * replacement reopens the same port; the stateguard's state is unaffected. Bound by
 * `actors/coordinator/coordinator-front.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { causeIn, crash, unbound, unboundWatch } from '../kernel/unbound.ts';

export interface FrontAddress {
  readonly host: string;
  readonly port: number;
}

/** The certificate presented to clients that do not use attestation. */
export interface FrontCertificate {
  readonly spiffeId: string;
  readonly notAfterMs: number;
}

export interface FrontContext extends FrontAddress {
  /** `null` while the certificate is self-signed, because no state is loaded to issue one from. */
  readonly certificate: FrontCertificate | null;
  /** Why the last certificate renewal failed; empty if it succeeded. */
  readonly failure: string;
}

type FrontCommand = { type: 'mesh.stop' };
export type FrontFact =
  | { type: 'front.ended' }
  | { type: 'certificate.renewed'; certificate: FrontCertificate }
  | { type: 'certificate.failed'; message: string };
export type FrontEvent = FrontCommand | FrontFact;

/** Binding a port is normally immediate. */
const OPEN_TIMEOUT_MS = 10_000;
/** Time allowed for in-flight calls to finish on shutdown. */
const DRAIN_DEADLINE_MS = 3_000;
const DRAIN_TIMEOUT_MS = DRAIN_DEADLINE_MS + 1_000;

export const coordinatorFrontMachine = setup({
  types: {} as { context: FrontContext; events: FrontEvent },
  actors: {
    crash,
    openFront: unbound<FrontAddress, Record<string, never>>('openFront'),
    watchFront: unboundWatch<FrontFact, Record<string, never>>('watchFront'),
    keepCertified: unboundWatch<FrontFact, Record<string, never>>('keepCertified'),
    keepAnnounced: unboundWatch<FrontFact, FrontAddress>('keepAnnounced'),
    drainFront: unbound<unknown, { deadlineMs: number }>('drainFront'),
  },
  actions: {
    assignAddress: assign((_, { host, port }: FrontAddress) => ({ host, port })),
    assignCertificate: assign((_, { certificate }: { certificate: FrontCertificate }) => ({
      certificate,
      failure: '',
    })),
    assignFailure: assign((_, { message }: { message: string }) => ({ failure: message })),
  },
  delays: { OPEN_TIMEOUT_MS, DRAIN_TIMEOUT_MS },
}).createMachine({
  id: 'coordinator-front',
  context: { host: '', port: 0, certificate: null, failure: '' },
  initial: 'opening',
  states: {
    opening: {
      // No onError: if the port is in use, the supervisor reports that error as the start failure.
      invoke: {
        src: 'openFront',
        input: {},
        onDone: {
          target: 'listening',
          actions: { type: 'assignAddress', params: ({ event }) => event.output },
        },
      },
      on: { 'mesh.stop': 'draining' },
      after: { OPEN_TIMEOUT_MS: 'crashing' },
    },
    listening: {
      invoke: [
        { src: 'watchFront', input: {} },
        { src: 'keepCertified', input: {} },
        { src: 'keepAnnounced', input: ({ context: { host, port } }) => ({ host, port }) },
      ],
      on: {
        'front.ended': 'crashing',
        'certificate.renewed': {
          actions: { type: 'assignCertificate', params: ({ event }) => event },
        },
        'certificate.failed': { actions: { type: 'assignFailure', params: ({ event }) => event } },
        'mesh.stop': 'draining',
      },
    },
    draining: {
      invoke: {
        src: 'drainFront',
        input: { deadlineMs: DRAIN_DEADLINE_MS },
        onDone: 'closed',
        // Remaining connections close when the process exits.
        onError: 'closed',
      },
      after: { DRAIN_TIMEOUT_MS: 'closed' },
    },
    closed: { type: 'final' },
    crashing: {
      invoke: { src: 'crash', input: causeIn },
    },
  },
});
