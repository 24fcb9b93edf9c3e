/** Which transitions of a chart are taken, by a machine in any system. */
import type { AnyActorScope, AnyMachineSnapshot, AnyStateMachine, InspectionEvent } from 'xstate';
import { chartOf, statesOf, transitionIdOf } from '../../../runtime/library/charts/chart.ts';

type Note = (transition: string) => void;

interface Inspected {
  _sendInspectionEvent(this: void, seen: InspectionEvent): void;
}

/** The scope of an actor, with an ear at what its own steps say. */
function observedScope(scope: AnyActorScope, note: Note): AnyActorScope {
  const inspected = scope.system as unknown as Inspected;
  const notify = (seen: InspectionEvent): void => {
    if (seen.type === '@xstate.microstep')
      for (const one of seen._transitions) note(transitionIdOf(one));
    inspected._sendInspectionEvent(seen);
  };
  const system = Object.create(scope.system, {
    _sendInspectionEvent: { value: notify },
  }) as AnyActorScope['system'];
  return { ...scope, system };
}

/** The same logic; `note` is told of each transition that an actor of it takes, `see` of its state. */
export function recordingTransitions<TMachine extends AnyStateMachine>(
  logic: TMachine,
  note: Note,
  see: (snapshot: AnyMachineSnapshot) => void = () => undefined,
): TMachine {
  const seen = (snapshot: AnyMachineSnapshot): AnyMachineSnapshot => {
    see(snapshot);
    return snapshot;
  };
  const own: Pick<AnyStateMachine, 'transition' | 'getInitialSnapshot'> = {
    transition: (snapshot, event, scope) =>
      seen(logic.transition(snapshot, event, observedScope(scope, note))),
    getInitialSnapshot: (scope, input) =>
      seen(logic.getInitialSnapshot(observedScope(scope, note), input)),
  };
  return Object.create(logic, {
    transition: { value: own.transition },
    getInitialSnapshot: { value: own.getInitialSnapshot },
  }) as TMachine;
}

/** Ids of all transitions that the chart draws. */
export const chartTransitions = (machine: AnyStateMachine): readonly string[] =>
  [...statesOf(chartOf(machine).root)].flatMap(({ transitions }) =>
    transitions.map(({ id }) => id),
  );
