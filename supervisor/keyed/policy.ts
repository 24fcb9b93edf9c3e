/** How supervision differs for keyed actors: their owner restarts, suspends and stops them. */
import type { Child } from '../child.ts';
import type { Cell } from '../delivery/cell.ts';
import { isStateIncompatible } from '../durable/errors.ts';
import { DurablePolicy } from '../durable/policy.ts';
import { hasRunningPromise, isMidStep } from '../durable/xstate-durable.ts';
import type { ExitReason } from '../exit-reason.ts';
import type { RestartTerms, StopTiming } from '../policy.ts';

/** How long an actor may take to finish its step when it must leave, or when its place is needed. */
export const STEP_GRACE_MS = 1000;

export class KeyedPolicy extends DurablePolicy {
  override startFailed(child: Child, reason: ExitReason, cause: unknown): boolean {
    if (!child.supervisor.spec.keyed) return super.startFailed(child, reason, cause);
    if (!isStateIncompatible(reason)) return false;
    child.abortStart(cause);
    return true;
  }

  /** The actor continues elsewhere. Its owner stops it once its step has ended and its promises have settled. */
  override beforeStop(child: Child, cell: Cell): StopTiming {
    if (!child.supervisor.spec.keyed) return 'default';
    if (child.shutdown !== 'brutal_kill')
      return hasRunningPromise(cell) || isMidStep(cell) ? 'later' : 'now';
    if (!isMidStep(cell)) return 'now';

    child.setTimer(STEP_GRACE_MS, () => child.kill());
    return 'later';
  }

  /** Crashes of keyed actors do not count towards the intensity. */
  override beforeRestart(child: Child, reason: ExitReason): RestartTerms {
    if (!child.supervisor.spec.keyed) return super.beforeRestart(child, reason);
    child.supervisor.retire(child);
    return 'taken_over';
  }
}
