/**
 * Turns a list of events into the steps that a system can take. It computes each step again, because a path through
 * the graph may join states that `serialize` has merged.
 */
import { getPathsFromEvents } from '@xstate/graph';
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { chartError } from '../../charts/errors.ts';
import { eventName, lifecycleEvents, stateName, type AnyModel } from '../model-paths.ts';
import { ModelRun } from '../model-run.ts';
import { isTimeout } from '../replay/real-run.ts';
import { Replay } from '../replay/replay.ts';
import { pathTo, subjectOf, type Visit } from '../search/steps.ts';
import { actorNameOf } from '../search/stimuli.ts';
import { takeStep } from '../take-step.ts';

export type SystemModel = AnyModel & {
  readonly internal?: readonly string[];
  readonly checkTimers?: boolean;
};

/** A visit that has not failed. */
export type Stop = Visit & { readonly state: AnyMachineSnapshot; readonly before?: Stop };

export interface Route {
  readonly events: readonly AnyEventObject[];
  /** The start and every step. With `checkTimers`, that includes the other timers that fire on the way. */
  readonly stops: readonly Stop[];
}

/** The most internal events in a row. More are taken to be a loop. */
const INTERNAL_MAX = 100;

export const stopsTo = (stop: Stop): Stop[] => pathTo(stop) as Stop[];

const eventsOf = (stops: readonly Stop[]) => stops.slice(1).map(({ event }) => event);

export const refusal = ({ id }: AnyStateMachine, why: string, cause?: unknown): Error =>
  chartError('MESH_ERR_CHART_MODEL', `Cannot generate tests for ${id}: ${why}`, {
    cause,
    hint: 'Check the options that you pass to `modelTests`.',
  });

/** The position of an event in `internal`, or -1. */
export const internalRank = (
  { internal = [] }: SystemModel,
  state: AnyMachineSnapshot,
  event: AnyEventObject,
): number => internal.findIndex((name) => name === event.type || name === eventName(state, event));

/** Begins the message of a step that fails, if the step is a result for which the model has no data. */
export function missingSample(model: SystemModel, { before, event }: Visit): string {
  const field = (['output', 'error'] as const).find((one) => one in event);
  if (!field || !before?.state || !/^xstate\.\w+\.actor\./.test(event.type)) return '';
  const name = actorNameOf(before.state, event);
  if (model.guess || event.output !== undefined || model[`${field}s`]?.[name]) return '';
  return `The actor ${name} has no sample in \`${field}s\`. Add one, or set \`guess: true\`. `;
}

/** The model does not take a step. */
class Refused extends Error {
  /** Where a step takes no transition. */
  before?: Stop;
}

export class Routes {
  readonly #machine: AnyStateMachine;
  readonly #model: SystemModel;
  readonly #start: Stop;
  /** The events that the search has sent, which supply the data of internal events and of steps without data. */
  readonly #known: readonly AnyEventObject[];
  readonly #replay: Replay;

  constructor(model: SystemModel, start: Stop, known: readonly AnyEventObject[]) {
    this.#machine = start.state.machine;
    this.#model = model;
    this.#start = start;
    this.#known = known;
    this.#replay = new Replay(this.#machine, model);
  }

  /** Throws MESH_ERR_CHART_MODEL if the model cannot take the journey. */
  named(name: string, steps: readonly (string | AnyEventObject)[]): Route {
    try {
      const route = this.#timed(this.#walk(steps));
      if (route) return route;
      throw new Refused('another timer, or a message to the machine itself, interrupts it.');
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      const others = error.before ? ` Possible steps: ${this.#namesAfter(error.before)}.` : '';
      const why = `the journey "${name}" is impossible: ${error.message}${others}`;
      throw refusal(this.#machine, why, error.cause);
    }
  }

  /** The route along a path in the graph, unless its data or the timers prevent the path's last step. */
  along(path: Stop, isExact = false): Route | undefined {
    try {
      const isSettled = isExact && !this.#model.internal?.length;
      const route = this.#timed(isSettled ? path : this.#walk(eventsOf(stopsTo(path))));
      const taken = new Set(route?.stops.slice(path.depth).flatMap((stop) => stop.taken));
      return path.taken.every((id) => taken.has(id)) ? route : undefined;
    } catch (error) {
      if (error instanceof Refused) return undefined;
      throw error;
    }
  }

  #timed(last: Stop): Route | undefined {
    const { id, input, checkTimers } = this.#model;
    const stops = stopsTo(last);
    const events = eventsOf(stops);
    if (!stops.some((stop) => isTimeout(stop) || stop.hasSent)) return { events, stops };
    if (!checkTimers) {
      const verdict = this.#replay.takes(stops, last.before?.state.value);
      return verdict.type === 'impossible' ? undefined : { events, stops };
    }

    const run = new ModelRun(this.#machine, { id, input, checkTimers });
    // An earlier timer may lead to a state that ignores the next event.
    const isPossible = run
      .follow(events)
      ?.every(
        ({ action, steps: [step] }) =>
          typeof action !== 'object' || step?.taken.length || step?.to.status === 'error',
      );
    return isPossible ? { events, stops: stopsTo(run.real.last as Stop) } : undefined;
  }

  /** Adds the internal events that `events` leaves out, and resolves names such as `done(charge)`. */
  #walk(steps: readonly (string | AnyEventObject)[]): Stop {
    const events = steps.map((step) => (typeof step === 'string' ? { type: step } : step));
    type Position = { readonly stop: Stop; readonly at: number };
    const transition = ({ stop, at }: Position, written: AnyEventObject): Position => {
      const isInternal = internalRank(this.#model, stop.state, written) >= 0;
      const before = isInternal ? stop : this.#settled(stop);
      const results = this.#resultsIn(before).filter(
        (one) => eventName(before.state, one) === written.type,
      );
      const [result] = results;
      const event = result ? { ...result, ...written, type: result.type } : written;
      const choices = typeof steps[at] === 'string' ? this.#withData(event, results) : [];
      const next = this.#firstTaken(before, [...choices, event]);
      if (next) return { stop: next, at: at + 1 };
      const where = stateName(before.state) || this.#machine.id;
      const why = `${where} does not take step ${at + 1}, ${written.type}.`;
      throw Object.assign(new Refused(why), { before });
    };

    // Each position offers only its own event, or the traversal would visit the whole graph.
    const [path] = getPathsFromEvents({ transition } as never, events, {
      fromState: { stop: this.#start, at: 0 },
      events: ({ at }: Position) => events.slice(at, at + 1),
      serializeState: ({ at }: Position) => String(at),
      serializeEvent: ({ type }: AnyEventObject) => type,
    } as never) as unknown as [{ state: Position }];
    return this.#settled(path.state.stop);
  }

  /** The events that a name can stand for: samples first, then guesses. */
  #withData({ type }: AnyEventObject, results: readonly AnyEventObject[]): AnyEventObject[] {
    // Without a sample, an actor's output is undefined.
    const samples = results.filter(({ output, error }) => (output ?? error) !== undefined);
    return [...samples, ...this.#known.filter((one) => one.type === type)];
  }

  /** If none is taken and the first one throws, that is the reason for the refusal. */
  #firstTaken(before: Stop, events: readonly AnyEventObject[]): Stop | undefined {
    let refused: Refused | undefined;
    for (const [at, event] of events.entries())
      try {
        const next = this.#step(before, event);
        if (isTaken(next)) return next;
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        if (at === 0) refused = error;
      }
    if (refused) throw refused;
    return undefined;
  }

  /** Lists the steps that the model takes with the data that it knows, as a journey names them. */
  #namesAfter(before: Stop): string {
    const names = this.#eventsIn(before)
      .filter((event) => {
        try {
          return isTaken(this.#step(before, event));
        } catch {
          // A step that throws is not possible.
          return false;
        }
      })
      .map((event) => `'${eventName(before.state, event)}'`);
    return [...new Set(names)].join(', ') || 'none';
  }

  #resultsIn({ state, ended }: Stop): AnyEventObject[] {
    const results = lifecycleEvents(state, this.#model);
    return results.filter((event) => !subjectOf(event).some((id) => ended.has(id)));
  }

  #eventsIn(stop: Stop): AnyEventObject[] {
    const results = this.#resultsIn(stop);
    const isDue = ({ type }: AnyEventObject): boolean =>
      !type.startsWith('xstate.') || results.some((result) => result.type === type);
    return [...this.#known.filter(isDue), ...results];
  }

  /** Takes internal events, in the order of `internal`, until none is possible. */
  #settled(from: Stop, count = 0): Stop {
    const rank = (event: AnyEventObject): number => internalRank(this.#model, from.state, event);
    const next = this.#eventsIn(from)
      .filter((event) => rank(event) >= 0)
      .sort((a, b) => rank(a) - rank(b))
      .values()
      .map((event) => this.#step(from, event))
      .find(isTaken);
    if (!next) return from;
    if (count < INTERNAL_MAX) return this.#settled(next, count + 1);

    const loop = `${stateName(from.state) || this.#machine.id}: ${eventName(from.state, next.event)}`;
    throw refusal(this.#machine, `the events in \`internal\` form a loop, through ${loop}.`);
  }

  #step(before: Stop, event: AnyEventObject): Stop {
    const depth = before.depth + 1;
    const moment = { nowMs: before.moment.nowMs, seed: depth };
    const ended = new Set([...before.ended, ...subjectOf(event)]);
    const stop = { ...before, before, stimulus: { event }, event, moment, depth, ended, taken: [] };
    if (before.state.status !== 'active') return stop;

    const step = takeStep(this.#machine, before.state, event, { moment, id: this.#model.id });
    const { state, taken, effects, thrown } = step;
    if (!state) {
      const why = `${eventName(before.state, event)} throws: ${errorMessage(thrown?.error)}`;
      throw new Refused(missingSample(this.#model, stop) + why, { cause: thrown?.error });
    }
    for (const { params } of effects) ended.delete(Object(params).id ?? Object(params).sendId);
    return { ...stop, state, taken, hasSent: effects.some(({ type }) => type === 'xstate.sendTo') };
  }
}

/** An error that no transition handles is a step too, because it crashes the machine. */
export const isTaken = ({ before, state, taken }: Visit): boolean =>
  taken.length > 0 || state?.status !== before?.state?.status;
