/** Turns a run of a machine into the moves that make a system under test do the same. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine, EventObject } from 'xstate';
import type { Step } from './model-paths.ts';
import { RealRun, isTimeout, type PlannedStep, type SentMessage } from './replay/real-run.ts';
import type { Visit } from './search/steps.ts';
import { INIT } from './take-step.ts';

export type { SentMessage };

/** Something that a test does to the system, and what the system must look like afterwards. */
export interface Move {
  /** The step to apply, or the milliseconds by which to advance the clock. The start has neither. */
  readonly action?: Step | number;
  /** The steps that the machine takes. */
  readonly steps: readonly (Step & Pick<Visit, 'taken'>)[];
  readonly state: AnyMachineSnapshot;
  readonly sent: readonly SentMessage[];
  /** The event type of the timer that is about to be due, but must not have fired yet. */
  readonly notYet?: string;
}

interface RunOptions {
  readonly id?: string | undefined;
  readonly input?: unknown;
  /** Whether timers fire by the clock, rather than whenever the path says so. */
  readonly checkTimers?: boolean | undefined;
  readonly checkSent?: boolean;
}

/** The most timers that may fire while a path waits for one timer. */
const FIRINGS_MAX = 1_000;

const planned = (event: AnyEventObject, seed: number): PlannedStep => ({
  event,
  stimulus: { event },
  moment: { nowMs: Date.now(), seed },
});

/** One run of a machine. */
export class ModelRun {
  readonly real: RealRun;
  readonly #checksTimers: boolean;
  /** The last step that a move has. */
  #reported: Visit | undefined;
  /** The event types of the last move's steps that the path has not asked for yet. */
  #unasked: string[];

  /** `from` is the start, or a run to continue, which stays as it is. */
  constructor(machine: AnyStateMachine, options: RunOptions, from?: PlannedStep | ModelRun) {
    const { id = 'actor', input, checkTimers = false, checkSent } = options;
    const before = from instanceof ModelRun ? from : undefined;
    const path = from instanceof ModelRun ? [] : [from ?? planned({ type: INIT, input }, 0)];
    const obeysPath = !checkTimers;
    this.real = new RealRun(machine, { id }, path, { checkSent, obeysPath, from: before?.real });
    this.#checksTimers = checkTimers;
    this.#reported = before?.real.last;
    this.#unasked = before ? before.#unasked : [];
  }

  /** The moves of a path, or undefined if earlier timers make the path impossible. Throws if a step throws. */
  follow(events: readonly EventObject[]): Move[] | undefined {
    const moves = [this.#move()];
    for (const [at, event] of events.entries()) {
      const more = this.take(planned(event, at + 1));
      if (more === undefined) return undefined;
      moves.push(...more);
    }
    return moves;
  }

  /** Returns no move if the machine has just taken the step by itself. An event waits `waitMs`, unless a timer would fire. */
  take(step: PlannedStep, waitMs = 0): Move[] | undefined {
    const [{ event }, { real }] = [step, this];
    const moves: Move[] = [];
    if (!this.#unasked.includes(event.type) && !(this.#checksTimers && isTimeout(step))) {
      if (real.isOver) return this.#checksTimers ? undefined : [];
      if (waitMs > 0 && real.timers.values().every(({ dueMs }) => dueMs > real.nowMs + waitMs)) {
        real.nowMs += waitMs;
        moves.push({ ...this.#move(), action: waitMs });
      }
      const from = real.last?.state as AnyMachineSnapshot;
      if (!real.send(step)) return undefined;
      const move = this.#move();
      moves.push({ ...move, action: { from, event, to: move.state } });
    }

    let firings = 0;
    while (!this.#unasked.includes(event.type)) {
      if (!real.timers.values().some((one) => one.type === event.type && one.dueMs < Infinity))
        return undefined;
      const { dueMs, type } = real.timers.values().reduce((a, b) => (b.dueMs < a.dueMs ? b : a));
      const gapMs = dueMs - real.nowMs;
      if (gapMs >= 1) moves.push({ ...this.#move(), action: gapMs - 1, notYet: type });
      // A set also yields the timers that are added meanwhile.
      for (const timer of real.timers.values().filter((one) => one.dueMs <= dueMs)) {
        if (++firings > FIRINGS_MAX) return undefined;
        real.fire(timer, timer.type === event.type ? step : undefined);
      }
      moves.push({ ...this.#move(), action: Math.min(gapMs, 1) });
    }
    this.#unasked = this.#unasked.slice(this.#unasked.indexOf(event.type) + 1);
    return moves;
  }

  /** Collects what has happened since the last move. */
  #move(): Move {
    const { last, sent } = this.real;
    if (!last?.state) throw last?.fault?.error;

    const steps = [];
    for (let at = last; at !== this.#reported && at.before; at = at.before) {
      const [from, to] = [at.before.state, at.state] as [AnyMachineSnapshot, AnyMachineSnapshot];
      steps.unshift({ from, event: at.event, to, taken: at.taken });
    }
    this.#reported = last;
    this.#unasked = steps.map(({ event }) => event.type);
    return { state: last.state, steps, sent: sent.splice(0) };
  }
}
