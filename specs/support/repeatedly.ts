import { createActor } from 'xstate';
import { periodic, type PeriodicTask } from '../../actors/background/periodic.actor.ts';
import type { Clock } from '../../machines/kernel/clock.ts';

/** Runs a feature's background task as a mesh would, but without a tree. Returns the function that stops it. */
export function repeatedly(clock: Clock, everyMs: number, run: PeriodicTask['run']): () => void {
  const { logic, input } = periodic(clock, { id: 'task', everyMs, run });
  const actor = createActor(logic, { clock, input: input({ incarnation: 1 }) }).start();
  return () => actor.stop();
}
