import { expect, it } from 'vitest';
import { onSignals } from '../../../../runtime/library/commands/signals.ts';

it('onSignals aborts the work of this process when it forwards a signal', () => {
  const signals = onSignals();
  const passedOn: string[] = [];
  signals.forward((name) => passedOn.push(name));
  process.emit('SIGHUP', 'SIGHUP');
  signals.release();
  expect([passedOn, signals.signal.aborted]).toEqual([['SIGHUP'], true]);
});
