import type { Supervision } from '../../actors/workload/ports/supervision.ts';
import type { Tree } from '../../supervisor/index.ts';

/**
 * A late-bound reference to a tree. It is needed because actors are created before the tree that
 * contains them.
 */
export interface TreeReference {
  readonly supervision: Supervision;
  /** Throws until `fill` has been called. */
  readonly tree: () => Tree;
  /** Call this once, before the tree starts. */
  fill(tree: Tree): void;
}

const supervisions = new WeakMap<Tree, Supervision>();

/** The port through which a tree's actors reach it, or the tree itself if it has no reference. */
export const supervisionOf = (tree: Tree): Supervision => supervisions.get(tree) ?? tree;

export function createTreeReference(): TreeReference {
  let made: Tree | undefined;
  const tree = (): Tree => {
    if (made === undefined) throw new Error('The tree was used before it was created.');
    return made;
  };
  const reference: TreeReference = {
    tree,
    fill: (filled) => {
      made = filled;
      supervisions.set(filled, reference.supervision);
    },
    supervision: {
      send: (path, event) => tree().send(path, event),
      startChild: (path, spec) => tree().startChild(path, spec),
      terminateChild: (path, id) => tree().terminateChild(path, id),
      deleteChild: (path, id) => tree().deleteChild(path, id),
      snapshotOf: (path) => tree().snapshotOf(path),
      watch: (path, listener) => tree().watch(path, listener),
    },
  };
  return reference;
}
