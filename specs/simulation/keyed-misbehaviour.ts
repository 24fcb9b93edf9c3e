/** The events that make a simulated keyed actor misbehave, and those that prepare it. */
import { assign, createMachine, fromPromise, raise } from 'xstate';
import { pause } from '../../machines/kernel/clock.ts';

/** The simulation ends an endless step after this many microsteps, and counts that as a frozen process. */
const FROZEN_MICROSTEPS = 300_000;

/** Returns the `more` of `auditedOf`. `die` kills the actor's process. */
export function misbehaviour({ clock, die, onFrozen, onWatching }) {
  const spin = assign(({ context: { spins } }) => {
    if (spins < FROZEN_MICROSTEPS) return { spins: spins + 1 };
    onFrozen();
    throw new Error('frozen');
  });
  const keep = assign({ marks: ({ context, event }) => [...context.marks, event.mark] });
  const forever = () => new Promise(() => {});
  return {
    context: { seal: 'intact', marks: [], spins: 0, filling: '' },
    on: {
      keep: { actions: keep },
      grow: { actions: assign({ filling: ({ event }) => 'x'.repeat(event.chars) }) },
      pay: '.paying',
      watch: '.watching',
      spin: '.spinning',
      spinLater: { target: '.windingUp', actions: keep },
      echo: { actions: [spin, raise({ type: 'echo' })] },
      killNow: { guard: () => (die(), false) },
      killLater: '.killing',
    },
    states: {
      paying: {
        invoke: { id: 'payment', src: createMachine({ id: 'payment' }) },
        after: { 3_600_000: 'idle' },
      },
      watching: {
        invoke: { src: fromPromise(({ self }) => (onWatching(self._parent.id), forever())) },
      },
      windingUp: { after: { 100: 'spinning' } },
      spinning: { always: { actions: spin } },
      killing: { invoke: { src: fromPromise(() => pause(clock, 200).then(die).then(forever)) } },
    },
  };
}
