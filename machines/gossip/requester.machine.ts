/**
 * The requesting side of a sync session: ask which messages the peer has, request the missing ones,
 * verify and store each delivery, and repeat until nothing is missing. This machine matches
 * responses to requests and decides when to retry or give up. It repeats any request that is lost,
 * so the responder can be stateless. Message validation and session scheduling happen elsewhere.
 * Bound by `actors/gossip/requester.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { causeIn, crash, unbound } from '../kernel/unbound.ts';
import type { GossipErrorCode } from './gossip-errors.ts';
import { REQUESTED_IDS_MAX } from './limits.ts';
import type { MeshAvailable, MeshDelivery } from './meta-message.schema.ts';
import {
  RESPONSE_TIMEOUT_MS,
  ATTEMPTS_MAX,
  PAGES_MAX,
  QUERY_INTERVAL_MS,
  STEP_TIMEOUT_MS,
} from './session-limits.ts';
import {
  requestMark,
  isResponseTo,
  isDeliveryFor,
  isPageImplausible,
  roundMark,
  type Posted,
  type SessionOutcome,
} from './session-rules.ts';

export interface RequesterInput {
  /** The peer being queried. */
  readonly peer: string;
  readonly session: string;
  readonly startedAtMs: number;
  readonly sinceMs: number;
  /** Delay before the first request, so that peers do not all ask at the same time. */
  readonly spreadMs: number;
  /** Start with set reconciliation. A peer that does not support it responds with a page of IDs. */
  readonly reconciles: boolean;
  /** The session began before a restart. It resumes from a snapshot, or closes if there is none. */
  readonly isContinued: boolean;
  /** A peer that needs more pages and rounds than this misbehaves. Default: `PAGES_MAX`. */
  readonly pagesMax?: number;
}

/** Message counts for a session. */
export interface SessionTally {
  readonly stored: number;
  readonly duplicates: number;
  readonly quarantined: number;
  readonly refused: number;
  /** Announced, but no longer available. */
  readonly gone: number;
  /** Announced and requested repeatedly, but never delivered. */
  readonly skipped: number;
}

export interface RequesterContext extends RequesterInput {
  /** Cursor of the current request: a page cursor or a round marker. */
  readonly cursor: string | null;
  /** The response being processed. */
  readonly page: MeshAvailable | null;
  /** IDs on the current page that are still missing, in response order. */
  readonly missing: readonly string[];
  /** The frame for the next round; null once reconciliation is complete. */
  readonly frame: string | null;
  readonly isReconciling: boolean;
  /** The relay has not confirmed the current request. */
  readonly isUnsent: boolean;
  /** How many times the current request has been sent. */
  readonly attempts: number;
  /** Number of pages and rounds so far. */
  readonly pages: number;
  /** Number of message requests that made progress or were abandoned. */
  readonly requests: number;
  readonly delivery: MeshDelivery | null;
  readonly accepted: Accepted | null;
  readonly tally: SessionTally;
  readonly outcome: SessionOutcome;
  /** The error code, if the session did not complete. */
  readonly code: string | null;
}

export type RequesterEvent =
  /**
   * The relay is reachable again. With `mayHaveLost`, requests that it had accepted are resent too.
   */
  | { type: 'relay.reached'; mayHaveLost?: true }
  | { type: 'available.received'; answer: MeshAvailable }
  | { type: 'delivery.received'; answer: MeshDelivery };

export interface RequesterOutput {
  readonly outcome: SessionOutcome;
  readonly code: string | null;
  readonly tally: SessionTally;
}

/** The result of comparing a page with the local store. */
export type Missing =
  | { readonly type: 'found'; readonly missing: readonly string[]; readonly frame: string | null }
  | { readonly type: 'malformed'; readonly code: string };

/** A verified delivery. `settlement` is plain JSON that only the binding interprets. */
export interface Accepted {
  readonly settlement: object;
  /** Requested IDs that are now resolved, whether accepted or rejected. */
  readonly settled: readonly string[];
  readonly refused: number;
  readonly duplicates: number;
}

/** The result of storing a delivery. */
export interface StoredCounts {
  readonly stored: number;
  readonly duplicates: number;
  readonly quarantined: number;
  readonly refused: number;
}

/** Fields common to all requests. */
type RequestBase = { peer: string; session: string; cursor: string | null };
/** A request for a page of IDs, or for the response to a reconciliation frame. */
export type AvailableRequest = RequestBase & {
  since: number;
  frame: string | null;
  reconciles: boolean;
};

export const NO_TALLY: SessionTally = {
  stored: 0,
  duplicates: 0,
  quarantined: 0,
  refused: 0,
  gone: 0,
  skipped: 0,
};

const canAskAgain = (attempts: number): boolean => attempts < ATTEMPTS_MAX;

/** The ids of the next request. */
const wantedNow = (missing: readonly string[]): readonly string[] =>
  missing.slice(0, REQUESTED_IDS_MAX);

type Progress = Pick<RequesterContext, 'missing' | 'attempts' | 'requests' | 'tally'>;

/**
 * Removes settled IDs from `missing`. Without progress the request is retried, and skipped after
 * the last attempt.
 */
export function progressOf(
  { missing, attempts, requests, tally }: Progress,
  settled: readonly string[],
): Progress {
  const known = new Set(settled);
  const left = missing.filter((id) => !known.has(id));
  const next = { attempts: 0, requests: requests + 1 };
  if (left.length < missing.length) return { ...next, missing: left, tally };
  if (canAskAgain(attempts)) return { missing, attempts, requests, tally };
  const given = wantedNow(missing).length;
  const skipped = tally.skipped + given;
  return { ...next, missing: missing.slice(given), tally: { ...tally, skipped } };
}

const addCounts = (tally: SessionTally, counts: StoredCounts, gone: number): SessionTally => ({
  ...tally,
  stored: tally.stored + counts.stored,
  duplicates: tally.duplicates + counts.duplicates,
  quarantined: tally.quarantined + counts.quarantined,
  refused: tally.refused + counts.refused,
  gone: tally.gone + gone,
});

/** Advances to the next page or reconciliation round. */
export function nextRequest({
  page,
  pages,
  frame,
}: Pick<RequesterContext, 'page' | 'pages' | 'frame'>): Pick<
  RequesterContext,
  'cursor' | 'page' | 'attempts'
> {
  const cursor = frame === null ? (page?.cursor ?? null) : roundMark(pages);
  return { cursor, page: null, attempts: 0 };
}

const goneOf = ({ missing, delivery }: RequesterContext): readonly string[] => {
  const gone = new Set(delivery?.gone ?? []);
  return wantedNow(missing).filter((id) => gone.has(id));
};

const ON_NO_RESPONSE = [
  { guard: 'isUnsent', target: 'offline' },
  { target: 'closing', actions: 'assignSilence' },
] as const;

const REPEATED = [{ guard: 'isMissingSome', target: 'requesting' }, { target: 'opening' }] as const;

const posted = ({ event }: { readonly event: { readonly output: Posted } }) => ({
  posted: event.output,
});

/** Transitions after posting a request: close if the relay rejected it, otherwise go to `next`. */
const unlessRefused = <Next extends string>(next: Next) =>
  [
    {
      guard: { type: 'isRefused', params: posted },
      target: 'closing',
      actions: { type: 'assignRefusal', params: posted },
    },
    { target: next, actions: { type: 'assignPosted', params: posted } },
  ] as const;

const received = <Event>({ event }: { readonly event: Event }): Event => event;

// A response can overtake the relay's confirmation of its request, so it is accepted while posting.
const ON_AVAILABLE = [
  {
    guard: { type: 'isAbsurd', params: received },
    target: 'closing',
    actions: 'assignMisbehaviour',
  },
  {
    guard: { type: 'isAnswer', params: received },
    target: 'deduplicating',
    actions: { type: 'assignPage', params: received },
  },
] as const;

const ON_DELIVERY = {
  guard: { type: 'isDelivery', params: received },
  target: 'verifying',
  actions: { type: 'assignDelivery', params: received },
} as const;

export const requesterMachine = setup({
  types: {} as {
    input: RequesterInput;
    context: RequesterContext;
    events: RequesterEvent;
    output: RequesterOutput;
  },
  actors: {
    crash,
    askAvailable: unbound<Posted, AvailableRequest>('askAvailable'),
    findMissing: unbound<Missing, { session: string; page: MeshAvailable | null }>('findMissing'),
    askMessages: unbound<Posted, RequestBase & { ids: readonly string[] }>('askMessages'),
    verifyDelivery: unbound<
      Accepted,
      { peer: string; asked: readonly string[]; delivery: MeshDelivery | null }
    >('verifyDelivery'),
    storeAccepted: unbound<StoredCounts, { peer: string; accepted: Accepted | null }>(
      'storeAccepted',
    ),
    closeSession: unbound<void, { peer: string; session: string; outcome: SessionOutcome }>(
      'closeSession',
    ),
  },
  guards: {
    isInterrupted: ({ context }) => context.isContinued,
    isRefused: (_, { posted }: { posted: Posted }) => posted.type === 'refused',
    isAnswer: ({ context }, { answer }: { answer: MeshAvailable }) => isResponseTo(answer, context),
    isAbsurd: ({ context }, { answer }: { answer: MeshAvailable }) =>
      isResponseTo(answer, context) && isPageImplausible(answer),
    isDelivery: ({ context }, { answer }: { answer: MeshDelivery }) =>
      isDeliveryFor(answer, context),
    isFound: (_, { found }: { found: Missing }) => found.type === 'found',
    canAskAgain: ({ context }) => canAskAgain(context.attempts),
    isUnsent: ({ context }) => context.isUnsent,
    canResend: ({ context, event }) =>
      (context.isUnsent || 'mayHaveLost' in event) && canAskAgain(context.attempts),
    isMissingSome: ({ context }) => context.missing.length > 0,
    isBeyondPages: ({ context }) => context.pages >= (context.pagesMax ?? PAGES_MAX),
    isAtEnd: ({ context }) => context.frame === null && context.page?.end !== false,
    hasSkipped: ({ context }) => context.tally.skipped > 0,
    isOutcome: ({ context }, { outcome }: { outcome: SessionOutcome }) =>
      context.outcome === outcome,
  },
  actions: {
    // The request counts as unsent until the relay confirms it.
    countAttempt: assign({
      attempts: ({ context }) => context.attempts + 1,
      isUnsent: true,
    }),
    allowTwoMore: assign({ attempts: ATTEMPTS_MAX - 2 }),
    assignPosted: assign((_, { posted }: { posted: Posted }) =>
      posted.type === 'posted' ? { isUnsent: false } : { code: posted.code },
    ),
    assignPage: assign(({ context }, { answer }: { answer: MeshAvailable }) => ({
      page: answer,
      pages: context.pages + 1,
      attempts: 0,
      code: null,
      isReconciling: answer.reconcile !== undefined,
    })),
    assignMissing: assign((_, { found }: { found: Missing }) =>
      found.type === 'found' ? { missing: found.missing, frame: found.frame } : {},
    ),
    assignDelivery: assign((_, { answer }: { answer: MeshDelivery }) => ({
      delivery: answer,
      code: null,
    })),
    // The settlement now holds the envelopes. Drop them here, so that a snapshot stores them only
    // once.
    assignAccepted: assign(({ context: { delivery } }, { accepted }: { accepted: Accepted }) => ({
      accepted,
      delivery: delivery && { ...delivery, envelopes: [], sender_keys: {} },
    })),
    assignProgress: assign(({ context }, { counts }: { counts: StoredCounts }) => {
      const gone = goneOf(context);
      const tally = addCounts(context.tally, counts, gone.length);
      const settled = [...(context.accepted?.settled ?? []), ...gone];
      return { ...progressOf({ ...context, tally }, settled), delivery: null, accepted: null };
    }),
    assignNext: assign(({ context }) => nextRequest(context)),
    assignRefusal: assign((_, { posted }: { posted: Posted }) => ({
      outcome: 'refused' as const,
      code: posted.type === 'posted' ? null : posted.code,
    })),
    assignSilence: assign(({ context }) => ({
      outcome: 'timedOut' as const,
      code: context.code ?? ('MESH_ERR_GOSSIP_SILENT' satisfies GossipErrorCode),
    })),
    assignInterruption: assign({
      outcome: 'timedOut',
      code: 'MESH_ERR_GOSSIP_INTERRUPTED' satisfies GossipErrorCode,
    }),
    assignMisbehaviour: assign({
      outcome: 'misbehaved',
      code: 'MESH_ERR_GOSSIP_MISBEHAVED' satisfies GossipErrorCode,
    }),
  },
  delays: {
    spread: ({ context }) => context.spreadMs,
    ANSWER_TIMEOUT_MS: RESPONSE_TIMEOUT_MS,
    QUERY_INTERVAL_MS,
    STEP_TIMEOUT_MS,
  },
}).createMachine({
  id: 'requester',
  context: ({ input }) => ({
    ...input,
    cursor: null,
    page: null,
    missing: [],
    frame: null,
    isReconciling: input.reconciles,
    isUnsent: false,
    attempts: 0,
    pages: 0,
    requests: 0,
    delivery: null,
    accepted: null,
    tally: NO_TALLY,
    outcome: 'done',
    code: null,
  }),
  output: ({ context: { outcome, code, tally } }) => ({ outcome, code, tally }),
  initial: 'idle',
  states: {
    idle: {
      // A session that cannot be resumed closes here, so that its requests are not repeated.
      always: { guard: 'isInterrupted', target: 'closing', actions: 'assignInterruption' },
      after: { spread: 'opening' },
    },
    opening: {
      entry: 'countAttempt',
      invoke: {
        src: 'askAvailable',
        input: ({ context: { peer, session, cursor, sinceMs, frame, isReconciling } }) => ({
          peer,
          session,
          cursor,
          since: sinceMs,
          frame,
          reconciles: isReconciling,
        }),
        onDone: unlessRefused('awaitingAvailable'),
      },
      on: { 'available.received': ON_AVAILABLE },
      after: { STEP_TIMEOUT_MS: 'awaitingAvailable' },
    },
    awaitingAvailable: {
      on: {
        'relay.reached': { guard: 'canResend', target: 'opening' },
        'available.received': ON_AVAILABLE,
      },
      after: {
        ANSWER_TIMEOUT_MS: [{ guard: 'canAskAgain', target: 'opening' }, ...ON_NO_RESPONSE],
      },
    },
    // The request never reached the relay, so it does not count as a query. The session resumes
    // when the relay is back.
    offline: {
      exit: 'allowTwoMore',
      on: { 'relay.reached': REPEATED },
      after: { QUERY_INTERVAL_MS: REPEATED },
    },
    deduplicating: {
      invoke: {
        src: 'findMissing',
        input: ({ context: { session, page } }) => ({ session, page }),
        onDone: [
          {
            guard: { type: 'isFound', params: ({ event }) => ({ found: event.output }) },
            target: 'choosing',
            actions: { type: 'assignMissing', params: ({ event }) => ({ found: event.output }) },
          },
          { target: 'closing', actions: 'assignMisbehaviour' },
        ],
      },
      after: { STEP_TIMEOUT_MS: 'crashing' },
    },
    choosing: {
      always: [
        { guard: 'isMissingSome', target: 'requesting' },
        { guard: 'isAtEnd', target: 'ending' },
        { guard: 'isBeyondPages', target: 'closing', actions: 'assignMisbehaviour' },
        { target: 'opening', actions: 'assignNext' },
      ],
    },
    requesting: {
      entry: 'countAttempt',
      invoke: {
        src: 'askMessages',
        input: ({ context: { peer, session, requests, missing } }) => ({
          peer,
          session,
          cursor: requestMark(requests),
          ids: wantedNow(missing),
        }),
        onDone: unlessRefused('awaitingDelivery'),
      },
      on: { 'delivery.received': ON_DELIVERY },
      after: { STEP_TIMEOUT_MS: 'awaitingDelivery' },
    },
    awaitingDelivery: {
      on: {
        'relay.reached': { guard: 'canResend', target: 'requesting' },
        'delivery.received': ON_DELIVERY,
      },
      after: {
        ANSWER_TIMEOUT_MS: [{ guard: 'canAskAgain', target: 'requesting' }, ...ON_NO_RESPONSE],
      },
    },
    verifying: {
      invoke: {
        src: 'verifyDelivery',
        input: ({ context: { peer, missing, delivery } }) => ({
          peer,
          asked: wantedNow(missing),
          delivery,
        }),
        onDone: {
          target: 'storing',
          actions: {
            type: 'assignAccepted',
            params: ({ event }) => ({ accepted: event.output }),
          },
        },
      },
      after: { STEP_TIMEOUT_MS: 'crashing' },
    },
    storing: {
      invoke: {
        src: 'storeAccepted',
        input: ({ context: { peer, accepted } }) => ({ peer, accepted }),
        onDone: {
          target: 'choosing',
          actions: { type: 'assignProgress', params: ({ event }) => ({ counts: event.output }) },
        },
      },
      after: { STEP_TIMEOUT_MS: 'crashing' },
    },
    ending: {
      // Undelivered messages are requested again at the next interval, with the same look-back.
      always: [
        { guard: 'hasSkipped', target: 'closing', actions: 'assignMisbehaviour' },
        { target: 'closing' },
      ],
    },
    closing: {
      invoke: {
        src: 'closeSession',
        input: ({ context: { peer, session, outcome } }) => ({ peer, session, outcome }),
        onDone: [
          { guard: { type: 'isOutcome', params: { outcome: 'done' } }, target: 'done' },
          { guard: { type: 'isOutcome', params: { outcome: 'refused' } }, target: 'refused' },
          { guard: { type: 'isOutcome', params: { outcome: 'timedOut' } }, target: 'timedOut' },
          { target: 'misbehaved' },
        ],
      },
      after: { STEP_TIMEOUT_MS: 'crashing' },
    },
    done: { type: 'final' },
    refused: { type: 'final' },
    timedOut: { type: 'final' },
    misbehaved: { type: 'final' },
    crashing: {
      invoke: { src: 'crash', input: causeIn },
    },
  },
});
