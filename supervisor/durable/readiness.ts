/**
 * What `ready` means for a durable child. The predicate describes the end of a start, so it often
 * rejects the later states in which an actor is stored. That must not fail the actor's restore.
 */
import type { AnyMachineSnapshot } from 'xstate';
import type { Child } from '../child.ts';
import type { ChildSpec } from '../child-spec.ts';
import type { Cell } from '../delivery/cell.ts';
import { isMachine, resumeCommandOf } from '../xstate/shape.ts';

/** Whether `ready` rejects the child only because it has left the state in which it became ready. */
function isPastReady({ durable, spec, snapshot, threadProxy }: Child): boolean {
  const { logic, ready } = spec as ChildSpec;
  if (durable?.readyIn === undefined || threadProxy || !isMachine(logic)) return false;

  try {
    const { context } = snapshot as AnyMachineSnapshot;
    return ready?.(logic.resolveState({ value: durable.readyIn, context })) === true;
  } catch {
    // A release has removed that state, or `ready` needs more than a state and a context.
    return false;
  }
}

/** A restored actor that has no work of its own would wait in vain for a change of state. */
export function skipsReady(child: Child, cell: Cell): boolean {
  const { durable, spec } = child;
  if (!durable?.isResumed || cell.owned?.size || durable.deadlines.all().length > 0) return false;
  return !resumeCommandOf((spec as ChildSpec).logic) && isPastReady(child);
}

export function toleratesStartTimeout(child: Child, cell: Cell): boolean {
  const { durable, path, supervisor } = child;
  if (!durable || cell.exit || !isPastReady(child)) return false;

  supervisor.scope.persistence?.host.warnings.once(
    `ready ${durable.tag.machine}`,
    `${path} was restored in a state that \`ready\` rejects, which delayed the start by its \`startTimeoutMs\`. The actor keeps running. To avoid the delay, let \`ready\` accept the states in which it works.`,
  );
  return true;
}

/** Later siblings depend on a child that has `ready`, so its effects cannot wait for the group commit. */
export function runEffectsBeforeNextSibling({ durable, spec, supervisor }: Child): void {
  if (!durable || !(spec as ChildSpec).ready || !supervisor.isBusy || supervisor.isSimple) return;
  if (durable.hasDeferredEffects) supervisor.scope.persistence?.commitNow(durable.path);
}
