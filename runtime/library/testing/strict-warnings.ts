/** Warns in tests about the values of a context that a restore changes, which production accepts silently. */
import { DurableTree } from '../../../supervisor/durable/durable-tree.ts';
import type { StorageWarnings } from '../../../supervisor/durable/storage-warnings.ts';
import { actorAt, addressOf, familyOf } from '../../../supervisor/durable/stored-refs.ts';
import { GETTER, entriesOf } from '../../../supervisor/durable/suspect-values.ts';
import type { Tree } from '../../../supervisor/index.ts';
import { snapshotOf } from '../../../supervisor/xstate/internals.ts';
import { internals, type ActorInternals } from '../../../supervisor/xstate/shape.ts';
import { MACHINE_STUBS } from './explore/stubs.ts';

const CHANGES = {
  shared:
    'are one object, but a restore makes them two. Store an id in one place, or freeze the object if its identity does not matter.',
  getter: 'is a getter, but a restore makes it a fixed value. Compute the value where it is used.',
  stopped:
    'is a ref to a stopped child, whose state a restore drops. Copy what you need into the context, and clear the ref.',
};

type Report = (kind: keyof typeof CHANGES, at: string) => void;

/** A callback has no state to lose, and neither has a promise without a result. */
function losesState(ref: object, root: ActorInternals): boolean {
  const address = addressOf(ref, root);
  if (!address || actorAt(root, address) === ref) return false;
  const { context, output, error } = snapshotOf(ref) as Record<string, unknown>;
  return (context ?? output ?? error) !== undefined || MACHINE_STUBS.has(internals(ref).logic);
}

/** Each context is searched alone, because XState itself shares a value between an input and its source. */
function searchContext(context: unknown, root: ActorInternals, report: Report): void {
  const places = new Map<object, string>();
  const visit = (value: unknown, at: string): void => {
    if (value === GETTER) return report('getter', at);
    if (typeof value !== 'object' || value === null) return;
    if (losesState(value, root)) return report('stopped', at);

    const first = places.get(value);
    if (first !== undefined)
      return Object.isFrozen(value) ? undefined : report('shared', `${first} and ${at}`);
    // Only a value with contents gets a place, so dates, refs and empty constants may repeat.
    for (const [key, inner] of entriesOf(value)) {
      places.set(value, at);
      visit(inner, value instanceof Map ? `${at}.get(…)` : `${at}.${String(key)}`);
    }
  };
  visit(context, 'context');
}

/** Makes a tree warn of every loss that it can detect. Trees that have the same `shared` warn once in all. */
export function warnStrictly(tree: Tree, shared?: Pick<StorageWarnings, 'once'>): void {
  const warnings = DurableTree.warningsOf(tree as DurableTree);
  warnings.isStrict = true;
  if (shared) warnings.once = shared.once.bind(shared);

  warnings.onStored = (machine, { actor, path }) => {
    const root = internals(actor);
    for (const member of familyOf(root)) {
      const { status, context } = snapshotOf(member) as Record<string, unknown>;
      const owner = member === root ? path : `the child ${member.id} of ${path}`;
      if (status === 'active')
        searchContext(context, root, (kind, at) =>
          warnings.once(
            `restore ${kind} ${machine}`,
            `In ${owner} (${machine}), ${at} ${CHANGES[kind]}`,
          ),
        );
    }
  };
}
