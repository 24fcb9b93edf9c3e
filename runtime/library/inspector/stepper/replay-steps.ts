/** Replays clicked transitions on a copy of a machine. It starts no actor and runs no effect. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { detailedChartOf } from '../../charts/action-text.ts';
import {
  captionOf,
  statesOf,
  transitionIdOf,
  withOrder,
  type ChartTransition,
} from '../../charts/chart.ts';
import { isWithin, lineagesOf, transitionsIn } from '../../charts/layout/plan.ts';
import { SKIPPED, forceable } from '../../testing/behaviour/forcing.ts';
import { isPlain, standIn, standInEvent, standInPath } from '../../testing/behaviour/stand-in.ts';
import { copyOf } from '../../testing/in-place.ts';
import { withPinnedImports } from '../../testing/pinned.ts';
import { accepts, awaitedAfter, checkStartWith, mayOccur } from '../../testing/start-with.ts';
import { INIT, takeStep } from '../../testing/take-step.ts';
import { shown } from '../recorder/redact.ts';
import { relocate } from '../ui/stepper/branches.ts';
import type { GuardResult, Position, Walk, WalkStep } from '../ui/stepper/wire.types.ts';
import { fromEditable, guessesFor, toEditable, withPaths } from './guesses.ts';

/** An eventless transition that repeats this often in one step is stopped. */
const REPEATS_MAX = 1_000;

/** One try of a step. */
interface Attempt {
  readonly data: unknown;
  /** The results to use in place of guards. Each applies once. */
  readonly wanted: Map<string, boolean>;
  readonly taken: string[];
  readonly effects: string[];
  readonly guards: Map<string, GuardResult>;
  /** The errors of the code that was left out. */
  readonly skipped: string[];
  /** Counts exceptions, including those of guards. */
  errors: number;
  /** Whether an action read a field that the event lacks. */
  lacksData: boolean;
  /** Undefined if the step failed despite everything. */
  snapshot?: AnyMachineSnapshot;
}

const activeIn = (snapshot?: AnyMachineSnapshot): string[] =>
  snapshot ? activeNodesOf(snapshot).map(({ path }) => path.join('.')) : [];

function eventOf(clicked: ChartTransition | undefined, data?: unknown): AnyEventObject {
  if (!clicked) return { type: INIT, input: data };

  const { kind, event } = clicked;
  const [, actorId] = /^xstate\.\w+\.actor\.(.*)/s.exec(event) ?? [];
  if (kind === 'done') return { type: event, actorId, output: data };
  if (kind === 'error') {
    const isError = isPlain(data) && 'message' in data;
    return { type: event, actorId, error: isError ? Object.assign(new Error(), data) : data };
  }

  // Any event makes XState check the eventless transitions.
  const type = event.replace('*', 'other') || 'xstate.always';
  if (standInPath(data)) return standInEvent(type, data);
  return { type, ...(data as object), ...(!event.includes('*') && { type }) };
}

function effectOf({ type, params }: { type: string; params?: unknown }): string[] {
  const { event, src, id } = (params ?? {}) as Partial<{
    event: { type: string };
    src: unknown;
    id: string;
  }>;
  if (params === SKIPPED) return [];
  if (!type.startsWith('xstate.'))
    return [
      params === undefined
        ? type
        : `${type} ${JSON.stringify(shown(withPaths(params), 200)).replaceAll('"(undefined)"', 'undefined')}`,
    ];
  // The transitions of timers and invocations are on the chart, and stopping them is implied.
  if (/cancel|stopChild/.test(type) || String(event?.type).startsWith('xstate.after.')) return [];
  const subject = event?.type ?? (typeof src === 'string' && !src.startsWith('xstate.') ? src : id);
  return [`${type.slice('xstate.'.length)} ${subject ?? ''}`.trim()];
}

const newAttempt = (data?: unknown, wanted?: ReadonlyMap<string, boolean>): Attempt => ({
  data,
  wanted: new Map(wanted),
  taken: [],
  effects: [],
  guards: new Map(),
  skipped: [],
  errors: 0,
  lacksData: false,
});

/** An exception is worse than any number of forced guards. */
const flawsOf = ({ snapshot, errors, guards }: Attempt): number =>
  (snapshot ? 0 : 1e6) + 1e3 * errors + [...guards.values()].filter(({ actual }) => actual).length;

class Walker {
  snapshot: AnyMachineSnapshot | undefined;
  /** The attempt that is running, or the one that the last step settled on. */
  attempt = newAttempt();
  readonly chart;
  readonly #original: AnyStateMachine;
  readonly #machine: AnyStateMachine;
  readonly #transitions: readonly ChartTransition[];
  readonly #startWith: readonly string[];
  #awaited: readonly string[] | undefined;
  #depth = 0;

  constructor(original: AnyStateMachine, startWith: readonly string[]) {
    this.#startWith = this.#awaited = startWith;
    this.chart = detailedChartOf(original);
    this.#transitions = transitionsIn(withOrder(this.chart.root));
    this.#original = original;
    this.#machine = forceable(original, {
      guard: (transition, evaluate) => this.#decide(transitionIdOf(transition), evaluate),
      skips: (error) => this.#skip(error),
    });

    const { context } = original.config;
    const initialContext = (args: unknown): unknown => {
      try {
        return copyOf(typeof context === 'function' ? context(args) : context);
      } catch (error) {
        this.#skip(error);
        return {};
      }
    };
    this.#machine.config = { ...original.config, context: initialContext };
  }

  /** The transition for the next event of `startWith`, in the innermost state that has one. */
  get due(): ChartTransition | undefined {
    const next = this.#awaited?.[0];
    const handlers = this.#possible().filter(
      ({ event }) => next !== undefined && accepts(event, next),
    );
    return handlers.find(({ source }) => source === handlers.at(-1)?.source);
  }

  #possible(): ChartTransition[] {
    const active = this.snapshot?.status === 'active' ? activeIn(this.snapshot) : [];
    return this.#transitions.filter(({ source }) => active.includes(source));
  }

  /** Starts the next step. A state that is gone may have been renamed, if an active one has its depth. */
  locate(step: WalkStep): WalkStep | string {
    this.attempt = newAttempt();
    const states = [...statesOf(this.chart.root)].map(({ id }) => id);
    return relocate(step, this.#transitions, (old) =>
      states.includes(old)
        ? [old]
        : activeIn(this.snapshot).filter(
            (id) => id && id.split('.').length === old.split('.').length,
          ),
    );
  }

  /** Returns why the step is impossible, or null. */
  take({ transition: id, data, forced = {} }: WalkStep, earlier?: unknown): string | null {
    const possible = this.#possible();
    const clicked = possible.find((one) => one.id === id);
    if (this.#depth++ > 0 && !clicked) return 'No active state has this transition.';

    const next = this.#awaited?.[0];
    const isDue = clicked && next !== undefined && accepts(clicked.event, next);
    if (
      clicked &&
      !isDue &&
      !mayOccur(this.snapshot as AnyMachineSnapshot, this.#awaited, clicked.event)
    )
      return `The program always sends ${next} first.`;
    const sent = isDue ? { ...clicked, event: next } : clicked;

    // The clicked transition wins over its guard, and over the transitions that come before it.
    const lineages = lineagesOf(this.chart.root);
    const competitors = possible.filter(
      ({ event, source }) =>
        clicked &&
        (event === clicked.event || event.endsWith('*')) &&
        isWithin(lineages, source, clicked.source),
    );
    const wanted = new Map(competitors.map((other) => [other.id, other === clicked]));
    if (clicked && forced[clicked.id] === false) wanted.clear();
    for (const [other, result] of Object.entries(forced)) wanted.set(other, result);

    const attempt = (value: unknown) => this.#try(sent, newAttempt(value, wanted));
    this.attempt =
      data === undefined ? this.#guess(sent, attempt, earlier) : attempt(fromEditable(data));
    this.snapshot = this.attempt.snapshot ?? this.snapshot;
    if (isDue && this.attempt.snapshot) this.#awaited = awaitedAfter(this.#awaited, next);
    return this.attempt.snapshot ? null : (this.attempt.skipped.pop() ?? null);
  }

  /** Guesses only if the step needs data, because the first guess takes a search. */
  #guess(
    clicked: ChartTransition | undefined,
    attempt: (data: unknown) => Attempt,
    earlier: unknown,
  ): Attempt {
    const bare = attempt(undefined);
    const copiesInput =
      !clicked && /(\.\.\.|=>\s*|return )input\b/.test(String(this.#original.config.context));
    const lacksData = bare.lacksData || copiesInput;
    const takesData = clicked?.kind !== 'after';
    if (!takesData || (bare.errors === 0 && !lacksData)) return bare;

    const repeated = earlier !== undefined && attempt(fromEditable(earlier));
    if (repeated && flawsOf(repeated) === 0 && !repeated.lacksData) return repeated;

    const { type, actorId: _, ...fields } = eventOf(clicked);
    const guessed = guessesFor(this.#original, this.#startWith, type, clicked?.id).map(attempt);
    if (guessed.every(({ errors }) => errors > 0))
      guessed.push(attempt(standIn(Object.keys(fields)[0] ?? 'event')));

    const ranked = lacksData ? [...guessed, bare] : [bare, ...guessed];
    return ranked.reduce((best, other) => (flawsOf(other) < flawsOf(best) ? other : best));
  }

  #try(clicked: ChartTransition | undefined, attempt: Attempt): Attempt {
    this.attempt = attempt;
    // Some machines change their data in place.
    const fields = eventOf(clicked, copyOf(attempt.data));
    const watched = new Proxy(fields, {
      get(_, key) {
        const value: unknown = Reflect.get(fields, key);
        if (value === undefined && typeof key === 'string') attempt.lacksData = true;
        return value;
      },
    });
    const { state, thrown } = takeStep(this.#machine, this.snapshot, clicked ? watched : fields, {
      // Every click replays all steps, so their random choices must repeat.
      moment: { nowMs: Date.now(), seed: this.#depth },
      onBegin: () => void (attempt.effects.length = attempt.taken.length = 0),
      onEffect: (effect) => void attempt.effects.push(...effectOf(effect)),
    });

    const failure = thrown ?? (state?.status === 'error' ? state : undefined);
    if (failure) {
      attempt.skipped.push(errorMessage(failure.error));
      attempt.taken.length = 0;
    } else if (state) attempt.snapshot = state;
    return attempt;
  }

  #skip(error: unknown): true {
    this.attempt.errors++;
    this.attempt.skipped.push(errorMessage(error));
    return true;
  }

  #decide(id: string, evaluate: () => boolean): boolean {
    const { attempt } = this;
    const { wanted, guards, taken, lacksData } = attempt;
    const transition = this.#transitions.find((other) => other.id === id) as ChartTransition;

    let result = wanted.get(id);
    let actual: string | undefined;
    try {
      const returned = evaluate();
      result ??= returned;
      if (result !== returned) actual = `returned ${returned}`;
    } catch (error) {
      result ??= false;
      actual = `threw: ${errorMessage(error)}`;
      attempt.errors++;
    }
    wanted.delete(id);
    // A guard can be forced, so it needs no data.
    attempt.lacksData = lacksData;

    const isGuarded = transition.guard !== undefined;
    const repeats = taken.filter((other) => other === id).length;
    if (repeats > REPEATS_MAX) throw new Error('The eventless transitions never end.');
    if (result && isGuarded && repeats === REPEATS_MAX) {
      result = false;
      actual = `was true ${REPEATS_MAX} times in a loop`;
    }
    if (actual !== undefined || (isGuarded && !guards.has(id)))
      guards.set(id, {
        transition: id,
        text: captionOf(transition),
        result,
        ...(actual && { actual }),
      });
    if (result) taken.push(id);
    return result;
  }
}

/** `earlier` are the aids of the same walk before an edit. A guess that still works saves the search. */
export function replaySteps(
  machines: ReadonlyMap<string, AnyStateMachine>,
  walk: Walk,
  earlier: Position['aids'] = [],
): Position {
  const names = [...machines.keys()];
  const name = names.find((one) => one === walk.machine) ?? names[0] ?? '';
  const machine = machines.get(name) as AnyStateMachine;
  // The option is meant for the machine that the page opens with.
  const startWith = name === names[0] ? (walk.startWith ?? []) : [];
  checkStartWith(machine, startWith);
  const walker = new Walker(machine, startWith);

  const take = (given: WalkStep, at: number) => {
    const step = walker.locate(given);
    if (typeof step === 'string') {
      // The machine must start even so.
      if (at === 0) walker.take({ ...given, forced: {} });
      return { problem: step, isForced: false, ids: null };
    }

    const problem = walker.take(step, earlier[at]?.guess);
    const { data, guards, skipped } = walker.attempt;
    const guess = step.data === undefined ? toEditable(data) : undefined;
    const isForced = skipped.length > 0 || guards.values().some(({ actual }) => actual);
    return { problem, guess, isForced, ids: { transition: step.transition, forced: step.forced } };
  };
  const outcomes = withPinnedImports(() => walk.steps.map(take));

  const { chart, snapshot, attempt } = walker;
  return {
    machine: name,
    machines: names,
    chart,
    active: activeIn(snapshot).filter((id) => id !== ''),
    status: snapshot?.status ?? 'error',
    context: shown(withPaths(snapshot?.context ?? {})),
    ...(walker.due && { due: walker.due.id }),
    taken: attempt.taken,
    effects: attempt.effects,
    guards: [...attempt.guards.values()],
    skipped: [...new Set(attempt.skipped)],
    problems: outcomes.map(({ problem }) => problem),
    ids: outcomes.map(({ ids }) => ids),
    aids: outcomes.map(({ guess, isForced }) => ({ guess, isForced })),
  };
}
