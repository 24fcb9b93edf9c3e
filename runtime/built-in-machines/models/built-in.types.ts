/**
 * The type of each built-in machine by name. TypeDoc treats this file as external, so that the API
 * reference does not list every machine's events and context.
 */
import type { periodicMachine } from '../../../machines/background/periodic.machine.ts';
import type { coordinatorFrontMachine } from '../../../machines/coordinator/coordinator-front.machine.ts';
import type { recoveryMachine } from '../../../machines/coordinator/recovery.machine.ts';
import type { stateguardMachine } from '../../../machines/coordinator/stateguard.machine.ts';
import type { inboxMachine } from '../../../machines/gossip/inbox.machine.ts';
import type { outboxMachine } from '../../../machines/gossip/outbox.machine.ts';
import type { requesterMachine } from '../../../machines/gossip/requester.machine.ts';
import type { responderMachine } from '../../../machines/gossip/responder.machine.ts';
import type { syncMachine } from '../../../machines/gossip/sync.machine.ts';
import type { workerPoolMachine } from '../../../machines/pool/worker-pool.machine.ts';
import type { etcdMachine } from '../../../machines/servers/etcd.machine.ts';
import type { agentAppMachine } from '../../../machines/workload/agent-app.machine.ts';
import type { agentMachine } from '../../../machines/workload/agent.machine.ts';
import type { certificateMachine } from '../../../machines/workload/certificate.machine.ts';
import type { edgeMachine } from '../../../machines/workload/edge.machine.ts';
import type { instanceMachine } from '../../../machines/workload/instance.machine.ts';
import type { rolloutMachine } from '../../../machines/workload/rollout.machine.ts';
import type { supervisorMachine } from '../../../supervisor/supervisor.machine.ts';

export interface MachineTypes {
  readonly agent: typeof agentMachine;
  readonly 'agent-app': typeof agentAppMachine;
  readonly certificate: typeof certificateMachine;
  readonly 'coordinator-front': typeof coordinatorFrontMachine;
  readonly edge: typeof edgeMachine;
  readonly etcd: typeof etcdMachine;
  readonly inbox: typeof inboxMachine;
  readonly instance: typeof instanceMachine;
  readonly outbox: typeof outboxMachine;
  readonly periodic: typeof periodicMachine;
  readonly recovery: typeof recoveryMachine;
  readonly requester: typeof requesterMachine;
  readonly responder: typeof responderMachine;
  readonly rollout: typeof rolloutMachine;
  readonly stateguard: typeof stateguardMachine;
  readonly supervisor: typeof supervisorMachine;
  readonly sync: typeof syncMachine;
  readonly 'worker-pool': typeof workerPoolMachine;
}
