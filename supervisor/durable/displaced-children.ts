/**
 * Only the children in a machine's snapshot are stored, and XState lists one child per ID. All
 * children of `spawnChild` without an ID count as one. A displaced child keeps running, so a durable
 * actor lists it again under a key of its own. A child whose explicit ID is used again is not listed,
 * because programs replace reminders that way, and would get one reminder for each spawn.
 */
import { parentOf, processingStatusOf, scopeOf, snapshotOf } from '../xstate/internals.ts';
import { CELL, STOPPED, internals, type ActorInternals } from '../xstate/shape.ts';
import { childrenOf } from './stored-refs.ts';

/** Follows the child's ID in its key. Records store it. */
const SUFFIX = /#displaced\.\d+$/;
/** The key of a child without an ID. It becomes the child's ID if 0.5.0 has written the record. */
const NO_ID = 'undefined';

/** Called for each new or restored child, before its logic runs. */
export function keepDisplaced(child: ActorInternals, onUnstored: (id: string) => void): void {
  if (child.options.snapshot) {
    // Records of 0.5.0 have the ID only in the key.
    if (SUFFIX.test(child.id)) Object.assign(child, { id: child.id.replace(SUFFIX, '') });
    return;
  }

  const parent = internals(parentOf(child));
  if (child.options.id !== undefined && !hasNamesake(child, parent)) return;

  // Deferring twice waits for the rest of the step, which may stop children.
  const scope = scopeOf(parent) as { defer(task: () => void): void };
  scope.defer(() => scope.defer(() => listDisplaced(parent, onUnstored)));
}

function hasNamesake(child: ActorInternals, parent: ActorInternals): boolean {
  for (const other of parent[CELL]?.owned ?? [])
    if (other.id === child.id && internals(other) !== child) return true;
  return false;
}

function listDisplaced(parent: ActorInternals, onUnstored: (id: string) => void): void {
  if (snapshotOf(parent).status !== 'active') return;
  // The step has spawned a child, so no earlier snapshot shares this object.
  const children = childrenOf(parent) as Record<string, unknown>;

  // A machine that spawns a child for each event must not grow.
  for (const key in children)
    if (SUFFIX.test(key) && !isLive(internals(children[key]))) delete children[key];

  const listed = new Set(Object.values(children));
  for (const child of parent[CELL]?.owned ?? []) {
    if (listed.has(child) || !isLive(internals(child))) continue;
    const isReplaced = child.id !== NO_ID && child.id in children;
    if (isReplaced || typeof child.src !== 'string') {
      onUnstored(child.id);
      continue;
    }

    let number = 1;
    while (`${child.id}#displaced.${number}` in children) number++;
    children[`${child.id}#displaced.${number}`] = child;
  }
}

const isLive = (actor: ActorInternals): boolean =>
  processingStatusOf(actor) !== STOPPED && snapshotOf(actor)?.status === 'active';
