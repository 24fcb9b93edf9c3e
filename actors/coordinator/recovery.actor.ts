/** Binds peer recovery to the state in memory, the directory of peers and the transport. */
import { fromCallback, fromPromise } from 'xstate';
import { messageOf, recoveryFailureOf } from '../../machines/coordinator/errors.ts';
import {
  recoveryMachine,
  type RecoveryResult,
  type StateCheck,
} from '../../machines/coordinator/recovery.machine.ts';
import type { StateSummary } from '../../machines/coordinator/stateguard.machine.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { childSpec } from '../../supervisor/index.ts';
import { RECOVERY_ID } from './paths.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import { isRecoveryNeeded, recoverFromPeer, recoverWithOwnSeed } from './recover-state.ts';

type Provided = NonNullable<Parameters<typeof recoveryMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

export function createRecoveryLogic(ports: CoordinatorPorts) {
  const { cell } = ports;
  const resultOf = async (
    what: string,
    recovering: Promise<StateSummary>,
  ): Promise<RecoveryResult> => {
    try {
      return { type: 'recovered', state: await recovering };
    } catch (error) {
      const reason = recoveryFailureOf(codeOf(error));
      // Unexpected errors are left to the supervisor.
      if (reason === undefined) throw error;
      ports.warn(what, error);
      return { type: 'failed', reason, message: messageOf(error) };
    }
  };
  const actors: Bindings = {
    checkState: fromPromise(async (): Promise<StateCheck> => ({
      isNeeded: isRecoveryNeeded(ports),
      hasSeed: cell.current !== null,
      jitter: ports.random.fraction(),
    })),
    watchState: fromCallback(({ sendBack }) => {
      // The status is published a moment after a swap, so the cell is asked too.
      const isOutdated = (): boolean => isRecoveryNeeded(ports) && cell.view().isSuperseded;
      if (isOutdated()) sendBack({ type: 'state.outdated' });
      return cell.onStatus(({ status }) => {
        if (status === 'ready') sendBack({ type: 'state.current' });
        else if (isOutdated()) sendBack({ type: 'state.outdated' });
      });
    }),
    discoverPeers: fromPromise(({ signal }) => ports.directory.peers(signal)),
    recoverFromPeer: fromPromise(({ input: { peer }, signal }) =>
      resultOf(`recovering from ${peer}`, recoverFromPeer(ports, peer, signal)),
    ),
    continueAlone: fromPromise(({ signal }) =>
      resultOf('continuing without a peer', recoverWithOwnSeed(ports, signal)),
    ),
  };
  return recoveryMachine.provide({ actors });
}

/** Permanent: recovery rounds repeat forever, and a crash starts a new round. */
export const recoveryChildSpec = (
  logic: ReturnType<typeof createRecoveryLogic>,
  { random, recoveryWaitMs }: Pick<CoordinatorPorts, 'random' | 'recoveryWaitMs'>,
) =>
  childSpec({
    id: RECOVERY_ID,
    restart: 'permanent',
    logic,
    input: () => ({
      jitter: random.fraction(),
      ...(recoveryWaitMs !== undefined && { waitMs: recoveryWaitMs }),
    }),
    backoff: { minMs: 100, maxMs: 15_000, factor: 3, jitter: 0.2, resetAfterMs: 60_000 },
  });
