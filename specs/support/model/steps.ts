import { initialTransition, transition, type AnyMachineSnapshot, type EventObject } from 'xstate';

/** The end of an effect, the end of a delay, or an event as it is. */
export type Step = { readonly done: unknown } | { readonly after: string } | EventObject;

function eventOf({ _nodes }: AnyMachineSnapshot, step: Step): EventObject {
  if ('done' in step) {
    const invoked = _nodes.flatMap((node) => node.invoke).at(-1);
    return { type: `xstate.done.actor.${invoked?.id ?? ''}`, output: step.done } as EventObject;
  }
  if (!('after' in step)) return step;
  const delays = _nodes.flatMap((node) => node.after.map(({ eventType }) => eventType));
  return { type: delays.find((type) => type.includes(`.${step.after}.`)) ?? 'none' };
}

function take(machine, input: unknown, steps: readonly Step[]) {
  let [snapshot, actions] = initialTransition(machine, input);
  for (const step of steps)
    [snapshot, actions] = transition(machine, snapshot, eventOf(snapshot, step));
  return { snapshot, actions };
}

/** The context of a pure machine after these steps. */
export const contextAfter = (machine, input: unknown, ...steps: Step[]): unknown =>
  take(machine, input, steps).snapshot.context;

/** The delays, in milliseconds, of the timers that the last of these steps starts. */
export const timersAfter = (machine, input: unknown, ...steps: Step[]): number[] =>
  take(machine, input, steps).actions.flatMap(({ params }) => params?.delay ?? []);
