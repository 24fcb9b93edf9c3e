/**
 * The responding side of a sync session: accept a request, read the response from the store, send
 * it, and wait for the next request. Responses depend on no session state, so a crash or restart
 * costs the requester only one retry. This machine limits the responses per session; the binding
 * decides what a peer may see. Bound by `actors/gossip/responder.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { unbound } from '../kernel/unbound.ts';
import type { MetaResponse, MetaRequest } from './meta-message.schema.ts';
import { canRespondAgain, type Posted } from './session-rules.ts';
import { RESPONDER_IDLE_MS, STEP_TIMEOUT_MS } from './session-limits.ts';

export interface ResponderInput {
  /** The verified ID of the requesting peer. */
  readonly peer: string;
  readonly session: string;
}

export interface ResponderContext extends ResponderInput {
  /** The request being answered. */
  readonly question: MetaRequest | null;
  /**
   * The latest request that arrived in the meantime. The requester waits only for its latest one.
   */
  readonly next: MetaRequest | null;
  readonly answer: MetaResponse | null;
  readonly answers: number;
}

export type ResponderEvent = { type: 'question.received'; question: MetaRequest };

/** Whether to answer a request. The binding counts the reasons for rejections. */
export type Admission = { readonly isAdmitted: boolean };

/** The response read from the store; null if the request is malformed. */
export type ReadResult = { readonly answer: MetaResponse | null };

export const responderMachine = setup({
  types: {} as { input: ResponderInput; context: ResponderContext; events: ResponderEvent },
  actors: {
    admitQuestion: unbound<
      Admission,
      { peer: string; session: string; question: MetaRequest | null; hasAnswersLeft: boolean }
    >('admitQuestion'),
    readAnswer: unbound<ReadResult, { peer: string; question: MetaRequest | null }>('readAnswer'),
    sendAnswer: unbound<Posted, { peer: string; answer: MetaResponse | null }>('sendAnswer'),
  },
  guards: {
    isAdmitted: (_, { admission }: { admission: Admission }) => admission.isAdmitted,
    isAnswered: (_, { answered }: { answered: ReadResult }) => answered.answer !== null,
    hasNext: ({ context }) => context.next !== null,
  },
  actions: {
    assignQuestion: assign((_, { question }: { question: MetaRequest }) => ({ question })),
    keepNext: assign((_, { question }: { question: MetaRequest }) => ({ next: question })),
    takeNext: assign({ question: ({ context }) => context.next, next: null }),
    assignAnswer: assign(({ context }, { answered }: { answered: ReadResult }) => ({
      answer: answered.answer,
      answers: context.answers + 1,
    })),
    forgetAnswer: assign({ question: null, answer: null }),
  },
  delays: { RESPONDER_IDLE_MS, STEP_TIMEOUT_MS },
}).createMachine({
  id: 'responder',
  context: ({ input }) => ({
    ...input,
    question: null,
    next: null,
    answer: null,
    answers: 0,
  }),
  initial: 'idle',
  states: {
    idle: {
      entry: 'forgetAnswer',
      always: { guard: 'hasNext', target: 'admitting', actions: 'takeNext' },
      on: {
        'question.received': {
          target: 'admitting',
          actions: { type: 'assignQuestion', params: ({ event }) => event },
        },
      },
      after: { RESPONDER_IDLE_MS: 'closed' },
    },
    admitting: {
      on: { 'question.received': { actions: { type: 'keepNext', params: ({ event }) => event } } },
      invoke: {
        src: 'admitQuestion',
        input: ({ context: { peer, session, question, answers } }) => ({
          peer,
          session,
          question,
          hasAnswersLeft: canRespondAgain(answers),
        }),
        onDone: [
          {
            guard: { type: 'isAdmitted', params: ({ event }) => ({ admission: event.output }) },
            target: 'serving',
          },
          { target: 'closed' },
        ],
      },
      after: { STEP_TIMEOUT_MS: 'closed' },
    },
    serving: {
      on: { 'question.received': { actions: { type: 'keepNext', params: ({ event }) => event } } },
      invoke: {
        src: 'readAnswer',
        input: ({ context: { peer, question } }) => ({ peer, question }),
        onDone: [
          {
            guard: { type: 'isAnswered', params: ({ event }) => ({ answered: event.output }) },
            target: 'sending',
            actions: { type: 'assignAnswer', params: ({ event }) => ({ answered: event.output }) },
          },
          { target: 'idle' },
        ],
      },
      after: { STEP_TIMEOUT_MS: 'closed' },
    },
    sending: {
      on: { 'question.received': { actions: { type: 'keepNext', params: ({ event }) => event } } },
      invoke: {
        src: 'sendAnswer',
        input: ({ context: { peer, answer } }) => ({ peer, answer }),
        // Failures are ignored, because the requester retries if it is still there.
        onDone: 'idle',
      },
      after: { STEP_TIMEOUT_MS: 'idle' },
    },
    closed: { type: 'final' },
  },
});
