import { periodicMachine } from '../../../machines/background/periodic.machine.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { iff, when } from '../../support/model/invariants.ts';
import { periodicModel } from '../../../runtime/built-in-machines/models/periodic-model.ts';

/** Whether `run` arrived during the run that ends with this step. */
const wasRequested = (step): boolean => step.previous.on === 'run' && step.previous.was('running');

machineSuite(periodicMachine, {
  ...periodicModel,
  invariants: {
    'starts a run only while waiting, when the delay ends or on request': iff(
      (s) => s.did('runTask'),
      (s) => s.was('waiting') && ['after delay', 'run'].includes(s.on),
    ),
    'waits as long as the last run asked, unless a request arrived during that run': when(
      'done runTask',
      (s) => s.timers.delay === (wasRequested(s) ? 0 : 2_000) && s.after.lastRunAtMs === 7,
    ),
    'gives every run a timeout': when(
      (s) => s.did('runTask'),
      (s) => s.timers.timeout === 9_000,
    ),
    'crashes when a run times out': iff(
      (s) => s.on === 'after timeout' && s.was('running'),
      (s) => s.did('crash'),
    ),
    'stops only after the aborted run has settled or timed out': iff(
      (s) => s.is('stopped'),
      (s) => s.was('stopping') && ['done awaitTask', 'after timeout'].includes(s.on),
    ),
  },
});
