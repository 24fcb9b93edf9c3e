/** Combines plain supervision with its optional features: durable actors and precomputed steps. */
import { safeLogger } from './callbacks.ts';
import { checkNotKeyed, checkedRoot } from './check-spec.ts';
import type { SupervisorSpec, TreeSpec } from './child-spec.ts';
import { DurableTree } from './durable/durable-tree.ts';
import { checkFormerPaths } from './durable/moved-journal.ts';
import { DurablePolicy } from './durable/policy.ts';
import { checkRenamedIn } from './durable/releases/renamed.ts';
import { loadPlans } from './plans/self-test.ts';
import type { TreeOptions } from './ports.ts';
import type { Features } from './tree.ts';
import type { Tree } from './tree.types.ts';
import { OPTION_FIELDS, UnknownFields } from './unknown-fields.ts';

export const FEATURES: Features = { policy: new DurablePolicy(), loadPlans };

/** Like `checkedRoot`, but also validates the durable machines. */
export function checkedTree(spec: TreeSpec): SupervisorSpec {
  const root = checkedRoot(spec);
  checkRenamedIn(root);
  checkFormerPaths(root);
  return root;
}

/**
 * Creates a supervision tree. Nothing runs until you call `start`. Throws
 * `MESH_ERR_SUPERVISOR_SPEC_INVALID` for an invalid spec.
 */
export function createTree(spec: TreeSpec, options: TreeOptions): Tree {
  const root = checkedTree(spec);
  checkNotKeyed(root, root.id);
  const tree = new DurableTree(root, options, FEATURES);
  const logger = options.logger && safeLogger(options.logger, root.id, () => {});
  new UnknownFields(logger).inOptions(options, OPTION_FIELDS);
  return tree;
}
