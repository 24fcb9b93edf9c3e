/** The third level: one tool call. A tool that changes something waits for the user's approval. */
import { assign, sendTo, setup } from 'xstate';
import { describeFailure } from '../services/post.ts';
import { callTool, isValid, needsApproval } from '../services/tools.ts';
import type { Decision, Progress, Ref } from './messages.ts';
import type { ToolCall, ToolEntry } from './transcript.ts';

const APPROVAL_MS = 86_400_000;

interface ToolInput {
  run: Ref<Progress>;
  call: ToolCall;
}

type Result = Pick<ToolEntry, 'outcome' | 'text'>;

export const toolMachine = setup({
  types: {} as {
    input: ToolInput;
    context: ToolInput & Result;
    events: Decision;
    output: ToolEntry;
  },
  actors: { callTool },
  guards: {
    isInvalid: ({ context }) => !isValid(context.call),
    needsApproval: ({ context }) => needsApproval(context.call),
  },
  actions: {
    skip: assign((_, text: string): Result => ({ outcome: 'skipped', text })),
    requestApproval: sendTo(
      ({ context }) => context.run,
      ({ context, self }) => ({ type: 'approval.requested', call: context.call, from: self }),
    ),
    announceStart: sendTo(
      ({ context }) => context.run,
      ({ context }) => ({ type: 'tool.started', call: context.call }),
    ),
  },
  delays: { approvalTimeout: APPROVAL_MS },
}).createMachine({
  id: 'tool',
  context: ({ input }) => ({ ...input, outcome: 'skipped', text: '' }),
  initial: 'checking',
  states: {
    checking: {
      always: [
        {
          guard: 'isInvalid',
          target: 'finished',
          actions: { type: 'skip', params: 'The tool is unknown, or its arguments are invalid.' },
        },
        { guard: 'needsApproval', target: 'awaitingApproval' },
        { target: 'running' },
      ],
    },
    awaitingApproval: {
      entry: 'requestApproval',
      on: {
        'approval.granted': 'running',
        'approval.denied': {
          target: 'finished',
          actions: { type: 'skip', params: 'The user rejected this action.' },
        },
      },
      after: {
        approvalTimeout: {
          target: 'finished',
          actions: { type: 'skip', params: 'Nobody approved this action within a day.' },
        },
      },
    },
    running: {
      entry: 'announceStart',
      invoke: {
        src: 'callTool',
        input: ({ context }) => context.call,
        onDone: {
          target: 'finished',
          actions: assign({ outcome: 'done', text: ({ event }) => event.output }),
        },
        onError: {
          target: 'finished',
          actions: assign({
            outcome: 'unconfirmed',
            text: ({ event }) => describeFailure('shop', event.error),
          }),
        },
      },
    },
    finished: { type: 'final' },
  },
  output: ({ context: { call, outcome, text } }) => ({ kind: 'tool', call, outcome, text }),
});
