/** Random statecharts with parallel states, history, timers, invocations and child machines, and renamed releases of them. */
import { fromPromise, setup, type AnyActorLogic, type AnyStateMachine } from 'xstate';
import type { Clock } from '../../machines/kernel/clock.ts';

/** A whole number from 0 to `sides - 1`. */
export type Dice = (sides: number) => number;
type NameKind = 'states' | 'actors' | 'delays' | 'ids';

export interface RandomState {
  readonly number: number;
  readonly type: 'atomic' | 'compound' | 'parallel';
  readonly hasHistory: boolean;
  readonly states: readonly RandomState[];
  readonly event: string;
  /** For its event, its timer and its invocation, the index of a sibling; undefined stays in the state. */
  readonly targets: readonly (number | undefined)[];
  readonly timer: { readonly ms: number; readonly isNamed: boolean } | undefined;
  readonly invoke:
    | {
        readonly ms: number;
        readonly isInline: boolean;
        readonly hasId: boolean;
        readonly machine: RandomState | undefined;
      }
    | undefined;
}

export const RANDOM_EVENTS = ['a', 'b', 'c'];
const TYPES = ['atomic', 'atomic', 'compound', 'parallel'] as const;
const DEPTH_MAX = 3;
/** Machines below one another. */
const LEVELS_MAX = 3;

export function randomChart(dice: Dice): RandomState {
  let count = 0;
  const oneIn = (sides: number): boolean => dice(sides) === 0;
  const state = (type: RandomState['type'], depth: number, level: number): RandomState => {
    const innerType = () =>
      type === 'parallel' ? 'compound' : (TYPES[depth + 1 < DEPTH_MAX ? dice(4) : 0] ?? 'atomic');
    const length = { atomic: 0, parallel: 2, compound: 2 + dice(2) }[type];
    const machine = () =>
      level < LEVELS_MAX && oneIn(4) ? state('compound', DEPTH_MAX - 1, level + 1) : undefined;
    return {
      number: count++,
      type,
      hasHistory: type === 'compound' && depth > 0 && oneIn(3),
      states: Array.from({ length }, () => state(innerType(), depth + 1, level)),
      event: RANDOM_EVENTS[dice(3)] ?? '',
      targets: [dice(9), oneIn(4) ? undefined : dice(9), oneIn(4) ? undefined : dice(9)],
      timer: oneIn(2) ? { ms: 100 * (1 + dice(4)), isNamed: oneIn(3) } : undefined,
      invoke: oneIn(3)
        ? { ms: 70 * (1 + dice(5)), isInline: oneIn(3), hasId: oneIn(3), machine: machine() }
        : undefined,
    };
  };
  return state('compound', 0, 1);
}

export interface RandomRelease {
  readonly clock: Clock;
  /** Is told of each transition, entry and call, by numbers that no release changes. */
  readonly log: (what: string) => void;
  /** What has a new name in this release. */
  readonly isNew?: (kind: NameKind, number: number, machine: string) => boolean;
  /** Whether `meta.renamed` says so. */
  readonly declares?: boolean;
}

/** Names are `states7`, or `statesNew7` once renamed. */
export function machineOf(root: RandomState, release: RandomRelease, id = 'top'): AnyStateMachine {
  const { clock, log, isNew, declares } = release;
  const actors: Record<string, AnyActorLogic> = {};
  const delays: Record<string, number> = {};
  const renamed: Record<NameKind, Record<string, string>> = {
    states: {},
    actors: {},
    delays: {},
    ids: {},
  };
  const nameOf = (kind: NameKind, number: number): string => {
    const name = `${kind}${isNew?.(kind, number, id) ? 'New' : ''}${number}`;
    if (kind !== 'states' && name !== kind + number) renamed[kind][kind + number] = name;
    return name;
  };
  const invocationOf = (
    { ms, isInline, hasId, machine }: NonNullable<RandomState['invoke']>,
    number: number,
  ) => {
    const call = (): Promise<void> => {
      log(`call ${number}`);
      return new Promise((resolve) => void clock.setTimeout(resolve, ms + number / 100));
    };
    const logic = machine ? machineOf(machine, release, `child${number}`) : fromPromise(call);
    if (!isInline) actors[nameOf('actors', number)] = logic;
    return {
      src: isInline ? logic : nameOf('actors', number),
      ...(hasId && { id: nameOf('ids', number) }),
    };
  };
  const configOf = (
    state: RandomState,
    parent: RandomState | undefined,
    path: readonly string[],
  ): object => {
    const { number, type, states, timer, invoke } = state;
    if (path.at(-1)?.includes('New'))
      renamed.states[path.join('.').replaceAll('New', '')] = path.join('.');
    const transition = (what: string, index: number | undefined) => {
      const siblings = parent?.type === 'compound' ? parent.states : [];
      const to = index === undefined ? undefined : siblings[index % siblings.length];
      const target = to && nameOf('states', to.number) + (to.hasHistory ? '.back' : '');
      return { target, actions: () => log(`${what} ${number}`) };
    };
    if (timer?.isNamed) delays[nameOf('delays', number)] = timer.ms;
    const inner = states.map((one) => {
      const key = nameOf('states', one.number);
      return [key, configOf(one, state, [...path, key])] as const;
    });
    return {
      ...(type === 'parallel' ? { type } : { initial: inner[0]?.[0] }),
      entry: () => log(`enter ${number}`),
      on: {
        [state.event]: parent?.type === 'compound' ? transition('event', state.targets[0]) : [],
      },
      after: timer && {
        [timer.isNamed ? nameOf('delays', number) : timer.ms]: transition(
          'timer',
          state.targets[1],
        ),
      },
      invoke: invoke && {
        ...invocationOf(invoke, number),
        onDone: transition('done', state.targets[2]),
      },
      states: {
        ...Object.fromEntries(inner),
        ...(state.hasHistory && { back: { type: 'history', history: 'deep' } }),
      },
    };
  };
  const config = configOf(root, undefined, []);
  return setup({ actors, delays } as never).createMachine({
    id,
    ...config,
    ...(declares && { meta: { renamed } }),
  } as never);
}
