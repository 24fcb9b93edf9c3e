/** Why an incarnation ended, in OTP's words. */
import { CodedError, codeOf, type ErrorJson } from '../machines/kernel/coded-error.ts';
import { supervisorError } from './errors.ts';

/** Why an incarnation ended. */
export type ExitReason =
  /** It reached a final state. */
  | { readonly type: 'normal'; readonly output?: unknown }
  /** Its supervisor stopped it, or a supervisor gave up; then `cause` says over what. */
  | { readonly type: 'shutdown'; readonly cause?: unknown }
  /** It did not stop in time, or was to be killed at once. */
  | { readonly type: 'killed' }
  /** It threw, rejected, or did not become ready. */
  | { readonly type: 'error'; readonly cause: unknown };

/** An exit reason as plain JSON, for reports and watchers. */
export interface ExitReasonJson {
  readonly type: ExitReason['type'];
  readonly cause?: ErrorJson;
}

/** Abnormal: neither `normal` nor `shutdown`. */
export const isAbnormal = (reason: ExitReason): boolean =>
  reason.type === 'error' || reason.type === 'killed';

/** Its state could not be written or read, as on a full disk: no fault of the actor. */
export const isJournalDown = (reason: ExitReason): boolean =>
  reason.type === 'error' && codeOf(reason.cause) === 'MESH_ERR_JOURNAL_UNAVAILABLE';

/** It did not start, because its stored state does not fit its machine. */
export const isHeld = (reason: ExitReason): boolean =>
  reason.type === 'error' && codeOf(reason.cause) === 'MESH_ERR_JOURNAL_SNAPSHOT_HELD';

/** What was thrown, or what a supervisor gave up over. */
export const causeOf = (reason: ExitReason): unknown =>
  reason.type === 'error' || reason.type === 'shutdown' ? reason.cause : undefined;

/** What was thrown, as an error with a code. */
export function codedCause(path: string, thrown: unknown): CodedError {
  if (thrown instanceof CodedError) return thrown;
  const found = thrown instanceof Error ? `${thrown.name}: ${thrown.message}` : String(thrown);
  const sentence = `${path} crashed with ${found.replace(/\.$/, '')}.`;
  return supervisorError('MESH_ERR_SUPERVISOR_CHILD_CRASHED', sentence, {
    cause: thrown,
    details: { path },
  });
}

/** The reason as it goes into reports. */
export function exitReasonJson(path: string, reason: ExitReason): ExitReasonJson {
  const cause = causeOf(reason);
  return cause === undefined
    ? { type: reason.type }
    : { type: reason.type, cause: codedCause(path, cause).toJSON() };
}
