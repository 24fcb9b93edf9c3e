/**
 * Lets the running promises of a stored actor finish before it stops, so that their results are stored
 * and the next incarnation does not repeat them. Promises that begin meanwhile are left to that incarnation.
 */
import type { Subscription } from 'xstate';
import { callIn, isRunning } from './call-state.ts';
import type { Child } from '../child.ts';
import type { ChildSpec } from '../child-spec.ts';
import type { Cell } from '../delivery/cell.ts';
import { descendantsOf } from '../xstate/child-machines.ts';
import { processingStatusOf, snapshotOf } from '../xstate/internals.ts';
import { RUNNING, stopCommandOf } from '../xstate/shape.ts';
import { isMidStep } from '../durable/xstate-durable.ts';

/** Messages for a moving actor wait, so this and STEP_GRACE_MS must stay below the five seconds of `ask`. */
const GRACE_MS_DEFAULT = 3000;
/** How long an actor may take to finish its step when it must leave, or when its place is needed. */
export const STEP_GRACE_MS = 1000;

/** If `mesh.stop` follows, `shutdown` is meant for that, and a promise may run until it arrives. */
export function graceMsOf({ shutdown, logic }: ChildSpec, isKeyed: boolean): number {
  if (shutdown === 'brutal_kill') return 0;
  const ms = shutdown === 'infinity' ? Infinity : (shutdown ?? GRACE_MS_DEFAULT);
  return !isKeyed && stopCommandOf(logic) ? Math.min(ms, GRACE_MS_DEFAULT) : ms;
}

export const runningPromiseIn = (top: Cell): Cell | undefined =>
  [top, ...descendantsOf(top)].find(({ actor }) => {
    const call = callIn(snapshotOf(actor));
    return call && isRunning(call) && processingStatusOf(actor) === RUNNING;
  });

/** Calls `stop` once the actor is at rest or its time is up, unless it exits first. */
export function stopAfterGrace(child: Child, top: Cell, stop: () => void): void {
  const { spec, durable, supervisor } = child;
  const { queue, clock, persistence } = supervisor.scope;
  let phase: 'promises' | 'step' | 'over' = 'promises';
  let subscription: Subscription | undefined;

  const isWaiting = (): boolean => phase !== 'over' && child.cell === top && !top.exit;
  const later = (work: () => void) => () => queue.post({ run: () => (isWaiting() && work(), 1) });
  const finish = (): void => {
    phase = 'over';
    stop();
  };

  const check = later(() => {
    subscription?.unsubscribe();
    if (isMidStep(top)) return persistence?.afterCommit(check);

    const promise = phase === 'promises' ? runningPromiseIn(top) : undefined;
    if (!promise) return finish();
    subscription = promise.actor?.subscribe({ next: check, error: check, complete: check });
  });

  const endGrace = later(() => {
    if (phase === 'step') return;
    phase = 'step';
    child.setTimer(STEP_GRACE_MS, later(finish));
    check();
  });

  if (durable) durable.life.isLeaving = true;
  const graceMs = graceMsOf(spec as ChildSpec, supervisor.spec.keyed !== undefined);
  if (graceMs === 0) return endGrace();

  if (graceMs < Infinity) child.setTimer(graceMs, endGrace);
  clock.whenSettled?.(endGrace);
  check();
}
