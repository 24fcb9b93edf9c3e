/**
 * One keyed actor for each user, with the user's token budget and list of runs. A run reserves
 * tokens before each turn and settles afterwards, so parallel runs cannot spend the same tokens.
 */
import { assertEvent, assign, enqueueActions, setup } from 'xstate';
import { z } from 'zod';
import type { AccountEvent } from './messages.ts';

export const TOKENS_PER_DAY = 500_000;
const TOKENS_PER_TURN = 50_000;
const DAY_MS = 86_400_000;

/** Each restore checks the stored account, and fills in the defaults of fields that a release adds. */
const accountSchema = z.object({
  spent: z.number(),
  /** The allowances of the turns in progress, by run. */
  reserved: z.record(z.string(), z.number()),
  /** The most recently active run is last. */
  runs: z.array(
    z.object({ id: z.string(), title: z.string(), status: z.enum(['working', 'waiting', 'idle']) }),
  ),
});

type AccountContext = z.infer<typeof accountSchema>;

function availableTokens({ spent, reserved }: AccountContext): number {
  const committed = Object.values(reserved).reduce((sum, tokens) => sum + tokens, spent);
  return Math.max(0, TOKENS_PER_DAY - committed);
}

export const accountMachine = setup({
  types: {} as { context: AccountContext; events: AccountEvent },
  schemas: { context: accountSchema },
  actions: {
    reserve: enqueueActions(({ context, event, enqueue }) => {
      assertEvent(event, 'reserve');
      const allowance = Math.min(TOKENS_PER_TURN, availableTokens(context));
      enqueue.assign({ reserved: { ...context.reserved, [event.runId]: allowance } });
      enqueue.sendTo(event.from, { type: 'budget.reserved', turn: event.turn, allowance });
    }),
    settle: assign(({ context, event }) => {
      assertEvent(event, 'settle');
      const { [event.runId]: _released, ...reserved } = context.reserved;
      return { reserved, spent: context.spent + event.spent };
    }),
    listRun: assign(({ context, event }) => {
      assertEvent(event, 'run.changed');
      return { runs: [...context.runs.filter(({ id }) => id !== event.run.id), event.run] };
    }),
  },
  delays: { day: DAY_MS },
}).createMachine({
  id: 'account',
  version: '1',
  context: { spent: 0, reserved: {}, runs: [] },
  on: {
    reserve: { actions: 'reserve' },
    settle: { actions: 'settle' },
    'run.changed': { actions: 'listRun' },
  },
  initial: 'unused',
  states: {
    unused: { always: { guard: ({ context }) => context.spent > 0, target: 'counting' } },
    // The timer is stored, so it also fires if the actor sleeps or the process restarts.
    counting: { after: { day: { target: 'unused', actions: assign({ spent: 0 }) } } },
  },
});
