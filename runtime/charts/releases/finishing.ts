/**
 * Finds the states from which a machine can still finish. Every guard is assumed to pass, so a
 * negative result is certain.
 */
import type { AnyStateMachine } from 'xstate';
import {
  actorNamesOf,
  configurationOf,
  logicOf,
  nodesOf,
  type StateNode,
} from '../../../supervisor/durable/releases/chart.ts';
import { isMachine } from '../../../supervisor/xstate/shape.ts';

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

const cache = new WeakMap<StateNode, boolean>();

export function canFinish(machine: AnyStateMachine, leaf: StateNode): boolean {
  const known = cache.get(leaf);
  if (known !== undefined) return known;
  const reached = new Set(configurationOf(machine, [leaf]).nodes);
  const targets = new Set<StateNode>();
  const isComplete = ({ type, states }: StateNode): boolean =>
    type === 'parallel'
      ? Object.values(states).every((region) => region.type === 'history' || isComplete(region))
      : Object.values(states).some((state) => state.type === 'final' && reached.has(state));
  const enter = (target: StateNode): void => {
    if (targets.has(target)) return;
    targets.add(target);
    if (target.type !== 'history')
      for (const node of configurationOf(machine, [target]).nodes) reached.add(node);
    else if (target.parent) enterAll(target.parent);
  };
  const enterAll = (node: StateNode): void => {
    enter(node);
    for (const state of Object.values(node.states)) enterAll(state);
  };
  // Repeat until nothing changes, because a newly reached state can complete a state that was
  // already visited.
  for (let size = 0; size < reached.size;) {
    size = reached.size;
    for (const node of reached)
      for (const [type, transitions] of [...node.transitions, ['', node.always ?? []] as const])
        if (type !== `xstate.done.state.${node.id}` || isComplete(node))
          for (const { target = [] } of transitions) target.forEach(enter);
  }
  cache.set(leaf, isComplete(machine.root));
  return isComplete(machine.root);
}
