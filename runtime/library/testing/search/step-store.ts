/** Takes the steps of one search, each once, and counts their cost. */
import type { AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { keyOf, type AnyModel } from '../model-paths.ts';
import { awaitedAfter } from '../start-with.ts';
import { takeStep, type Effect } from '../take-step.ts';
import { codeFor, constantsOf } from './constants.ts';
import { isDoubtful, type Inventor } from './invented.ts';
import { newVisit, runStep, type Stimulus, type Visit } from './steps.ts';
import { EndlessStep } from './watchdog.ts';

/** Watching a step costs more than taking it, so only the first steps with an event are watched. */
const WATCHED_MAX = 8;
/** What it costs to find an endless step. */
const ENDLESS_COST = 1_500;

export class StepStore {
  /** An estimate of the work so far. Unlike time, it is the same in every run. */
  cost = 0;
  readonly #machine: AnyStateMachine;
  readonly #model: AnyModel;
  readonly #inventor: Inventor;
  readonly #nowMs: number;
  readonly #taken = new Map<Visit | undefined, Map<Stimulus, Visit>>();
  readonly #loops = new Map<string, boolean>();
  readonly #counts = new Map<unknown, number>();
  /** An endless step is slow to find, so it stands for all later steps with the same event. */
  readonly #endless = new Map<string, Visit>();

  constructor(machine: AnyStateMachine, model: AnyModel, inventor: Inventor, nowMs: number) {
    this.#machine = machine;
    this.#model = model;
    this.#inventor = inventor;
    this.#nowMs = nowMs;
  }

  /** A step is taken once, unless something has been learned about its data since. */
  take(before: Visit | undefined, stimulus: Stimulus): Visit {
    const { guess, chance = 0 } = stimulus;
    const parts = guess && this.#inventor.build(guess).parts;
    const taken = this.#taken.get(before) ?? new Map<Stimulus, Visit>();
    const known = taken.get(stimulus);
    if (known && known.parts === parts) return known;

    const event = guess ? this.#inventor.eventOf(guess, stimulus.event) : stimulus.event;
    const depth = before ? before.depth + 1 : 0;
    const nowMs = (before?.moment.nowMs ?? this.#nowMs) + (chance && 10 ** (chance % 11));
    const visit = newVisit(before, stimulus, event, { nowMs, seed: depth + 1000 * chance });
    visit.parts = parts;
    visit.isDoubtful =
      before?.isDoubtful === true ||
      parts?.some((part) => guess?.choices.has(part.shape) && isDoubtful(part));
    this.#taken.set(before, taken.set(stimulus, visit));

    const endless = this.#endless.size > 0 ? this.#endless.get(keyOf(event)) : undefined;
    if (endless) Object.assign(visit, { fault: endless.fault, taken: endless.taken });
    else this.#compute(visit);

    const awaited = before ? before.awaited : this.#model.startWith;
    visit.awaited = visit.taken.length > 0 ? awaitedAfter(awaited, event.type) : awaited;
    return visit;
  }

  /** Takes the step again, on a copy of the machine. Its result is dropped. */
  repeat(copy: AnyStateMachine, visit: Visit, hasSpies: boolean, onEnd: () => void): Effect[] {
    const { before, event, moment } = visit;
    const isWatched = hasSpies && this.#mayLoop(event.type);
    const step = takeStep(copy, before?.state && movedTo(copy, before.state), event, {
      moment,
      id: this.#model.id,
      isWatched,
      onEnd,
    });
    this.cost += step.thrown?.error instanceof EndlessStep ? ENDLESS_COST : 1 + step.size / 30;
    return step.effects;
  }

  /** Other data counts as another event only if it has a huge number, or if the event's code has a loop. */
  #isWatched({ event: { type }, parts }: Visit): boolean {
    const isRisky =
      parts &&
      (this.#mayLoop(type) || parts.some(({ value }) => typeof value === 'number' && value >= 1e6));
    const kind = isRisky ? parts : type;
    const count = this.#counts.get(kind) ?? 0;
    this.#counts.set(kind, count + 1);
    return count < WATCHED_MAX;
  }

  #mayLoop(type: string): boolean {
    const machine = this.#machine;
    const mayLoop = this.#loops.get(type) ?? constantsOf(codeFor(machine, type), machine).mayLoop;
    this.#loops.set(type, mayLoop);
    return mayLoop;
  }

  #compute(visit: Visit): void {
    const from = visit.before?.state;
    const step = runStep(this.#machine, this.#model, visit, { isWatched: this.#isWatched(visit) });
    visit.mutated = step.mutated;
    visit.effects = step.effects.map(({ type }) => type).join();
    for (const { type, params } of step.effects) {
      const target = type === 'xstate.sendTo' && this.#inventor.shapeOf(Object(params).to);
      if (target && target.kind === 'object') target.learnRef();
    }
    if (visit.fault?.error instanceof EndlessStep) {
      this.#endless.set(keyOf(visit.event), visit);
      this.cost += ENDLESS_COST;
    }
    this.cost +=
      1 + (from ? activeNodesOf(from).length : 0) / 12 + step.size / 30 + visit.taken.length / 3;
  }
}

/** XState selects transitions from the nodes of a snapshot's own machine. */
function movedTo(copy: AnyStateMachine, state: AnyMachineSnapshot): AnyMachineSnapshot {
  const { value, context, children } = state;
  const history = Object.entries<readonly { id: string }[]>(state.historyValue).map(
    ([key, nodes]) => [key, nodes.map(({ id }) => copy.getStateNodeById(id))],
  );
  const historyValue = Object.fromEntries(history);
  return { ...copy.resolveState({ value, context, historyValue }), children };
}
