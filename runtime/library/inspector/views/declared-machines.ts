/** Finds the machines that a tree can run, including those that no actor has run yet. */
import type { AnyStateMachine } from 'xstate';
import type { Tree } from '../../../../supervisor/index.ts';
import type { Actor } from '../recorder/actor-table.ts';
import { machineOfSnapshot } from '../recorder/chart-registry.ts';

/** Limits the search in a program that generates machines. */
const MACHINES_MAX = 500;

interface Spec {
  readonly logic?: unknown;
  readonly children?: readonly Spec[];
  readonly templates?: readonly Spec[];
}

/**
 * Returns machines by ID: `builtIn`, those in child specs and templates, and those that any of
 * them or any running machine can invoke or spawn by name.
 */
export function declaredMachines(
  tree: Pick<Tree, 'supervisor'>,
  actors: Iterable<Actor>,
  builtIn: readonly AnyStateMachine[],
): Map<string, AnyStateMachine> {
  const found = new Map<string, AnyStateMachine>();
  const addLogic = (logic: unknown): void => {
    const machine = logic as AnyStateMachine | undefined;
    if (machine?.root === undefined || found.has(machine.id) || found.size >= MACHINES_MAX) return;
    found.set(machine.id, machine);
    for (const child of Object.values(machine.implementations.actors)) addLogic(child);
  };
  const addSpec = ({ logic, children = [], templates = [] }: Spec): void => {
    addLogic(logic);
    for (const child of [...children, ...templates]) addSpec(child);
  };
  for (const { kind, path, snapshot } of actors)
    if (kind === 'supervisor') addSpec(tree.supervisor(path)?.info()?.spec ?? {});
    else addLogic(machineOfSnapshot(snapshot));
  for (const machine of builtIn) addLogic(machine);
  return found;
}
