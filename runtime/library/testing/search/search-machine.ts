/**
 * Searches a machine's states for failures, and guesses the data that its model lacks. Each round
 * searches breadth first with ordinary values. It then repeats some steps with spies to learn what
 * the machine does with its data, and varies the guesses on paths that miss a transition or throw.
 * The rounds end when they learn nothing new. All limits count work, not time, so a search repeats
 * exactly.
 */
import type { AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { transitionIdOf, type ChartTransition } from '../../charts/chart.ts';
import { isPromiseLogic } from '../explore/stubs.ts';
import { failureOf } from '../failure-text.ts';
import { inPlaceWarning } from '../in-place.ts';
import { awaitInvariants, hasAsyncInvariant } from '../invariants.ts';
import { ModelCoverage } from '../model-coverage.ts';
import {
  createNovelty,
  eventName,
  fieldsOf,
  keyOf,
  stateKey,
  stateName,
  type AnyModel,
} from '../model-paths.ts';
import { withPinnedImports } from '../pinned.ts';
import { Replay, doubtWarning, type Verdict } from '../replay/replay.ts';
import { isTimeout } from '../replay/real-run.ts';
import { accepts, mayOccur } from '../start-with.ts';
import { deadTransitions, guardTextOf, paramsTextOf, transitionsOf } from '../uncovered.ts';
import { Blame, isSetup } from './blame.ts';
import { Guesser, type Spied } from './guesser.ts';
import { SourceText, serialize } from './source-text.ts';
import { Steps, pathTo, type Stimulus, type Visit } from './steps.ts';
import { Stimuli, actorNameOf } from './stimuli.ts';
import { Variants } from './variants.ts';

declare module './steps.ts' {
  interface Visit {
    /** The identity of the state that it reaches. Only the first visit with a key is continued. */
    key?: string;
  }
}

/** In units of `Steps.cost`: one short search, the last search, all rounds, and judging failures. */
const WORK = { short: 500, long: 8_000, rounds: 16_000, judging: 4_000 };
/** The paths that are examined for one missed transition, or for one kind of failure. */
const PATHS_MAX = 3;
/** The variants of such a path that are repeated with spies. */
const SPIED_MAX = 12;
/** The steps of one transition that are examined for whether they set a guard's fields. */
const SETTERS_MAX = 6;
/** The paths of one broken asynchronous invariant that are replayed to find one that can happen. */
const REPLAYS_MAX = 20;
const FIXED_NOW_MS = Date.UTC(2026, 0, 1, 12);

export interface Findings {
  /** The steps that worked, shorter paths first. */
  readonly passed: readonly Visit[];
  /** The steps that worked, and that only the values in `params` lead to. A failure after them is only a warning. */
  readonly further: readonly Visit[];
  /** A shortest path for each distinct failure that the real runtime shows too. */
  readonly failures: readonly Visit[];
  /** The same before their replay, so some may be impossible. */
  readonly suspected: readonly Visit[];
  /** The steps that failed, including those that are due to a guess. */
  readonly faulty: readonly Visit[];
  /** Like `failures`, without those that data of the right type might avoid. */
  readonly certain: readonly Visit[];
  /** All steps, including those that the machine ignored, shorter paths first. */
  readonly visits: readonly Visit[];
  readonly states: number;
  readonly isComplete: boolean;
  readonly warnings: readonly string[];
  /** Resolves to those of the passed steps that are the first on their path to break an asynchronous invariant. */
  lateFailures(this: void, steps: readonly Visit[]): Promise<Visit[]>;
}

interface Round {
  readonly visits: Visit[];
  readonly covered: Set<string>;
  states: number;
  isComplete: boolean;
}

/** Adds the steps to `coverage`. Throws if the machine has more than `statesMax` states. */
export function searchMachine(
  machine: AnyStateMachine,
  model: AnyModel,
  coverage = new ModelCoverage(machine),
): Findings {
  const open = withOpenGuards(machine);
  const findings = withPinnedImports(() => new Search(open, model, false).run(coverage));
  const covered = new Set(findings.passed.flatMap(({ taken }) => taken));
  const dead = deadTransitions(open);
  const missed = transitionsOf(open).filter(({ id }) => !covered.has(id) && !dead.has(id));
  if (model.guess === false || missed.length === 0 || !paramsTextOf(open)) return findings;

  // Suites depend on the paths of a search that ignores `params`, so a second search only adds to them.
  const second = withPinnedImports(() => new Search(open, model, true).run());
  const isFurther = ({ taken }: Visit): boolean => taken.some((id) => !covered.has(id));
  const further = second.passed.filter(isFurther);
  for (const { taken, state } of further) coverage.record(taken, state);

  const known = new Set(findings.failures.map(faultKey));
  const failures = second.failures.filter((visit) => !known.has(faultKey(visit)));
  for (const { taken, fault } of failures)
    coverage.recordFailure(taken, errorMessage(fault?.error));
  const warnings = failures.map((visit) =>
    furtherWarning(open, failureOf(visit, visit.fault?.error)),
  );
  return {
    ...findings,
    further,
    warnings: [...new Set([...findings.warnings, ...second.warnings, ...warnings])],
  };
}

export const furtherWarning = ({ id }: AnyStateMachine, failure: unknown): string =>
  `${id} fails on a path that needs a value from the \`params\` of a guard. To make this a failing test, add the path's data as samples.\n${errorMessage(failure)}`;

/** The steps that work after the first rounds of a search, for a user who is waiting. */
export const firstGuesses = (machine: AnyStateMachine, model: AnyModel): Visit[] =>
  withPinnedImports(() => new Search(withOpenGuards(machine), model, true).firstRounds());

/** A guard that only throws "not implemented" is left to `provide`, so it can be true or false. */
export function withOpenGuards(machine: AnyStateMachine): AnyStateMachine {
  const open = Object.entries(machine.implementations.guards)
    .filter(([, guard]) =>
      /^[^{]*\{\s*throw [^;]*not.?implemented[^;]*;?\s*\}$/i.test(String(guard)),
    )
    .map(([name]) => [name, () => Math.random() < 0.5]);
  return open.length > 0 ? machine.provide({ guards: Object.fromEntries(open) }) : machine;
}

/**
 * Adds the guesses with which no step fails to the samples of a model. `isFurther` recognizes the events
 * that only the values in `params` have added.
 */
export function guessedModel(machine: AnyStateMachine, model: AnyModel) {
  const { passed, further, faulty, suspected } = searchMachine(machine, { ...model, guess: true });
  const wrong = new Set(
    faulty.filter((one) => !suspected.includes(one)).map(({ event }) => keyOf(event)),
  );
  const usual = new Set([...passed, ...suspected].map(({ event }) => keyOf(event)));
  const added = firstOfEach(further, 1, ({ taken }) => taken.join()).flatMap(pathTo);
  const addedKeys = new Set(added.map(({ event }) => keyOf(event))).difference(usual);
  const steps = firstOfEach([...passed, ...suspected, ...added], 1, ({ event }) => keyOf(event));
  const samples = [...(model.samples ?? [])];
  const results: Record<string, Record<string, unknown[]>> = { output: {}, error: {} };
  for (const { before, stimulus, event } of steps) {
    const { guess, field } = stimulus;
    if (!guess || !before?.state || wrong.has(keyOf(event))) continue;
    if (field) ((results[field] ?? {})[actorNameOf(before.state, event)] ??= []).push(event[field]);
    else samples.push(event);
  }
  const [outputs, errors] = [
    { ...results['output'], ...model.outputs },
    { ...results['error'], ...model.errors },
  ];
  const isFurther = (event: object): boolean => addedKeys.has(keyOf(event));
  return { guesses: { samples, outputs, errors } satisfies AnyModel, isFurther };
}

/** Any event can be sent at once, so only a timer, or a message to the machine itself, rules a step out. */
const mayBeImpossible = (visit: Visit): boolean => isTimeout(visit) || !!visit.before?.hasSent;

const isIgnored = ({ before, taken }: Visit): boolean => before !== undefined && taken.length === 0;

/** Up to `max` items for each key, in their order. */
export function firstOfEach<Item>(
  items: readonly Item[],
  max: number,
  key: (item: Item) => string,
): Item[] {
  const counts = new Map<string, number>();
  return items.filter((item) => {
    const name = key(item);
    return (counts.set(name, (counts.get(name) ?? 0) + 1).get(name) ?? 0) <= max;
  });
}

const stimuliOf = (visit: Visit): Stimulus[] => pathTo(visit).map(({ stimulus }) => stimulus);

const isIn = (state: AnyMachineSnapshot | undefined, source = ''): boolean =>
  state !== undefined && activeNodesOf(state).some(({ path }) => path.join('.') === source);

/** Whether the step could have taken the transition, had its guards decided otherwise. */
const isNear = ({ source, event }: ChartTransition, visit: Visit): boolean =>
  visit.taken.some((other) => other.startsWith(`${source}|${event}|`)) ||
  (event === ''
    ? !isIgnored(visit) && isIn(visit.state, source)
    : accepts(event, visit.event.type) && isIn(visit.before?.state, source));

const faultKey = ({ taken, fault }: Visit): string =>
  `${taken[0]} ${fault && errorMessage(fault.error).split('\n', 2).join()}`;

class Search {
  readonly #machine: AnyStateMachine;
  readonly #model: AnyModel;
  readonly #source: SourceText;
  readonly #guesser: Guesser;
  readonly #steps: Steps;
  readonly #variants: Variants;
  readonly #blame: Blame;
  readonly #replay: Replay;
  readonly #readsParams: boolean;
  /** Paths with rare values, which the samples do not contain. */
  readonly #rare: Stimulus[][] = [];
  /** The words in the machine's guards. */
  readonly #guarded: ReadonlySet<string>;
  readonly #tried = new Set<string>();
  readonly #excused = new Set<string>();
  readonly #verdicts = new Map<Visit, Promise<Error | undefined>>();
  #possible: readonly Visit[] | undefined;

  constructor(machine: AnyStateMachine, model: AnyModel, readsParams: boolean) {
    const { config, implementations, events } = machine;
    // Data that was built from the real time only makes sense at that time.
    const data = keyOf([model.input, model.samples, model.outputs, config.context]);
    const isTimed = /\b\d{13}\b|\d{4}-\d\d-\d\d/.test(data) || 'clock' in Date;
    const nowMs = model.nowMs ?? (isTimed ? Date.now() : FIXED_NOW_MS);
    this.#machine = machine;
    this.#model = model;
    this.#readsParams = readsParams;
    this.#replay = new Replay(machine, model, (steps) => (this.#steps.cost += steps / 2));
    this.#source = new SourceText(
      serialize([config, implementations, model.always]) +
        (readsParams ? paramsTextOf(machine) : ''),
      serialize(config.context),
    );
    this.#guarded = new Set(
      transitionsOf(machine).flatMap((one) => this.#guardText(one).match(/\w+/g) ?? []),
    );
    this.#guesser = new Guesser(this.#source, events, nowMs);
    this.#steps = new Steps(machine, model, this.#guesser, nowMs);
    this.#variants = new Variants(this.#steps, this.#guesser);
    this.#blame = new Blame(
      machine,
      this.#variants,
      (copy) => new Steps(copy, model, this.#guesser, nowMs),
    );
  }

  #guardText(transition: ChartTransition): string {
    const params = this.#readsParams ? paramsTextOf(this.#machine, [transition]) : '';
    return guardTextOf(this.#machine, transition) + params;
  }

  firstRounds(): Visit[] {
    const work = WORK.short / 10;
    const until = 2 * WORK.short;
    let round = this.#search(work);
    const limit = () => (round.states > 0 ? until : WORK.rounds);
    while (this.#steps.cost < limit() && this.#improve(round, limit())) round = this.#search(work);
    return round.visits.filter(({ fault }) => !fault);
  }

  run(coverage?: ModelCoverage): Findings {
    let round = this.#search(
      this.#model.guess === false ? WORK.long : WORK.short,
      this.#model.guess === false ? this.#model.statesMax : undefined,
    );
    while (this.#steps.cost < WORK.rounds && this.#improve(round)) round = this.#search(WORK.short);
    if (!round.isComplete && this.#model.guess !== false)
      round = this.#search(WORK.long, this.#model.statesMax);
    if (!round.isComplete && this.#improve(round, this.#steps.cost + WORK.judging))
      round = this.#search(WORK.long, this.#model.statesMax);
    const { covered, states, isComplete } = round;
    const visits = round.visits.toSorted((a, b) => a.depth - b.depth);
    for (const visit of visits) if (isIgnored(visit)) markIfStuck(visit, covered);
    const passed = visits.filter((visit) => !visit.fault && !isIgnored(visit));
    const faulty = visits.filter(({ fault }) => fault);
    const until = this.#steps.cost + WORK.judging;
    const suspects = this.#suspects(faulty).filter(
      (visit) => !this.#isExcused(visit, this.#steps.cost < until),
    );
    const warnings = this.#inPlaceWarnings(visits);
    const real = this.#confirmed(suspects, covered, warnings);
    // A machine that never starts is an error, whatever the cause.
    const distinct = (some: readonly Visit[]): Visit[] =>
      passed.length > 0 || suspects.length > 0
        ? firstOfEach(some, 1, faultKey)
        : faulty.slice(0, 1);
    const setups = passed.filter((visit) => visit.depth === 1 && isSetup(visit));
    const certain = firstOfEach(
      real.filter(
        (visit) =>
          this.#blame.isCertain(visit) &&
          !setups.some((setup) => this.#blame.lacksSetup(visit, setup)),
      ),
      1,
      faultKey,
    );
    for (const { taken, state } of passed) coverage?.record(taken, state);
    for (const { taken, fault, missingActor } of faulty.toReversed()) {
      const lookup =
        missingActor === undefined
          ? ''
          : ` It looks up the actor ${missingActor}, which exists only in a running system.`;
      coverage?.recordFailure(taken, errorMessage(fault?.error) + lookup);
    }
    const lateFailures = (steps: readonly Visit[]) => this.#lateFailures(steps);
    return {
      passed,
      further: [],
      failures: distinct(real),
      suspected: distinct(suspects),
      faulty,
      certain,
      visits,
      states,
      isComplete,
      warnings,
      lateFailures,
    };
  }

  #inPlaceWarnings(visits: readonly Visit[]): string[] {
    const changing = visits.filter(({ mutated }) => mutated !== undefined);
    return firstOfEach(changing, 1, ({ mutated = '' }) => mutated).map(
      ({ before, event, mutated = '' }) =>
        inPlaceWarning(
          this.#machine.id,
          before?.state ? eventName(before.state, event) : 'the start',
          mutated,
        ),
    );
  }

  /**
   * Keeps the failures that the real runtime shows too. A state is expanded only once, so a path that cannot happen
   * may hide one that can. For such a failure, the search is repeated without those paths.
   */
  #confirmed(
    suspects: readonly Visit[],
    covered: ReadonlySet<string>,
    warnings: string[],
  ): Visit[] {
    const doubts = new Map<string, string>();
    const isReal = (visit: Visit): boolean => {
      // An endless step stands for several, and is slow to replay.
      if (visit.real) return true;
      const verdict = this.#replayed(visit);
      if (verdict.type === 'real') visit.real = verdict.real;
      if (verdict.type === 'unknown' && !doubts.has(faultKey(visit))) {
        const { message } = failureOf(visit, visit.fault?.error);
        doubts.set(faultKey(visit), doubtWarning(this.#machine.id, verdict.doubt, message));
      }
      return verdict.type === 'real';
    };
    const real = suspects.filter(isReal);
    const open = new Set(suspects.map(faultKey)).difference(new Set(real.map(faultKey)));
    if (open.size === 0) return real;

    const keep = (visit: Visit): void => {
      const key = faultKey(visit);
      if (!open.has(key) || doubts.has(key) || !isReal(visit) || this.#isExcused(visit, true))
        return;
      real.push(visit);
      open.delete(key);
    };
    this.#search(WORK.long, undefined, (visit) => {
      if (isIgnored(visit)) markIfStuck(visit, covered);
      if (visit.fault) keep(visit);
      if (visit.fault || open.size === 0) return false;
      if (!mayBeImpossible(visit)) return true;

      const verdict = this.#replay.takes(pathTo(visit), visit.before?.state?.value);
      // The timers that fire along the path may lead to the failure.
      if (verdict.type === 'real' && verdict.real.fault)
        keep({ ...visit, fault: verdict.real.fault });
      return verdict.type === 'real';
    });
    warnings.push(...[...open].flatMap((key) => doubts.get(key) ?? []));
    return real;
  }

  #replayed(visit: Visit): Verdict {
    return visit.fault?.kind === 'stuck'
      ? this.#replay.takes(pathTo(visit), visit.before?.state?.value)
      : this.#replay.fails(pathTo(visit), visit.fault?.error);
  }

  async #lateFailures(steps: readonly Visit[], mayRepeat = true): Promise<Visit[]> {
    if (!hasAsyncInvariant(this.#model)) return [];
    const failureIn = async (visit: Visit): Promise<Visit[]> => {
      const errors = await Promise.all(pathTo(visit).map((one) => this.#verdictOn(one)));
      const error = errors.pop();
      if (!error || errors.some(Boolean)) return [];
      const failed: Visit = { ...visit, fault: { kind: 'invariant', error } };
      return this.#variants.isDueToGuess(failed) ? [] : [failed];
    };
    const suspects = (await Promise.all(steps.map(failureIn))).flat();
    const real = [];
    for (const visit of firstOfEach(suspects, REPLAYS_MAX, faultKey))
      if (
        await this.#replay.breaksLate(pathTo(visit), visit.before?.state?.value, visit.fault?.error)
      )
        real.push(visit);
    if (real.length > 0 || suspects.length === 0 || !mayRepeat)
      return firstOfEach(real, 1, faultKey);

    const failing = new Set(suspects.map(({ taken }) => taken.join()));
    const others = this.#possibleSteps().filter(({ taken }) => failing.has(taken.join()));
    return this.#lateFailures(others, false);
  }

  /** The steps that work in a search without the paths that cannot happen. */
  #possibleSteps(): readonly Visit[] {
    const isKept = (visit: Visit): boolean =>
      !visit.fault &&
      (!mayBeImpossible(visit) ||
        this.#replay.takes(pathTo(visit), visit.before?.state?.value).type === 'real');
    return (this.#possible ??= withPinnedImports(
      () => this.#search(WORK.long, undefined, isKept).visits,
    ));
  }

  #verdictOn(visit: Visit): Promise<Error | undefined> {
    const verdict =
      this.#verdicts.get(visit) ?? awaitInvariants(visit.state as AnyMachineSnapshot, this.#model);
    this.#verdicts.set(visit, verdict);
    return verdict;
  }

  /** The shortest paths of each failure, and the shortest ones that have no placeholder in their last step or follow a setup. */
  #suspects(faulty: readonly Visit[]): Visit[] {
    return firstOfEach(faulty, PATHS_MAX, (visit) => {
      const { guess } = visit.stimulus;
      const chosen = guess ? [...this.#guesser.build(guess).chosen.values()] : [];
      return `${faultKey(visit)} ${chosen.some(({ doubt }) => doubt > 0)} ${pathTo(visit).some(isSetup)}`;
    });
  }

  /** When there is no time to replay a path, it shares the verdict of an equal failure. */
  #isExcused(visit: Visit, canReplay: boolean): boolean {
    if (visit.missingActor !== undefined && visit.fault?.kind === 'exception') return true;
    if (!canReplay && this.#excused.has(faultKey(visit))) return true;
    const isExcused = !this.#blame.isOnBranch(visit) && this.#variants.isDueToGuess(visit);
    if (isExcused) this.#excused.add(faultKey(visit));
    return isExcused;
  }

  /**
   * As `work` is spent, it continues from fewer states: those with a new value in some field, then
   * in a field that a guard reads, and then only those that a new transition leads to.
   */
  #search(work: number, statesMax?: number, isKept?: (visit: Visit) => boolean): Round {
    const machine = this.#machine;
    const model = this.#model;
    const steps = this.#steps;
    this.#guesser.refresh();
    const stimuli = new Stimuli(
      machine,
      model,
      this.#source,
      model.guess === false ? undefined : this.#guesser,
    );

    const round: Round = { visits: [], covered: new Set(), states: 0, isComplete: true };
    const keys = new Set<string>();
    const nodes = new Set<unknown>();
    const hasNewValue = createNovelty(work === WORK.short ? 3 : undefined);
    const hasNewGuardedValue = createNovelty(work === WORK.short ? 3 : undefined);
    const guardedPart = (state: AnyMachineSnapshot): AnyMachineSnapshot => {
      const fields = Object.entries(state.context ?? {}).filter(([key]) => this.#guarded.has(key));
      return { ...state, context: Object.fromEntries(fields) };
    };
    const queue: { readonly visit: Visit; readonly isNew: boolean }[] = [];
    let start = steps.cost;
    let characters = 0;

    const add = (visit: Visit): void => {
      const { state, taken, fault, before } = visit;
      if (isKept && !isKept(visit)) return;
      round.visits.push(visit);
      if (!state || fault || isIgnored(visit)) return;
      if (!before) this.#guesser.context ??= state.context;

      const reachedBefore = round.covered.size + nodes.size;
      for (const id of taken) round.covered.add(id);
      for (const node of activeNodesOf(state)) nodes.add(node);

      const key =
        stateKey(state, model) + [...visit.ended].sort().join() + (visit.awaited?.length ?? '');
      visit.key = key;
      steps.cost += key.length / 2_000;
      if (keys.has(key)) return;
      keys.add(key);
      characters += key.length;
      round.states = keys.size;
      if (round.states > (statesMax ?? Infinity))
        throw new Error(
          `${machine.id} has over ${statesMax} states. Use a coarser serialize function.`,
        );
      queue.push({ visit, isNew: round.covered.size + nodes.size > reachedBefore });
    };

    const drain = (): void => {
      for (const { visit, isNew } of queue) {
        const state = visit.state as AnyMachineSnapshot;
        const isSmall = model.guess === false && keys.size <= 5_000 && characters <= 20e6;
        // A plain search that has reached its limit still follows new values.
        if (isSmall) start = steps.cost - work / 4;
        const spent = statesMax === undefined && !isSmall ? (steps.cost - start) / work : 0;
        const isWorthIt = [
          spent < 1.5 && hasNewGuardedValue(guardedPart(state)),
          spent < 0.5 && hasNewValue(state),
          spent < 0.25,
        ].includes(true);
        if (!isWorthIt) round.isComplete = false;
        if (!isWorthIt && !isNew) continue;

        const isOpen = (type: string) =>
          activeNodesOf(state).some(({ transitions }) =>
            transitions
              .get(type)
              ?.some((transition) => !round.covered.has(transitionIdOf(transition))),
          );
        for (const stimulus of stimuli.in(state, visit.ended)) {
          const { type } = stimulus.event;
          if (!mayOccur(state, visit.awaited, type)) continue;
          if (spent < 1.5 || isOpen(type)) add(steps.take(visit, stimulus));
        }
      }
      queue.length = 0;
    };

    for (const stimulus of stimuli.starts) add(steps.take(undefined, stimulus));
    drain();
    for (const path of this.#rare) add(steps.follow(undefined, path));
    drain();
    return round;
  }

  /** Returns whether another search can get further. */
  #improve({ visits, covered }: Round, until = WORK.rounds): boolean {
    if (this.#model.guess === false) return false;
    const before = this.#guesser.summary();
    const kindOf = (visit: Visit): string =>
      `${isIgnored(visit) && stateName(visit.before?.state as AnyMachineSnapshot)} ${visit.event.type} ${visit.taken.join()} ${faultKey(visit)}`;
    const some = [
      ...firstOfEach(visits, 4, kindOf),
      ...firstOfEach(visits.toReversed(), 1, kindOf),
    ];
    if (this.#spyOn(some) || this.#spyOn(firstOfEach(visits, 1, kindOf), 'literals')) return true;
    if (this.#guesser.context && this.#isFirstTry('the initial context')) return true;
    for (const visit of firstOfEach(
      visits.filter(({ fault }) => fault),
      1,
      faultKey,
    ))
      if (this.#steps.cost < until && this.#isFirstTry(faultKey(visit)))
        this.#isExcused(visit, true);
    if (this.#guesser.summary() !== before) return true;
    const [dead, rare] = [deadTransitions(this.#machine), this.#rare.length];
    const missed = transitionsOf(this.#machine).filter(({ id }) => !dead.has(id));
    // Adding steps is much cheaper than varying values, so every transition gets that first.
    const prepared = missed.map((one) =>
      covered.has(one.id) || this.#steps.cost > until ? [] : this.#prepare(one, visits, covered),
    );
    for (const [at, one] of missed.entries())
      if (!covered.has(one.id))
        this.#aimAt(one, [...(prepared[at] ?? []), ...visits], covered, until);
    return this.#rare.length > rare || this.#guesser.summary() !== before;
  }

  /** Repeats the paths with spies, and returns whether that revealed something. */
  #spyOn(visits: readonly Visit[], mode: Spied = 'placeholders'): boolean {
    const before = this.#guesser.summary();
    const spied = new Map<Visit, Visit>();
    for (const visit of visits.flatMap(pathTo)) {
      if (spied.has(visit)) continue;
      const step = this.#steps.take(visit.before && spied.get(visit.before), visit.stimulus, mode);
      // A spy can take another branch. The path then continues from its ordinary state.
      spied.set(visit, step.state && step.taken.join() === visit.taken.join() ? step : visit);
    }
    return this.#guesser.summary() !== before;
  }

  #isFirstTry(key: string): boolean {
    return this.#tried.size < this.#tried.add(key).size;
  }

  /** Keeps the path if it takes a new transition. */
  #keepIfNew(visit: Visit, covered: Set<string>): void {
    if (visit.fault || visit.taken.every((one) => covered.has(one))) return;
    for (const one of visit.taken) covered.add(one);
    this.#rare.push(stimuliOf(visit));
  }

  /**
   * Adds the steps that set a guard's context fields to the shortest path to that guard, as a user
   * fills in a form. Returns the path that sets the most fields.
   */
  #prepare(missed: ChartTransition, visits: readonly Visit[], covered: Set<string>): Visit[] {
    let best = visits.find((visit) => !visit.fault && isNear(missed, visit));
    if (!best) return [];
    const words = new Set(this.#guardText(missed).match(/\w+/g));
    const valuesIn = (visit?: Visit): unknown[] =>
      Object.entries(visit?.state?.context ?? {})
        .filter(([key]) => words.has(key))
        .flatMap(([key, value]) => fieldsOf(value, key, 3).map(([, one]) => one));
    const textIn = (visit?: Visit): string => valuesIn(visit).map(String).join();
    const positionOf = (one?: Visit) =>
      keyOf([one?.state?.value, Object.keys(one?.state?.children ?? {})]);
    const scoreOf = (visit: Visit): number =>
      valuesIn(missed.event === '' ? visit : visit.before).filter(Boolean).length;
    const setters = firstOfEach(
      visits.filter((one) => one.before && !one.fault),
      SETTERS_MAX,
      ({ taken }) => taken.join(),
    ).filter((one) => textIn(one) !== textIn(one.before));
    for (const setter of firstOfEach(setters, 1, (one) => one.taken.join() + textIn(one))) {
      const path: Visit[] = pathTo(best);
      const at = path.findLastIndex(
        (one) =>
          (one !== best || missed.event === '') && isIn(one.state, setter.taken[0]?.split('|')[0]),
      );
      // The results of actors and timers cannot be sent at will.
      if (at < 0 || setter.event.type.startsWith('xstate.')) continue;
      const other = this.#steps.follow(path[at], [
        setter.stimulus,
        ...stimuliOf(best).slice(at + 1),
      ]);
      // A step that leaves the path could be followed by a result that nothing waits for.
      const rest = pathTo(other).slice(at + 1, -1);
      if (rest.some((one, index) => positionOf(one) !== positionOf(path[at + index]))) continue;
      this.#keepIfNew(other, covered);
      if (covered.has(missed.id)) break;
      if (!other.fault && isNear(missed, other) && scoreOf(other) > scoreOf(best)) best = other;
    }
    return [best];
  }

  /** Varies the paths that came closest to a transition, and keeps each that takes a new one. */
  #aimAt(missed: ChartTransition, visits: readonly Visit[], covered: Set<string>, until: number) {
    const { id } = missed;
    const near = visits.filter((visit) => isNear(missed, visit));
    if (near.length === 0 || !this.#isFirstTry(`${id} ${until}`)) return;
    const guard = this.#guardText(missed);
    const words = new Set(guard.match(/\w+/g));
    const typesOf = (visit: Visit) =>
      [...new Set(pathTo(visit).map((one) => one.event.type))].sort().join();
    const scored = firstOfEach(near, 1, typesOf)
      .slice(0, 100)
      .map((visit) => {
        const shapes = new Set(this.#variants.guessesIn(visit).map(({ shape }) => shape));
        return {
          visit,
          score: [...shapes].filter(({ names }) => !names.isDisjointFrom(words)).length,
        };
      });
    const isPlausible = (visit: Visit) =>
      this.#variants.guessesIn(visit).every(({ choice }) => choice.doubt < 2);
    let failing: Visit | undefined;
    for (const { visit } of scored.sort((a, b) => b.score - a.score).slice(0, PATHS_MAX)) {
      let spiesLeft = SPIED_MAX;
      for (const other of this.#variants.toward(visit, guard)) {
        if (other.fault && other.taken[0] === id && isPlausible(other)) failing ??= other;
        this.#keepIfNew(other, covered);
        if (covered.has(id) || this.#steps.cost > until) return;
        // Another value may get further into a guard, which then reads more fields.
        if (spiesLeft-- > 0 && this.#spyOn([other]))
          return void this.#tried.delete(`${id} ${until}`);
      }
    }
    if (failing) this.#rare.push(stimuliOf(failing));
  }
}

/**
 * A state is stuck if it waits only for one promise, and ignores a result of it. That proves
 * nothing while some guard for the result has never been true.
 */
function markIfStuck(visit: Visit, covered: ReadonlySet<string>): void {
  const { event } = visit;
  const state = visit.before?.state as AnyMachineSnapshot;
  const [child, ...others] = Object.values<{ logic?: never } | undefined>(state.children);
  if (!event.type.startsWith('xstate.done.actor.') || others.length > 0) return;
  if (!child?.logic || !isPromiseLogic(child.logic)) return;
  const all = activeNodesOf(state).flatMap(({ transitions }) => [...transitions.values()].flat());
  if (all.some(({ eventType }) => !/^xstate\.(done|error)\./.test(eventType))) return;
  const results = all.filter(({ eventType }) => eventType === event.type);
  if (visit.stimulus.guess && !results.every((one) => covered.has(transitionIdOf(one)))) return;
  const name = stateName(state) || state.machine.id;
  const message = `The machine is stuck in ${name}: no transition takes this result of ${eventName(state, event)}, and the state handles no other event.`;
  visit.fault = { kind: 'stuck', error: new Error(message) };
  visit.taken.push(
    ...(results[0] ? [transitionIdOf(results[0])] : (visit.before?.taken.slice(-1) ?? [])),
  );
}
