/** What the machines of a Coordinator can be told, and what its effects may answer. */
import type { Digest } from '../../../machines/kernel/ids.ts';
import { RECOVERY_FAILURES } from '../../../machines/coordinator/errors.ts';
import type { coordinatorFrontMachine } from '../../../machines/coordinator/coordinator-front.machine.ts';
import type { recoveryMachine } from '../../../machines/coordinator/recovery.machine.ts';
import type {
  GuardView,
  StateguardEvent,
  stateguardMachine,
} from '../../../machines/coordinator/stateguard.machine.ts';
import type { ModelOptions } from '../../../runtime/charts/testing/model-paths.ts';

/** The state that a Coordinator of these samples holds. */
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

/** A guard that begins. */
export const stateguardModel: ModelOptions<typeof stateguardMachine> = {
  input: undefined,
  samples: GUARD_SAMPLES,
  outputs: { readHistory: Object.values(GUARD_VIEWS) },
};

/** A recovery that begins. One that succeeds takes the way of one that finds the store unreadable. */
export const recoveryModel: ModelOptions<typeof recoveryMachine> = {
  input: { jitter: 0.5 },
  samples: [{ type: 'mesh.stop' }],
  outputs: {
    checkState: [
      { isNeeded: true, jitter: 0 },
      { isNeeded: false, jitter: 0.5 },
    ],
    discoverPeers: [[], ['a'], ['a', 'b']],
    recoverFromPeer: RECOVERY_FAILURES.filter((reason) => reason !== 'no_peers').map((reason) => ({
      type: 'failed',
      reason,
      message: 'It failed.',
    })),
  },
};

/** What the front of these samples is given. */
export const FRONT_ADDRESS = { host: '127.0.0.1', port: 7443 };
export const FRONT_CERTIFICATE = {
  spiffeId: 'spiffe://mesh.local/workload/a',
  notAfterMs: 1,
};

/** A front that opens. */
export const coordinatorFrontModel: ModelOptions<typeof coordinatorFrontMachine> = {
  input: undefined,
  samples: [
    { type: 'front.ended' },
    { type: 'certificate.renewed', certificate: FRONT_CERTIFICATE },
    { type: 'certificate.failed', message: 'It is not named.' },
    { type: 'mesh.stop' },
  ],
  outputs: { openFront: [FRONT_ADDRESS] },
};
