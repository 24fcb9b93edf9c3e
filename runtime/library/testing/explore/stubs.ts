/** Copies a machine so that its promises and custom actions report to the search instead of running. */
import type { AnyActorLogic, AnyActorRef, AnyStateMachine } from 'xstate';
import { isPromiseLogic } from '../../../../supervisor/calls/call-policy.ts';
import { REPLY_BUILDERS } from '../../../../supervisor/reply.ts';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { fromCallback, fromPromise } from '../../../../supervisor/xstate/five.ts';
import { parentOf } from '../../../../supervisor/xstate/internals.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { chartError } from '../../charts/errors.ts';
import { MICROSTEPS_MAX } from '../search/watchdog.ts';

/** Receives the effects of a machine copy. */
export interface EffectSink {
  readonly unmodelled: Set<string>;
  /** `id` is the promise's address below the supervised actor. */
  call(id: string, name: string, input: unknown, signal: AbortSignal): Promise<unknown>;
  action(name: string, params: unknown): void;
  /** Whether every invoked actor becomes a promise, including child machines and inline logic. */
  readonly replacesAll?: boolean;
}

export { isPromiseLogic };

function addressOf(actor: Pick<AnyActorRef, 'id'>): string {
  const parent = parentOf(actor);
  return parent && parentOf(parent) ? `${addressOf(parent)}/${actor.id}` : actor.id;
}

/** Built-in actions and `reply` only change state or send events, so they can run. */
const isCustom = (action: unknown): boolean =>
  typeof action === 'function' &&
  ('resolve' in action
    ? 'type' in action && action.type === 'xstate.log'
    : !REPLY_BUILDERS.has(action));

const mapValues = <From, To>(
  object: Readonly<Record<string, From>>,
  map: (value: From, key: string) => To,
): Record<string, To> =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, map(value, key)]));

/** Throws MESH_ERR_CHART_EXPLORE if the machine invokes inline logic, which cannot be replaced. */
export function withStubs(machine: AnyStateMachine, sink: EffectSink): AnyStateMachine {
  const actorFor = (logic: AnyActorLogic, name: string): AnyActorLogic => {
    if (isMachine(logic) && !sink.replacesAll) return withStubs(logic, sink);
    const stub = fromPromise(({ input, self, signal }) =>
      sink.call(addressOf(self), name, input, signal),
    );
    // A record holds the input of a promise, but not that of a machine.
    if (isMachine(logic))
      return { ...stub, getInitialSnapshot: (scope) => stub.getInitialSnapshot(scope, undefined) };
    if (isPromiseLogic(logic) || sink.replacesAll) return stub;
    sink.unmodelled.add(
      `The actor ${name} of ${machine.id} is neither a machine nor a promise, so it is not run.`,
    );
    return fromCallback(() => {});
  };
  const { actors, actions } = machine.implementations;
  const copy: AnyStateMachine = machine.provide({
    actors: mapValues(actors as Record<string, AnyActorLogic>, actorFor),
    actions: mapValues(actions, (action, name) =>
      isCustom(action) ? (_: unknown, params: unknown) => sink.action(name, params) : action,
    ),
  });
  copy.options = {
    ...copy.options,
    maxIterations: machine.config.options?.maxIterations ?? MICROSTEPS_MAX,
  };
  // `provide` builds new state nodes, so changing them leaves the user's machine as it is.
  for (const node of nodesOf(copy)) {
    if (sink.replacesAll) {
      for (const invoked of node.invoke) Object.assign(invoked, { onSnapshot: undefined });
      const invoke = [node.config.invoke ?? []].flat().map(({ src, ...rest }) => ({
        ...rest,
        src: typeof src === 'string' ? src : actorFor(src, 'inline'),
      }));
      node.config = { ...node.config, invoke };
    } else if (node.invoke.some(({ src }) => typeof src !== 'string' || !(src in actors)))
      throw chartError(
        'MESH_ERR_CHART_EXPLORE',
        `The state ${node.id} invokes logic that has no name in \`setup({ actors })\`, so the search cannot replace it.`,
      );
    const withoutInline = <Action>(list: readonly Action[]): Action[] => {
      if (list.some(isCustom))
        sink.unmodelled.add(`The inline actions of the state ${node.id} are not run.`);
      return list.filter((action) => !isCustom(action));
    };
    node.entry = withoutInline(node.entry);
    node.exit = withoutInline(node.exit);
    for (const transition of [...node.transitions.values(), node.always ?? [], node.initial].flat())
      transition.actions = withoutInline(transition.actions);
  }
  return copy;
}
