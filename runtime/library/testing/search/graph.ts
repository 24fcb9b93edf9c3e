/** The states that a search has reached, and the work that is left. The lower a task's rank, the earlier it runs. */
import type { AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { createNovelty, leavesOf, stateKey, type AnyModel } from '../model-paths.ts';
import type { Guess } from './invented.ts';
import type { Probes } from './probes.ts';
import type { StepStore } from './step-store.ts';
import { isIgnored, type Visit } from './steps.ts';
import type { Stimuli } from './stimuli.ts';
import { isNewIn, outlineOf, valueAt } from './values.ts';

/** Without invented data, a graph is complete up to this many states and this total size of their keys. */
const FULL = { states: 5_000, characters: 20_000_000 };

export interface GraphParts {
  readonly machine: AnyStateMachine;
  readonly model: AnyModel;
  readonly steps: StepStore;
  readonly stimuli: Stimuli;
  readonly probes: Probes;
}

export interface Wanted {
  readonly path: readonly string[];
  /** The greatest number in the guard. A counter is followed up to it. */
  readonly limit: number;
  isOpen(): boolean;
}

export class Graph {
  readonly visits: Visit[] = [];
  readonly covered = new Set<string>();
  /** The places in the context that the guards of missed transitions read, by their paths. */
  readonly wanted = new Map<string, Wanted>();
  /** The cost at which it last took a new transition, or stopped being a plain breadth-first search. */
  progressAt: number;
  /** Returns whether to keep the step. */
  onVisit = (_visit: Visit): boolean => true;
  readonly #parts: GraphParts;
  readonly #isKept = new Map<Visit, boolean>();
  readonly #keys = new Set<string>();
  readonly #nodes = new Set<unknown>();
  readonly #counts = new Map<string, number>();
  readonly #hasNewValue = createNovelty();
  readonly #seen = new Set<string>();
  /** The tasks that run even if the search has no time left. */
  readonly #due = new Set<() => void>();
  /** The states that have been continued, with their ranks. The start continues `undefined`. */
  readonly #continued = new Map<Visit | undefined, number>();
  readonly #tasks: { list: (() => void)[]; next: number }[] = [];
  #characters = 0;
  #unfinished = 0;

  constructor(parts: GraphParts) {
    this.#parts = parts;
    this.progressAt = parts.steps.cost;
    this.#plan(0, () => this.#continue(undefined, 0), true);
  }

  get states(): number {
    return this.#keys.size;
  }

  /** Whether every state has got every event. */
  get isComplete(): boolean {
    return this.#unfinished === 0;
  }

  /** Whether it must go on whatever that costs. */
  get isExhaustive(): boolean {
    const { guess, statesMax } = this.#parts.model;
    const isSmall = this.states <= FULL.states && this.#characters <= FULL.characters;
    return !this.isComplete && (statesMax !== undefined || (guess === false && isSmall));
  }

  /** Runs tasks while `mayGoOn` accepts the rank of the next one. */
  run(mayGoOn: (rank: number) => boolean): this {
    for (;;) {
      const rank = this.#tasks.findIndex((tasks) => tasks && tasks.next < tasks.list.length);
      const tasks = this.#tasks[rank];
      if (this.isExhaustive && this.#parts.model.guess === false)
        this.progressAt = this.#parts.steps.cost;
      if (!tasks || !mayGoOn(rank)) return this;
      const task = tasks.list[tasks.next++] as () => void;
      this.#due.delete(task);
      task();
    }
  }

  /** Ends the search. Every state that a new transition leads to has then been continued. */
  finish(): this {
    for (const task of this.#due) task();
    return this;
  }

  schedule(rank: number, task: () => void, isDue = false): void {
    if (isDue) this.#due.add(task);
    (this.#tasks[Math.floor(rank)] ??= { list: [], next: 0 }).list.push(task);
  }

  /** Counts the key. The result grows by one each time that the count doubles. */
  rankOf(key: string): number {
    const count = (this.#counts.get(key) ?? 0) + 1;
    this.#counts.set(key, count);
    return Math.log2(count);
  }

  /** Adds a step and the path to it. */
  add(visit: Visit): boolean {
    let isKept = this.#isKept.get(visit);
    if (isKept !== undefined) return isKept;
    isKept = (!visit.before || this.add(visit.before)) && this.onVisit(visit);
    this.#isKept.set(visit, isKept);
    if (isKept) this.visits.push(visit);
    if (isKept && visit.state && !visit.fault && !isIgnored(visit)) this.#reach(visit, visit.state);
    return isKept;
  }

  /** Sends an event with this data in every state that handles it. */
  offer(guess: Guess, isNeeded: boolean): void {
    if (!this.#parts.stimuli.offer(guess, isNeeded)) return;
    for (const [visit, rank] of this.#continued)
      this.#plan(rank + 2, () => this.#send(visit, (one) => one === guess));
  }

  #reach(visit: Visit, state: AnyMachineSnapshot): void {
    const { machine, model, steps } = this.#parts;
    const before = this.covered.size + this.#nodes.size;
    for (const id of visit.taken) this.covered.add(id);
    for (const node of activeNodesOf(state)) this.#nodes.add(node);
    const isNew = this.covered.size + this.#nodes.size > before;
    if (isNew) this.progressAt = steps.cost;

    const key = (visit.key ??=
      stateKey(state, model) + [...visit.ended].sort().join() + (visit.awaited?.length ?? ''));
    steps.cost += 0.1 + key.length / 2_000;
    if (this.#keys.size === this.#keys.add(key).size) return;
    this.#characters += key.length;
    if (this.states > (model.statesMax ?? Infinity))
      throw new Error(
        `${machine.id} has over ${model.statesMax} states. Use a coarser serialize function.`,
      );

    const rank = this.#rankFor(state, isNew, visit.isDoubtful);
    const go = () => this.#continue(visit, rank);
    // Without invented data, the search is breadth first for as long as the graph may be complete.
    if (model.guess === false)
      this.#plan(0, () => (this.isExhaustive || isNew ? go() : this.#plan(rank, go)));
    else this.#plan(rank, go, isNew);
  }

  /** States take turns by their active nodes, so that a counter in one does not starve the others. */
  #rankFor(state: AnyMachineSnapshot, isNew: boolean, isDoubtful = false): number {
    const isNovel = this.#hasNewValue(state);
    if (isNew) return 0;

    const leaves = leavesOf(state).map(({ id }) => id);
    const turn = (group: string) => Math.min(...leaves.map((id) => this.rankOf(`${group} ${id}`)));
    const wanted = [...this.wanted.values()].filter((one) => one.isOpen());
    const values = wanted.map((one) => `${one.path.join()} ${wantedValue(state, one)}`);
    const isFirst = (id: string) =>
      values.filter((one) => isNewIn(this.#seen, `${id} ${one}`)).length > 0;
    if (leaves.filter(isFirst).length > 0) return 1 + turn('value') / 3;
    if (wanted.length > 0 && isNewIn(this.#seen, `${leaves.join()} ${values.join()}`))
      return 2 + turn('combination') / 2;
    return isNovel && !isDoubtful ? 2 + turn('novel') : 4 + turn('known');
  }

  #continue(visit: Visit | undefined, rank: number): void {
    const offered = this.#parts.stimuli.offered;
    this.#continued.set(visit, rank);
    this.#send(visit, (guess) => !guess?.choices.size);
    if (offered.size === 0) return;
    const known = new Set(offered);
    this.#plan(rank + 2, () => this.#send(visit, (guess) => known.has(guess as Guess)));
  }

  #send(visit: Visit | undefined, isWanted: (guess: Guess | undefined) => boolean): void {
    const { steps, stimuli } = this.#parts;
    for (const stimulus of stimuli.after(visit))
      if (isWanted(stimulus.guess)) this.add(steps.take(visit, stimulus));
  }

  #plan(rank: number, task: () => void, isDue = false): void {
    this.#unfinished++;
    this.schedule(rank, () => (task(), this.#unfinished--), isDue);
  }
}

/** What a guard can tell from the value. A counter shows each number up to its limit. */
function wantedValue(state: AnyMachineSnapshot, { path, limit }: Wanted): string {
  const value = valueAt(state.context, path);
  const count = Array.isArray(value) ? value.length : value;
  if (Number.isInteger(count) && Math.abs(Number(count)) <= limit + 1) return String(count);
  return typeof value === 'string'
    ? value.slice(0, 30).replace(/.*-\d+$/, '*')
    : outlineOf(value, 1);
}
