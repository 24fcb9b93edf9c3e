/** Records which events and transitions the search has made an actor take. */
import type { AnyMachineSnapshot, AnyStateMachine, InspectionEvent } from 'xstate';
import { familyOf } from '../../../supervisor/durable/releases/chart.ts';
import { transitionIdOf } from '../chart.ts';
import { ModelCoverage } from '../testing/model-coverage.ts';

export class Reach {
  readonly #path: string;
  /** For the machine and its child machines, by their definitions, which copies share. */
  readonly #coverages: ReadonlyMap<unknown, ModelCoverage>;
  readonly #expected = new Set<string>();
  readonly #handled = new Set<string>();

  constructor(path: string, machine: AnyStateMachine) {
    this.#path = path;
    this.#coverages = new Map(familyOf(machine).map((one) => [one.config, new ModelCoverage(one)]));
  }

  /** Records the JSON of an event that is addressed to the actor. */
  expect(json: string): void {
    this.#expected.add(json);
  }

  record(seen: InspectionEvent): void {
    if (seen.type !== '@xstate.microstep' || seen._transitions.length === 0) return;
    const { machine } = seen.snapshot as AnyMachineSnapshot;
    this.#coverages.get(machine.config)?.record(seen._transitions.map(transitionIdOf));
    this.#handled.add(seen.event.type);
  }

  unhandled(): string[] {
    const types = [...this.#expected].map((json) => (JSON.parse(json) as { type: string }).type);
    const left = new Set(types).difference(this.#handled);
    return [...left].map((type) => `${this.#path}: ${type}`);
  }

  uncovered(): string[] {
    return [...this.#coverages.values()].flatMap((coverage, at) => {
      const actor = at === 0 ? this.#path : `${this.#path} (child ${coverage.chart.name})`;
      return coverage.uncovered().map((name) => `${actor}: ${name}`);
    });
  }
}
