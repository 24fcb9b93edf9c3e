/** Errors of the local peer: its key, contacts, encrypted messages and reconciliation frames. */
import { errorsOf, type ErrorTable } from '../../machines/kernel/coded-error.ts';

export const PEER_ERRORS = {
  MESH_ERR_RECONCILE_FRAME: {
    hint: 'Stop syncing with that peer, or disable set reconciliation for it.',
    explain:
      'Peers compare their messages with the negentropy protocol, version 1. A frame had a ' +
      'different version, was truncated or too long, or had its ranges out of order. The session ' +
      'is closed, and existing messages are kept.',
  },
  MESH_ERR_SEALED_KEY: {
    hint: 'Do not use this key; ask the peer for its signing key.',
    explain:
      'A direct message is encrypted with the key of its recipient, and this key is invalid.',
  },
  MESH_ERR_SEALED_OPEN: {
    hint: 'Ask the sender to send it again; check that both use the same group key.',
    explain:
      'A direct or group message cannot be decrypted with the available keys: it was modified, ' +
      'truncated, or encrypted for someone else.',
  },
  MESH_ERR_SEALED_GROUP_KEY: {
    hint: 'List the groups of this peer with `mesh group ls`, or accept an invitation with `mesh group join GROUP`.',
    explain:
      'A peer has the key of a group only after it has created or joined that group, and until it leaves.',
  },
  MESH_ERR_PEER_HOME: {
    hint: 'Make the state directory writable for this user, or choose another one with --home.',
    explain:
      "The `peer` folder in the state directory, which holds this peer's key and messages, cannot " +
      'be created or written. The cause has the system error.',
  },
  MESH_ERR_PEER_NOT_RUNNING: {
    hint: 'Start a peer in this state directory with `mesh peer start` or `mesh dev`.',
    explain:
      'This command needs a running peer. Posting, listing and adding peers work without one.',
  },
  MESH_ERR_PEER_KEY: {
    hint: 'Use the public key that `mesh peer id` prints on the other side.',
    explain:
      'A peer is added by its Ed25519 public key in 64 lower-case hex digits, or by its file ' +
      '`peer.pub`. Invalid keys, and the key of this peer itself, are refused. An id is only ' +
      'the hash of a key, so it cannot be added.',
  },
  MESH_ERR_PEER_INVITATION: {
    hint: 'If the invitation is incomplete, used or expired, ask the sender to run `mesh peer invite NAME` again.',
    explain:
      'An invitation from `mesh peer invite` works once, within seven days, for a peer that uses the ' +
      'same relay. The inviting peer adds the new contact when it is running and receives the reply.',
  },
  MESH_ERR_PEER_UNKNOWN: {
    hint: 'List the known peers: `mesh peer ls`.',
    explain:
      'No peer has this name or id, or the shortened id matches several. To send a direct ' +
      'message, add the recipient first.',
  },
  MESH_ERR_PEER_RELAY: {
    hint: 'Set the relay as http://HOST:PORT with --relay, MESH_RELAY or `relay` in mesh.toml.',
    explain:
      'Peers reach each other through a relay (`mesh relay start`). The address is invalid, ' +
      'or none is configured.',
  },
  MESH_ERR_PEER_SYNC: {
    retryable: true,
    hint: 'Check the relay with `mesh peer status`, and peers with `mesh peer ls`.',
    explain:
      'At least one peer did not complete its session in time: it is offline, refused, or ' +
      'violated the protocol. All messages that were received are kept. ' +
      'It is asked again after ten minutes.',
  },
  MESH_ERR_PEER_GROUP: {
    hint: 'List the groups of this peer: `mesh group ls`.',
    explain:
      'The group already exists, this peer has not been invited to it or was removed from it, or its name is invalid. ' +
      'A group name consists of letters, digits, hyphens and underscores.',
  },
  MESH_ERR_PEER_MESSAGE_UNKNOWN: {
    hint: 'Run `mesh msg ls` to list messages and their ID prefixes.',
    explain:
      'No message of this peer has this id, or the shortened id matches several. At least six ' +
      'digits are needed.',
  },
  MESH_ERR_PEER_MESSAGE: {
    hint: 'Give a text of 1 byte to 64 KiB in UTF-8, a lifetime of 1 second to 7 days, and an unused id.',
    explain: 'The text is empty, too long or not UTF-8, or the lifetime or the id is invalid.',
  },
} as const satisfies ErrorTable;

export const peerError = errorsOf(PEER_ERRORS);

/** A sync that failed because of the relay, and not because of a contact. */
export const refusedSync = (
  {
    code,
    message,
    hint,
  }: { readonly code: string; readonly message: string; readonly hint: string },
  details: NonNullable<Parameters<typeof peerError>[2]>['details'] = {},
) =>
  peerError(
    'MESH_ERR_PEER_SYNC',
    `Cannot sync: the relay refuses this peer (${code}): ${message}`,
    { hint, details },
  );
