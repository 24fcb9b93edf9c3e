/** Errors for rejected gossip messages and failed sync sessions. */
import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** These errors are counted per code and delivering peer. Most affect only a single message. */
export const GOSSIP_ERRORS = {
  MESH_ERR_GOSSIP_UNSOLICITED: {
    hint: 'Nothing to do; contact the owner of that peer if it happens often.',
    explain:
      'A peer sent a message that was not requested, or answered an unknown or abandoned request. ' +
      'Only requested messages are accepted.',
  },
  MESH_ERR_GOSSIP_NOT_PUBLIC: {
    hint: 'Tell the owner of that peer that it is forwarding non-public messages.',
    explain:
      'Peers may forward only public messages, but this peer forwarded a direct, group or meta message.',
  },
  MESH_ERR_GOSSIP_UNKNOWN_SENDER: {
    hint: 'Add the peer with its key: `mesh peer add KEY`.',
    explain:
      'A request or response came from a peer whose key is unknown, so it cannot be verified.',
  },
  MESH_ERR_GOSSIP_NOT_FOR_US: {
    hint: 'Check the relay: it is delivering messages meant for other peers.',
    explain: 'The relay delivered a message that is addressed to another peer, or to everybody.',
  },
  MESH_ERR_GOSSIP_META: {
    hint: 'Upgrade the older of the two programs.',
    explain:
      'The body of a meta message is invalid: it has an unknown type, an unknown or missing field, ' +
      'too many IDs, or invalid JSON.',
  },
  MESH_ERR_GOSSIP_SENDER: {
    hint: 'Tell the owner of that peer.',
    explain: 'The sender named in a meta message is not the peer that signed it.',
  },
  MESH_ERR_GOSSIP_SESSIONS: {
    retryable: true,
    hint: 'Wait for the next query interval.',
    explain:
      'A peer started too many sessions in one query interval, or too many sessions are open. ' +
      'Its request is ignored, and it will retry.',
  },
  MESH_ERR_GOSSIP_ANSWERS: {
    hint: 'Tell the owner of that peer that it is sending too many requests.',
    explain: 'One session requested more pages and messages than a full store can hold.',
  },
  MESH_ERR_GOSSIP_SILENT: {
    retryable: true,
    hint: 'Check that the peer is running; it is asked again at the next interval.',
    explain:
      'A peer did not answer after four attempts, one minute apart. It may be offline, or the ' +
      'relay may be losing messages. Messages that were already received are kept.',
  },
  MESH_ERR_GOSSIP_INTERRUPTED: {
    retryable: true,
    hint: 'Nothing to do: the peer is asked again at the next interval.',
    explain: 'The program exited during a session. Messages that were already received are kept.',
  },
  MESH_ERR_GOSSIP_MISBEHAVED: {
    hint: 'If it happens again, remove the peer: `mesh peer rm ID`.',
    explain:
      'A peer violated the protocol. It sent a page whose cursor points to itself, too many pages, ' +
      'an empty page that was not the last, or IDs that it never delivered.',
  },
  MESH_ERR_GOSSIP_CURSOR: {
    hint: 'Start a new session, or read again from row 0 and skip the ids that you have handled.',
    explain:
      'A sync cursor or tail position was not issued by this peer. It refers to a row in the store, ' +
      'so it becomes invalid when the store is replaced.',
  },
  MESH_ERR_GOSSIP_QUARANTINE: {
    retryable: true,
    hint: 'Add the key of the author, or wait until older messages have expired.',
    explain:
      "A message whose author's key is unknown was not stored, because there are too many " +
      'such messages. It is accepted when it arrives with the key.',
  },
  MESH_ERR_GOSSIP_UNWANTED: {
    hint: 'Nothing to do. `mesh peer unblock ID` accepts messages of a blocked author again.',
    explain:
      'A message was not stored because its author is blocked, is excluded from the group, or has reached the message limit. ' +
      'It is not requested again.',
  },
  MESH_ERR_GOSSIP_KEY_REPLACED: {
    hint: 'If the peer was restored, each contact must run `mesh peer replace NAME KEY` with the key that `mesh peer id` prints there.',
    explain:
      'A peer signs with a key that its contact has replaced, usually because the peer was restored ' +
      'from a backup made before a key rotation. The contact distrusts that key and writes to the ' +
      'lost one. If the peer was not restored, somebody else has a copy of one of its keys.',
  },
  MESH_ERR_GOSSIP_OUTBOX_FULL: {
    retryable: true,
    hint: 'Wait until the relay can be reached again, or delete messages.',
    explain:
      'Too many messages are waiting to be sent. They are sent when the relay accepts them, ' +
      'or deleted when they expire.',
  },
} as const satisfies ErrorTable;

export type GossipErrorCode = keyof typeof GOSSIP_ERRORS;

export const gossipError = errorsOf(GOSSIP_ERRORS);
