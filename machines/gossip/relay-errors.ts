import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** Errors of the relay and its client. The relay's responses use the same codes. */
export const RELAY_ERRORS = {
  MESH_ERR_RELAY_UNAVAILABLE: {
    retryable: true,
    hint: 'Check that the relay is running and its address is correct; the peer keeps trying.',
    explain:
      'The relay could not be reached, or did not answer in time. It may have received the ' +
      'message; sending it again is safe, because a relay stores each message once.',
  },
  MESH_ERR_RELAY_ANSWER: {
    retryable: true,
    hint: 'Check that this is the address of a relay, of a matching version.',
    explain: 'The server at this address does not answer like a relay. Its answer was ignored.',
  },
  MESH_ERR_RELAY_LISTEN: {
    hint: 'Choose another port, or stop the program that uses this one.',
    explain: 'The relay could not listen on the port: it is in use, or not allowed for this user.',
  },
  MESH_ERR_RELAY_REQUEST: {
    hint: 'Send a request that follows the relay protocol, with a Content-Length header.',
    explain:
      'The request has an unknown parameter or field, a malformed peer ID, a body without a ' +
      'length, or too many items.',
  },
  MESH_ERR_RELAY_NOT_FOUND: {
    hint: 'Check the address; a relay has /envelopes and /inbox/PEER only.',
    explain: 'The relay has no route for this path and method.',
  },
  MESH_ERR_RELAY_PROOF: {
    hint: 'Start the relay with --public-url URL, the address that its peers use.',
    explain:
      "A peer signs every request, covering the relay's address, the method, path, body hash, time " +
      'and a nonce. This request is unsigned, was signed for a different relay or request, or ' +
      'uses an invalid key.',
  },
  MESH_ERR_RELAY_CLOCK: {
    retryable: true,
    hint: "Correct the clock. The response contains the relay's time.",
    explain:
      'The request was signed with a wrong time, so it could be a replay of an old one. The ' +
      'client signs it again with the time of the relay.',
  },
  MESH_ERR_RELAY_REPLAYED: {
    hint: 'Sign each request with a fresh nonce.',
    explain: 'The relay has already received a request with this nonce.',
  },
  MESH_ERR_RELAY_FORBIDDEN: {
    hint: "Request only the signing peer's own inbox.",
    explain: 'Only a peer itself may read, acknowledge or watch its inbox.',
  },
  MESH_ERR_RELAY_TOO_LARGE: {
    hint: 'Send a smaller request.',
    explain: "The request body exceeds the relay's size limit.",
  },
  MESH_ERR_RELAY_RATE: {
    retryable: true,
    hint: 'Wait for the time given in the response, then retry.',
    explain: 'This peer sends more requests or messages than the relay allows.',
  },
  MESH_ERR_RELAY_BUSY: {
    retryable: true,
    hint: 'Try again in a moment.',
    explain: 'The relay is handling as many requests or watchers as it can.',
  },
  MESH_ERR_RELAY_SENDER: {
    hint: 'Post only messages of the peer that signs the request.',
    explain: "The message's sender is not the peer that signed the request.",
  },
  MESH_ERR_RELAY_RECIPIENT: {
    hint: "Specify a single peer's inbox.",
    explain:
      'A relay has one inbox per peer and no broadcast inbox. A direct or group message names its ' +
      'recipient in its header; for a public message, the request must name the recipient.',
  },
  MESH_ERR_RELAY_INBOX_FULL: {
    retryable: true,
    hint: 'Wait until the recipient has read its inbox.',
    explain: 'The inbox of the recipient is full, in total or for this sender.',
  },
  MESH_ERR_RELAY_SENDER_FULL: {
    retryable: true,
    hint: 'Wait until recipients have read their messages.',
    explain: 'Too many messages of this sender are waiting in all inboxes.',
  },
} as const satisfies ErrorTable;

export type RelayErrorCode = keyof typeof RELAY_ERRORS;

export const relayError = errorsOf(RELAY_ERRORS);
