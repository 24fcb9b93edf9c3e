/**
 * Finds the states from which a machine can still finish. Every guard is assumed to pass, so a
 * negative result is certain.
 */
import type { AnyStateMachine } from 'xstate';
import {
  actorNamesOf,
  logicOf,
  nodesOf,
  type StateNode,
} from '../../../../supervisor/durable/releases/chart.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';

/** The states that have no substates and can be active. */
export const leafNodesOf = (machine: AnyStateMachine): StateNode[] =>
  nodesOf(machine).filter(({ type }) => type === 'atomic' || type === 'final');

/** Names a state of a child machine by the actors that lead to it: `dunning > waiting`. */
export const stateIn = (actors: readonly string[], path: string): string =>
  [...actors, path].join(' > ');

/** The leaf states from which their machine can finish, including those of child machines. */
export function finishingStates(
  machine: AnyStateMachine,
  actors: readonly string[] = [],
  above: readonly unknown[] = [machine],
): string[] {
  const own = leafNodesOf(machine).filter((leaf) => canFinish(machine, leaf));
  return [
    ...own.map(({ path }) => stateIn(actors, path.join('.'))),
    ...actorNamesOf(machine).flatMap((name) => {
      const logic = logicOf(machine, name);
      return isMachine(logic) && !above.includes(logic)
        ? finishingStates(logic, [...actors, name], [...above, logic])
        : [];
    }),
  ];
}

const cache = new WeakMap<StateNode, ReadonlySet<Fact>>();

export function canFinish(machine: AnyStateMachine, leaf: StateNode): boolean {
  let finishing = cache.get(machine.root);
  if (!finishing) cache.set(machine.root, (finishing = causesOfFinishing(machine)));
  return finishing.has(fact('targeted', leaf));
}

/**
 * What can happen to a state. Entering a state also enters its initial substates. Targeting it also
 * enters the other regions of the parallel states above it.
 */
type FactKind = 'targeted' | 'entered' | 'active' | 'complete';
type Fact = `${FactKind} ${string}`;

const fact = (kind: FactKind, { id }: StateNode): Fact => `${kind} ${id}`;

const regionsOf = ({ type, states }: StateNode): StateNode[] =>
  type === 'parallel' ? Object.values(states).filter((state) => state.type !== 'history') : [];

/** Searches backwards from the end of the machine, so that one search serves all states. */
function causesOfFinishing(machine: AnyStateMachine): Set<Fact> {
  const nodes = subtreeOf(machine.root);
  const directCauses = new Map<Fact, Set<Fact>>();
  const link = (cause: Fact, effect: Fact): void =>
    void directCauses.set(effect, (directCauses.get(effect) ?? new Set<Fact>()).add(cause));
  const allCauses = (effect: Fact): Set<Fact> => {
    const causes = new Set([effect]);
    for (const next of causes) for (const cause of directCauses.get(next) ?? []) causes.add(cause);
    return causes;
  };
  for (const node of nodes) linkState(node, link);

  // A parallel state completes after whatever completes all its regions. That can complete another one.
  const parallels = nodes.filter(({ type }) => type === 'parallel');
  for (let hasGrown = true; hasGrown;) {
    hasGrown = false;
    for (const node of parallels) {
      const complete = fact('complete', node);
      const earlier = allCauses(complete);
      const regions = regionsOf(node).map((region) => allCauses(fact('complete', region)));
      for (const cause of allCauses(fact('active', node)))
        if (!earlier.has(cause) && regions.every((causes) => causes.has(cause))) {
          link(cause, complete);
          hasGrown = true;
        }
    }
  }

  return allCauses(fact('complete', machine.root));
}

/** Links each fact about the state to the facts that follow from it directly. */
function linkState(node: StateNode, link: (cause: Fact, effect: Fact) => void): void {
  const { parent, type } = node;
  const targeted = fact('targeted', node);
  const entered = fact('entered', node);
  const active = fact('active', node);

  link(entered, active);
  const initial = type === 'compound' ? node.initial.target : regionsOf(node);
  for (const state of initial) link(entered, fact('entered', state));
  if (parent) link(active, fact('active', parent));
  if (type === 'final' && parent?.type === 'compound') link(active, fact('complete', parent));

  if (type === 'history') {
    link(entered, targeted);
    for (const state of parent ? subtreeOf(parent) : []) link(targeted, fact('targeted', state));
  } else {
    link(targeted, entered);
    for (let inner = node; inner.parent; inner = inner.parent)
      for (const region of regionsOf(inner.parent))
        if (region !== inner) link(targeted, fact('entered', region));
  }

  for (const [event, transitions] of [...node.transitions, ['', node.always ?? []] as const]) {
    const cause = event === `xstate.done.state.${node.id}` ? fact('complete', node) : active;
    for (const state of transitions.flatMap(({ target = [] }) => target))
      link(cause, fact('targeted', state));
  }
}

const subtreeOf = (node: StateNode): StateNode[] => [
  node,
  ...Object.values(node.states).flatMap(subtreeOf),
];
