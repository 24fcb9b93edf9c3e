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
    hint: 'Send what the protocol of the relay says, with a Content-Length.',
    explain:
      'The request is none of the relay: an unknown parameter or field, a peer id of another form, ' +
      'a body without a length, more items than one request may have.',
  },
  MESH_ERR_RELAY_NOT_FOUND: {
    hint: 'Check the address; a relay has /envelopes and /inbox/PEER only.',
    explain: 'The relay has no such path, or not for this method.',
  },
  MESH_ERR_RELAY_PROOF: {
    hint: 'Start the relay with --public-url URL, the address that its peers use.',
    explain:
      'Every request is signed by a peer: over the address of the relay, method, path, hash of the ' +
      'body, time and a nonce. This one is not, or was signed for another relay or request, or its ' +
      'key does not count.',
  },
  MESH_ERR_RELAY_CLOCK: {
    retryable: true,
    hint: 'Correct the clock; the answer has the time of the relay.',
    explain:
      'The request was signed with a wrong time, so it could be a replay of an old one. The ' +
      'client signs it again with the time of the relay.',
  },
  MESH_ERR_RELAY_REPLAYED: {
    hint: 'Sign each request anew, with a fresh nonce.',
    explain: 'The relay has already received a request with this nonce.',
  },
  MESH_ERR_RELAY_FORBIDDEN: {
    hint: 'Ask for the inbox of the peer that signs.',
    explain: 'Only a peer itself may read, acknowledge or watch its inbox.',
  },
  MESH_ERR_RELAY_TOO_LARGE: {
    hint: 'Send less at once.',
    explain: 'The body of a request is longer than the relay reads.',
  },
  MESH_ERR_RELAY_RATE: {
    retryable: true,
    hint: 'Wait as long as the answer says.',
    explain: 'This peer sends more requests or messages than the relay allows.',
  },
  MESH_ERR_RELAY_BUSY: {
    retryable: true,
    hint: 'Try again in a moment.',
    explain: 'The relay is handling as many requests or watchers as it can.',
  },
  MESH_ERR_RELAY_SENDER: {
    hint: 'Post only messages of the peer that signs the request.',
    explain: 'The message has another sender than the request.',
  },
  MESH_ERR_RELAY_RECIPIENT: {
    hint: 'Name the inbox of one peer.',
    explain:
      'A relay has an inbox for each peer, and none for everybody. A direct or group message names ' +
      'its recipient in its header; for a public one the request names it.',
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
