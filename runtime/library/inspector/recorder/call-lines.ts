import type { AnyActorRef, Snapshot } from 'xstate';
import { callIn } from '../../../../supervisor/calls/call-state.ts';
import { internals, srcOf } from '../../../../supervisor/xstate/shape.ts';
import type { CallLine } from '../ui/wire.types.ts';

/** The most calls shown per actor. */
const CALLS_MAX = 20;

/** Describes a promise's own call, or the calls of a machine and its child machines. */
export function callLines(snapshot: Snapshot<unknown> | undefined, name = ''): CallLine[] {
  const call = callIn(snapshot);
  if (call && typeof call.attempt === 'number') {
    const { attempt, error, dueAtMs, hasFailed } = call;
    return [{ name, attempt, error, dueAtMs, hasFailed }];
  }

  const { children } = (snapshot ?? {}) as { children?: Record<string, AnyActorRef | undefined> };
  return Object.values(children ?? {})
    .flatMap((child) =>
      child?.getSnapshot ? callLines(child.getSnapshot(), srcOf(internals(child))) : [],
    )
    .slice(0, CALLS_MAX);
}
