/**
 * The first level: one keyed actor for each conversation. It holds what the page shows, decides who
 * may do what, and invokes an agent for each prompt. All three levels are stored in one commit.
 */
import { and, assign, sendTo, setup } from 'xstate';
import { agentMachine } from './agent.machine.ts';
import type { AccountEvent, Progress, Reservation, RunSummary } from './messages.ts';
import {
  addNotice,
  beginTurn,
  excluding,
  finishReply,
  finishTool,
  including,
  keepUnfinishedWork,
  newRun,
  type RunContext,
} from './run-context.ts';
import { isFull, recentEntries } from './transcript.ts';

/** The server adds `user`, so a browser cannot forge it. */
type UserEvent = { user: string } & (
  | { type: 'prompt'; text: string }
  | { type: 'decide'; position: number; isApproved: boolean }
  | { type: 'cancel' }
  | { type: 'share'; guest: string }
  | { type: 'unshare'; guest: string }
  | { type: 'mesh.joined' }
  | { type: 'mesh.left' }
);

const accountPath = ({ owner }: RunContext) => `desk/account/${owner}`;

export const runMachine = setup({
  types: {} as {
    input: { id: string };
    context: RunContext;
    events: UserEvent | Progress | Reservation;
  },
  actors: { agent: agentMachine },
  guards: {
    isOwner: ({ context, event }) => 'user' in event && event.user === context.owner,
    hasRoom: ({ context }) => !isFull(context.transcript),
    // The reservation of a cancelled turn can arrive during the next turn.
    isForThisTurn: ({ context, event }) => 'turn' in event && event.turn === context.turn,
    // A late click in another tab must not approve the next call.
    isForThisCall: ({ context, event }) =>
      'position' in event && event.position === context.transcript.length,
  },
  actions: {
    reserveBudget: sendTo(
      ({ context, system }) => system.get(accountPath(context)),
      ({ context: { id, turn }, self }) => ({ type: 'reserve', runId: id, turn, from: self }),
    ),
    settleBudget: sendTo(
      ({ context, system }) => system.get(accountPath(context)),
      ({ context: { id, spent } }): AccountEvent => ({ type: 'settle', runId: id, spent }),
    ),
    listAs: sendTo(
      ({ context, system }) => system.get(accountPath(context)),
      ({ context: { id, title } }, status: RunSummary['status']): AccountEvent => ({
        type: 'run.changed',
        run: { id, title, status },
      }),
    ),
  },
}).createMachine({
  id: 'run',
  version: '1',
  context: ({ input }) => newRun(input.id),
  on: {
    share: {
      guard: 'isOwner',
      actions: assign({ guests: ({ context, event }) => including(context.guests, event.guest) }),
    },
    unshare: {
      guard: 'isOwner',
      actions: assign({ guests: ({ context, event }) => excluding(context.guests, event.guest) }),
    },
    'mesh.joined': {
      actions: assign({ online: ({ context, event }) => including(context.online, event.user) }),
    },
    'mesh.left': {
      actions: assign({ online: ({ context, event }) => excluding(context.online, event.user) }),
    },
  },
  initial: 'idle',
  states: {
    idle: {
      on: {
        prompt: {
          guard: and(['isOwner', 'hasRoom']),
          target: 'busy',
          actions: assign(({ context, event }) => beginTurn(context, event.text)),
        },
      },
    },

    busy: {
      entry: ['reserveBudget', { type: 'listAs', params: 'working' }],
      exit: ['settleBudget', { type: 'listAs', params: 'idle' }],
      on: {
        // Leaving the state stops the agent and its tool, and aborts their requests.
        cancel: {
          guard: 'isOwner',
          target: 'idle',
          actions: assign(({ context }) => addNotice(context, 'Stopped.')),
        },
      },
      initial: 'reserving',
      states: {
        reserving: {
          on: {
            'budget.reserved': {
              guard: 'isForThisTurn',
              target: 'working',
              actions: assign({ allowance: ({ event }) => event.allowance }),
            },
          },
        },

        working: {
          // There is no `onError`: a bug in the agent suspends the run, and a fix continues it.
          invoke: {
            id: 'agent',
            src: 'agent',
            input: ({ context, self }) => ({
              run: self,
              history: recentEntries(context.transcript),
              allowance: context.allowance,
            }),
            onDone: {
              target: '#run.idle',
              actions: assign(({ context, event }) => addNotice(context, event.output.problem)),
            },
          },
          exit: assign(({ context }) => keepUnfinishedWork(context)),
          on: {
            'reply.streamed': {
              actions: assign({ draft: ({ event: { type: _type, ...draft } }) => draft }),
            },
            'reply.finished': {
              actions: assign(({ context, event }) =>
                finishReply(context, event.text, event.tokens),
              ),
            },
            'approval.requested': {
              target: '.awaitingApproval',
              actions: assign(({ event }) => ({ call: event.call, requester: event.from })),
            },
            'tool.started': { actions: assign(({ event }) => ({ call: event.call })) },
            'tool.finished': {
              target: '.proceeding',
              actions: assign(({ context, event }) => finishTool(context, event.entry)),
            },
          },
          initial: 'proceeding',
          states: {
            proceeding: {},
            awaitingApproval: {
              tags: 'needsDecision',
              entry: { type: 'listAs', params: 'waiting' },
              exit: { type: 'listAs', params: 'working' },
              on: {
                decide: {
                  guard: and(['isOwner', 'isForThisCall']),
                  target: 'proceeding',
                  actions: [
                    sendTo(
                      ({ context }) => context.requester!,
                      ({ event }) => ({
                        type: event.isApproved ? 'approval.granted' : 'approval.denied',
                      }),
                    ),
                    assign({ requester: null }),
                  ],
                },
              },
            },
          },
        },
      },
    },
  },
});
