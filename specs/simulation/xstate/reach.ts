/** Finds the features that a program really exercises under XState. */
import { modesByProgram, programFor } from './check.ts';
import type { FeatureOptions } from './grammar/dice.ts';
import { textOf, usedMachines, type Program } from './grammar/program.ts';
import { childrenOf, featureOf, featuresIn, isList, type Source } from './grammar/source.ts';
import { MODES, type ModeName } from './modes.ts';
import { playOptionsOf, traceInXState } from './trace.ts';
import { World } from './world.ts';

const hasActions = (node: Source): boolean =>
  (isList(node) && node.kind === 'actions') || childrenOf(node).some(hasActions);

/**
 * Adds a probe to each list of actions, for the features in and around that list.
 * Collects in `declared` the features that have no such list, such as a history state.
 */
function addProbes(node: Source, around: readonly string[], declared: Set<string>): void {
  if (isList(node) && node.kind === 'actions') {
    const features = [...around, ...featuresIn(node)];
    node.items = [`reached(${JSON.stringify(features)})`, ...node.items];
    return;
  }
  if (!hasActions(node)) {
    featuresIn(node, declared);
    return;
  }

  const feature = featureOf(node);
  for (const child of childrenOf(node))
    addProbes(child, feature ? [...around, feature] : around, declared);
}

/** Changes the program. A feature is reached if its actions run, or if it has none. */
async function reachedIn(program: Program, mode: ModeName): Promise<Set<string>> {
  const declared = featuresIn(program.script);
  for (const { node } of usedMachines(program)) addProbes(node, [], declared);

  const world = new World();
  const trace = await traceInXState(textOf(program), playOptionsOf(MODES[mode]), world);
  return trace ? declared.union(world.reached) : new Set();
}

/** Some modes have a program of their own for each seed, so this looks at all of them. */
export async function reachedInSeed(
  seed: number,
  modes: readonly ModeName[],
  features?: FeatureOptions,
) {
  let reached = new Set<string>();
  for (const [mode] of modesByProgram(modes))
    reached = reached.union(await reachedIn(programFor(seed, mode, features), mode));
  return reached;
}
