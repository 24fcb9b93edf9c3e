/**
 * Only the children in a machine's snapshot are stored, and XState lists one child per ID. All
 * children of `spawnChild` without an ID count as one. A displaced child keeps running, so a durable
 * actor lists it again under a key of its own.
 */
import {
  parentOf,
  processingStatusOf,
  scopeOf,
  snapshotOf,
  wrapStop,
} from '../xstate/internals.ts';
import { CELL, STOPPED, internals, type ActorInternals } from '../xstate/shape.ts';
import { childrenOf } from './stored-refs.ts';

/** Follows the child's ID in its key. Records store it. */
const SUFFIX = /#displaced\.\d+$/;

/** Called for each new or restored child, before its logic runs. */
export function keepDisplaced(child: ActorInternals): void {
  const parent = internals(parentOf(child));
  if (child.options.snapshot) {
    const { id } = child.options;
    if (id === undefined || !SUFFIX.test(id)) return;
    // Records of 0.5.0 have the ID only in the key.
    Object.assign(child, { id: child.id.replace(SUFFIX, '') });
    relistOnStop(child, parent);
  } else if (child.options.id === undefined || hasNamesake(child, parent)) listAfterStep(parent);
}

/** Deferring twice waits for the rest of the step, which may stop children. */
function listAfterStep(parent: ActorInternals): void {
  const scope = scopeOf(parent) as { defer(task: () => void): void };
  scope.defer(() => scope.defer(() => listDisplaced(parent)));
}

/** `stopChild` removes the child's ID from the snapshot, even if a newer child has that ID. */
function relistOnStop(child: ActorInternals, parent: ActorInternals): void {
  wrapStop(child, () => hasNamesake(child, parent) && listAfterStep(parent));
}

function hasNamesake(child: ActorInternals, parent: ActorInternals): boolean {
  for (const other of parent[CELL]?.owned ?? [])
    if (other.id === child.id && internals(other) !== child) return true;
  return false;
}

function listDisplaced(parent: ActorInternals): void {
  if (snapshotOf(parent)?.status !== 'active') return;
  // The step has spawned or stopped a child, so no earlier snapshot shares this object.
  const children = childrenOf(parent) as Record<string, unknown>;

  // A machine that spawns a child for each event must not grow.
  for (const key in children)
    if (SUFFIX.test(key) && !isLive(internals(children[key]))) delete children[key];

  const listed = new Set(Object.values(children));
  for (const child of parent[CELL]?.owned ?? []) {
    if (listed.has(child) || !isLive(internals(child))) continue;

    let number = 1;
    while (`${child.id}#displaced.${number}` in children) number++;
    children[`${child.id}#displaced.${number}`] = child;
    relistOnStop(internals(child), parent);
  }
}

const isLive = (actor: ActorInternals): boolean =>
  processingStatusOf(actor) !== STOPPED && snapshotOf(actor)?.status === 'active';
