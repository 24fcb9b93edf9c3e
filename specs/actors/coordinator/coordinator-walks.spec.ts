/** A machine of a Coordinator whose effects answer at once, walked with its real bindings. */
import type { CoordinatorPorts } from '../../../actors/coordinator/ports/services.ts';
import { createRecoveryLogic } from '../../../actors/coordinator/recovery.actor.ts';
import { coordinatorError, historyError } from '../../../machines/coordinator/errors.ts';
import {
  recoveryMachine,
  type RecoveryResult,
} from '../../../machines/coordinator/recovery.machine.ts';
import {
  peerlessRecoveryModel,
  recoveryModel,
} from '../../../runtime/built-in-machines/models/coordinator-models.ts';
import type { Gates } from '../../support/model/gates.ts';
import { gated } from '../../support/model/gated.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';

/** What a call of the world throws, set before it is made. */
function createFault() {
  let fault: unknown;
  return {
    set: (error: unknown) => (fault = error),
    /** Throws what was set, once. */
    check: () => {
      const thrown = fault;
      fault = undefined;
      if (thrown !== undefined) throw thrown;
    },
  };
}

/** The error of the world that a try fails of, by the reason that it is to be given. */
const ERROR_OF: Readonly<Record<string, () => Error>> = {
  peer_refused: () => coordinatorError('MESH_ERR_COORDINATOR_PEER_REFUSED', 'It failed.'),
  wrong_seed: () => coordinatorError('MESH_ERR_COORDINATOR_WRONG_SEED', 'It failed.'),
  state_changed: () => coordinatorError('MESH_ERR_COORDINATOR_STATE_CHANGED', 'It failed.'),
  corrupt_history: () => historyError('MESH_ERR_HISTORY_CORRUPT', 'It failed.'),
  store_unavailable: () => historyError('MESH_ERR_HISTORY_UNAVAILABLE', 'It failed.'),
};

function recoveryWorld(gates: Gates) {
  const fault = createFault();
  let isNeeded = false;
  let jitter = 0;
  const ports = {
    cell: {
      held: { record: {} },
      view: () => ({ isSuperseded: false }),
      onStatus: () => () => {},
      get published() {
        fault.check();
        return { status: isNeeded ? 'recovering' : 'ready' };
      },
    },
    random: { fraction: () => jitter },
    directory: { peers: (signal: AbortSignal) => gates.wait('discoverPeers', signal) },
    history: { latest: () => gates.wait('latest') },
    warn: () => {},
  } as unknown as CoordinatorPorts;
  const attempt = {
    done: (result: RecoveryResult) => {
      gates.fail('latest', ERROR_OF[result.type === 'failed' ? result.reason : '']?.());
    },
    fail: (error: unknown) => gates.fail('latest', error),
  };
  return {
    logic: gated(createRecoveryLogic(ports), gates, ['checkState']),
    effects: {
      checkState: {
        done: (output: { isNeeded: boolean; jitter: number }) => {
          ({ isNeeded, jitter } = output);
          gates.open('checkState', undefined);
        },
        fail: (error: unknown) => {
          fault.set(error);
          gates.open('checkState', undefined);
        },
      },
      recoverFromPeer: attempt,
      continueAlone: attempt,
    },
  };
}

modelWalk(recoveryMachine, {
  models: [recoveryModel, peerlessRecoveryModel],
  bind: recoveryWorld,
  // The binding words a failure as its error does.
  essence: ({ failure, ...context }) => ({ ...context, failure: failure?.reason }),
});
