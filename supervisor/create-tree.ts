/** Combines plain supervision with its optional features: durable actors and precomputed steps. */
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
import { OPTION_FIELDS, checkTreeOptions } from './unknown-fields.ts';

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
 * `MESH_ERR_SUPERVISOR_SPEC_INVALID` for an invalid spec or an unknown option.
 */
export function createTree(spec: TreeSpec, options: TreeOptions): Tree {
  const root = checkedTree(spec);
  checkNotKeyed(root, root.id);
  checkTreeOptions('createTree', options, OPTION_FIELDS);
  return new DurableTree(root, options, { ...FEATURES, isJournalOptional: true });
}
