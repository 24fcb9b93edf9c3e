/** Makes a private copy of a machine whose guards can be overruled, and whose errors can be skipped. */
import type { AnyStateMachine, AnyStateNode } from 'xstate';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { and } from '../../../../supervisor/xstate/five.ts';
import type { ActionOrder } from './action-order.ts';
import { standIn } from './stand-in.ts';

export type Transition = NonNullable<AnyStateNode['always']>[number];

export interface GuardArgs {
  readonly context: unknown;
  readonly event: unknown;
}

/** Runs a function of the machine again, with the arguments that `replace` returns. */
export type Rerun = (replace: (args: GuardArgs) => GuardArgs) => unknown;

/** Makes the decisions of the copy. */
export interface Overrides {
  /** Called for every transition that XState considers. Without a guard, `evaluate` returns true. */
  guard(
    transition: Transition,
    evaluate: (args?: GuardArgs) => boolean,
    args: GuardArgs,
    definition: unknown,
  ): boolean;
  /** Gives other arguments to a built-in action, or to a function for an input, an output, a delay or parameters. */
  replace?(code: unknown, args: GuardArgs): GuardArgs;
  /**
   * Whether the step continues after this exception. A built-in action is then left out, and gets
   * the parameters `SKIPPED`. An input, output or parameter becomes a stand-in.
   */
  skips(error: unknown): boolean;
  /** Records the built-in actions of the current step. */
  order?(): ActionOrder | undefined;
}

export const SKIPPED = Object.freeze({});

interface BuiltInGuard {
  check(state: unknown, args: GuardArgs, self: BuiltInGuard): unknown;
}

type Resolved = [state: unknown, params: unknown, more?: readonly unknown[] | undefined];

/** `provide` builds new state nodes, so `original` does not change. */
export function forceable(original: AnyStateMachine, overrides: Overrides): AnyStateMachine {
  const attempt = <Result>(
    code: unknown,
    run: (replace: Parameters<Rerun>[0]) => Result,
    fallback: () => Result,
  ): Result => {
    try {
      return run((args) => overrides.replace?.(code, args) ?? args);
    } catch (error) {
      if (!overrides.skips(error)) throw error;
      return fallback();
    }
  };
  const unknown = (): unknown => standIn('unknown');
  const safeValue = (value: unknown, code = value): unknown =>
    typeof value === 'function'
      ? (args: GuardArgs, params: unknown) =>
          attempt(code, (replace) => value(replace(args), params), unknown)
      : value;

  const safeAction = <Action>(action: Action, key?: unknown): Action => {
    const { params, resolve, retryResolve } = Object(action);
    if (typeof action === 'object' && typeof params === 'function') {
      const watched = (args: never) => (overrides.order?.()?.watchParams(params) ?? params)(args);
      return { ...action, params: safeValue(watched, params) };
    }
    if (typeof action !== 'function' || !Object.hasOwn(action, 'resolve')) return action;

    return Object.assign(() => {}, action, {
      resolve(
        scope: unknown,
        from: object,
        args: GuardArgs,
        given: unknown,
        own: never,
        extra: unknown,
      ): Resolved {
        const fields =
          overrides.order?.()?.watch(own, typeof key === 'string' ? key : undefined) ?? own;
        const [state, resolved, more] = attempt<Resolved>(
          action,
          (replace) => {
            const seen = replace(args);
            return resolve(
              scope,
              seen === args ? from : { ...from, context: seen.context },
              seen,
              given,
              fields,
              extra,
            );
          },
          () => [from, SKIPPED],
        );
        return [state, resolved, more?.map(safeAction)];
      },
      ...(retryResolve && {
        retryResolve: (...args: unknown[]) => args[2] === SKIPPED || retryResolve(...args),
      }),
    });
  };

  // XState fires a timer at once if its delay is a placeholder, so its state would never be active.
  const safeDelay = (delay: unknown): unknown =>
    typeof delay !== 'function'
      ? delay
      : (args: GuardArgs, params: unknown) => {
          const watched = overrides.order?.()?.watchDelay(delay as never) ?? delay;
          const ms = attempt(delay, (replace) => watched(replace(args), params), unknown);
          return typeof ms === 'string' || typeof ms === 'function' ? Number(ms) || 1 : ms;
        };

  const { actions, delays } = original.implementations;
  const machine: AnyStateMachine = original.provide({
    actions: mapValues(actions, safeAction),
    delays: mapValues(delays, safeDelay),
  });

  for (const node of nodesOf(machine)) {
    node.entry = node.entry.map(safeAction);
    node.exit = node.exit.map(safeAction);
    if (typeof node.config.initial === 'object')
      node.initial.actions = node.initial.actions.map(safeAction);
    Object.assign(node, { output: safeValue(node.output) });
    for (const invoked of node.invoke) Object.assign(invoked, { input: safeValue(invoked.input) });

    for (const transition of [node.always ?? [], ...node.transitions.values()].flat()) {
      const { guard } = transition;
      const real = and((guard ? [guard] : []) as []) as unknown as BuiltInGuard;
      const check = (state: unknown, args: GuardArgs): boolean =>
        overrides.guard(
          transition,
          (seen = args) => Boolean(real.check(state, seen, real)),
          args,
          guard,
        );
      transition.guard = Object.assign(() => false, { check });
      transition.actions = transition.actions.map(safeAction);
    }
  }
  return machine;
}

const mapValues = (object: object, map: (value: unknown, key: string) => unknown): never =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, map(value, key)])) as never;
