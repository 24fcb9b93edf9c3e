/**
 * Checks a path of a search on the real runtime. A search fires any timer at any time, and ignores the messages
 * that a machine sends to itself, so some of its paths cannot happen.
 */
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { awaitInvariants } from '../invariants.ts';
import { keyOf, type AnyModel } from '../model-paths.ts';
import { warn } from '../printable.ts';
import type { Visit } from '../search/steps.ts';
import { RealRun, isTimeout, type Goal, type PlannedStep, type Timer } from './real-run.ts';

type Path = readonly PlannedStep[];

/** `real` is the step at which the runtime got there. `doubt` says why the replay proves nothing. */
export type Verdict =
  | { readonly type: 'real'; readonly real: Visit }
  | { readonly type: 'impossible' }
  | { readonly type: 'unknown'; readonly doubt: string };

/** Step `later` happens at least `ms` after step `earlier`. A negative value limits how late `earlier` is. */
type Constraint = readonly [earlier: number, later: number, ms: number];

const headOf = (error: unknown): string => errorMessage(error).split('\n', 2).join();

/** Outside the quoted name of an invariant, a number may be a time, an id or a count. */
const textOf = (error: unknown): string => headOf(error).replace(/(".*")|\d+/g, '$1');

/** Gives the last step a stimulus of its own, by which a run's visit is recognized. */
function marked(path: Path) {
  const last = path.at(-1) as PlannedStep;
  const stimulus = { ...last.stimulus };
  const isLast = (visit: Visit): boolean => visit.stimulus === stimulus;
  return { path: path.with(path.length - 1, { ...last, stimulus }), isLast };
}

export class Replay {
  readonly #machine: AnyStateMachine;
  readonly #model: AnyModel;
  readonly #doubted = new Set<string>();
  readonly #onRun: ((steps: number) => void) | undefined;

  /** `onRun` gets the length of each run. */
  constructor(machine: AnyStateMachine, model: AnyModel, onRun?: (steps: number) => void) {
    this.#onRun = onRun;
    this.#machine = machine;
    this.#model = model;
  }

  /** Whether the runtime fails in the same way. Other timers may fire along the path. */
  fails(planned: Path, error: unknown): Verdict {
    const { path, isLast } = marked(planned);
    const isSame = (visit: Visit, { kind, error: real }: NonNullable<Visit['fault']>): boolean =>
      textOf(real) === textOf(error) ||
      // A message that the machine wrote may have an id that differs between runs.
      (kind === 'exception' &&
        isLast(visit) &&
        (path.at(-1)?.fault?.kind ?? kind) === kind &&
        Object(real).constructor === Object(error).constructor);
    return this.#judge(path, { isWanted: (visit) => !!visit.fault && isSame(visit, visit.fault) });
  }

  /** Whether the runtime takes all steps of the path, and the last one in the state `from`. */
  takes(planned: Path, from: unknown): Verdict {
    const { path, isLast } = marked(planned);
    return this.#judge(path, {
      isWanted: (visit) => isLast(visit) && keyOf(visit.before?.state?.value) === keyOf(from),
      ignoresData: true,
    });
  }

  /** Whether the runtime takes the path, and then breaks an asynchronous invariant. */
  async breaksLate(path: Path, from: unknown, error: unknown): Promise<boolean> {
    const verdict = this.takes(path, from);
    const state = verdict.type === 'real' && verdict.real.state;
    if (!this.confirms(verdict, error) || !state) return false;
    return (await awaitInvariants(state, this.#model)) !== undefined;
  }

  /** Whether to report the failure of a path. It warns if the replay cannot tell. */
  confirms(verdict: Verdict, failure: unknown): boolean {
    if (verdict.type === 'unknown' && !this.#doubted.has(headOf(failure))) {
      this.#doubted.add(headOf(failure));
      warn(doubtWarning(this.#machine.id, verdict.doubt, errorMessage(failure)));
    }
    return verdict.type === 'real';
  }

  #judge(path: Path, goal: Goal): Verdict {
    let doubt: string | undefined;
    for (const waits of this.#schedules(path)) {
      const run = new RealRun(this.#machine, this.#model, path, goal);
      path.every((step, at) => take(run, step, at, waits[at] ?? 0));
      const { wanted, last } = run;
      this.#onRun?.(last?.depth ?? 0);

      if (wanted && run.doubt === undefined) return { type: 'real', real: wanted };
      doubt ??= run.doubt;
      if (last?.fault?.kind === 'exception')
        doubt ??= `${last.event.type} throws there: ${headOf(last.fault.error)}`;
    }
    return doubt === undefined ? { type: 'impossible' } : { type: 'unknown', doubt };
  }

  /**
   * Lists the times to wait before each step. The best waits let no other timer interrupt the path. A search lets time
   * pass in the steps for which it changes the random numbers, so the path may not need those waits.
   */
  #schedules(path: Path): (readonly number[])[] {
    const timed = this.#constraints(path);
    const passed = path.map(
      ({ moment }, at) => moment.nowMs - (path[at - 1]?.moment ?? moment).nowMs,
    );
    const schedules = [passed, path.map(() => 0)].flatMap((least) => [
      solve(least, timed) ?? least,
      least,
    ]);
    return [...new Map(schedules.map((waits) => [waits.join(), waits])).values()];
  }

  /** Takes the path regardless of the clock, to learn which timers run during each step. */
  #constraints(path: Path): Constraint[] {
    if (!path.some(isTimeout)) return [];
    const run = new RealRun(this.#machine, this.#model, path);
    const starts = new Map<Timer, number>();
    const constraints: Constraint[] = [];

    for (const [at, step] of path.entries()) {
      const timers = [...run.timers];
      const due = timers.find(({ type }) => isTimeout(step) && type === step.event.type);
      for (const [order, timer] of at > 0 ? timers.entries() : []) {
        const start = starts.get(timer) ?? at - 1;
        starts.set(timer, start);
        // Of two timers that are due together, the older one fires first.
        const margin = due && order < timers.indexOf(due) ? 1 : 0;
        constraints.push([at, start, margin - timer.delayMs]);
        if (timer === due) constraints.push([start, at, timer.delayMs]);
      }
      if (at < run.next || run.isOver) continue;
      if (due) run.fire(due, step);
      else run.send(step);
    }
    return constraints;
  }
}

/** The shortest waits that meet all constraints, by the Bellman-Ford algorithm. Undefined if there are none. */
function solve(least: readonly number[], timed: readonly Constraint[]): number[] | undefined {
  const constraints = [...least.slice(1).map((ms, at): Constraint => [at, at + 1, ms]), ...timed];
  const times = least.map(() => 0);
  const timeOf = (at: number): number => times[at] ?? 0;

  for (let round = 0; round <= times.length; round++) {
    const broken = constraints.filter(
      ([earlier, later, ms]) => timeOf(later) < timeOf(earlier) + ms,
    );
    if (broken.length === 0) return times.map((ms, at) => (at > 0 ? ms - timeOf(at - 1) : 0));
    for (const [earlier, later, ms] of constraints)
      times[later] = Math.max(timeOf(later), timeOf(earlier) + ms);
  }
  return undefined;
}

/** Fires the timers that are due first. Returns false if the step cannot happen. */
function take(run: RealRun, step: PlannedStep, at: number, waitMs: number): boolean {
  const endMs = run.nowMs + waitMs;
  while (!run.isOver) {
    if (at < run.next) return true;
    const timers = [...run.timers].filter(({ dueMs }) => dueMs < Infinity);
    const [next] = timers.toSorted((a, b) => a.dueMs - b.dueMs);
    if (!isTimeout(step) && !(next && next.dueMs < endMs)) {
      run.nowMs = endMs;
      return run.send(step);
    }

    if (!next || (isTimeout(step) && !timers.some(({ type }) => type === step.event.type))) break;
    const isAwaited = isTimeout(step) && next.type === step.event.type;
    run.fire(next, isAwaited ? step : undefined);
    if (isAwaited) return true;
  }
  return false;
}

export const doubtWarning = (machine: string, doubt: string, failure: string): string =>
  `${machine} may have a fault. No test fails, because a replay cannot confirm it: ${doubt}.\n${failure}`;
