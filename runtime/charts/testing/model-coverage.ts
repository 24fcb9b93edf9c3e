/** Counts how often each transition of a machine is taken during exploration or tests. */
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

/** The transition counts of one machine. */
export class ModelCoverage {
  readonly chart: Chart;
  readonly #machine: AnyStateMachine;
  readonly #counts = new Map<string, number>();
  readonly #inTurn = serialize();

  constructor(machine: AnyStateMachine) {
    this.#machine = machine;
    this.chart = chartOf(machine);
  }

  /** Records a step. */
  add(from: AnyMachineSnapshot, event: EventObject, actorId?: string): void {
    this.#count(takenBy(from, event, actorId));
  }

  /** Records the eventless transitions that the machine takes when it starts. */
  addStart(input: unknown, actorId?: string): void {
    this.#count(
      takenDuring(undefined, actorId, (scope) => this.#machine.getInitialSnapshot(scope, input)),
    );
  }

  #count(ids: readonly string[]): void {
    for (const id of ids) this.#counts.set(id, (this.#counts.get(id) ?? 0) + 1);
  }

  coverage(): Coverage {
    return coverageOf(this.chart, this.#counts);
  }

  /**
   * Lists the transitions that were never taken, as `state: event`. Eventless ones appear as
   * `always`.
   */
  uncovered(): readonly string[] {
    const all = [...statesOf(this.chart.root)].flatMap(({ transitions }) => transitions);
    const names = all
      .filter(({ id }) => !this.#counts.has(id))
      .map((one) => `${one.source || this.chart.name}: ${triggerOf(one)}`);
    return [...new Set(names)];
  }

  /**
   * Writes are serialized, so the last one has all counts. Rejects with MESH_ERR_CHART_COVERAGE.
   */
  write(file: string): Promise<void> {
    return this.#inTurn(() => writeCoverage(file, this.coverage()));
  }
}

/**
 * The ids of the transitions that a step takes, including eventless ones and those triggered by
 * raised events.
 */
export function takenBy(
  from: AnyMachineSnapshot,
  event: EventObject,
  actorId?: string,
): readonly string[] {
  return takenDuring(from, actorId, (scope) => from.machine.transition(from, event, scope));
}

function takenDuring(
  from: AnyMachineSnapshot | undefined,
  actorId: string | undefined,
  compute: (scope: AnyActorScope) => unknown,
): readonly string[] {
  const taken: string[] = [];
  const scope = inertScope(from, actorId, (seen) => {
    if (seen.type === '@xstate.microstep') taken.push(...seen._transitions.map(transitionIdOf));
  });
  compute(scope);
  return taken;
}

const nothing = (): void => undefined;

/**
 * An actor scope in which a machine can transition without effects. It has a parent, so that
 * `sendParent` works, and a system that knows only the children of `from`.
 */
export function inertScope(
  from?: AnyMachineSnapshot,
  actorId?: string,
  inspect: (seen: InspectionEvent) => void = nothing,
): AnyActorScope {
  const self = createEmptyActor();
  Object.assign(self, { _parent: self, id: actorId ?? self.id });
  const spawned = self.system.get;
  const children = Object.values<{ systemId?: string } | undefined>(from?.children ?? {});
  const get = (id: string): unknown => spawned(id) ?? children.find((one) => one?.systemId === id);
  Object.assign(self.system, { get, _sendInspectionEvent: inspect });
  const { id, sessionId, system } = self;
  const effects = { defer: nothing, emit: nothing, stopChild: nothing, actionExecutor: nothing };
  return { self, id, sessionId, system, logger: nothing, ...effects };
}
