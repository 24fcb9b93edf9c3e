/** The test models of the Coordinator's machines. */
import type { Digest } from '../../../machines/kernel/ids.ts';
import { RECOVERY_FAILURES } from '../../../machines/coordinator/errors.ts';
import type { coordinatorFrontMachine } from '../../../machines/coordinator/coordinator-front.machine.ts';
import type { recoveryMachine } from '../../../machines/coordinator/recovery.machine.ts';
import type {
  GuardView,
  StateguardEvent,
  stateguardMachine,
} from '../../../machines/coordinator/stateguard.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';

/** The state of the sample Coordinator. */
export const SUMMARY = { transition: 'ab'.repeat(32) as Digest, generation: 1 };

type ViewName = 'EMPTY' | 'ONLY_STORED' | 'HELD' | 'SUPERSEDED';

export const GUARD_VIEWS: Readonly<Record<ViewName, GuardView>> = {
  EMPTY: { held: null, isStored: false, isSuperseded: false },
  ONLY_STORED: { held: null, isStored: true, isSuperseded: true },
  HELD: { held: SUMMARY, isStored: true, isSuperseded: false },
  SUPERSEDED: { held: SUMMARY, isStored: true, isSuperseded: true },
};

const GUARD_SAMPLES: readonly StateguardEvent[] = [
  ...Object.values<GuardView>(GUARD_VIEWS).flatMap((view): StateguardEvent[] => [
    { type: 'history.observed', view },
    { type: 'state.swapped', view },
  ]),
  { type: 'history.failed', message: 'The disk is full.' },
  { type: 'mesh.stop' },
];

export const stateguardModel: ModelOptions<typeof stateguardMachine> = {
  input: undefined,
  samples: GUARD_SAMPLES,
  outputs: { readHistory: Object.values(GUARD_VIEWS) },
};

/** A recovery with a fixed delay, in which every peer fails. */
export const recoveryModel: ModelOptions<typeof recoveryMachine> = {
  input: { jitter: 0.5, waitMs: 15_000 },
  samples: [{ type: 'state.outdated' }, { type: 'state.current' }, { type: 'mesh.stop' }],
  outputs: {
    checkState: [
      { isNeeded: true, hasSeed: true, jitter: 0 },
      { isNeeded: false, hasSeed: true, jitter: 0.5 },
    ],
    continueAlone: [{ type: 'failed', reason: 'store_unavailable', message: 'It failed.' }],
    discoverPeers: [[], ['a'], ['a', 'b']],
    recoverFromPeer: RECOVERY_FAILURES.filter((reason) => reason !== 'no_peers').map((reason) => ({
      type: 'failed',
      reason,
      message: 'It failed.',
    })),
  },
};

/** A recovery in which a peer may also hand over its state. */
export const successfulRecoveryModel: ModelOptions<typeof recoveryMachine> = {
  ...recoveryModel,
  outputs: {
    ...recoveryModel.outputs,
    continueAlone: [{ type: 'recovered', state: SUMMARY }],
    recoverFromPeer: [
      { type: 'recovered', state: SUMMARY },
      ...RECOVERY_FAILURES.map((reason) => ({ type: 'failed', reason, message: 'It failed.' })),
    ],
  },
};

/** A recovery with the default delays, which finds no peer. */
export const peerlessRecoveryModel: ModelOptions<typeof recoveryMachine> = {
  ...recoveryModel,
  input: { jitter: 0.5 },
  outputs: { ...recoveryModel.outputs, discoverPeers: [[]] },
};

/** The address and certificate of the sample listener. */
export const FRONT_ADDRESS = { host: '127.0.0.1', port: 7443 };
export const FRONT_CERTIFICATE = {
  spiffeId: 'spiffe://mesh.local/workload/a',
  notAfterMs: 1,
};

export const coordinatorFrontModel: ModelOptions<typeof coordinatorFrontMachine> = {
  input: undefined,
  samples: [
    { type: 'front.ended' },
    { type: 'certificate.renewed', certificate: FRONT_CERTIFICATE },
    { type: 'certificate.failed', message: 'The manifest does not list this Coordinator.' },
    { type: 'mesh.stop' },
  ],
  outputs: { openFront: [FRONT_ADDRESS] },
};
