/**
 * Searches a machine's states for failures, and invents the data that its model lacks. What it learns about data makes
 * earlier steps out of date, so it works in rounds until it learns nothing new. All limits count work, not time, so a
 * search repeats exactly.
 */
import type { AnyStateMachine } from 'xstate';
import { messageOf } from '../failure-text.ts';
import { inPlaceWarning } from '../in-place.ts';
import type { ModelCoverage } from '../model-coverage.ts';
import { eventName, keyOf, type AnyModel } from '../model-paths.ts';
import { withPinnedImports } from '../pinned.ts';
import { deadTransitions, transitionsOf } from '../uncovered.ts';
import { Confirmation, markIfStuck } from './confirm.ts';
import { Evidence } from './evidence.ts';
import { Feedback } from './feedback.ts';
import { Finds } from './finds.ts';
import { Graph, type GraphParts } from './graph.ts';
import { Inventor } from './invented.ts';
import { Probes } from './probes.ts';
import { StepStore } from './step-store.ts';
import { faultKey, firstOfEach, hasDoubtfulData, isIgnored, type Visit } from './steps.ts';
import { Stimuli } from './stimuli.ts';
import { follow } from './variants.ts';

/**
 * In units of `StepStore.cost`: all rounds, the work since the last new transition while one is missed or an invariant may
 * break, that work otherwise, and judging failures.
 */
const WORK = { all: 13_000, idle: 9_000, settled: 2_500, judging: 4_000 };
const WORK_PER_TRANSITION = 160;
const FIRST_WORK = { ...WORK, all: 3_000, idle: 1_000, settled: 0 };
/** A round that has learned something ends before the tasks of this rank. */
const RANK_TO_RESTART = 2;
/** The paths that are examined for one failure. */
const PATHS_MAX = 3;
const FIXED_NOW_MS = Date.UTC(2026, 0, 1, 12);

export interface Findings {
  /** All steps, including those that the machine ignored, shorter paths first. */
  readonly visits: readonly Visit[];
  /** The steps that worked. */
  readonly passed: readonly Visit[];
  /** The steps that failed, including those that are due to invented data. */
  readonly faulty: readonly Visit[];
  /** A short path for each distinct failure that is the machine's own, and that the real runtime shows too. */
  readonly failures: readonly Visit[];
  readonly states: number;
  readonly isComplete: boolean;
  readonly warnings: readonly string[];
  /** Steps that show what one invented value decides. */
  telling(this: void): readonly Visit[];
  /** Whether the timers allow a path. */
  isPossible(this: void, visit: Visit): boolean;
  /** Resolves to those of the passed steps that are the first on their path to break an asynchronous invariant. */
  lateFailures(this: void, steps: readonly Visit[]): Promise<Visit[]>;
}

/** Adds the steps to `coverage`. Throws if the machine has more than `statesMax` states. */
export const searchMachine = (
  machine: AnyStateMachine,
  model: AnyModel,
  coverage?: ModelCoverage,
): Findings => withPinnedImports(() => new Search(machine, model).run(coverage));

/** The steps that work after a short search, for a user who is waiting. */
export const firstGuesses = (machine: AnyStateMachine, model: AnyModel): Visit[] =>
  withPinnedImports(() => new Search(machine, model).explore(FIRST_WORK).visits)
    .filter(({ fault }) => !fault)
    .toSorted((a, b) => Number(hasDoubtfulData(a)) - Number(hasDoubtfulData(b)));

/** A guard that only throws "not implemented" is left to `provide`, so it can be true or false. */
export function withOpenGuards(machine: AnyStateMachine): AnyStateMachine {
  const open = Object.entries(machine.implementations.guards)
    .filter(([, guard]) =>
      /^[^{]*\{\s*throw [^;]*not.?implemented[^;]*;?\s*\}$/i.test(String(guard)),
    )
    .map(([name]) => [name, () => Math.random() < 0.5]);
  return open.length > 0 ? machine.provide({ guards: Object.fromEntries(open) }) : machine;
}

class Search {
  readonly #parts: GraphParts;
  readonly #inventor: Inventor;
  readonly #finds: Finds;
  readonly #evidence: Evidence;
  readonly #live: readonly string[];

  constructor(original: AnyStateMachine, model: AnyModel) {
    const machine = withOpenGuards(original);
    // Data that was built from the real time only makes sense at that time.
    const data = keyOf([model.input, model.samples, model.outputs, machine.config.context]);
    const isTimed = /\b\d{13}\b|\d{4}-\d\d-\d\d/.test(data) || 'clock' in Date;
    const nowMs = model.nowMs ?? (isTimed ? Date.now() : FIXED_NOW_MS);
    const dead = deadTransitions(machine);
    const inventor = (this.#inventor = new Inventor(nowMs));
    const steps = new StepStore(machine, model, inventor, nowMs);
    const probes = new Probes(machine, model, steps, inventor);
    this.#parts = { machine, model, steps, probes, stimuli: new Stimuli(machine, model, inventor) };
    this.#live = transitionsOf(machine).flatMap(({ id }) => (dead.has(id) ? [] : id));
    this.#finds = new Finds(this.#parts);
    this.#evidence = new Evidence(this.#parts);
  }

  explore(work: typeof WORK): Graph {
    const { model, steps } = this.#parts;
    for (;;) {
      const graph = (this.#finds.graph = new Graph(this.#parts));
      const { version } = this.#inventor;
      const isLearning = model.guess !== false && steps.cost < work.all;
      const feedback = new Feedback(this.#parts, this.#finds, this.#live);
      if (isLearning) graph.onVisit = (visit) => (feedback.see(visit), true);
      this.#finds.seed(graph);

      const isOutOfDate = () => this.#inventor.version !== version;
      const until = isLearning
        ? work.all
        : model.guess === false
          ? Infinity
          : steps.cost + work.settled;
      graph.run((rank) => {
        if (isOutOfDate() && (rank >= RANK_TO_RESTART || steps.cost > until)) return false;
        // Work on a transition that is within reach always goes on, and work on new values while it finds some.
        const isOpen = graph.covered.size < this.#live.length || model.always || rank < 3;
        const patience = rank === 0 ? Infinity : isOpen ? work.idle : work.settled;
        return (
          graph.isExhaustive || (steps.cost < until && steps.cost - graph.progressAt < patience)
        );
      });
      if (!isLearning || !isOutOfDate()) return graph.finish();
    }
  }

  run(coverage?: ModelCoverage): Findings {
    const { machine, steps } = this.#parts;
    const graph = this.explore({
      ...WORK,
      all: WORK.all + WORK_PER_TRANSITION * this.#live.length,
    });
    const { covered, states, isComplete } = graph;
    const visits = graph.visits.toSorted((a, b) => a.depth - b.depth);
    for (const visit of visits) if (isIgnored(visit)) markIfStuck(visit, covered);
    const passed = visits.filter((visit) => !visit.fault && !isIgnored(visit));
    const faulty = visits.filter(({ fault }) => fault);

    const confirmation = new Confirmation(this.#parts, this.#evidence, (isKept) =>
      withPinnedImports(() => {
        const again = Object.assign(new Graph(this.#parts), { onVisit: isKept });
        const until = steps.cost + WORK.idle;
        this.#finds.seed(again);
        return again.run(() => steps.cost < until).visits;
      }),
    );
    const suspects = this.#suspects(faulty);
    const real = confirmation.filter(suspects, covered);

    for (const { taken, state } of passed) coverage?.record(taken, state);
    for (const visit of faulty.toReversed()) {
      const { taken, fault, missingActor } = visit;
      const lookup =
        missingActor === undefined
          ? ''
          : ` It looks up the actor ${missingActor}, which exists only in a running system.`;
      coverage?.recordFailure(taken, messageOf(visit, fault?.error) + lookup);
    }
    const changing = visits.filter(({ mutated }) => mutated !== undefined);
    const warnings = firstOfEach(changing, 1, ({ mutated = '' }) => mutated).map(
      ({ before, event, mutated = '' }) =>
        inPlaceWarning(
          machine.id,
          before?.state ? eventName(before.state, event) : 'the start',
          mutated,
        ),
    );
    return {
      visits,
      passed,
      faulty,
      // A machine that never starts is an error, whatever the cause.
      failures: passed.length > 0 || suspects.length > 0 ? real : faulty.slice(0, 1),
      states,
      isComplete,
      warnings: [...warnings, ...confirmation.warnings],
      telling: () =>
        withPinnedImports(() =>
          this.#finds.telling
            .map((path) => follow(this.#parts, undefined, path))
            .filter(({ fault }) => !fault),
        ),
      isPossible: (visit) => confirmation.takes(visit).type === 'real',
      lateFailures: (some) => confirmation.lateFailures(some),
    };
  }

  /** Each failure gets its shortest path judged. Its other paths follow while there is time. */
  #suspects(faulty: readonly Visit[]): Visit[] {
    const { steps } = this.#parts;
    const until = steps.cost + WORK.judging;
    const sorted = faulty.toSorted(
      (a, b) => Number(hasDoubtfulData(a)) - Number(hasDoubtfulData(b)),
    );
    const paths = firstOfEach(
      sorted,
      PATHS_MAX,
      (one) => `${faultKey(one)} ${hasDoubtfulData(one)} ${one.stimulus.guess?.choices.size}`,
    );
    const firsts = new Set(
      firstOfEach(paths, 1, (one) => `${faultKey(one)} ${hasDoubtfulData(one)}`),
    );
    return this.#evidence.filter(paths, (visit) => firsts.has(visit) || steps.cost < until);
  }
}
