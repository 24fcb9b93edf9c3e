/**
 * What every machine must pass: its invariants hold, every resting state is reached, every event is
 * handled, every effect is used, every snapshot survives JSON, no state is a trap when effects fail
 * or stay silent, and each step from a plan is XState's. Call it at the top of the machine's spec.
 */
import { describe, expect, it } from 'vitest';
import type { AnyStateMachine } from 'xstate';
import type { ModelOptions } from '../../runtime/library/testing/model-paths.ts';
import {
  brokenInvariants,
  exploreSteps,
  stalls,
  type Graph,
  type Invariants,
} from './model/invariants.ts';
import {
  traps,
  unhandledEvents,
  unpersistableStates,
  unreachedStates,
  unusedNames,
  type MachineSuiteOptions,
} from './model/machine-proofs.ts';
import { differingSteps } from './plans/twin-steps.ts';

interface Options<TMachine extends AnyStateMachine> extends MachineSuiteOptions<TMachine> {
  readonly invariants: Invariants;
  /** Timers that are meant to leave the machine in the same state, as in `after calm`. */
  readonly staysOn?: readonly string[];
  /** Changes to the model. Each gives a further graph on which only the invariants are checked. */
  readonly variants?: readonly Partial<ModelOptions<TMachine>>[];
}

/** Declares the specs of `machine` under its id. */
export function machineSuite<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: Options<TMachine>,
): void {
  const { invariants, variants = [], staysOn = [], unused = {} } = options;
  let explored: Graph<TMachine> | undefined;
  const graph = (): Graph<TMachine> => (explored ??= exploreSteps(machine, options));

  describe(`${machine.id}, in the generic machine suite,`, () => {
    // These share one spec because a mutant is run only against the spec that explores the graph.
    it('keeps its invariants and has a sound state graph', () => {
      const others = variants.map((variant) => exploreSteps(machine, { ...options, ...variant }));
      const steps = [graph(), ...others].flatMap((one) => one.steps);
      expect(brokenInvariants(steps, invariants)).toEqual([]);
      const timers = steps.flatMap((step) => Object.entries(step.timers));
      expect({
        invalidDelays: [...new Set(timers.filter(([, ms]) => !(ms >= 0)).map(([name]) => name))],
        unreachedStates: unreachedStates(machine, graph(), options),
        unhandledEvents: unhandledEvents(machine, graph(), options),
        unusedNames: unusedNames(machine, graph()).toSorted(),
        unpersistableStates: unpersistableStates(machine, graph(), options),
        stalls: stalls(steps),
        traps: traps(machine, graph(), options),
      }).toEqual({
        invalidDelays: [],
        unreachedStates: [],
        unhandledEvents: [],
        unusedNames: Object.keys(unused).toSorted(),
        unpersistableStates: [],
        stalls: staysOn,
        traps: [],
      });
    });

    it('takes each step from a plan exactly as XState does', { tags: ['slow'] }, () => {
      expect(differingSteps(machine, graph(), options)).toEqual([]);
    });
  });
}
