/** Chooses the paths on which a system is tested, in the graph that the visits of a search form. */
import type { AnyEventObject } from 'xstate';
import { isTimeout } from '../replay/real-run.ts';
import { hasDoubtfulData, type Visit } from '../search/steps.ts';
import { internalRank, stopsTo, type Route, type Routes } from './routes.ts';
import type { Stop, SystemModel } from './routes.ts';

/** The most steps of a journey from its first new transition on. At 100 ms each, it fits Vitest's five seconds. */
const JOURNEY_STEPS_MAX = 30;
/** The ways to extend a journey that may turn out to be impossible, before the journey ends. */
const MISSES_MAX = 20;
/** The steps that are replayed to find detours. Beyond that, only the paths that are chosen are replayed. */
const DETOUR_STEPS_MAX = 10_000;

/** A step on a rare path may have no key, and is then a state of its own. */
const nodeOf = (stop: Stop | undefined): unknown => stop?.key ?? stop;

export const plausibleFirst = (stops: readonly Stop[]): Stop[] => [
  ...stops.filter((stop) => !hasDoubtfulData(stop)),
  ...stops.filter(hasDoubtfulData),
];

export const takenOn = ({ stops }: Route): string[] => stops.flatMap(({ taken }) => taken);

export class Paths {
  /** The steps that a system can be made to take, in the order in which paths prefer them. */
  readonly edges: readonly Stop[];
  readonly #model: SystemModel;
  readonly #start: Stop;
  readonly #routes: Routes;
  readonly #from: Map<unknown, Stop[]>;
  /** The steps whose own path sends nothing in a state that the system leaves by itself. */
  readonly #exact: Set<Stop | undefined>;
  #detours: Map<unknown, Stop> | undefined;

  constructor(model: SystemModel, start: Stop, steps: readonly Stop[], routes: Routes) {
    const all = new Set(steps);
    for (const { before } of all) if (before?.before) all.add(before);
    // A test cannot make the system draw other random numbers.
    const ordered = [...all]
      .filter(({ stimulus }) => !stimulus.chance)
      .sort((a, b) => a.depth - b.depth);
    this.#model = model;
    this.#start = start;
    this.#exact = new Set([start]);
    this.#routes = routes;
    this.#from = Map.groupBy(ordered, ({ before }) => nodeOf(before));

    const rank = ({ before = start, event }: Stop) => internalRank(model, before.state, event);
    for (const [node, edges] of this.#from) {
      const [first] = edges.filter((edge) => rank(edge) >= 0).sort((a, b) => rank(a) - rank(b));
      if (first) this.#from.set(node, [first]);
    }

    const reached = new Set(this.#pathsFrom(start).map(({ edge }) => edge));
    const usable = ordered.filter((edge) => reached.has(edge));
    for (const edge of usable) if (this.#exact.has(edge.before)) this.#exact.add(edge);
    this.edges = plausibleFirst(usable);
  }

  /** Whether a system can get to the state before this step, and then wait for its event. */
  allows({ before, event }: Visit): boolean {
    const node = nodeOf(before as Stop);
    const [first] = this.#from.get(node) ?? [];
    const isInternal = (one: AnyEventObject) =>
      !!before?.state && internalRank(this.#model, before.state, one) >= 0;
    const isReached = [this.#start, ...this.edges].some((edge) => nodeOf(edge) === node);
    return isReached && (!first || !isInternal(first.event) || isInternal(event));
  }

  /** The shortest route that ends with this step, among those that the timers allow. */
  routeTo(edge: Stop): Route | undefined {
    const direct = this.#exact.has(edge) && this.#routes.along(edge, true);
    if (direct) return direct;

    let replayed = 0;
    const isPossible = (path: Stop): boolean =>
      !isTimeout(path) || (replayed += path.depth) > DETOUR_STEPS_MAX || !!this.#routes.along(path);
    this.#detours ??= new Map(
      [{ edge: this.#start, path: this.#start }, ...this.#pathsFrom(this.#start, isPossible)]
        .map(({ edge: last, path }) => [nodeOf(last), path] as const)
        .toReversed(),
    );
    const before = this.#detours.get(nodeOf(edge.before));
    return before && this.#routes.along({ ...edge, before, depth: before.depth + 1 });
  }

  /** Joins steps into long routes that take all the transitions of `short`, except those in `done`. */
  journeys(short: readonly Route[], done: ReadonlySet<string>): Route[] {
    const untaken = new Set(short.flatMap(takenOn)).difference(done);
    const sources = new Map(untaken.values().map((id) => [id, this.#statesBefore(id)]));
    const journeys: Route[] = [];

    for (const fallback of short)
      while (takenOn(fallback).some((id) => untaken.has(id))) {
        let journey = fallback;
        const take = (route: Route): void => takenOn(route).forEach((id) => untaken.delete(id));
        let leg = this.#nextLeg(this.#start, Infinity, untaken, sources);
        const end = (leg?.path.depth ?? 0) + JOURNEY_STEPS_MAX;
        while (leg) {
          journey = leg.route;
          take(journey);
          leg = this.#nextLeg(leg.path, end, untaken, sources);
        }
        take(journey);
        journeys.push(journey);
      }
    return journeys;
  }

  /** The nearest untaken transition, among those after which the most others can still be reached. */
  #nextLeg(from: Stop, end: number, untaken: Set<string>, sources: Map<string, Set<unknown>>) {
    const ahead = [...untaken].filter((id) => sources.get(id)?.has(nodeOf(from)));
    let best: { path: Stop; route: Route; lost: number } | undefined;
    let misses = 0;

    for (const { edge, path } of this.#pathsFrom(from, (step) => !hasDoubtfulData(step))) {
      if (path.depth >= end || best?.lost === 0 || misses > MISSES_MAX) break;
      if (!edge.taken.some((id) => untaken.has(id))) continue;
      const taken = new Set(stopsTo(path).flatMap((stop) => stop.taken));
      const lost = ahead.filter((id) => !taken.has(id) && !sources.get(id)?.has(nodeOf(edge)));
      if (best && lost.length >= best.lost) continue;

      const route = this.#routes.along(path);
      if (route) best = { path, route, lost: lost.length };
      else misses++;
    }
    return best;
  }

  /** The states from which some path takes the transition. */
  #statesBefore(id: string): Set<unknown> {
    const into = Map.groupBy(this.edges, nodeOf);
    const taking = this.edges.filter(({ taken }) => taken.includes(id));
    const nodes = new Set(taking.map(({ before }) => nodeOf(before)));
    for (const node of nodes)
      for (const { before } of into.get(node) ?? []) nodes.add(nodeOf(before));
    return nodes;
  }

  /** Extends a path breadth first, and yields one extension for each step that it can reach. */
  *#pathsFrom(from: Stop, isPossible?: (path: Stop) => boolean) {
    const queue = new Map([[nodeOf(from), from]]);
    for (const [node, before] of queue)
      for (const edge of this.#from.get(node) ?? []) {
        const path: Stop = { ...edge, before, depth: before.depth + 1 };
        if (isPossible?.(path) === false) continue;
        yield { edge, path };
        if (!queue.has(nodeOf(edge))) queue.set(nodeOf(edge), path);
      }
  }
}
