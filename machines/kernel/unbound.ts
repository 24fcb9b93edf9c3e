import {
  fromCallback,
  fromPromise,
  type CallbackActorLogic,
  type EventObject,
  type NonReducibleUnknown,
  type PromiseActorLogic,
} from 'xstate';
import { errorOf, type ErrorCause } from './coded-error.ts';

/**
 * An effect that a machine names and an actor file binds. Running the machine without the binding
 * fails with the effect's name.
 */
export function unbound<Output, Input extends NonReducibleUnknown = NonReducibleUnknown>(
  name: string,
): PromiseActorLogic<Output, Input> {
  return fromPromise<Output, Input>(() =>
    Promise.reject(new Error(`Effect ${name} is not bound.`)),
  );
}

/** Like `unbound`, for an effect that sends events while its state is active. */
export function unboundWatch<Fact extends EventObject, Input extends NonReducibleUnknown>(
  name: string,
): CallbackActorLogic<Fact, Input> {
  return fromCallback<Fact, Input>(() => {
    throw new Error(`Effect ${name} is not bound.`);
  });
}

/** An action that a machine names and an actor file binds. */
export function unboundAction<Params extends object>(
  name: string,
): (args: unknown, params: Params) => void {
  return () => {
    throw new Error(`Action ${name} is not bound.`);
  };
}

/**
 * Invoked by a state that gives up. It fails the actor, so that the supervisor decides what happens
 * next. Using a state instead of an action makes the crash visible in the statechart and reachable
 * by pure transitions.
 */
export const crash: PromiseActorLogic<never, ErrorCause> = fromPromise(({ input }) =>
  Promise.reject(errorOf(input)),
);

/**
 * Builds the input of `crash` from the triggering event: its error, the state that timed out, or
 * the event itself.
 */
export function causeIn({ event }: { readonly event: EventObject }): ErrorCause {
  if ('message' in event) return event as unknown as ErrorCause;
  const [, delay, state] = /^xstate\.after\.(\w+)\.(.*)$/.exec(event.type) ?? [];
  return {
    message:
      delay === undefined
        ? `Crashed after receiving the event ${JSON.stringify(event)}.`
        : `State ${state} timed out (${delay}).`,
  };
}
