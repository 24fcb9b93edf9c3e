/** The parts of a machine's definition that a stored record refers to: states, waits and actor names. */
import type { AnyStateMachine, StateValue } from 'xstate';
import { activeNodesOf } from '../../xstate/internals.ts';
import { isMachine, runsMachine } from '../../xstate/shape.ts';

export type StateNode = AnyStateMachine['root'];

/** A delayed transition or an invocation. It starts when its state is entered. */
export interface Wait {
  readonly kind: 'timer' | 'invocation';
  readonly id: string;
  readonly node: StateNode;
  readonly invocation?: StateNode['invoke'][number] & { readonly src: string };
}

/** XState names a timer `xstate.after.DELAY.STATE_ID`. */
export const TIMER_PREFIX = 'xstate.after.';
/** XState names inline logic `xstate.invoke.INDEX.STATE_ID`. */
export const INLINE = /^xstate\.invoke\.(\d+)\.(.*)/s;

export const nodesOf = (machine: AnyStateMachine): StateNode[] => [
  ...(machine as unknown as { readonly idMap: ReadonlyMap<string, StateNode> }).idMap.values(),
];

/** Returns the state at a dotted path such as `billing.collecting`. The root's path is empty. */
export const nodeAt = (machine: AnyStateMachine, path: string): StateNode | undefined =>
  tablesOf(machine).byPath.get(path);

export const nodeWithId = (machine: AnyStateMachine, id: string): StateNode | undefined =>
  tablesOf(machine).byId.get(id);

const tables = new WeakMap<object, Record<'byPath' | 'byId', ReadonlyMap<string, StateNode>>>();

function tablesOf(machine: AnyStateMachine) {
  let found = tables.get(machine.root);
  if (!found) {
    const nodes = nodesOf(machine);
    found = {
      byPath: new Map(nodes.map((node) => [node.path.join('.'), node])),
      byId: new Map(nodes.map((node) => [node.id, node])),
    };
    tables.set(machine.root, found);
  }
  return found;
}

/** The dotted paths of the innermost states of a state value. */
export function leavesOf(value: StateValue | undefined, above?: string): string[] {
  const below = (key: string): string => (above === undefined ? key : `${above}.${key}`);
  if (typeof value === 'string') return [below(value)];
  const inner = Object.entries(value ?? {}).flatMap(([key, one]) => leavesOf(one, below(key)));
  return inner.length === 0 && above !== undefined ? [above] : inner;
}

/** `a.b.c` gives `a.b.c`, `a.b` and `a`. */
export const withAncestors = (path: string): string[] =>
  path.split('.').map((_, at, keys) => keys.slice(0, keys.length - at).join('.'));

/** Completes a partial set of states by adding initial states where needed. */
export function configurationOf(machine: AnyStateMachine, states: readonly StateNode[]) {
  type Tree = { [key: string]: Tree };
  const partial: Tree = {};
  for (const { path } of states) path.reduce((tree, key) => (tree[key] ??= {}), partial);
  const state = machine.resolveState({ value: partial, context: {} });
  return {
    value: state.value as StateValue,
    isDone: state.status === 'done',
    nodes: activeNodesOf(state),
  };
}

/**
 * Whether an actor cannot stay in these states, because the machine is done or an unguarded
 * `onDone` leaves them.
 */
export function isFinished({ nodes, isDone }: ReturnType<typeof configurationOf>): boolean {
  const activeIn = (node: StateNode) => nodes.filter(({ parent }) => parent === node);
  const isComplete = (node: StateNode): boolean =>
    node.type === 'parallel'
      ? activeIn(node).every(isComplete)
      : activeIn(node)[0]?.type === 'final';
  const hasDoneTransition = ({ id, transitions }: StateNode): boolean =>
    (transitions.get(`xstate.done.state.${id}`) ?? []).some(
      ({ guard, target }) => !guard && target?.some((one) => !nodes.includes(one)),
    );
  return isDone || nodes.some((node) => isComplete(node) && hasDoneTransition(node));
}

export const waitsIn = (node: StateNode): Wait[] => [
  ...[...new Set(node.after.map(({ eventType }) => eventType))].map((id): Wait => ({
    kind: 'timer',
    id,
    node,
  })),
  ...node.invoke.map(
    (invocation) => ({ kind: 'invocation', id: invocation.id, node, invocation }) as Wait,
  ),
];

export const isBelow = ({ parent }: StateNode, above: StateNode | undefined): boolean =>
  parent !== undefined && (parent === above || isBelow(parent, above));

/**
 * Whether the machine can reach `value` only by way of a state that `isGate` accepts. Every guard
 * is assumed to pass, so that a doubtful case returns false.
 */
export function comesAfter(
  machine: AnyStateMachine,
  value: StateValue,
  isGate: (value: StateValue) => boolean,
): boolean {
  const leavesEntered = (target: StateNode): StateNode[] =>
    (target.type === 'history'
      ? nodesOf(machine).filter((node) => isBelow(node, target.parent))
      : configurationOf(machine, [target]).nodes
    ).filter(({ type }) => type === 'atomic' || type === 'final');

  const reached = new Set(leavesEntered(machine.root));
  let hasGate = false;
  for (const leaf of reached) {
    if (isGate(configurationOf(machine, [leaf]).value)) hasGate = true;
    else for (const next of targetsFrom(leaf).flatMap(leavesEntered)) reached.add(next);
  }

  const paths = new Set(Array.from(reached, ({ path }) => path.join('.')));
  return hasGate && leavesOf(value).some((path) => !paths.has(path));
}

/** The targets of the transitions of a state and its ancestors. */
const targetsFrom = ({ transitions, always = [], parent }: StateNode): StateNode[] => [
  ...[...transitions.values(), always].flat().flatMap(({ target }) => target ?? []),
  ...(parent ? targetsFrom(parent) : []),
];

/** Whether the wait always ends by leaving its state, so that it cannot have ended for an actor in that state. */
export function leavesState({ id, node, invocation }: Wait): boolean {
  const on = (type: string) => node.transitions.get(type) ?? [];
  const ends = on(invocation ? `xstate.done.actor.${id}` : id);
  return (
    ends.some(({ guard }) => !guard) &&
    [...ends, ...on(`xstate.error.actor.${id}`)].every(({ target }) =>
      target?.some((one) => one !== node && !isBelow(one, node)),
    )
  );
}

/**
 * Returns the part of a generated ID before the state ID: a timer's delay or an invocation's index.
 */
export const localName = (id: string, stateId: string): string =>
  (id.endsWith(`.${stateId}`) ? id.slice(0, -stateId.length - 1) : id).replace(TIMER_PREFIX, '');

/** Returns the logic that the machine has under this name. */
export function logicOf(machine: AnyStateMachine, src: string): object | undefined {
  const [, index, stateId] = INLINE.exec(src) ?? [];
  const logic: unknown =
    stateId === undefined
      ? machine.implementations.actors[src]
      : [nodeWithId(machine, stateId)?.config.invoke].flat()[Number(index)]?.src;
  return typeof logic === 'object' && logic !== null ? logic : undefined;
}

/** The names of all actors that the machine can invoke or spawn. */
export const actorNamesOf = (machine: AnyStateMachine): string[] => [
  ...new Set([
    ...Object.keys(machine.implementations.actors).sort(),
    ...nodesOf(machine).flatMap(({ invoke }) => invoke.map(({ src }) => src as string)),
  ]),
];

/** The machine and every machine that it can invoke or spawn, at any depth, each once. */
export function familyOf(machine: AnyStateMachine, withWrapped = false): AnyStateMachine[] {
  const family = new Set([machine]);
  for (const member of family)
    for (const name of actorNamesOf(member)) {
      const logic = logicOf(member, name);
      if (isMachine(logic)) family.add(logic);
      else if (withWrapped && runsMachine(logic)) family.add(logic.root.machine);
    }
  return [...family];
}
