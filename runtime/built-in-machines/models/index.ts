/**
 * The entry point `mycelium-mesh/machines`, which exports the built-in state machines with their
 * test models. The machines describe the implementation, so their states, events and contexts can
 * change between releases.
 *
 * @module machines
 */
import type { AnyStateMachine } from 'xstate';
import { periodicMachine } from '../../../machines/background/periodic.machine.ts';
import { coordinatorFrontMachine } from '../../../machines/coordinator/coordinator-front.machine.ts';
import { recoveryMachine } from '../../../machines/coordinator/recovery.machine.ts';
import { stateguardMachine } from '../../../machines/coordinator/stateguard.machine.ts';
import { inboxMachine } from '../../../machines/gossip/inbox.machine.ts';
import { outboxMachine } from '../../../machines/gossip/outbox.machine.ts';
import { requesterMachine } from '../../../machines/gossip/requester.machine.ts';
import { responderMachine } from '../../../machines/gossip/responder.machine.ts';
import { syncMachine } from '../../../machines/gossip/sync.machine.ts';
import { workerPoolMachine } from '../../../machines/pool/worker-pool.machine.ts';
import { etcdMachine } from '../../../machines/servers/etcd.machine.ts';
import { agentAppMachine } from '../../../machines/workload/agent-app.machine.ts';
import { agentMachine } from '../../../machines/workload/agent.machine.ts';
import { certificateMachine } from '../../../machines/workload/certificate.machine.ts';
import { edgeMachine } from '../../../machines/workload/edge.machine.ts';
import { instanceMachine } from '../../../machines/workload/instance.machine.ts';
import { rolloutMachine } from '../../../machines/workload/rollout.machine.ts';
import { supervisorMachine } from '../../../supervisor/supervisor.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';
import type { MachineTypes } from './built-in.types.ts';
import { certificateModel } from './certificate-model.ts';
import {
  coordinatorFrontModel,
  stateguardModel,
  successfulRecoveryModel,
  peerlessRecoveryModel,
} from './coordinator-models.ts';
import { etcdModel } from './etcd-model.ts';
import {
  inboxModel,
  outboxModel,
  requesterModel,
  responderModel,
  syncModel,
} from './gossip-models.ts';
import { periodicModel } from './periodic-model.ts';
import { workerPoolModel } from './pool-model.ts';
import { supervisorModel } from './supervisor-model.ts';
import {
  agentAppModel,
  agentModel,
  edgeModel,
  instanceModel,
  requestModel,
  rolloutModel,
} from './workload-models.ts';

export { graphOptions } from '../../library/testing/model-paths.ts';

/** A built-in machine and its test models. */
export interface BuiltInMachine<TMachine extends AnyStateMachine = AnyStateMachine> {
  /** The statechart. Its effects are placeholders: replace them with `provide` before you run it. */
  readonly machine: TMachine;
  /** The model of the most common case, which is the first of `models`. */
  readonly model: ModelOptions<TMachine>;
  /** One model for each way to start the machine, such as each deployment strategy. */
  readonly models: readonly ModelOptions<TMachine>[];
}

const withModels = <TMachine extends AnyStateMachine>(
  machine: TMachine,
  ...models: [ModelOptions<NoInfer<TMachine>>, ...ModelOptions<NoInfer<TMachine>>[]]
): BuiltInMachine<TMachine> => ({ machine, model: models[0], models });

/**
 * Every built-in machine with its test models, by the name that `mesh machine ls` prints.
 *
 * @example
 * const { machine, model, models } = machines.rollout;
 * const paths = getShortestPaths(machine, graphOptions(model));
 * const { failures, uncovered } = testMachine(machine, models);
 */
export const machines: {
  readonly [Name in keyof MachineTypes]: BuiltInMachine<MachineTypes[Name]>;
} = {
  agent: withModels(agentMachine, agentModel),
  'agent-app': withModels(agentAppMachine, agentAppModel),
  certificate: withModels(certificateMachine, certificateModel),
  'coordinator-front': withModels(coordinatorFrontMachine, coordinatorFrontModel),
  edge: withModels(edgeMachine, edgeModel),
  etcd: withModels(etcdMachine, etcdModel),
  inbox: withModels(inboxMachine, inboxModel),
  instance: withModels(instanceMachine, instanceModel(false), instanceModel(true)),
  outbox: withModels(outboxMachine, outboxModel),
  periodic: withModels(periodicMachine, periodicModel),
  recovery: withModels(recoveryMachine, successfulRecoveryModel, peerlessRecoveryModel),
  requester: withModels(
    requesterMachine,
    requesterModel(),
    requesterModel({ reconciles: true }),
    requesterModel({ isContinued: true }),
    requesterModel({ pagesMax: 1 }),
  ),
  responder: withModels(responderMachine, responderModel),
  rollout: withModels(
    rolloutMachine,
    rolloutModel('blue_green'),
    rolloutModel('stop_first'),
    requestModel,
  ),
  stateguard: withModels(stateguardMachine, stateguardModel),
  supervisor: withModels(supervisorMachine, supervisorModel),
  sync: withModels(syncMachine, syncModel),
  'worker-pool': withModels(workerPoolMachine, workerPoolModel),
};
