/**
 * Speeds up XState machines. XState computes once what a transition does in a configuration, and
 * later steps replay that plan. Guards and actions still run every time. `specs/supervisor/plans`
 * verifies that snapshots, actions, emitted events and inspection events are identical.
 */
import { StateMachine, type AnyActorLogic, type EventObject, type Snapshot } from 'xstate';
import { assign } from '../xstate/five.ts';
import { Configurations, type Plan } from './configurations.ts';
import type {
  Callable,
  Context,
  Machine,
  MachineSnapshot,
  Scope,
  StateNode,
} from './machine-shape.ts';
import { Macrostep } from './macrostep.ts';
import { Run, operationOf, snapshotAfter, type Operation } from './operations.ts';
import { Skeleton } from './skeleton.ts';

/** The plan for a machine's initial snapshot. */
interface StartPlan {
  /** The snapshot before any state is entered. It includes the context if that is constant. */
  readonly base: MachineSnapshot;
  /** Computes the context from the input. */
  readonly compute: Operation | undefined;
  readonly plan: Plan;
  /** The initial snapshot that all actors share, if starting involves no work. */
  readonly shared: MachineSnapshot | undefined;
}

/** Frozen because actors share it. XState copies it before making changes. */
const NO_CHILDREN = Object.freeze({});

/**
 * Planning costs about as much as this many steps in XState. A machine from a factory or from
 * `provide` may never take that many.
 */
const USES_BEFORE_PLANNING = 30;

/** The result of `planned` for each logic, or the number of its uses until then. */
const plannedMachines = new WeakMap<AnyActorLogic, AnyActorLogic | number>();

/** The property that holds a logic's plans. It is faster than a WeakMap lookup. */
const PLANS = Symbol('plans');

const plansOf = (logic: AnyActorLogic): MachinePlans | undefined =>
  (logic as { readonly [PLANS]?: MachinePlans })[PLANS];

export const hasPlans = (logic: AnyActorLogic): boolean => plansOf(logic) !== undefined;

/** Returns the logic with plans if it is a machine that supports them, and otherwise unchanged. */
export function planned(logic: AnyActorLogic): AnyActorLogic {
  if (hasPlans(logic)) return logic;
  let cached = plannedMachines.get(logic);
  if (typeof cached !== 'object') {
    cached = unlessItFails(() => (isPlannable(logic) ? withPlans(logic) : undefined)) ?? logic;
    plannedMachines.set(logic, cached);
  }
  return cached;
}

/** Counts a start or a step of the logic, and returns it with plans once planning pays back. */
export function plannedIfBusy(logic: AnyActorLogic): AnyActorLogic {
  if (hasPlans(logic)) return logic;
  const logicOrUses = plannedMachines.get(logic) ?? 0;
  if (typeof logicOrUses === 'object') return logicOrUses;
  if (logicOrUses >= USES_BEFORE_PLANNING) return planned(logic);

  plannedMachines.set(logic, logicOrUses + 1);
  return logic;
}

/** Whether the logic is an ordinary machine, with or without plans. A subclass may step differently. */
export const isOrdinaryMachine = (logic: AnyActorLogic): boolean =>
  hasPlans(logic) || Object.getPrototypeOf(logic) === StateMachine.prototype;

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

/** Node IDs must be unique, because plans rely on them. */
const isPlannable = (logic: AnyActorLogic): boolean =>
  isOrdinaryMachine(logic) &&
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

const isHistory = ({ type }: StateNode): boolean => type === 'history';

function withPlans(logic: AnyActorLogic): AnyActorLogic {
  const plans = new MachinePlans(logic as unknown as Machine);
  const { transition, getInitialSnapshot } = plans;
  const withThem = { transition, getInitialSnapshot, [PLANS]: plans };
  return Object.assign(Object.create(logic), withThem) as AnyActorLogic;
}

class MachinePlans {
  readonly #machine: Machine;
  #configurations: Configurations;
  readonly #skeleton: Skeleton;
  #start: StartPlan | 'unknown' | undefined = 'unknown';
  /** The implementations that the plans were built from. */
  #known: Pick<Machine['implementations'], 'actions' | 'guards'>;

  constructor(machine: Machine) {
    this.#machine = machine;
    this.#known = knownTo(machine);
    this.#skeleton = new Skeleton(machine);
    this.#configurations = new Configurations(machine, this.#skeleton);
  }

  readonly transition = (
    snapshot: MachineSnapshot,
    event: EventObject,
    scope: Scope,
  ): MachineSnapshot => {
    const { machine, status, context } = snapshot;
    const { type } = event;
    const isUsual = machine === this.#machine && status === 'active' && context;
    return isUsual &&
      typeof type === 'string' &&
      type !== 'xstate.init' &&
      !this.#configurations.isFull
      ? new Macrostep(this.#configurations, snapshot, scope).handle(event)
      : this.#machine.transition(snapshot, event, scope);
  };

  /** As in XState, a failure is returned as an error snapshot. */
  readonly getInitialSnapshot = (scope: Scope, input: unknown): MachineSnapshot => {
    const start = this.#startPlan;
    if (!start || this.#configurations.isFull)
      return this.#machine.getInitialSnapshot(scope, input);
    if (start.shared) return start.shared;

    const event = { type: 'xstate.init', input };
    let { base } = start;
    try {
      if (start.compute) {
        const run = new Run(base, event, scope, undefined);
        run.perform(start.compute);
        base = run.end(undefined);
      }
      const step = new Macrostep(this.#configurations, base, scope);
      step.follow(start.plan, event);
      return step.settle(event);
    } catch (error) {
      return { ...base, status: 'error', error };
    }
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
    this.#configurations = new Configurations(this.#machine, this.#skeleton);
    this.#start = 'unknown';
    this.#known = knownTo(this.#machine);
  }

  get sharedStart(): MachineSnapshot | undefined {
    return this.#startPlan?.shared;
  }

  isEntered(snapshot: MachineSnapshot): boolean {
    return typeof this.#start === 'object' && this.#start.shared === snapshot;
  }

  #learnStart(): StartPlan {
    const { before, ...trace } = this.#skeleton.traceStart();
    const plan = this.#configurations.planFrom(trace);
    const { context } = this.#machine.config;
    const isComputed = typeof context === 'function';
    const atFirst = (!isComputed && context ? context : {}) as Context;
    const base = snapshotAfter(before, atFirst, NO_CHILDREN, before);
    // XState handles a context function by assigning its result, so do the same.
    const ofInput = ({ spawn, event, self }: Record<string, unknown>): unknown =>
      (context as Callable)({ spawn, input: (event as { input?: unknown }).input, self });
    const computing = isComputed && (assign(ofInput as never) as unknown as Callable);
    const compute = computing ? operationOf(this.#machine, computing, undefined) : undefined;
    const { operations, target } = plan;
    const isStatic = !compute && operations.length === 0 && target?.eventless.length === 0;
    const shared = isStatic ? snapshotAfter(base, base.context, NO_CHILDREN, target) : undefined;
    return { base, compute, plan, shared };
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
}

const knownTo = ({ implementations: { actions, guards } }: Machine) => ({
  actions: { ...actions },
  guards: { ...guards },
});

/** If planning fails for any reason, XState does the work. */
function unlessItFails<Result>(learn: () => Result): Result | undefined {
  try {
    return learn();
  } catch {
    return undefined;
  }
}
