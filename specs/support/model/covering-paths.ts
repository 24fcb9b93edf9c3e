/** The shortest paths of a graph that together take every transition of its chart. */
import type { AnyMachineSnapshot, AnyStateMachine, EventObject } from 'xstate';
import { chartTransitions } from './recording-transitions.ts';
import { graphOf, type EdgePath } from '../../../runtime/library/testing/explore-machine.ts';
import type { ModelOptions } from '../../../runtime/library/testing/model-paths.ts';

export interface Chosen<TMachine extends AnyStateMachine> {
  readonly path: EdgePath<TMachine>;
  /** What its last step takes. */
  readonly names: readonly string[];
}

/**
 * Chooses among the paths whose every step `isReal`, which is given all states up to the step. Takes
 * from `missing` what the paths take: what is left cannot be taken so.
 */
export function coveringPaths<TMachine extends AnyStateMachine>(
  machine: TMachine,
  model: ModelOptions<TMachine>,
  isReal: (before: readonly AnyMachineSnapshot[], event: EventObject) => boolean,
  missing = new Set(chartTransitions(machine)),
): readonly Chosen<TMachine>[] {
  const chosen: Chosen<TMachine>[] = [];
  const { edges, visits } = graphOf(machine, model);
  for (const [index, path] of edges.entries()) {
    const froms = [path.initial, ...path.via] as unknown as readonly AnyMachineSnapshot[];
    const events = [...path.prefix, path.event];
    const [last] = froms.slice(-1);
    if (!last || last.value === 'crashing') continue;
    const names = visits[index + 1].taken;
    if (!names.some((name) => missing.has(name))) continue;
    if (!events.every((event, at) => isReal(froms.slice(0, at + 1), event))) continue;
    for (const name of names) missing.delete(name);
    chosen.push({ path, names });
  }
  return chosen;
}

/** The first step after this one that leaves the state that this one leads to. */
export function leavesAt(texts: readonly string[], at: number): number {
  const stays = texts.slice(at + 1).findIndex((text) => text !== texts[at]);
  return stays === -1 ? texts.length : at + 1 + stays;
}
