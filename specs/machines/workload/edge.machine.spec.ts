import { edgeMachine } from '../../../machines/workload/edge.machine.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { has, iff, when } from '../../support/model/invariants.ts';
import { edgeModel } from '../../../runtime/built-in-machines/models/workload-models.ts';

machineSuite(edgeMachine, {
  ...edgeModel,
  invariants: {
    'publishes routes as soon as its port is open, and not before': iff(
      'done openEdge',
      (s) => s.did('publishRoutes') && s.after.port === 8080,
    ),
    'shows the size of the latest routing table': when(
      (s) => s.on === 'routes.published' && s.was('listening'),
      (s) => has(s.after, { apps: 1, targets: 1 }),
    ),
    'crashes rather than serve stale routes': when(
      (s) => s.on === 'routes.failed' && s.was('listening'),
      (s) => s.did('crash'),
    ),
    'gives open requests five seconds, and waits longer than that': when(
      (s) => s.on === 'mesh.stop' && !s.was('closing'),
      (s) => s.last('closeEdge').deadlineMs === 5_000 && s.timers.CLOSE_TIMEOUT_MS > 5_000,
    ),
    'is closed after the attempt to close, whatever its result': iff(
      (s) => s.is('closed'),
      ['done closeEdge', 'error closeEdge', 'after CLOSE_TIMEOUT_MS'],
    ),
  },
});
