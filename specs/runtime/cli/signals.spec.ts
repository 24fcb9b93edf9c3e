import { expect, it } from 'vitest';
import { onSignals } from '../../../runtime/cli/signals.ts';

it('aborts what this process still does when it passes a signal on', () => {
  const signals = onSignals();
  const passedOn: string[] = [];
  signals.forward((name) => passedOn.push(name));
  process.emit('SIGHUP', 'SIGHUP');
  signals.release();
  expect([passedOn, signals.signal.aborted]).toEqual([['SIGHUP'], true]);
});
