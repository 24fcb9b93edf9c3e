/** What the feedback of a search has found and tried. It outlasts the rounds, each of which has its own graph. */
import type { Graph, GraphParts } from './graph.ts';
import { faultKey, type Stimulus, type Visit } from './steps.ts';
import { isNewIn } from './values.ts';
import { follow, stimuliOf } from './variants.ts';

export class Finds {
  /** The graph of the current round. */
  graph!: Graph;
  /** Pairs of paths that differ in one value, and thereby in what the machine decides. */
  readonly telling: Stimulus[][] = [];
  readonly #parts: GraphParts;
  readonly #kept = new Map<string, Stimulus[]>();
  readonly #done = new Set<string>();
  readonly #verdicts = new Map<string, boolean>();
  readonly #ids = new Map<unknown, number>();

  constructor(parts: GraphParts) {
    this.#parts = parts;
  }

  /** Adds the paths that showed something new to a graph. */
  seed(graph: Graph): void {
    for (const path of this.#kept.values())
      graph.schedule(1, () => graph.add(follow(this.#parts, undefined, path)), true);
  }

  remember(visit: Visit): void {
    const path = stimuliOf(visit);
    this.#kept.set(this.keyOf(...path), path);
  }

  keep(visit: Visit): void {
    this.remember(visit);
    this.graph.add(visit);
  }

  keepIfNeeded(visit: Visit): void {
    if (this.isNeeded(visit) && (!visit.fault || this.isFirst(faultKey(visit)))) this.keep(visit);
  }

  /** Whether it takes a transition that no other step has. A guard that throws has not chosen one. */
  isNeeded(visit: Visit): boolean {
    const isChosen = !visit.fault || !faultKey(visit).includes('Unable to evaluate guard');
    return isChosen && visit.taken.some((id) => !this.graph.covered.has(id));
  }

  /** Whether this is the first call with these values. */
  isFirst(...values: unknown[]): boolean {
    return isNewIn(this.#done, this.keyOf(...values));
  }

  /** Decides once for these values. */
  recall(values: readonly unknown[], decide: () => boolean): boolean {
    const key = this.keyOf(...values);
    const verdict = this.#verdicts.get(key) ?? decide();
    this.#verdicts.set(key, verdict);
    return verdict;
  }

  /** A step whose data is out of date leaves its work to its successor in the next round. */
  isCurrent(visit: Visit): boolean {
    return follow(this.#parts, undefined, stimuliOf(visit)) === visit;
  }

  /** Objects count by their identity. */
  keyOf(...values: unknown[]): string {
    const ids = this.#ids;
    return values.map((one) => ids.get(one) ?? ids.set(one, ids.size).size - 1).join();
  }
}
