/** Replays stored steps without effects, and describes what each one does. It never guesses. */
import {
  createEmptyActor,
  type AnyEventObject,
  type AnyMachineSnapshot,
  type AnyStateMachine,
} from 'xstate';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { leavesOf, type AnyModel } from '../model-paths.ts';
import type { Moment } from '../pinned.ts';
import { EndlessStep } from '../search/watchdog.ts';
import { awaitedAfter, mayOccur } from '../start-with.ts';
import { INIT, takeStep, type Effect, type StepOptions } from '../take-step.ts';
import { ActionOrder } from './action-order.ts';
import { FORMAT, isForced, type Step } from './file.ts';
import { forceable, type GuardArgs, type Transition } from './forcing.ts';
import {
  PAST_ERRORS,
  dataField,
  listOptions,
  namesIn,
  nodeName,
  oneLine,
  triggersIn,
  type Option,
} from './names.ts';
import { Results, changes, hollow, type Field } from './results.ts';
import { resetStandIns, standInEvent } from './stand-in.ts';
import { NOW_MS, Values, actorName, read, withFixedNow, type NamedActor } from './values.ts';

/** Forcing often causes endless loops, so this is lower than the search's limit. */
const MICROSTEPS_MAX = 1_000;
export const IMPOSSIBLE = 'cannot happen';
export const THROWS = 'throws';

/** One evaluation of a guard. */
export interface Verdict {
  readonly option: Option;
  readonly isTrue: boolean;
  /** Whether the guard itself said so. */
  readonly isOwn: boolean;
  readonly args: GuardArgs;
  readonly evaluate: (args: GuardArgs) => boolean;
}

/** What happens during a step. */
class Trace {
  readonly taken: Option[] = [];
  readonly verdicts: Verdict[] = [];
  /** What the step reads from stand-ins. */
  readonly reads = resetStandIns();
  /** The forced transitions that have not been taken yet, and those that needed no force. */
  readonly pending: Set<string>;
  readonly needless: Set<string>;
  /** The verdicts to repeat, instead of asking the guards. */
  script: Verdict[] | undefined;
  order: ActionOrder | undefined;
  skips = 0;

  constructor(forced: readonly string[]) {
    this.pending = new Set(forced);
    this.needless = new Set(forced.filter((name) => name !== PAST_ERRORS));
  }
}

export interface Outcome extends Trace {
  /** Undefined if the step cannot happen, or throws. */
  state?: AnyMachineSnapshot | undefined;
  /** The states that were entered last. */
  place: string;
  results: string[];
  fields?: Field;
  error?: unknown;
  /** The events of `startWith` that have yet to follow. */
  awaited: readonly string[] | undefined;
  readonly depth: number;
  readonly nowMs: number;
}

export class Player {
  /** Watching for endless loops costs more than most steps, so it is not repeated for those that the search has taken. */
  followsSearch = false;
  /** The format whose results it gives. */
  format = FORMAT;
  readonly #watched = new Set<string>();
  readonly machine: AnyStateMachine;
  readonly options: ReadonlyMap<string, Option>;
  readonly values: Values;
  /** The user's own samples, by the names under which a file refers to them. */
  readonly samples: ReadonlyMap<string, unknown>;
  readonly #copy: AnyStateMachine;
  readonly #id: string | undefined;
  readonly #startWith: readonly string[] | undefined;
  readonly #results: Results;
  readonly #outcomes = new Map<Step, Outcome>();
  /** An endless function is slow to find, so it stands for later steps with the same trigger and data. */
  readonly #endless = new Map<string, EndlessStep>();
  #trace = new Trace([]);

  constructor(
    machine: AnyStateMachine,
    model: AnyModel | readonly AnyModel[],
    values = new Values(),
    context = withFixedNow(machine.config.context),
  ) {
    const models = [model].flat();
    this.machine = machine;
    this.options = listOptions(machine);
    this.values = values;
    this.samples = new Map(models.flatMap(listSamples));
    this.#id = models[0]?.id;
    // A file has the paths of all models.
    const isShared = models.every(
      ({ startWith }) => String(startWith) === String(models[0]?.startWith),
    );
    this.#startWith = isShared ? models[0]?.startWith : undefined;
    this.#results = new Results(machine, values);
    this.#copy = forceable(machine, {
      guard: (transition, evaluate, args) =>
        this.#decide(this.optionFor(transition), evaluate, args),
      skips: () => this.#trace.pending.has(PAST_ERRORS) && ++this.#trace.skips > 0,
      order: () => this.#trace.order,
    });
    this.#copy.config = { ...this.#copy.config, context };
  }

  optionFor(transition: Transition): Option {
    return this.options.get(transitionIdOf(transition)) as Option;
  }

  play(step: Step): Outcome {
    const outcome = this.#outcomes.get(step) ?? this.#compute(step);
    this.#outcomes.set(step, outcome);
    return outcome;
  }

  #compute(step: Step): Outcome {
    const before = step.before && this.play(step.before);
    const trigger = step.trigger.replace(/, chance \d+$/, '');
    const chance = Number(/, chance (\d+)$/.exec(step.trigger)?.[1] ?? 0);
    const depth = before ? before.depth + 1 : 0;
    const nowMs = (before?.nowMs ?? NOW_MS) + (chance && 10 ** (chance % 11));
    const begin = (): Outcome =>
      Object.assign(new Trace(step.forced), {
        place: before?.place ?? '(root)',
        results: [IMPOSSIBLE],
        awaited: before ? before.awaited : this.#startWith,
        depth,
        nowMs,
      });

    let outcome = begin();
    if (before && before.state?.status !== 'active') return outcome;
    const event = this.#eventFor(trigger, step.data, before?.state);
    if (!event || (before?.state && !mayOccur(before.state, before.awaited, event.type)))
      return outcome;

    const kind = `${trigger} ${step.data?.replace(/> where .*/, '>')}`;
    const isWatched = !this.followsSearch || !this.#watched.has(kind) || isForced(step);
    this.#watched.add(kind);

    if (this.#endless.has(kind))
      return Object.assign(outcome, { results: [THROWS], error: this.#endless.get(kind) });

    const moment = { nowMs, seed: depth + 1000 * chance };
    const { state, thrown } = this.#take(before?.state, event, {
      moment,
      isWatched,
      onBegin: () => void (this.#trace = outcome = begin()),
      onEnd: (to, { effects }) => this.#describe(outcome, before, event, to, effects, moment),
    });
    if (thrown?.error instanceof EndlessStep) this.#endless.set(kind, thrown.error);
    // The message is left out, because it names variables and differs between versions of Node.
    Object.assign(outcome, thrown ? { results: [THROWS], error: thrown.error } : { state });
    if (outcome.taken.length > 0) outcome.awaited = awaitedAfter(outcome.awaited, event.type);

    if (this.format > 1 && outcome.state && (!before || outcome.taken.length > 0))
      outcome.results.push(...this.#orderIn(outcome, event, before?.state, moment));
    return outcome;
  }

  #eventFor(
    trigger: string,
    data: string | undefined,
    from?: AnyMachineSnapshot,
  ): AnyEventObject | undefined {
    const value = data === undefined ? undefined : read(data, (name) => this.samples.get(name));
    if (!from) return { type: INIT, input: value };

    if (/^"|^[^\s(]*$/.test(trigger)) {
      const type = trigger.startsWith('"') ? (JSON.parse(trigger) as string) : trigger;
      return typeof value === 'function'
        ? standInEvent(type, value)
        : { ...(value as object), type };
    }

    const event = triggersIn(from).get(trigger);
    const field = event && dataField(event.type);
    return event && field ? { ...event, [field]: value } : event;
  }

  #decide(option: Option, evaluate: Verdict['evaluate'], args: GuardArgs): boolean {
    const { script, pending, needless, verdicts } = this.#trace;
    if (!option.isGuarded) return true;
    if (script) return script.shift()?.isTrue ?? false;

    const wanted = namesIn(option.choice).find((name) => pending.has(name));
    let actual: boolean | undefined;
    try {
      actual = evaluate(args);
    } catch (error) {
      if (wanted === undefined && !pending.has(PAST_ERRORS)) throw error;
    }

    const isTrue = wanted === undefined ? actual === true : wanted === option.name;
    if (wanted !== undefined && isTrue !== actual) needless.delete(wanted);
    verdicts.push({ option, isTrue, isOwn: isTrue === actual, args, evaluate });
    return isTrue;
  }

  /** Adds the transitions to the current trace. */
  #take(from: AnyMachineSnapshot | undefined, event: AnyEventObject, options: StepOptions) {
    const onTaken = (id: string): void => {
      const { taken, pending } = this.#trace;
      if (taken.length > MICROSTEPS_MAX) throw new RangeError('The step never ends.');
      const option = this.options.get(id) as Option;
      taken.push(option);
      // A choice is forced once, or an eventless transition could repeat forever.
      pending.delete(option.name);
    };
    // In format 1, each step has another session id.
    const sessionId = this.format === 1 ? createEmptyActor().sessionId : undefined;
    return takeStep(this.#copy, from, event, { ...options, id: this.#id, sessionId, onTaken });
  }

  #describe(
    outcome: Outcome,
    before: Outcome | undefined,
    event: AnyEventObject,
    state: AnyMachineSnapshot,
    actions: readonly Effect[],
    moment: Moment,
  ): void {
    const from = before?.state;
    const entered = leavesOf(state)
      .filter((node) => !from || !activeNodesOf(from).includes(node))
      .map(nodeName)
      .sort()
      .join(' + ');
    const choices = outcome.taken.map(({ choice }) => choice);
    const passed = new Set(
      choices.filter(({ trigger }) => trigger === 'always').map((choice) => choice.state),
    );
    const effects = this.#effects(actions, event, from, state);
    const fields = this.#results.fields(state.context);
    const probed =
      from && choices.length > 0 ? this.#probe(outcome, event, from, moment) : undefined;

    const lines = [
      entered && `→ ${entered}`,
      choices[0]?.trigger.endsWith('*') && `as ${choices[0].trigger}`,
      passed.size > 0 && `via ${[...passed].sort().join(', ')}`,
      from && choices[0]?.trigger === 'always' && 'only eventless transitions',
      ...[...outcome.needless].map((name) => `needs no force: ${name}`),
      tagsIn(state) !== tagsIn(from) && `tags ${tagsIn(state)}`,
      ...[...changes(before?.fields, fields, probed), ...effects].map((line) =>
        this.values.mask(line),
      ),
      outcome.skips > 0 && `skips ${outcome.skips} that throw`,
      state.status === 'done' && `ends${this.#results.withData(state.output)}`,
      state.status === 'error' && 'crashes',
      from && choices.length === 0 && state.status === 'active' && 'ignored',
    ];
    const results = lines.flatMap((line) => (line ? oneLine(line) : []));
    Object.assign(outcome, { fields, results, place: entered || outcome.place });
  }

  #effects(
    actions: readonly Effect[],
    event: AnyEventObject,
    from: AnyMachineSnapshot | undefined,
    to: AnyMachineSnapshot,
  ): string[] {
    // No action reports the actors that `assign` spawns.
    const reported = new Set<unknown>(Object.values(from?.children ?? {}));
    for (const { type, params } of actions)
      if (type === 'xstate.spawnChild') reported.add(Object(params).actorRef);
    const spawned = Object.values<NamedActor & { options?: { input?: unknown } }>(to.children)
      .filter((child) => child && !reported.has(child))
      .map((child) => `start ${actorName(child)}${this.#results.withData(child.options?.input)}`);

    // The end of a machine stops its actors, which only some versions of XState report.
    const listed = actions.filter(
      ({ type }) => to.status === 'active' || type !== 'xstate.stopChild',
    );
    return [...spawned, ...listed.flatMap((action) => this.#results.effect(action, event) ?? [])];
  }

  /** Takes the same transitions again, and watches what the actions read and set. */
  #orderIn(
    { verdicts }: Trace,
    event: AnyEventObject,
    from: AnyMachineSnapshot | undefined,
    moment: Moment,
  ): string[] {
    const order = new ActionOrder();
    const onEffect = (action: Effect): void => {
      if (!action.type.startsWith('xstate.')) order.addCustom(this.#results.nameOf(action));
    };
    // If this throws, the step lists the actions up to that point.
    this.#take(from, event, { moment, onEffect, onBegin: this.#repeating(verdicts, order) });
    return order.lines().map((line) => oneLine(this.values.mask(line)));
  }

  /** Takes the same transitions again, on a hollow context. If that throws, the step lists only the fields that it changes. */
  #probe(
    { verdicts }: Trace,
    event: AnyEventObject,
    from: AnyMachineSnapshot,
    moment: Moment,
  ): Field | undefined {
    let fields: Field | undefined;
    this.#take({ ...from, context: hollow(from.context) }, event, {
      moment,
      onBegin: this.#repeating(verdicts),
      onEnd: ({ context }) => void (fields = this.#results.fields(context)),
    });
    return fields;
  }

  #repeating(verdicts: readonly Verdict[], order?: ActionOrder): () => void {
    return () => {
      this.#trace = Object.assign(new Trace([PAST_ERRORS]), { script: [...verdicts], order });
    };
  }
}

const tagsIn = (state?: AnyMachineSnapshot): string =>
  [...(state?.tags ?? [])].sort().join(', ') || '(none)';

function listSamples(
  { input, samples, outputs = {}, errors = {} }: AnyModel,
  index: number,
): [string, unknown][] {
  const suffix = index === 0 ? '' : ` of model ${index + 1}`;
  const numbered = (name: string, list: unknown): [string, unknown][] =>
    Array.isArray(list) ? list.map((sample, at) => [`${name} ${at + 1}${suffix}`, sample]) : [];

  return [
    [`input${suffix}`, input],
    ...[...Map.groupBy(samples ?? [], ({ type }) => type)].flatMap(([type, list]) =>
      numbered(`event ${type}`, list),
    ),
    ...Object.entries(outputs).flatMap(([name, list]) => numbered(`output ${name}`, list)),
    ...Object.entries(errors).flatMap(([name, list]) => numbered(`error ${name}`, list)),
  ];
}
