import { LEAVE_TIMEOUT_MS } from '../../../machines/workload/agent-app.machine.ts';
import { agentMachine } from '../../../machines/workload/agent.machine.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { given, has, iff, when } from '../../support/model/invariants.ts';
import { agentModel } from '../../../runtime/built-in-machines/models/workload-models.ts';

machineSuite(agentMachine, {
  ...agentModel,
  invariants: {
    'joins with its own capacity': given('joinMesh', () => agentModel.input),
    'sends heartbeats for as long as it may have instances': iff(
      (s) => s.is('serving', 'retiring'),
      (s) => s.running.includes('sendHeartbeats') && s.last('sendHeartbeats').node === 'node-1',
    ),
    'crashes when its lease cannot be renewed': when(
      (s) => s.on === 'heartbeat.failed' && s.was('serving'),
      (s) => s.did('crash'),
    ),
    'changes its slots only while it serves, on a new assignment or on retire': iff(
      (s) => s.did('assignPairs'),
      (s) => s.was('serving') && ['assignments.changed', 'retire'].includes(s.on),
    ),
    'passes assignments on unchanged, and none on retire': given('assignPairs', (s) => ({
      node: 'node-1',
      assignments: s.event.assignments ?? [],
    })),
    'remembers its assignments': when(
      (s) => s.on === 'assignments.changed' && s.was('serving'),
      (s) => has(s.after, { assignments: s.event.assignments }),
    ),
    'never ignores `retire`': when('retire', (s) => s.is('retiring', 'retired')),
    'watches the assignments of its own node': given('watchAssignments', () => ({
      node: 'node-1',
    })),
    'retires only when no slot is left, or after the timeout': when(
      (s) => s.is('retired') && !s.was('joining'),
      (s) => s.was('retiring') && ['pairs.gone', 'after RETIRE_TIMEOUT_MS'].includes(s.on),
    ),
    'waits longer for its slots than they wait for their instances': when(
      (s) => s.did('watchPairs'),
      (s) => s.timers.RETIRE_TIMEOUT_MS > LEAVE_TIMEOUT_MS,
    ),
  },
});
