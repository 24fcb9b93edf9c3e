/** Records which events and transitions the search has made an actor take. */
import type { AnyMachineSnapshot, AnyStateMachine, InspectionEvent } from 'xstate';
import {
  fromStoredChild,
  childPartOf,
  recipientOf,
  type Addressed,
} from '../../../../supervisor/child-path.ts';
import { transitionsIn } from '../../../../supervisor/xstate/internals.ts';
import { CELL, internals, isMachine } from '../../../../supervisor/xstate/shape.ts';
import { childPathOf } from '../../../../supervisor/xstate/child-machines.ts';
import { familyOf } from '../../../../supervisor/durable/releases/chart.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { ModelCoverage } from '../model-coverage.ts';

export const eventIn = (json: string): Addressed => fromStoredChild(JSON.parse(json) as Addressed);

export class Reach {
  readonly #path: string;
  /** For the machine and its child machines, by their definitions, which copies share. */
  readonly #coverages: ReadonlyMap<unknown, ModelCoverage>;
  readonly #expected = new Set<string>();
  /** The events between the actor's own machines, as `path: type`. */
  readonly #inner = new Set<string>();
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
    if (
      seen.type === '@xstate.event' &&
      seen.sourceRef &&
      isMachine(internals(seen.actorRef).logic) &&
      seen.sourceRef !== seen.actorRef &&
      !/^(xstate|mesh)\./.test(seen.event.type)
    )
      this.#inner.add(this.#labelOf(seen));
    if (seen.type !== '@xstate.microstep' || transitionsIn(seen).length === 0) return;
    const { machine } = seen.snapshot as AnyMachineSnapshot;
    this.#coverages.get(machine.config)?.record(transitionsIn(seen).map(transitionIdOf));
    this.#handled.add(this.#labelOf(seen));
  }

  #labelOf({ actorRef, event }: { actorRef: unknown; event: Addressed }): string {
    const cell = internals(actorRef)[CELL];
    const child = cell?.parent ? `//${childPartOf(childPathOf(cell) ?? '')}` : '';
    return `${this.#path}${child}: ${event.type}`;
  }

  unhandled(): string[] {
    const outer = Array.from(this.#expected, eventIn).map(
      (event) => `${recipientOf(this.#path, event)}: ${event.type}`,
    );
    return [...new Set(outer).union(this.#inner)].filter((label) => !this.#handled.has(label));
  }

  uncovered(): string[] {
    return [...this.#coverages.values()].flatMap((coverage, at) => {
      const actor = at === 0 ? this.#path : `${this.#path} (child ${coverage.chart.name})`;
      return coverage.uncovered().map((name) => `${actor}: ${name}`);
    });
  }
}
