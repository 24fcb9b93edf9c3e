/** Waits for a running program without looking at real time. */
import { settle } from '../../support/virtual-clock.ts';
import type { Subject } from './subject.ts';
import type { World } from './world.ts';

/** Limits a wait during which timers without a delay keep setting each other. */
const TIMERS_MAX = 1000;

/** Resolves once only a timer or the script can make the program continue. */
export async function rest(subject: Subject, world: World): Promise<void> {
  let activity: number;
  do {
    activity = world.activity;
    // A chain of commits takes several turns of the event loop.
    await settle();
    await subject.catchUp?.();
  } while (world.activity !== activity);
}

/** Fires the timers of the next `ms` milliseconds, and lets the program come to rest after each. */
export async function passTime(subject: Subject, world: World, ms: number): Promise<void> {
  const endMs = subject.clock.now() + ms;
  let isOver = false;

  for (let timers = 0; !isOver && timers < TIMERS_MAX; timers++) {
    await rest(subject, world);

    // Set last, this timer fires after all others that are due by then.
    const { clock } = subject;
    const end = clock.setTimeout(() => (isOver = true), endMs - clock.now());
    await clock.step(0);
    clock.clearTimeout(end);
  }
}
