/** How often each transition of a machine's chart was taken, by a walk or by tests. */
import {
  createEmptyActor,
  type AnyMachineSnapshot,
  type AnyStateMachine,
  type EventObject,
  type AnyActorScope,
  type InspectionEvent,
} from 'xstate';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { chartOf, statesOf, triggerOf, transitionIdOf, type Chart } from '../chart.ts';
import { coverageOf, writeCoverage, type Coverage } from '../coverage.ts';

/** Counts for one machine. */
export class ModelCoverage {
  readonly chart: Chart;
  readonly #counts = new Map<string, number>();
  readonly #inTurn = serialize();

  constructor(machine: AnyStateMachine) {
    this.chart = chartOf(machine);
  }

  /** A step that was taken. */
  add(from: AnyMachineSnapshot, event: EventObject): void {
    for (const id of takenBy(from, event)) this.#counts.set(id, (this.#counts.get(id) ?? 0) + 1);
  }

  coverage(): Coverage {
    return coverageOf(this.chart, this.#counts);
  }

  /** `state: event` of each transition that was never taken; one by `always` has no event. */
  uncovered(): readonly string[] {
    const all = [...statesOf(this.chart.root)].flatMap(({ transitions }) => transitions);
    const names = all
      .filter(({ id }) => !this.#counts.has(id))
      .map((one) => `${one.source || this.chart.name}: ${triggerOf(one)}`);
    return [...new Set(names)];
  }

  /** One after the other; the last one has everything. MESH_ERR_CHART_COVERAGE. */
  write(file: string): Promise<void> {
    return this.#inTurn(() => writeCoverage(file, this.coverage()));
  }
}

/** Ids of the chart's transitions that a step takes, those by `always` and by raised events included. */
export function takenBy(from: AnyMachineSnapshot, event: EventObject): readonly string[] {
  const taken: string[] = [];
  const scope = inertScope(from, (seen) => {
    if (seen.type === '@xstate.microstep') taken.push(...seen._transitions.map(transitionIdOf));
  });
  from.machine.transition(from, event, scope);
  return taken;
}

const nothing = (): void => undefined;

/**
 * Lets a machine take a step without effects. It has a parent, so `sendParent` works, and a system
 * that knows the children of `from` and none of another step.
 */
export function inertScope(
  from?: AnyMachineSnapshot,
  inspect: (seen: InspectionEvent) => void = nothing,
): AnyActorScope {
  const self = createEmptyActor();
  Object.assign(self, { _parent: self });
  const spawned = self.system.get;
  const children = Object.values<{ systemId?: string } | undefined>(from?.children ?? {});
  const get = (id: string): unknown => spawned(id) ?? children.find((one) => one?.systemId === id);
  Object.assign(self.system, { get, _sendInspectionEvent: inspect });
  const { id, sessionId, system } = self;
  const effects = { defer: nothing, emit: nothing, stopChild: nothing, actionExecutor: nothing };
  return { self, id, sessionId, system, logger: nothing, ...effects };
}
