/**
 * Speeds up XState machines. XState computes once what an event does in a configuration, and later
 * steps replay that plan. Guards and actions still run every time. XState itself takes any step
 * that is not proved equivalent: final states, invocations, history, eventless transitions, actions
 * that choose further actions, and internal events. `specs/supervisor/plans` verifies that
 * snapshots, actions, emitted events and inspection events are identical.
 */
import { StateMachine, type AnyActorLogic, type EventObject, type Snapshot } from 'xstate';
import { isCommand } from '../delivery/commands.ts';
import { assign } from '../xstate/xstate-five.ts';
import { candidatesOf, isTaken, transitionsOf, type Candidate } from './guards.ts';
import type {
  Callable,
  Context,
  Machine,
  MachineSnapshot,
  Scope,
  StateNode,
  Transition,
} from './machine-shape.ts';
import {
  Run,
  isPlainSequence,
  isXstateOwn,
  operationOf,
  snapshotAfter,
  type Operation,
} from './operations.ts';
import { Skeleton, type Trace } from './skeleton.ts';

/**
 * The maximum number of planned configurations per machine. XState takes the steps in any others.
 */
const CONFIGURATIONS_MAX = 1024;
/**
 * The maximum number of planned event types per configuration. Wildcards could match any number.
 */
const EVENT_TYPES_MAX = 128;

/** A set of active states, and the plans for its events. */
interface Configuration {
  readonly _nodes: readonly StateNode[];
  readonly value: unknown;
  readonly tags: ReadonlySet<string>;
  /** Undefined means that XState takes the step. */
  readonly byType: Map<string, Choice | undefined>;
}

/** The options for an event. At most one is taken. */
type Choice = readonly Option[];

interface Option {
  /** Undefined if there is no guard. */
  readonly candidate: Candidate | undefined;
  readonly transitions: readonly Transition[];
  readonly operations: readonly Operation[];
  /** Undefined if the configuration does not change. */
  readonly target: Configuration | undefined;
}

/** The plan for a machine's initial snapshot. */
interface StartPlan {
  /** The snapshot before any state is entered. It includes the context if that is constant. */
  readonly base: MachineSnapshot;
  /** Computes the context from the input. */
  readonly compute: Operation | undefined;
  readonly operations: readonly Operation[];
  readonly target: Pick<MachineSnapshot, '_nodes' | 'value' | 'tags'>;
  /** The initial snapshot that all actors share if there is no computed context and no action. */
  readonly entered: MachineSnapshot;
}

/** Frozen because actors share it. XState copies it before making changes. */
const NO_CHILDREN = Object.freeze({});

/** XState's event for stopping immediately. */
const STOP_TYPE = 'xstate.stop';

const plannedMachines = new WeakMap<AnyActorLogic, AnyActorLogic>();

/** The property that holds a logic's plans. It is faster than a WeakMap lookup. */
const PLANS = Symbol('plans');

const plansOf = (logic: AnyActorLogic): MachinePlans | undefined =>
  (logic as { readonly [PLANS]?: MachinePlans })[PLANS];

export const hasPlans = (logic: AnyActorLogic): boolean => plansOf(logic) !== undefined;

/** Returns the logic with plans if it is a machine that supports them, and otherwise unchanged. */
export function planned(logic: AnyActorLogic): AnyActorLogic {
  if (hasPlans(logic)) return logic;
  let found = plannedMachines.get(logic);
  if (!found) {
    found = unlessItFails(() => (isPlannable(logic) ? withPlans(logic) : undefined)) ?? logic;
    plannedMachines.set(logic, found);
  }
  return found;
}

/**
 * Returns the initial snapshot that all actors of this logic share, if starting involves no work.
 */
export const sharedStartOf = (logic: AnyActorLogic): Snapshot<unknown> | undefined =>
  plansOf(logic)?.sharedStart as Snapshot<unknown> | undefined;

/** Whether the snapshot is the shared initial snapshot. */
export const isSharedStart = (logic: AnyActorLogic, snapshot: Snapshot<unknown>): boolean =>
  plansOf(logic)?.isEntered(snapshot as unknown as MachineSnapshot) === true;

/** Returns the stopped snapshot, if stopping changes nothing but the status. */
export const plainlyStopped = (
  logic: AnyActorLogic,
  snapshot: Snapshot<unknown> | undefined,
): Snapshot<unknown> | undefined =>
  plansOf(logic)?.stopped(snapshot as unknown as MachineSnapshot) as Snapshot<unknown> | undefined;

/**
 * Rules out subclasses and patched machines, which may step differently. Node IDs must be unique,
 * because plans rely on them.
 */
const isPlannable = (logic: AnyActorLogic): boolean =>
  Object.getPrototypeOf(logic) === StateMachine.prototype &&
  (logic as unknown as Machine).options.maxIterations === Infinity &&
  nodesFrom((logic as unknown as Machine).root).every(
    (node) =>
      (logic as unknown as Machine).idMap.get(node.id) === node &&
      (node.type === 'history' || !node.initial.target?.some(isHistory)) &&
      // XState warns about a wildcard that is not the last token.
      ![...node.transitions.keys()].some((descriptor) => /\*./.test(descriptor)),
  );

const nodesFrom = (node: StateNode): readonly StateNode[] => [
  node,
  ...Object.values(node.states).flatMap(nodesFrom),
];

const hasEventless = ({ always }: StateNode): boolean => always !== undefined && always.length > 0;

const isHistory = ({ type }: StateNode): boolean => type === 'history';

function withPlans(logic: AnyActorLogic): AnyActorLogic {
  const plans = new MachinePlans(logic as unknown as Machine);
  const { transition, getInitialSnapshot } = plans;
  const withThem = { transition, getInitialSnapshot, [PLANS]: plans };
  return Object.assign(Object.create(logic), withThem) as AnyActorLogic;
}

class MachinePlans {
  readonly #machine: Machine;
  #byNodes = new WeakMap<readonly StateNode[], Configuration>();
  readonly #byKey = new Map<string, Configuration>();
  readonly #skeleton: Skeleton;
  #start: StartPlan | 'unknown' | undefined = 'unknown';
  /** The implementations that the plans were built from. */
  #known: Pick<Machine['implementations'], 'actions' | 'guards'>;

  constructor(machine: Machine) {
    this.#machine = machine;
    this.#known = knownTo(machine);
    this.#skeleton = new Skeleton(machine);
  }

  readonly transition = (
    snapshot: MachineSnapshot,
    event: EventObject,
    scope: Scope,
  ): MachineSnapshot => {
    const configuration = this.#configurationOf(snapshot);
    const choice = configuration && this.#choiceOf(configuration, snapshot, event);
    if (choice) {
      for (const option of choice)
        if (!option.candidate || isTaken(option.candidate, snapshot, event))
          return this.#take(option, snapshot, event, scope);
      return this.#seen(snapshot, event, scope, []);
    }
    const stopped = event.type === STOP_TYPE ? this.stopped(snapshot) : undefined;
    if (stopped) return this.#seen(stopped, event, scope, []);
    return this.#machine.transition(snapshot, event, scope);
  };

  readonly getInitialSnapshot = (scope: Scope, input: unknown): MachineSnapshot => {
    const plan = this.#startPlan;
    return plan ? startFrom(plan, scope, input) : this.#machine.getInitialSnapshot(scope, input);
  };

  /** Read whenever an actor starts. */
  get #startPlan(): StartPlan | undefined {
    if (!this.#isCurrent()) this.#forget();
    if (this.#start === 'unknown') this.#start = unlessItFails(() => this.#learnStart());
    return this.#start;
  }

  /** A test may have replaced an action or guard with a spy. */
  #isCurrent(): boolean {
    const { actions, guards } = this.#machine.implementations;
    const known = this.#known;
    for (const name in actions) if (actions[name] !== known.actions[name]) return false;
    for (const name in guards) if (guards[name] !== known.guards[name]) return false;
    return true;
  }

  #forget(): void {
    this.#byKey.clear();
    this.#byNodes = new WeakMap();
    this.#start = 'unknown';
    this.#known = knownTo(this.#machine);
  }

  get sharedStart(): MachineSnapshot | undefined {
    const plan = this.#startPlan;
    return plan && !plan.compute && plan.operations.length === 0 ? plan.entered : undefined;
  }

  isEntered(snapshot: MachineSnapshot): boolean {
    return typeof this.#start === 'object' && this.#start.entered === snapshot;
  }

  #learnStart(): StartPlan | undefined {
    const { before, ...trace } = this.#skeleton.traceStart();
    const operations = this.#operationsIn(trace, [], 0);
    if (!operations) return undefined;
    const target = this.#configurationAt(trace.nodes ?? [], trace.value);
    if (!target) return undefined;
    const { context } = this.#machine.config;
    const isComputed = typeof context === 'function';
    const atFirst = (!isComputed && context ? context : {}) as Context;
    const base = snapshotAfter(before, atFirst, NO_CHILDREN, before);
    const entered = snapshotAfter(base, base.context, NO_CHILDREN, target);
    // XState handles a context function by assigning its result, so do the same.
    const ofInput = ({ spawn, event, self }: Record<string, unknown>): unknown =>
      (context as Callable)({ spawn, input: (event as { input?: unknown }).input, self });
    const computing = isComputed && (assign(ofInput as never) as unknown as Callable);
    const compute = computing ? operationOf(this.#machine, computing) : undefined;
    return { base, compute, operations, target, entered };
  }

  /**
   * Returns undefined if there are children, which XState must stop. Exit actions do not run in
   * either case.
   */
  stopped(snapshot: MachineSnapshot): MachineSnapshot | undefined {
    const { machine, context, children } = snapshot;
    const isPlain = machine === this.#machine && context && Object.keys(children).length === 0;
    if (!isPlain) return undefined;
    return snapshotAfter(snapshot, context, children, snapshot, 'stopped');
  }

  #take(
    { operations, target, transitions }: Option,
    before: MachineSnapshot,
    event: EventObject,
    scope: Scope,
  ): MachineSnapshot {
    let after = before;
    let raised: EventObject | undefined;
    if (operations.length > 0) {
      const run = new Run(before, event, scope);
      for (const operation of operations) run.perform(operation);
      raised = run.raised?.[0];
      if (target || run.context !== before.context || run.children !== before.children)
        after = snapshotAfter(before, run.context, run.children, target ?? before);
    } else if (target) after = snapshotAfter(before, before.context, before.children, target);
    this.#seen(after, event, scope, transitions);
    return raised ? this.transition(after, raised, scope) : after;
  }

  #seen(
    snapshot: MachineSnapshot,
    event: EventObject,
    scope: Scope,
    transitions: readonly Transition[],
  ): MachineSnapshot {
    if (scope.system._isInspected === false) return snapshot;
    scope.system._sendInspectionEvent({
      type: '@xstate.microstep',
      actorRef: scope.self,
      event,
      snapshot,
      _transitions: transitions,
    });
    return snapshot;
  }

  #configurationOf(snapshot: MachineSnapshot): Configuration | undefined {
    const { machine, status, context, _nodes, value } = snapshot;
    if (machine !== this.#machine || status !== 'active' || !context) return undefined;
    return this.#byNodes.get(_nodes) ?? this.#configurationAt(_nodes, value);
  }

  #configurationAt(_nodes: readonly StateNode[], value: unknown): Configuration | undefined {
    const key = _nodes.map(({ order }) => order).join();
    let configuration = this.#byKey.get(key);
    if (configuration || this.#byKey.size >= CONFIGURATIONS_MAX) return configuration;
    const tags = new Set(_nodes.flatMap((node) => node.tags));
    configuration = { _nodes, value, tags, byType: new Map() };
    this.#byKey.set(key, configuration);
    this.#byNodes.set(_nodes, configuration);
    return configuration;
  }

  #choiceOf(
    configuration: Configuration,
    snapshot: MachineSnapshot,
    event: EventObject,
  ): Choice | undefined {
    const { byType } = configuration;
    const { type } = event;
    const known = byType.get(type);
    if (known || isXstateOwn(type) || byType.has(type) || byType.size >= EVENT_TYPES_MAX)
      return known;
    const choice = unlessItFails(() => this.#learn(configuration, snapshot, event));
    byType.set(type, choice);
    return choice;
  }

  #learn(
    configuration: Configuration,
    snapshot: MachineSnapshot,
    event: EventObject,
  ): Choice | undefined {
    const { _nodes } = configuration;
    if (_nodes.some(hasEventless) || isCommand(event)) return undefined;
    const alternatives = this.#alternatives(_nodes, snapshot, event);
    const choice: Option[] = [];
    for (const [candidate, transitions] of alternatives ?? []) {
      const option = this.#optionOf(candidate, transitions, snapshot);
      if (!option) return undefined;
      choice.push(option);
    }
    return alternatives && choice;
  }

  /**
   * Returns the possible sets of transitions in priority order, or undefined if they cannot be
   * determined.
   */
  #alternatives(
    nodes: readonly StateNode[],
    snapshot: MachineSnapshot,
    event: EventObject,
  ): readonly [Candidate | undefined, readonly Transition[]][] | undefined {
    if (isChain(nodes))
      return candidatesOf(this.#machine, nodes, event.type)?.map((candidate) => [
        candidate.guard ? candidate : undefined,
        [candidate.transition],
      ]);
    const isGuarded = nodes.some((node) =>
      transitionsOf(node, event.type).some(({ guard }) => guard),
    );
    if (isGuarded) return undefined;
    const transitions = this.#machine.getTransitionData(snapshot, event);
    return transitions.length === 0 ? [] : [[undefined, transitions]];
  }

  #optionOf(
    candidate: Candidate | undefined,
    transitions: readonly Transition[],
    snapshot: MachineSnapshot,
  ): Option | undefined {
    if (transitions.some(({ target }) => target?.some(isHistory))) return undefined;
    const trace = this.#skeleton.trace(snapshot, transitions);
    const operations = this.#operationsIn(trace, snapshot._nodes, 1);
    const target = operations && trace.nodes && this.#configurationAt(trace.nodes, trace.value);
    if (!operations || (trace.nodes && !target)) return undefined;
    return { candidate, transitions, operations, target };
  }

  /** Undefined if XState must take the step. */
  #operationsIn(
    { actions, hasInvokes, hasHistory, isActive, nodes }: Trace,
    nodesBefore: readonly StateNode[],
    raisesMax: 0 | 1,
  ): readonly Operation[] | undefined {
    if (hasInvokes || hasHistory || !isActive) return undefined;
    if ((nodes ?? nodesBefore).some((node) => hasEventless(node) || node.type === 'final'))
      return undefined;
    const operations: Operation[] = [];
    for (const action of actions) {
      const operation = operationOf(this.#machine, action);
      if (!operation) return undefined;
      operations.push(operation);
    }
    return isPlainSequence(this.#machine, operations, raisesMax) ? operations : undefined;
  }
}

/** Runs a start plan. As in XState, a failure is returned as an error snapshot. */
function startFrom(plan: StartPlan, scope: Scope, input: unknown): MachineSnapshot {
  const { base, compute, operations, target, entered } = plan;
  if (!compute && operations.length === 0) return entered;
  const run = new Run(base, { type: 'xstate.init', input } as EventObject, scope);
  let { context, children } = base;
  try {
    if (compute) {
      run.perform(compute);
      ({ context, children } = run);
    }
    for (const operation of operations) run.perform(operation);
  } catch (error) {
    const failed = { ...base, status: 'error', error };
    return snapshotAfter(failed, context, children, base);
  }
  return snapshotAfter(base, run.context, run.children, target);
}

const knownTo = ({ implementations: { actions, guards } }: Machine) => ({
  actions: { ...actions },
  guards: { ...guards },
});

/** If planning fails for any reason, XState runs the step. */
function unlessItFails<Plan>(learn: () => Plan): Plan | undefined {
  try {
    return learn();
  } catch {
    return undefined;
  }
}

/**
 * Whether the nodes are one atomic state and its ancestors, so that at most one transition is taken
 * at a time.
 */
const isChain = (nodes: readonly StateNode[]): boolean =>
  nodes.every(({ type }, at) => type === (at === nodes.length - 1 ? 'atomic' : 'compound')) &&
  nodes.every(({ path }, at) => path.length === at);
