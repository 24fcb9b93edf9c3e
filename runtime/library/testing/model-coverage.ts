/** Counts how often each transition of a machine is taken during exploration or tests. */
import type { AnyMachineSnapshot, AnyStateMachine, EventObject } from 'xstate';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { activeNodesOf } from '../../../supervisor/xstate/internals.ts';
import { chartOf, triggerOf, transitionIdOf, type Chart } from '../charts/chart.ts';
import { coverageOf, writeCoverage, type Coverage } from '../charts/coverage.ts';
import { deadTransitions, transitionsOf, whyMissed } from './uncovered.ts';

/** The transition counts of one machine. */
export class ModelCoverage {
  readonly chart: Chart;
  readonly #machine: AnyStateMachine;
  readonly #counts = new Map<string, number>();
  readonly #entered = new Set(['']);
  readonly #failures = new Map<string, string>();
  readonly #enqueue = serialize();

  constructor(machine: AnyStateMachine) {
    this.#machine = machine;
    this.chart = chartOf(machine);
  }

  /** Records the ids of transitions, and the state that they lead to. */
  record(ids: readonly string[], to?: AnyMachineSnapshot): void {
    for (const id of ids) this.#counts.set(id, (this.#counts.get(id) ?? 0) + 1);
    for (const { path } of to ? activeNodesOf(to) : []) this.#entered.add(path.join('.'));
  }

  /** Records the transitions of a step that failed. They do not count as taken. */
  recordFailure(ids: readonly string[], message: string): void {
    for (const id of ids) this.#failures.set(id, message);
  }

  coverage(): Coverage {
    return coverageOf(this.chart, this.#counts);
  }

  /**
   * Lists the transitions that were never taken, as `state: event`. Eventless ones appear as
   * `always`.
   */
  uncovered(): readonly string[] {
    return Object.keys(this.whyUncovered());
  }

  /** The reason for each entry of `uncovered`. */
  whyUncovered(): Record<string, string> {
    const [all, dead] = [transitionsOf(this.#machine), deadTransitions(this.#machine)];
    const left = new Set(all.filter(({ id }) => this.#counts.has(id)).map(({ source }) => source));
    const reasons = new Map<string, Set<string>>();
    for (const one of all.filter(({ id }) => !this.#counts.has(id))) {
      const name = `${one.source || this.chart.name}: ${triggerOf(one)}`;
      const isEntered = this.#entered.has(one.source) || left.has(one.source);
      const why =
        dead.get(one.id) ??
        whyMissed(this.#machine, one, { isEntered, failure: this.#failures.get(one.id) });
      reasons.set(name, (reasons.get(name) ?? new Set<string>()).add(why));
    }
    return Object.fromEntries([...reasons].map(([name, why]) => [name, [...why].join(' ')]));
  }

  /**
   * Writes are serialized, so the last one has all counts. Rejects with MESH_ERR_CHART_COVERAGE.
   */
  write(file: string): Promise<void> {
    return this.#enqueue(() => writeCoverage(file, this.coverage(), this.#machine));
  }
}

/** The ids of the transitions that a failed step selected. If a guard threw, it is the first candidate. */
export function handlerOf(
  from: AnyMachineSnapshot,
  event: EventObject,
  skipsGuards = false,
): string[] {
  const all = activeNodesOf(from)
    .toReversed()
    .flatMap((node) => node.transitions.get(event.type) ?? []);
  const first = all.slice(0, 1).map(transitionIdOf);
  if (skipsGuards) return first;
  try {
    return from.machine.getTransitionData(from, event).map(transitionIdOf);
  } catch {
    // The caller already has the guard's error.
    return first;
  }
}
