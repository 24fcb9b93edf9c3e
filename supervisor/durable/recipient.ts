/** Finds the receiver of a stored message, whether or not the receiver is running. */
import type { Child } from '../child.ts';
import { isSupervisorSpec, resumeOf, type AnyChildSpec } from '../child-spec.ts';
import type { Supervisor } from '../supervisor.ts';

/**
 * `later`: a durable child that does not exist right now. `missing`: a durable pool has no such
 * member. `unknown`: the tree has no such path. Undefined: the receiver is not durable.
 */
export type Recipient = Child | 'keyed' | 'later' | 'missing' | 'unknown' | undefined;

/**
 * Resolves the path through running supervisors, and through the specs of those that are not
 * running.
 */
export function recipientAt(root: Supervisor, path: string): Recipient {
  let supervisor: Supervisor | undefined = root;
  let spec: AnyChildSpec | undefined = root.spec;
  let child: Child | undefined;
  let parentPath = root.path;
  let absence: Recipient = 'later';
  if (!path.startsWith(`${parentPath}/`)) return undefined;

  for (const id of path.slice(parentPath.length + 1).split('/')) {
    if (!spec || !isSupervisorSpec(spec)) return undefined;
    if (spec.keyed) return 'keyed';
    child = supervisor?.children.get(id);
    if (child) spec = child.spec;
    else if (absence === 'later' && root.scope.persistence?.registry?.has(parentPath, id))
      return 'later';
    else if (spec.strategy === 'simple_one_for_one') {
      spec = spec.children?.[0];
      absence = 'missing';
    } else {
      spec = spec.children?.find((declared) => declared.id === id);
      // Reply addresses contain two slashes in a row.
      if (!spec) return path.includes('//') ? undefined : 'unknown';
      if (supervisor && !supervisor.isEnding) absence = 'unknown';
    }
    supervisor = child?.nested;
    parentPath = `${parentPath}/${id}`;
  }

  if (!spec || isSupervisorSpec(spec) || !resumeOf(spec) || spec.placement === 'thread')
    return undefined;
  return child ?? absence;
}
