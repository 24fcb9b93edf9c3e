/** Errors for rejected gossip messages and failed sync sessions. */
import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** These errors are counted per code and delivering peer. Most affect only a single message. */
export const GOSSIP_ERRORS = {
  MESH_ERR_GOSSIP_UNSOLICITED: {
    hint: 'Nothing to do; contact the owner of that peer if it happens often.',
    explain:
      'A peer sent a message that this peer did not request, or answered a question that was ' +
      'not asked or was given up. Only requested messages are accepted.',
  },
  MESH_ERR_GOSSIP_NOT_PUBLIC: {
    hint: 'Tell the owner of that peer: it passes on messages that are not public.',
    explain:
      'Peers pass on public messages only. This peer passed on a direct, group or meta ' +
      'message.',
  },
  MESH_ERR_GOSSIP_UNKNOWN_SENDER: {
    hint: 'Add the peer with its key: `mesh peer add KEY`.',
    explain:
      'A question or an answer came from a peer whose key is unknown, so it cannot be ' +
      'verified.',
  },
  MESH_ERR_GOSSIP_NOT_FOR_US: {
    hint: 'Check the relay: it delivers messages of other peers.',
    explain: 'The relay delivered a message that is addressed to another peer, or to everybody.',
  },
  MESH_ERR_GOSSIP_META: {
    hint: 'Upgrade the older of the two programs.',
    explain:
      'The body of a meta message is none of the four that this version knows: another type, an ' +
      'unknown or missing field, more ids than one message may carry, or invalid JSON.',
  },
  MESH_ERR_GOSSIP_SENDER: {
    hint: 'Tell the owner of that peer.',
    explain: 'A meta message names another sender than the peer that signed it.',
  },
  MESH_ERR_GOSSIP_SESSIONS: {
    retryable: true,
    hint: 'Wait for the next query interval.',
    explain:
      'A peer has started more sessions than it needs within a query interval, or too many ' +
      'sessions are open. Its question is not answered; it will ask again.',
  },
  MESH_ERR_GOSSIP_ANSWERS: {
    hint: 'Tell the owner of that peer: it keeps asking.',
    explain: 'One session has requested more pages and messages than a whole store can have.',
  },
  MESH_ERR_GOSSIP_SILENT: {
    retryable: true,
    hint: 'Check that the peer is running; it is asked again at the next interval.',
    explain:
      'A peer did not answer a question that was repeated four times, one minute apart. It ' +
      'may be off, or the relay loses messages. Everything that was received is kept.',
  },
  MESH_ERR_GOSSIP_INTERRUPTED: {
    retryable: true,
    hint: 'Nothing to do: the peer is asked again at the next interval.',
    explain: 'The program ended during a session. Everything that was received is kept.',
  },
  MESH_ERR_GOSSIP_MISBEHAVED: {
    hint: 'If it happens again, remove the peer: `mesh peer rm ID`.',
    explain:
      'A peer answered against the protocol: a page that leads back to itself, pages without an ' +
      'end, an empty page that is not the last, or ids that it announced and never delivered.',
  },
  MESH_ERR_GOSSIP_CURSOR: {
    hint: 'Begin the session anew.',
    explain:
      'The cursor of a question is none that this peer has given out. It names a row of the store, ' +
      'and a store that was replaced has other rows.',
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
      'A message was not stored, because its author is blocked here or has too many messages ' +
      'already. It is not requested again.',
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
