/** A subscription plan with timers, a promise and a child machine, in one release or another. */
import { assign, createMachine, fromPromise, setup, type AnyStateMachine } from 'xstate';
import type { Renamed } from '../../supervisor/index.ts';

export const DAY = 86_400_000;

export interface PlanRelease {
  readonly version?: string;
  /** New names of the state `trial`, of the actor `charge`, and of the state `waiting` of the child machine. */
  readonly trial?: string;
  readonly charge?: string;
  readonly waiting?: string;
  readonly renamed?: Renamed;
  /** Replace states of the plan, and of its child machine. */
  readonly states?: object;
  readonly dunningStates?: object;
}

export function plan({
  version = '1',
  trial = 'trial',
  charge = 'charge',
  waiting = 'waiting',
  renamed,
  states,
  dunningStates,
}: PlanRelease = {}): AnyStateMachine {
  const dunning = createMachine({
    id: 'dunning',
    initial: 'mailed',
    states: {
      mailed: { after: { [DAY]: waiting } },
      [waiting]: { after: { [6 * DAY]: 'over' } },
      over: { type: 'final' },
      ...dunningStates,
    },
  });
  return setup({ actors: { [charge]: fromPromise(async () => {}), dunning } }).createMachine({
    id: 'plan',
    version,
    meta: { renamed },
    context: { tier: null },
    initial: 'new',
    states: {
      new: {
        on: {
          start: {
            target: trial,
            actions: assign({ tier: ({ event }) => event['tier'] as unknown }),
          },
        },
      },
      [trial]: { after: { [30 * DAY]: 'charging' }, on: { cancel: 'ended' } },
      charging: { invoke: { src: charge, onDone: 'active', onError: 'pastDue' } },
      active: { after: { [30 * DAY]: 'charging' }, on: { cancel: 'ended' } },
      pastDue: { invoke: { src: 'dunning', onDone: 'suspended' } },
      suspended: { on: { pay: 'charging' } },
      ended: { type: 'final' },
      ...states,
    },
  } as never);
}

export const planModel = {
  samples: [{ type: 'start', tier: { name: 'gold' } }, { type: 'cancel' }, { type: 'pay' }],
};

/** Throws for a plan whose tier is null, which no sample has. */
export function flattenTier(snapshot: unknown): unknown {
  const saved = snapshot as { value: string; context: { tier: { name: string } } };
  return saved.value === 'new' ? saved : { ...saved, context: { tier: saved.context.tier.name } };
}
