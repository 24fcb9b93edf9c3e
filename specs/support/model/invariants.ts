/**
 * Invariants: rules that every step of a machine's state graph must obey. Write them from the
 * requirements, with literal limits and without the machine's guards or functions, so that a wrong
 * guard cannot agree with them.
 *
 * `Step.path` is only the shortest path to a state, so it has no steps that changed nothing. A rule
 * that an event must be remembered therefore has to look at the step of that event.
 */
import { isDeepStrictEqual } from 'node:util';
import type { AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { graphOf, type Model } from '../../../runtime/library/testing/explore-machine.ts';
import {
  eventsIn,
  isIgnored,
  stateName,
  type ModelOptions,
} from '../../../runtime/library/testing/model-paths.ts';
import { takeStep } from '../../../runtime/library/testing/take-step.ts';

/** An action as XState hands it over for execution. Effects and timers are actions, too. */
interface Action {
  readonly type: string;
  readonly params;
}

const isWithin = (state: string, names: readonly string[]): boolean =>
  names.some((name) => `.${state}.`.includes(`.${name}.`));

/** One event in one state, with its consequences. An event that the machine ignores is a step, too. */
export class Step {
  /** `init`, the type of a sample, `done EFFECT`, `error EFFECT` or `after DELAY`. */
  readonly on: string;
  /** State names such as `running.up.healthy`; `to` is `crash` if the actor fails. */
  readonly from: string;
  readonly to: string;
  /** The context before and after the step. */
  readonly before;
  readonly after;
  readonly event;
  readonly output;
  readonly actions: readonly Action[];
  /** The actions that ran and the effects that started, in order, with their params or input. */
  readonly calls: Action[] = [];
  /** The effects that are running after the step. */
  readonly running: readonly unknown[];
  /** The timers that started, in milliseconds by the name of the delay. */
  readonly timers: Record<string, number> = {};
  /** The step before this one on the shortest path. */
  readonly previous: Step | undefined;

  constructor(from: AnyMachineSnapshot | undefined, event, to, actions: Action[], previous?: Step) {
    const [, kind, id = ''] = /^xstate\.(\w+)\.(?:actor\.)?(.*)$/.exec(event.type) ?? [];
    const source = kind === 'after' ? id.split('.')[0] : from?.children[id]?.src;
    this.on = kind ? `${kind} ${source}` : event.type;
    this.from = from ? stateName(from) : '';
    this.to = to.status === 'error' ? 'crash' : stateName(to);
    [this.before, this.after] = [(from ?? to).context, to.context];
    [this.event, this.output] = [event, to.output];
    [this.actions, this.previous] = [actions, previous];
    this.running = Object.values<{ src: unknown }>(to.children).map(({ src }) => src);
    for (const { type, params } of actions)
      if (type === 'xstate.raise') this.timers[params.event.type.split('.')[2]] = params.delay;
      else if (type !== 'xstate.spawnChild') this.calls.push({ type, params });
      // An effect never starts if its state is left within the same step.
      else if (to.children[params.id] === params.actorRef)
        this.calls.push({ type: params.src, params: params.input });
  }

  /** Whether the machine was in one of these states, or in a state below one of them. */
  was = (...states: string[]): boolean => isWithin(this.from, states);
  is = (...states: string[]): boolean => isWithin(this.to, states);
  did = (name: string): boolean => this.calls.some(({ type }) => type === name);
  /** The params or input of the latest such call, in this step or an earlier one. */
  last = (name: string) =>
    this.calls.findLast(({ type }) => type === name)?.params ?? this.previous?.last(name);
  /** All steps from `init` to this one. */
  path = (): Step[] => [...(this.previous?.path() ?? []), this];
}

type Test = (step: Step) => unknown;
/** A string or a list of strings is compared with `Step.on`. */
type Premise = Test | string | readonly string[];

/** Gives `undefined` for a step that does not put the rule to the test. */
type Invariant = (step: Step) => boolean | undefined;
export type Invariants = Readonly<Record<string, Invariant>>;

const holds = (premise: Premise, step: Step): boolean =>
  typeof premise === 'function' ? Boolean(premise(step)) : [premise].flat().includes(step.on);

/** The conclusion holds in every step in which the premise holds. */
export const when =
  (premise: Premise, conclusion: Premise): Invariant =>
  (step) =>
    holds(premise, step) ? holds(conclusion, step) : undefined;

/** In every step, either both hold or neither does. */
export const iff =
  (left: Premise, right: Premise): Invariant =>
  (step) =>
    holds(left, step) ? holds(right, step) : holds(right, step) ? false : undefined;

/** Whether `actual` has these fields with equal values. */
export const has = (actual, fields: object): boolean =>
  Object.entries(fields).every(([key, value]) => isDeepStrictEqual(actual?.[key], value));

/** Every call of this action or effect is given these fields. */
export const given = (name: string, fields: (step: Step) => object): Invariant =>
  when(
    (step) => step.did(name),
    (step) => has(step.last(name), fields(step)),
  );

/** Effects and timers after which the machine waits where it was, with nothing new to wait for. */
export function stalls(steps: readonly Step[]): string[] {
  const stalled = steps.filter(
    ({ on, from, to, actions }) =>
      /^(done|error|after) /.test(on) &&
      to === from &&
      !actions.some(({ type }) => type === 'xstate.raise' || type === 'xstate.spawnChild'),
  );
  return [...new Set(stalled.map(({ on }) => on))];
}

export interface Graph<TMachine extends AnyStateMachine> extends Model<TMachine> {
  readonly steps: readonly Step[];
}

/** Explores the machine, and takes each step again for its actions. */
export function exploreSteps<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): Graph<TMachine> {
  const { visits, ...model } = graphOf(machine, { statesMax: 5_000, ...options });
  const steps: Step[] = [];
  const arrivals = new Map<unknown, Step>();
  for (const { before, event, moment, state } of visits) {
    const from = before?.state;
    const taken = takeStep(machine, from, event, { moment, id: options.id });
    const cause = from ? event : { type: 'init' };
    steps.push(new Step(from, cause, taken.state, taken.effects, arrivals.get(from)));
    if (state !== from) arrivals.set(state, steps.at(-1));
  }
  for (const state of model.states as AnyMachineSnapshot[])
    for (const event of eventsIn(state, options))
      if (options.samples.includes(event) && isIgnored(state, event))
        steps.push(new Step(state, event, state, [], arrivals.get(state)));
  return { ...model, steps };
}

/** Each invariant that a step breaks, with the path to that step, and each that no step tests. */
export function brokenInvariants(steps: readonly Step[], invariants: Invariants): string[] {
  if (Object.keys(invariants).length === 0) return ['The machine has no invariants.'];
  return Object.entries(invariants).flatMap(([name, invariant]) => {
    const verdicts = steps.map(invariant);
    const path = steps[verdicts.indexOf(false)]?.path().map(({ on, to }) => `${on} → ${to}`);
    if (path) return `${name}: broken by ${path.join(', ')}`;
    return verdicts.includes(true) ? [] : `${name}: its premise never holds`;
  });
}
