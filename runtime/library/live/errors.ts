import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** The errors of `expose` and `connect`, by code. */
export const LIVE_ERRORS = {
  MESH_ERR_LIVE_SETUP: {
    hint: 'Correct the argument that the message names.',
    explain:
      '`expose` needs the path of a keyed supervisor, `events` and `view`. `handle` needs a key, and a user unless `expose` has the option `user`. These functions and `connect` refuse an unknown option.',
  },
  MESH_ERR_LIVE_REFUSED: {
    hint: 'Correct the request, or sign in again.',
    explain:
      'The user is not signed in or not allowed, the request is invalid, or something else has answered it, such as a login page.',
  },
  MESH_ERR_LIVE_EVENT_INVALID: {
    hint: 'Correct the fields that `issues` lists.',
    explain:
      'The event does not match its schema in `events`, or has a value that JSON would lose, such as a Map. It was not stored.',
  },
  MESH_ERR_LIVE_EVENT_FAILED: {
    hint: "See the app's log, and the dead letters in `mesh cluster ls`.",
    explain: 'The step of the event failed, or the event is not plain data. It was not applied.',
  },
  MESH_ERR_LIVE_ACTOR_GONE: {
    hint: 'Use another key.',
    explain: 'The actor has finished, or was deleted while the event waited. It was not applied.',
  },
  MESH_ERR_LIVE_UNAVAILABLE: {
    retryable: true,
    hint: 'Repeat the request, with the same Idempotency-Key for an event.',
    explain: 'The actor or its journal did not answer, `view` failed, or this process is stopping.',
  },
  MESH_ERR_LIVE_OUTCOME_UNKNOWN: {
    hint: "Check the actor's state before you send the event again.",
    explain:
      '`send` got no answer in time, or its retry was refused. The event may be queued, and applied later.',
  },
  MESH_ERR_LIVE_NOT_SENT: {
    retryable: true,
    hint: 'Await `send` before you send the next event.',
    explain: 'Earlier events were still waiting for their answers, so this event was never sent.',
  },
} as const;

export const liveError = errorsOf(LIVE_ERRORS);
