/**
 * A copy of a machine's structure without its behaviour. XState itself steps through the copy, so
 * the order of exits, entries and actions comes from XState and not from a reimplementation. The
 * copy is built only from node IDs and types, so none of the original machine's functions can be
 * called.
 */
import type {
  ActionReference,
  Machine,
  MachineSnapshot,
  Scope,
  StateNode,
  Transition,
} from './machine-shape.ts';

/** The effect of one microstep on a configuration. */
export interface Trace {
  /** The exit, transition and entry actions, in XState's execution order. */
  readonly actions: readonly ActionReference[];
  /** The resulting configuration in XState's order, or undefined if it is unchanged. */
  readonly nodes: readonly StateNode[] | undefined;
  readonly value: unknown;
  /** Whether the step invokes or stops actors. */
  readonly hasInvokes: boolean;
  /** Whether the step records history. */
  readonly hasHistory: boolean;
  /** Whether the machine is still `active` afterwards. */
  readonly isActive: boolean;
}

type Mark = () => void;
type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };

const INVOKES = Symbol('invokes');
const PLAN_EVENT = Object.freeze({ type: 'plan' });

/** Each machine has one skeleton. */
export class Skeleton {
  readonly #machine: Machine;
  readonly #original: Machine;
  readonly #marks = new Map<unknown, ActionReference | typeof INVOKES>();

  constructor(original: Machine) {
    this.#original = original;
    // Use this machine's own class, because several copies of XState may be loaded.
    const { constructor: StateMachine } = original as unknown as {
      constructor: new (config: object) => Machine;
    };
    this.#machine = new StateMachine(structureOf(original.root));
    for (const node of original.idMap.values()) this.#mark(node);
  }

  /**
   * Traces what XState does when it takes `transitions` together from the configuration of
   * `snapshot`.
   */
  trace(snapshot: MachineSnapshot, transitions: readonly Transition[]): Trace {
    const skeleton = this.#machine;
    const start: MachineSnapshot = {
      ...skeleton.resolveState({ value: snapshot.value, context: {} }),
      status: 'active',
      _nodes: snapshot._nodes.map((node) => this.#nodeOf(node)),
    };
    const taken = transitions.map((transition) => this.#transitionOf(transition));
    // Suppress follow-up transitions, such as `onDone` for a state that completes on entry.
    skeleton.getTransitionData = (_snapshot, event) => (event === PLAN_EVENT ? taken : []);
    return this.#walk((scope) => {
      const end = skeleton.transition(start, PLAN_EVENT, scope);
      return { end, isMoved: end !== start };
    });
  }

  /** Traces what XState does when the machine starts. */
  traceStart(): Trace & { readonly before: MachineSnapshot } {
    const skeleton = this.#machine;
    skeleton.getTransitionData = () => [];
    const start = skeleton._getPreInitialState();
    const { root } = this.#original;
    const before = { ...start, machine: this.#original, _nodes: [root], tags: new Set(root.tags) };
    const trace = this.#walk((scope) => ({
      end: skeleton.getInitialSnapshot(scope, undefined),
      isMoved: true,
    }));
    return { ...trace, before };
  }

  #walk(take: (scope: Scope) => { end: MachineSnapshot; isMoved: boolean }): Trace {
    const actions: ActionReference[] = [];
    let hasInvokes = false;
    const { end, isMoved } = take({
      self: {},
      system: { _sendInspectionEvent: () => {}, _relay: () => {} },
      defer: () => {},
      actionExecutor: ({ exec }) => {
        const action = this.#marks.get(exec);
        if (action === INVOKES) hasInvokes = true;
        else if (action !== undefined) actions.push(action);
      },
    });
    return {
      actions,
      nodes: isMoved ? end._nodes.map(({ id }) => this.#originalOf(id)) : undefined,
      value: end.value,
      hasInvokes,
      hasHistory: Object.keys(end.historyValue).length > 0,
      isActive: end.status === 'active',
    };
  }

  #nodeOf({ id }: StateNode): Mutable<StateNode> {
    return this.#machine.idMap.get(id) as StateNode;
  }

  #originalOf(id: string): StateNode {
    return this.#original.idMap.get(id) as StateNode;
  }

  #transitionOf({ source, target, reenter, actions }: Transition): Transition {
    return {
      source: this.#nodeOf(source),
      target: target?.map((node) => this.#nodeOf(node)),
      reenter,
      actions: actions.map((action) => this.#markOf(action)),
    };
  }

  /** Adds markers for the original node's current entry, exit and initial actions. */
  #mark(original: StateNode): void {
    const node = this.#nodeOf(original);
    const invokes = original.invoke.length > 0 ? [this.#markOf(INVOKES)] : [];
    node.entry = [...original.entry.map((action) => this.#markOf(action)), ...invokes];
    node.exit = [...original.exit.map((action) => this.#markOf(action)), ...invokes];
    if (original.type === 'history') return;
    const actions = original.initial.actions.map((action) => this.#markOf(action));
    Object.defineProperty(node, 'initial', { value: { ...node.initial, actions } });
  }

  #markOf(action: ActionReference | typeof INVOKES): Mark {
    const mark: Mark = () => {};
    this.#marks.set(mark, action);
    return mark;
  }
}

/** Returns a machine config that contains only the node structure. */
function structureOf({ id, type, history, initial, states }: StateNode): object {
  const children = Object.entries(states).map(([key, node]) => [key, structureOf(node)]);
  return {
    id,
    type,
    history,
    ...(type === 'compound' ? { initial: initial.target[0]?.key } : {}),
    states: Object.fromEntries(children),
  };
}
