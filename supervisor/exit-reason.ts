/** Exit reasons, named as in OTP. */
import { CodedError, errorMessage, type ErrorJson } from '../machines/kernel/coded-error.ts';
import { supervisorError } from './errors.ts';

/** The reason why an incarnation exited. */
export type ExitReason =
  /** The actor reached a final state. */
  | { readonly type: 'normal'; readonly output?: unknown }
  /** The actor's supervisor stopped it, or a supervisor gave up because of `cause`. */
  | { readonly type: 'shutdown'; readonly cause?: unknown }
  /** The actor did not stop in time, or was killed outright. */
  | { readonly type: 'killed' }
  /** The actor threw, rejected, or did not become ready. `childPath` is the child machine that failed first. */
  | { readonly type: 'error'; readonly cause: unknown; readonly childPath?: string };

/** An exit reason as plain JSON, for reports and watchers. */
export interface ExitReasonJson {
  readonly type: ExitReason['type'];
  readonly cause?: ErrorJson;
}

/** Whether the reason is neither `normal` nor `shutdown`. */
export const isAbnormal = (reason: ExitReason): boolean =>
  reason.type === 'error' || reason.type === 'killed';

/** Returns the thrown error, or the error that made a supervisor give up. */
export const causeOf = (reason: ExitReason): unknown =>
  reason.type === 'error' || reason.type === 'shutdown' ? reason.cause : undefined;

/** Wraps a thrown value in a coded error. */
export function codedCause(path: string, thrown: unknown, what = 'crashed'): CodedError {
  if (thrown instanceof CodedError) return thrown;
  const description =
    thrown instanceof Error ? `${thrown.name}: ${thrown.message}` : errorMessage(thrown);
  const sentence = `${path} ${what} with ${description.replace(/\.$/, '')}.`;
  return supervisorError('MESH_ERR_SUPERVISOR_CHILD_CRASHED', sentence, {
    cause: thrown,
    details: { path },
  });
}

/** The same for a step that was undone, after which the actor keeps running. */
export const rejectionCause = (path: string, thrown: unknown): CodedError =>
  codedCause(path, thrown, 'rejected the event');

/** Converts an exit reason to the form used in reports. */
export function exitReasonJson(path: string, reason: ExitReason): ExitReasonJson {
  const cause = causeOf(reason);
  return cause === undefined && reason.type !== 'error'
    ? { type: reason.type }
    : { type: reason.type, cause: codedCause(path, cause).toJSON() };
}
