/** How supervision differs for keyed actors: their owner restarts, suspends and stops them. */
import type { Child } from '../child.ts';
import type { Cell } from '../delivery/cell.ts';
import { isStateIncompatible } from '../durable/errors.ts';
import { runningPromiseIn, stopAfterGrace } from '../calls/grace.ts';
import { DurablePolicy } from '../durable/policy.ts';
import { isMidStep } from '../durable/xstate-durable.ts';
import type { ExitReason } from '../exit-reason.ts';
import type { RestartTerms, StopTiming } from '../policy.ts';

export class KeyedPolicy extends DurablePolicy {
  override startFailed(child: Child, reason: ExitReason, cause: unknown): boolean {
    if (!child.supervisor.spec.keyed) return super.startFailed(child, reason, cause);
    if (!isStateIncompatible(reason)) return false;
    child.abortStart(cause);
    return true;
  }

  /** The actor continues elsewhere, so it finishes its step and gets no `mesh.stop`. */
  override beforeStop(child: Child, cell: Cell): StopTiming {
    if (!child.supervisor.spec.keyed) return super.beforeStop(child, cell);
    const hasGrace = child.shutdown !== 'brutal_kill' && runningPromiseIn(cell);
    if (!hasGrace && !isMidStep(cell)) return 'now';

    stopAfterGrace(child, cell, () => child.continueStop('now'));
    return 'later';
  }

  /** Crashes of keyed actors do not count towards the intensity. */
  override beforeRestart(child: Child, reason: ExitReason): RestartTerms {
    if (!child.supervisor.spec.keyed) return super.beforeRestart(child, reason);
    child.supervisor.retire(child);
    return 'taken_over';
  }
}
