import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** Errors for rejected Coordinator requests and failed recoveries. */
export const COORDINATOR_ERRORS = {
  MESH_ERR_COORDINATOR_NO_MANIFEST: {
    hint: 'Set the first manifest with `mesh coordinator set-manifest`.',
    explain: 'The Coordinator has no manifest yet, so it cannot issue certificates.',
  },
  MESH_ERR_COORDINATOR_NEEDS_RECOVERY: {
    retryable: true,
    hint: 'Wait for another Coordinator, or use a seed share: `mesh coordinator recover`.',
    explain:
      'This Coordinator does not have the current state in memory: it was restarted, or ' +
      'another Coordinator set a newer manifest. It asks the other Coordinators ' +
      'automatically. If none of them is ready, the owner of a seed share has to recover it.',
  },
  MESH_ERR_COORDINATOR_STORE_UNAVAILABLE: {
    retryable: true,
    hint: 'Check the cause, and the disk that stores the history.',
    explain:
      'The history cannot be read or verified, so the Coordinator does not know the latest ' +
      'state. It tries again automatically.',
  },
  MESH_ERR_COORDINATOR_MANIFEST_INVALID: {
    hint: 'Correct the manifest fields listed in the message.',
    explain:
      'A manifest field is missing, unknown or invalid; a policy has no usable name or shares one ' +
      'with another workload; a coordinator or edge policy lists neither node keys nor ' +
      'measurements; or a policy document is not listed in the manifest. Nothing was changed.',
  },
  MESH_ERR_COORDINATOR_MANIFEST_CONFLICT: {
    hint: 'Run `mesh coordinator manifest`, merge your changes, and run the command on its last line.',
    explain:
      'Someone else set a manifest in the meantime, so this request is based on an outdated one. Nothing was changed.',
  },
  MESH_ERR_COORDINATOR_NOT_OWNER: {
    hint: 'Use a workload owner key that is listed in the current manifest.',
    explain:
      'Replacing the manifest requires one of the workload owner keys that it lists. A manifest ' +
      'without such keys can never be replaced.',
  },
  MESH_ERR_COORDINATOR_IDEMPOTENCY_KEY: {
    hint: 'Send 32 to 128 random hex digits, and the same ones when you repeat the request.',
    explain:
      'The seed shares of the first manifest can be fetched again with the idempotency key of ' +
      'the request until they are confirmed. The key must therefore be valid and hard to ' +
      'guess.',
  },
  MESH_ERR_COORDINATOR_NOT_AUTHORISED: {
    hint: 'Add a policy with the required role for this caller to the manifest.',
    explain:
      'The evidence is valid, but the manifest has no policy for the identity that it proves, or ' +
      'the request needs the coordinator role and the policy has a different one.',
  },
  MESH_ERR_COORDINATOR_NOT_SEED_OWNER: {
    hint: 'Use a seed share owner key that is listed in the stored manifest.',
    explain: 'Only the owner of a seed share may recover a Coordinator manually.',
  },
  MESH_ERR_COORDINATOR_PEER_AVAILABLE: {
    hint: 'Wait for recovery from the other Coordinator, or use --force.',
    explain:
      'Another Coordinator is ready and can hand over its state. Recovery with a seed share ' +
      'creates a new mesh key, and the two Coordinators would then disagree.',
  },
  MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS: {
    hint: 'Nothing to do: the Coordinator does not need recovery.',
    explain:
      'The Coordinator is ready, or its history has no state to recover. If the history was lost, ' +
      'restore it with `mesh coordinator recover --history FOLDER`.',
  },
  MESH_ERR_COORDINATOR_SEED_MALFORMED: {
    hint: 'Pass the decrypted share unchanged: a 64-byte seed and a 32-byte salt.',
    explain: 'The seed must be 64 bytes long and the salt 32 bytes.',
  },
  MESH_ERR_COORDINATOR_WRONG_SEED: {
    hint: 'Use the seed share of this mesh.',
    explain:
      'The seed does not match the signature of the latest transition: it belongs to another ' +
      'mesh, or the history was changed.',
  },
  MESH_ERR_COORDINATOR_STATE_CHANGED: {
    retryable: true,
    hint: 'Nothing to do: recovery starts again automatically.',
    explain:
      "The latest transition changed during recovery, or the other Coordinator's state does not match the history.",
  },
  MESH_ERR_COORDINATOR_PEER_REFUSED: {
    retryable: true,
    hint: 'Check the log of the other Coordinator. It must be ready, and the manifest must list both.',
    explain:
      'The other Coordinator could not be reached, did not prove its identity, refused to ' +
      'hand over its state, or sent an invalid answer.',
  },
  MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED: {
    hint: 'Send a P-256, P-384 or Ed25519 key, and request only host names and IP addresses.',
    explain:
      'The requested or presented certificate has an unsupported key type, a name that cannot be ' +
      'certified, or unexpected extensions.',
  },
  MESH_ERR_COORDINATOR_INITIALISED: {
    hint: 'Start it with `mesh coordinator start`, or specify another folder with --folder.',
    explain:
      'The folder already has a Coordinator. Nothing was changed, because a new one would ' +
      'replace the keys that owners and other Coordinators rely on.',
  },
  MESH_ERR_COORDINATOR_CONFIG: {
    hint: 'Create a Coordinator with `mesh coordinator init`, or correct its coordinator.json.',
    explain:
      "The Coordinator's coordinator.json is missing, is not valid JSON, or has an unknown or invalid field.",
  },
} as const satisfies ErrorTable;

export const coordinatorError = errorsOf(COORDINATOR_ERRORS);

/** Returns an error's message followed by the message of its cause. */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { message, cause } = error;
  return cause instanceof Error ? `${message} ${cause.message}` : message;
}

/** Why a recovery failed. */
export const RECOVERY_FAILURES = [
  'no_peers',
  'peer_refused',
  'wrong_seed',
  'state_changed',
  'corrupt_history',
  'store_unavailable',
] as const;

export type RecoveryFailure = (typeof RECOVERY_FAILURES)[number];

const FAILURES: Readonly<Record<string, RecoveryFailure>> = {
  MESH_ERR_COORDINATOR_PEER_REFUSED: 'peer_refused',
  MESH_ERR_COORDINATOR_WRONG_SEED: 'wrong_seed',
  MESH_ERR_COORDINATOR_SEED_MALFORMED: 'wrong_seed',
  MESH_ERR_COORDINATOR_STATE_CHANGED: 'state_changed',
  MESH_ERR_COORDINATOR_MANIFEST_INVALID: 'corrupt_history',
  MESH_ERR_HISTORY_CORRUPT: 'corrupt_history',
  MESH_ERR_HISTORY_MISSING: 'corrupt_history',
  MESH_ERR_HISTORY_ROLLED_BACK: 'corrupt_history',
  MESH_ERR_HISTORY_UNAVAILABLE: 'store_unavailable',
};

/** Maps an error code to a recovery failure. Returns `undefined` for unexpected errors. */
export const recoveryFailureOf = (code: string | undefined): RecoveryFailure | undefined =>
  code === undefined ? undefined : FAILURES[code];

/** Errors for a Coordinator's history: its content, latest transition and minimum generation. */
export const HISTORY_ERRORS = {
  MESH_ERR_HISTORY_UNAVAILABLE: {
    retryable: true,
    hint: 'Check the cause, and the disk that stores the history.',
    explain:
      'The history could not be read or written. An interrupted write may have succeeded, so ' +
      'the Coordinator reads the history again before it continues.',
  },
  MESH_ERR_HISTORY_MISSING: {
    hint: 'Restore the copy that `verify` saved, with `mesh coordinator recover --history FOLDER`.',
    explain:
      'The latest transition refers to a manifest, a policy or an earlier transition that is ' +
      'missing from the history. Somebody deleted it.',
  },
  MESH_ERR_HISTORY_CORRUPT: {
    hint: 'Restore the copy that `verify` saved, with `mesh coordinator recover --history FOLDER`.',
    explain:
      'The history is corrupt: an entry does not match its SHA-256, the latest transition or the ' +
      'minimum generation is malformed, or the chain of transitions does not terminate.',
  },
  MESH_ERR_HISTORY_ROLLED_BACK: {
    hint: 'Restore the newest history with `mesh coordinator recover --history FOLDER`, and find out who replaced it.',
    explain:
      'The history is older than, or has diverged from, the one this Coordinator has already seen: ' +
      'the minimum generation, which is stored separately, is not in the chain of transitions. ' +
      'An old manifest could admit workloads that a newer one excludes, so it is not used.',
  },
  MESH_ERR_HISTORY_TOO_LARGE: {
    hint: 'Shorten the manifest or the policy.',
    explain: 'A manifest or policy document is limited to 1 MiB.',
  },
} as const satisfies ErrorTable;

export const historyError = errorsOf(HISTORY_ERRORS);
