/** Keeps as much as possible of a finished actor whose last step cannot be stored. */
import type { Cell } from '../delivery/cell.ts';
import { internals } from '../xstate/shape.ts';
import type { Undo } from './undo.ts';

/**
 * Serializes the finished actor without its output, with the context from before its last step, or
 * with both changes. Returns undefined if none of these can be stored.
 */
export function storableResult(
  cell: Cell,
  undo: Undo,
  serialize: () => string,
): string | undefined {
  const actor = internals(cell.actor);
  const last = actor._snapshot;
  const before = undo.beforeFinish(actor);
  const noOutput = { output: undefined };
  const older = before && 'context' in before && { context: before.context };

  for (const change of older ? [noOutput, older, { ...noOutput, ...older }] : [noOutput]) {
    actor._snapshot = { ...last, ...change };
    try {
      return serialize();
    } catch {
      // The caller has reported why the last step cannot be stored.
    } finally {
      actor._snapshot = last;
    }
  }
  return undefined;
}
