import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** Errors for rejected envelopes. None of them is retryable. */
export const ENVELOPE_ERRORS = {
  MESH_ERR_ENVELOPE_MALFORMED: {
    hint: 'Send a version 1 envelope as canonical JSON, without extra fields.',
    explain:
      'An envelope has exactly one wire format: RFC 8785 canonical JSON of the header, body and ' +
      'signature, with no unknown fields, lower-case hex and canonical base64. An ambiguous ' +
      'encoding would let two peers read different messages under one signature.',
  },
  MESH_ERR_ENVELOPE_TOO_LARGE: {
    hint: 'Shorten the body, or split it over several messages.',
    explain:
      'A body is limited to 64 KiB and its envelope to 96 KiB. A meta message, which carries other ' +
      'envelopes, is limited to 1 MiB. The limits keep a sender from exhausting memory.',
  },
  MESH_ERR_ENVELOPE_VERSION: {
    hint: 'Upgrade the older of the two programs.',
    explain:
      'This program does not support the version in the header, so it rejects the message. ' +
      'Peers on the newer version keep the message for later.',
  },
  MESH_ERR_ENVELOPE_KIND: {
    hint: 'Use the kind public, direct, group or meta, or upgrade to support newer kinds.',
    explain:
      'The kind decides who may read a message, so a message of an unknown kind is never ' +
      'passed on.',
  },
  MESH_ERR_ENVELOPE_ID: {
    hint: 'Drop the message; its id is the SHA-256 of the signed bytes of its header.',
    explain:
      'Every receiver recomputes the message ID. Accepting a mismatch would let a peer hide one ' +
      'message behind the ID of another.',
  },
  MESH_ERR_ENVELOPE_BODY: {
    hint: 'Drop the message; its body is not the one that its author signed.',
    explain: 'The body does not match the SHA-256 in the signed header.',
  },
  MESH_ERR_ENVELOPE_KEY: {
    hint: 'Drop the key; a peer id is the SHA-256 of the raw Ed25519 public key.',
    explain:
      'The key does not belong to that peer, or is invalid: not 32 bytes long, not canonical, or ' +
      'of small order (which would let anyone forge signatures).',
  },
  MESH_ERR_ENVELOPE_SIGNATURE: {
    hint: 'Ignore the message; other messages of its author are not affected.',
    explain:
      'The signature does not match the sender and the header. The message was changed, or ' +
      'somebody else wrote it.',
  },
  MESH_ERR_ENVELOPE_EXPIRED: {
    hint: 'Nothing to do: messages expire.',
    explain: 'The message is older than its lifetime, which is at most seven days.',
  },
  MESH_ERR_ENVELOPE_FUTURE: {
    hint: "Correct the author's clock, or this computer's clock.",
    explain: 'The creation time of the message is more than five minutes in the future.',
  },
  MESH_ERR_ENVELOPE_FOREIGN_MESH: {
    hint: 'Join that mesh, or ignore the message.',
    explain: 'The message belongs to a different mesh than this peer.',
  },
} as const satisfies ErrorTable;

export type EnvelopeErrorCode = keyof typeof ENVELOPE_ERRORS;

export const envelopeError = errorsOf(ENVELOPE_ERRORS);
