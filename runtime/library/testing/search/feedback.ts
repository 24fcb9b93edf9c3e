/** Watches the steps of a search, and plans the work on each function that takes a new course. */
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { isPlain } from '../behaviour/stand-in.ts';
import { nextRandom } from '../pinned.ts';
import { FORMATS, candidatesFor } from './candidates.ts';
import type { Finds } from './finds.ts';
import type { Graph, GraphParts } from './graph.ts';
import type { Call, Source } from './probes.ts';
import { faultKey, faultText, pathTo, type Visit } from './steps.ts';
import { isNewIn, outlineOf, valueAt } from './values.ts';
import { courseOf, follow, replay, settled, stimuliOf } from './variants.ts';
import { vary } from './vary.ts';

/** A function is varied on about sixteen of its courses, unless it keeps a transition from being taken. */
const RANK_MAX = 6;
const MAX = {
  setters: 30,
  settersOfValue: 8,
  combinations: 250,
  chances: 12,
  count: 200,
  wanted: 24,
};

/** The feedback of one round. */
export class Feedback {
  readonly #parts: GraphParts;
  readonly #finds: Finds;
  readonly #graph: Graph;
  /** The transitions that can be taken, by their event. */
  readonly #live: ReadonlyMap<string, readonly string[]>;
  readonly #seen = new Set<string>();
  /** By a kind of step, the fields of the context that it reads. */
  readonly #fieldsRead = new Map<string, Set<string>>();
  /** By a field of the context, steps that change it. */
  readonly #setters = new Map<string, Map<string, Visit>>();
  /** By function, how close it has come to accepting its data. */
  readonly #best = new Map<string, number>();

  constructor(parts: GraphParts, finds: Finds, live: readonly string[]) {
    this.#parts = parts;
    this.#finds = finds;
    this.#graph = finds.graph;
    this.#live = Map.groupBy(live, eventOf);
  }

  /** A step can only take a new course if its data is new, or a value that such a step has read. */
  see(visit: Visit): void {
    const { before, event, taken, state, stimulus, fault } = visit;
    const old = before?.state?.context;
    const isNeeded = this.#finds.isNeeded(visit);
    if (isNeeded && !fault) this.#finds.remember(visit);
    // A step that fails on a doubtful value needs no repair, because the usual value is one.
    if (fault && before && visit.isDoubtful && !before.isDoubtful && !isNeeded) return;

    const kind = `${event.type} ${taken.join() || JSON.stringify(state?.value)} ${faultKey(visit)}`;
    const values = [...(this.#fieldsRead.get(kind) ?? [])].map((field) => outlineOf(old?.[field]));
    const data = this.#finds.keyOf(stimulus.guess);
    if (isNewIn(this.#seen, `${kind} ${data} ${values.join()}`))
      this.#graph.schedule(this.#graph.rankOf(`examine ${kind}`), () => this.#examine(visit, kind));

    if (!before || fault || old === state?.context || !isPlain(state?.context)) return;
    for (const [field, value] of Object.entries(state.context)) {
      const setters = value !== old?.[field] && (this.#setters.get(field) ?? new Map());
      if (setters && setters.size < MAX.setters && !setters.has(`${taken[0]} ${data}`))
        this.#setters.set(field, setters.set(`${taken[0]} ${data}`, visit));
    }
  }

  #examine(found: Visit, kind = ''): void {
    const visit = settled(this.#parts, found);
    if (visit !== found) return this.#finds.keep(visit);

    const calls = this.#parts.probes.callsOf(visit);
    const fields = calls.flatMap(({ reads }) =>
      reads.flatMap(({ path }) => (path[0] === 'context' && path[1]) || []),
    );
    this.#fieldsRead.set(kind, new Set([...(this.#fieldsRead.get(kind) ?? []), ...fields]));
    for (const call of calls)
      this.#plan(visit, call, visit.fault !== undefined && call === calls.at(-1));
  }

  #plan(visit: Visit, call: Call, hasFailed: boolean): void {
    const [graph, finds, parts] = [this.#graph, this.#finds, this.#parts];
    const isInTheWay = this.#isInTheWay(call);
    const subject = finds.keyOf(call.code, isInTheWay && call.guard, hasFailed && visit.taken[0]);
    const values = isInTheWay ? call.reads.map(({ value }) => outlineOf(value, 0)) : [];
    const course = `${subject} ${hasFailed && faultKey(visit)} ${courseOf(call)} ${values.join()}`;
    const sources = parts.probes.sourcesOf(visit, call);
    if (!isNewIn(this.#seen, `${course} ${finds.keyOf(...sources.map(({ shape }) => shape))}`))
      return;

    // A guard that reads more values and finds more of them set is closer, and so is a validator with less to say.
    const places = new Map(call.reads.map(({ path, value }) => [path.join(), value]));
    const score = isInTheWay
      ? places.size + [...places.values()].filter(Boolean).length
      : 1e4 * places.size - faultText(visit).length;
    const isBlocking = isInTheWay || (hasFailed && (!visit.before || finds.isNeeded(visit)));
    const isBest = isBlocking && score > (this.#best.get(subject) ?? -Infinity);
    if (isBest) this.#best.set(subject, score);
    const turn = graph.rankOf(subject);
    const rank = isBest ? 0 : turn + (hasFailed || isInTheWay ? 1 : visit.isDoubtful ? 4 : 2);
    if (rank > RANK_MAX && !isBlocking) return;

    const once = (later: number, work: unknown[], task: () => void): void =>
      graph.schedule(
        rank + later,
        () => finds.isCurrent(visit) && finds.isFirst(course, ...work) && task(),
      );
    for (const [at, source] of sources.entries()) {
      const { shape } = source;
      once(at / 4, [shape, shape.kind, shape.usual], () => vary(parts, finds, visit, call, source));
    }
    // Numbers of two types do not mix, so one change alone shows no progress.
    const counted =
      hasFailed && faultText(visit).includes('BigInt')
        ? sources.filter(({ shape }) => shape.isCounted)
        : [];
    const big = counted.map(({ shape, step: { depth } }) => ({
      depth,
      shape,
      choice: { value: 1n },
    }));
    if (big.length > 1) once(0, ['bigint'], () => finds.keep(replay(parts, visit, big)));
    if (call.guard || hasFailed) once(0, ['chance'], () => this.#varyChance(visit));
    if (!isInTheWay) return;

    this.#want(call);
    once(3, ['combine', sources.length], () => this.#combine(visit, call, sources));
    // More setters are known later.
    for (const later of isBest ? [1, 5] : [1])
      graph.schedule(rank + later, () => this.#insertSetters(visit, call));
  }

  /** Whether it is a guard that competes with a transition that has not been taken. */
  #isInTheWay({ guard }: Call): boolean {
    const rivals = (guard !== undefined && this.#live.get(eventOf(guard))) || [];
    return rivals.some((id) => !this.#graph.covered.has(id) && guard?.startsWith(sourceOf(id)));
  }

  /** Makes the graph prefer the states that have new values for a guard. */
  #want(guard: Call): void {
    const constants = this.#parts.probes.constantsOf(guard.code).values.keys();
    const numbers = [...constants, ...guard.reads.map(({ value }) => value)];
    const limit = Math.max(
      0,
      ...numbers.filter((one) => typeof one === 'number').filter((one) => one <= MAX.count),
    );
    const isOpen = () => this.#isInTheWay(guard);
    for (const path of placesIn(guard.reads).slice(0, MAX.wanted))
      if (!path.some((key) => key in [] || /(^|-)\d+$/.test(key)))
        this.#graph.wanted.set(`${guard.guard} ${path.join()}`, { path, limit, isOpen });
  }

  #varyChance(visit: Visit): void {
    for (const { depth } of pathTo(visit)
      .filter(({ moment }) => moment.isRead)
      .slice(-2))
      for (let chance = 1; chance <= MAX.chances; chance++)
        this.#finds.keepIfNeeded(replay(this.#parts, visit, [{ depth, chance }]));
  }

  /** A guard that reads all its values first gives no sign that one of them is right, so several change at once. */
  #combine(visit: Visit, call: Call, sources: readonly Source[]): void {
    const groups = sources
      .filter(({ shape: { kind } }) => kind !== 'object' && kind !== 'function')
      .map((source) => ({ ...source, choices: candidatesFor(source, [call], this.#parts.probes) }));
    const seed = { state: groups.length };
    const random = () => nextRandom(seed);
    for (
      let tries = 0;
      tries < MAX.combinations && groups.length > 1 && this.#isInTheWay(call);
      tries++
    ) {
      const changes = groups.flatMap(({ shape, step: { depth }, choices }) => {
        const lists = [shape.telling, shape.isKey ? FORMATS : [], choices].filter(
          ({ length }) => length > 0,
        );
        const list = lists[Math.floor(random() * lists.length)] ?? [];
        // The start of a list has the likelier values.
        const choice = random() < 0.7 && list[Math.floor(random() ** 2 * list.length)];
        return choice ? { depth, shape, choice } : [];
      });
      if (changes.length > 1) this.#finds.keepIfNeeded(replay(this.#parts, visit, changes));
    }
  }

  /** Adds a step that sets a value which the guard has read, as a user fills in a form. */
  #insertSetters(visit: Visit, guard: Call): void {
    const setters = placesIn(guard.reads).flatMap((place) =>
      [...(this.#setters.get(place[0] as string)?.values() ?? [])]
        .filter(
          ({ before, state }) =>
            valueAt(before?.state?.context, place) !== valueAt(state?.context, place),
        )
        .slice(0, MAX.settersOfValue),
    );
    // An eventless transition is checked after the last step too.
    const path = pathTo(visit).slice(
      0,
      eventOf(guard.guard ?? '') === '' && !visit.fault ? undefined : -1,
    );
    for (const { taken, stimulus } of new Set(setters)) {
      const at = path.findLastIndex(
        ({ state }) =>
          state &&
          activeNodesOf(state).some((node) => node.path.join('.') === sourceOf(taken[0] ?? '')),
      );
      if (at < 0 || !this.#isInTheWay(guard)) continue;
      const other = follow(this.#parts, path[at], [stimulus, ...stimuliOf(visit).slice(at + 1)]);
      this.#finds.keepIfNeeded(other);
      if (other.depth > visit.depth && this.#graph.add(other)) this.#examine(other);
    }
  }
}

const sourceOf = (id: string): string => id.slice(0, id.indexOf('|'));

const eventOf = (id: string): string => id.slice(id.indexOf('|') + 1, id.lastIndexOf('|'));

/** The paths in the context of the values other than objects. */
const placesIn = (reads: Call['reads']): (readonly string[])[] =>
  reads.flatMap(({ path, value }) =>
    path[0] === 'context' && !isPlain(value) ? [path.slice(1)] : [],
  );
