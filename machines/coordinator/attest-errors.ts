import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** Errors for evidence that cannot be issued, fails verification or is not accepted. */
export const ATTEST_ERRORS = {
  MESH_ERR_ATTEST_MALFORMED: {
    hint: 'Use the same version of this program on both sides.',
    explain:
      'The evidence, or the vendor data that comes with it, has an invalid format. The message names the invalid field.',
  },
  MESH_ERR_ATTEST_TYPE: {
    hint: 'Add reference values for this kind of evidence to the manifest, or use another kind.',
    explain:
      'This type of evidence is unsupported, or the manifest has no reference values to compare it with.',
  },
  MESH_ERR_ATTEST_SOFTWARE_ONLY: {
    hint: 'Run the workload on confidential hardware, or set `hardware: optional` in the manifest.',
    explain:
      'The evidence is signed by a software key (`process`), but the manifest requires hardware ' +
      'attestation. Anyone who holds that key, or is root on its server, could have forged it.',
  },
  MESH_ERR_ATTEST_SIGNATURE: {
    hint: 'Do not trust the peer: its evidence was modified or forged.',
    explain:
      'A signature in the evidence is invalid: that of the node key, the chip, the quoting enclave ' +
      'or the vendor. The data was modified or signed with a different key.',
  },
  MESH_ERR_ATTEST_CHAIN: {
    hint: "Send the vendor's certificate chain, from the leaf to the pinned root.",
    explain:
      'The certificates in the evidence do not chain from the signing key to a pinned AMD or Intel ' +
      'root, or they describe a different chip, product or firmware than the report.',
  },
  MESH_ERR_ATTEST_EXPIRED: {
    retryable: true,
    hint: 'Fetch fresh collateral, and check the clocks of both servers.',
    explain:
      'A certificate, a revocation list, the collateral or the evidence itself has expired or is not yet valid.',
  },
  MESH_ERR_ATTEST_CLOCK: {
    retryable: true,
    hint: 'Correct the wrong clock, for example with `timedatectl set-ntp true` on that server.',
    explain:
      'The clocks of the two servers differ by more than an hour, so one server would see the ' +
      "other's certificates as expired or not yet valid.",
  },
  MESH_ERR_ATTEST_REVOKED: {
    hint: 'Do not trust that server. Contact its hardware vendor.',
    explain:
      "A certificate in the chain is on its issuer's revocation list, or the vendor has revoked " +
      "the platform's firmware.",
  },
  MESH_ERR_ATTEST_REPORT_DATA: {
    hint: 'Do not trust the peer: it may be relaying the evidence of another connection.',
    explain:
      'The evidence is genuine, but its report data belongs to a different TLS session, key, nonce or role.',
  },
  MESH_ERR_ATTEST_UNKNOWN_KEY: {
    hint: 'Add the node key to `referenceValues.process.nodeKeys` in the manifest.',
    explain: 'The process evidence is signed by a node key that is not listed in the manifest.',
  },
  MESH_ERR_ATTEST_GUEST_POLICY: {
    hint: 'Relaunch the guest with debugging and migration disabled, at privilege level 0.',
    explain:
      'The guest is not protected from its host: debugging or migration is allowed, or the report ' +
      'was requested at a lower privilege level.',
  },
  MESH_ERR_ATTEST_MEASUREMENT: {
    hint: 'Add the measurement to the manifest if you trust the image that was launched.',
    explain:
      'The evidence is genuine, but no reference value in the manifest matches its product, launch ' +
      'measurement, runtime registers and chip.',
  },
  MESH_ERR_ATTEST_TCB: {
    hint: "Update that server's firmware, or accept its TCB level in the manifest.",
    explain:
      "The platform's firmware or microcode is older than the manifest allows, or has a vendor " +
      'status that the manifest does not accept.',
  },
  MESH_ERR_ATTEST_HARDWARE: {
    retryable: true,
    hint: 'Run `mesh doctor` to see which kinds of attestation this server supports.',
    explain:
      'This server could not produce an attestation report. It has no confidential computing ' +
      'hardware, its host is not responding, or its firmware is too old.',
  },
  MESH_ERR_ATTEST_COLLATERAL: {
    retryable: true,
    hint: "Send the vendor's collateral for that platform with the quote.",
    explain:
      "Appraising a quote requires the vendor's collateral for the platform: TCB information, the " +
      'quoting enclave identity and revocation lists. Some of it is missing or is for a ' +
      'different platform.',
  },
} as const satisfies ErrorTable;

export type AttestErrorCode = keyof typeof ATTEST_ERRORS;

export const attestError = errorsOf(ATTEST_ERRORS);
