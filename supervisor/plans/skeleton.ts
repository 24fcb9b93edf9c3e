/**
 * A copy of a machine's structure without its behaviour. XState itself steps through the copy, so
 * the order of exits, entries and actions comes from XState and not from a reimplementation. The
 * copy is built only from node IDs and types, so none of the original machine's functions can be
 * called.
 */
import type { EventObject } from 'xstate';
import { spawnChild, stopChild } from '../xstate/five.ts';
import type {
  ActionReference,
  BuiltinAction,
  HistoryValue,
  Machine,
  MachineSnapshot,
  Scope,
  StateNode,
  Transition,
} from './machine-shape.ts';

/** One thing that XState does in a microstep. */
export type Traced =
  /** `invoked` has the IDs that the state being entered invokes. It is the same array for one entry. */
  | { readonly action: ActionReference; readonly invoked: readonly string[] | undefined }
  /** Raises the done event of `completed`. Its output comes from the final state `final`. */
  | { readonly completed: StateNode; readonly final: StateNode | undefined }
  /** Ends the machine, because the node `finished` has completed. */
  | { readonly finished: StateNode };

/** The effect of one microstep on a configuration. */
export interface Trace {
  /** The transitions that remain after conflicts are resolved. */
  readonly transitions: readonly Transition[];
  readonly steps: readonly Traced[];
  /** The resulting configuration in XState's order, or undefined if it is unchanged. */
  readonly nodes: readonly StateNode[] | undefined;
  readonly value: unknown;
  /** The history entries that the step writes, if any. */
  readonly history: HistoryValue | undefined;
}

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };

const PLAN_EVENT = Object.freeze({ type: 'plan' });
const DONE_PREFIX = 'xstate.done.state.';

const INERT_SCOPE: Scope = {
  self: {},
  system: { _sendInspectionEvent: () => {}, _relay: () => {} },
  defer: () => {},
  actionExecutor: () => {},
};

/** Each machine has one skeleton. */
export class Skeleton {
  readonly #machine: Machine;
  readonly #original: Machine;
  #steps: Traced[] = [];
  #transitions: Transition[] = [];
  /** XState's queue of raised events in the current trace. Only done events appear in it. */
  #raised: EventObject[] = [];

  constructor(original: Machine) {
    this.#original = original;
    // Use this machine's own class, because several copies of XState may be loaded.
    const { constructor: StateMachine } = original as unknown as {
      constructor: new (config: object) => Machine;
    };
    this.#machine = new StateMachine(structureOf(original.root));
    for (const node of original.idMap.values()) this.#mark(node);
    (this.#machine.root as Mutable<StateNode>).output = ({ event }: { event: EventObject }) => {
      this.#noteRaised();
      this.#steps.push({ finished: this.#originalOf(event.type.slice(DONE_PREFIX.length)) });
    };
  }

  /** Traces what XState does when it takes `transitions` together from `snapshot`. */
  trace(snapshot: MachineSnapshot, transitions: readonly Transition[]): Trace {
    const skeleton = this.#machine;
    const start: MachineSnapshot = {
      ...skeleton.resolveState({ value: snapshot.value, context: {} }),
      status: 'active',
      _nodes: snapshot._nodes.map((node) => this.#nodeOf(node)),
      historyValue: mapHistory(Object.entries(snapshot.historyValue), (one) => this.#nodeOf(one)),
    };
    const taken = transitions.map((transition) => this.#transitionOf(transition));
    return this.#walk(start, taken, () => skeleton.transition(start, PLAN_EVENT, INERT_SCOPE));
  }

  /** Traces what XState does when the machine starts. */
  traceStart(): Trace & { readonly before: MachineSnapshot } {
    const skeleton = this.#machine;
    const start = skeleton._getPreInitialState();
    const { root } = this.#original;
    const before = { ...start, machine: this.#original, _nodes: [root], tags: new Set(root.tags) };
    const trace = this.#walk(start, [], () => skeleton.getInitialSnapshot(INERT_SCOPE, undefined));
    return { ...trace, before };
  }

  #walk(start: MachineSnapshot, taken: readonly Transition[], take: () => MachineSnapshot): Trace {
    this.#steps = [];
    this.#transitions = [];
    // Later events are done events. Their transitions are microsteps of their own.
    this.#machine.getTransitionData = (_snapshot, event) => {
      if (event === PLAN_EVENT) return taken;
      this.#raised.unshift(event);
      this.#noteRaised();
      return [];
    };
    const end = take();
    if (end.status === 'error') throw end.error;
    const written = Object.entries(end.historyValue).filter(
      ([id, nodes]) => nodes !== start.historyValue[id],
    );
    const originalOf = ({ id }: StateNode): StateNode => this.#originalOf(id);
    return {
      transitions: this.#transitions,
      steps: this.#steps,
      nodes: end === start ? undefined : end._nodes.map(originalOf),
      value: end.value,
      history: written.length === 0 ? undefined : mapHistory(written, originalOf),
    };
  }

  #noteRaised(): void {
    for (const { type, output } of this.#raised.splice(0) as { type: string; output?: StateNode }[])
      this.#steps.push({
        completed: this.#originalOf(type.slice(DONE_PREFIX.length)),
        final: output,
      });
  }

  #nodeOf({ id }: StateNode): Mutable<StateNode> {
    return this.#machine.idMap.get(id) as StateNode;
  }

  #originalOf(id: string): StateNode {
    return this.#original.idMap.get(id) as StateNode;
  }

  #transitionOf(transition: Transition): Transition {
    const { source, target, reenter, actions } = transition;
    return {
      source: this.#nodeOf(source),
      target: target?.map((node) => this.#nodeOf(node)),
      reenter,
      actions: [this.#markOf(actions, transition)],
    };
  }

  /** Adds markers for the original node's current actions and invocations. */
  #mark(original: StateNode): void {
    const node = this.#nodeOf(original);
    const { entry, exit, invoke, type } = original;
    const starts = invoke.map((one) =>
      spawnChild(one.src as never, { ...one, syncSnapshot: Boolean(one.onSnapshot) }),
    );
    const stops = invoke.map(({ id }) => stopChild(id));
    const invoked = invoke.length > 0 ? invoke.map(({ id }) => id) : undefined;
    node.entry = [this.#markOf([...entry, ...(starts as never[])], undefined, invoked)];
    // A machine that finishes runs the exit actions of all its states, and stops its children later.
    node.exit = [
      this.#markOf(exit),
      this.#markOf(stops as never[], undefined, undefined, 'active'),
    ];
    if (type === 'final') node.output = () => original;
    if (type === 'history') return;
    const actions = [this.#markOf(original.initial.actions, undefined, invoked)];
    Object.defineProperty(node, 'initial', { value: { ...node.initial, actions } });
  }

  /** A marker poses as a built-in action, because only those can see the queue of raised events. */
  #markOf(
    actions: readonly ActionReference[],
    transition?: Transition,
    invoked?: readonly string[],
    status?: string,
  ): ActionReference {
    const resolve: BuiltinAction['resolve'] = (_scope, snapshot, _info, _params, _self, extra) => {
      this.#raised = extra.internalQueue;
      this.#noteRaised();
      if (transition) this.#transitions.push(transition);
      if (status === undefined || status === snapshot.status)
        this.#steps.push(...actions.map((action) => ({ action, invoked })));
      return [snapshot, undefined, undefined];
    };
    return Object.assign(() => {}, { resolve });
  }
}

const mapHistory = (
  entries: readonly (readonly [string, readonly StateNode[]])[],
  map: (node: StateNode) => StateNode,
): HistoryValue => Object.fromEntries(entries.map(([id, nodes]) => [id, nodes.map(map)]));

/** Returns a machine config that contains only the node structure. */
function structureOf({ id, type, history, initial, states, config }: StateNode): object {
  const children = Object.entries(states).map(([key, node]) => [key, structureOf(node)]);
  return {
    id,
    type,
    history,
    ...(type === 'compound' ? { initial: initial.target[0]?.key } : {}),
    ...(type === 'history' ? { target: config.target } : {}),
    states: Object.fromEntries(children),
  };
}
