import { etcdMachine } from '../../../machines/servers/etcd.machine.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { etcdModel } from '../../../runtime/built-in-machines/models/etcd-model.ts';
import { has, iff, when } from '../../support/model/invariants.ts';

const WAITING = ['backingOff', 'waitingForDisk', 'damaged'];

const since = (steps, isBoundary) => steps.slice(steps.findLastIndex(isBoundary) + 1);
const beginsToWait = (s) => s.is(...WAITING) && !s.was(...WAITING);
const failures = (s) =>
  since(s.path(), (one) => one.is('stopped', 'stopping', 'stable')).filter(beginsToWait).length;
const damagedExits = (s) =>
  since(
    s.path(),
    (one) => one.is('stopped', 'stopping') || (one.was('running') && one.event.isDamaged === false),
  ).filter((one) => one.was('running') && one.event.isDamaged).length;

machineSuite(etcdMachine, {
  ...etcdModel,
  invariants: {
    'launches only when etcd becomes wanted or a backoff ends': iff(
      (s) => s.did('launchProcess'),
      (s) => s.on === 'after backoff' || (s.on === 'etcd.wanted' && s.was('stopped', 'stopping')),
    ),
    'plans no further start once etcd is released': when('etcd.released', (s) =>
      s.is('stopping', 'stopped'),
    ),
    'retries after every exit that nobody asked for': when(
      (s) => s.on === 'process.exited' && s.was('running'),
      beginsToWait,
    ),
    'retries after a start that fails or hangs': when(
      ['error launchProcess', 'after START_TIMEOUT_MS'],
      beginsToWait,
    ),
    'doubles the wait from one second up to ten': when(
      beginsToWait,
      (s) => s.timers.backoff === Math.min(10_000, 500 * 2 ** failures(s)),
    ),
    'reports etcd as down from the third failure, and its data as damaged from the third such exit':
      when(beginsToWait, (s) =>
        has(s.last('publishHealth'), { isDown: failures(s) >= 3, isDamaged: damagedExits(s) >= 3 }),
      ),
    'is damaged only after three such exits': when(
      (s) => s.on === 'process.exited' && s.was('running'),
      (s) => s.is('damaged') === damagedExits(s) >= 3,
    ),
    'waits for the disk exactly when it is full': iff(
      (s) => s.is('waitingForDisk') && s.was('starting'),
      (s) => s.event.output === 'diskFull',
    ),
    'does not report an etcd that stays up as down': when(
      (s) => s.is('up'),
      (s) => !s.last('publishHealth').isDown,
    ),
    'reports no problem while etcd is stable or not wanted': when(
      (s) => s.is('stable', 'stopping', 'stopped'),
      (s) => has(s.last('publishHealth'), { isDown: false, isDamaged: false }),
    ),
  },
});
