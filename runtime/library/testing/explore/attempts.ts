/** Models the `calls` option: a call is repeated once with the same key, without limits or delays. */
import {
  ATTEMPTS_DEFAULT,
  classify,
  type CallPolicy,
} from '../../../../supervisor/calls/call-policy.ts';
import type { CallAttempt } from '../../../../supervisor/calls/call-state.ts';
import { unanswered } from '../../../../supervisor/calls/managed-call.ts';
import { fromPlainJson, toPlainJson } from '../../../../supervisor/durable/plain-json.ts';
import { restoreClasses } from '../../../../supervisor/durable/stored-errors.ts';
import { resumeOf, type ChildSpec } from '../../../../supervisor/child-spec.ts';
import { codedCause } from '../../../../supervisor/exit-reason.ts';

/** A running promise. It first takes effect outside, and its result reaches the actor later. Only a promise in `calls` has an `attempt`. */
export interface Call extends Partial<CallAttempt> {
  readonly path: string;
  /** Undefined if the actor has stopped waiting. The call may still take effect. */
  readonly id: string | undefined;
  readonly name: string;
  readonly input: string;
  readonly result?: string;
  /** Set if the call has suspended its actor. */
  readonly hasFailed?: true;
}

/** The last attempt stands for all later ones. */
const ATTEMPTS_MAX = 2;

const resultIn = ({ result = '{}' }: Call) => fromPlainJson(result) as { error?: unknown };

/** A key is used again once nothing remembers it, so that a loop has a finite number of states. */
export function unusedKey(call: Call, remembered: string): string {
  for (let number = 1; ; number++) {
    const key = `${encodeURI(`${call.path}/${call.name}`)}(${number})`;
    if (!remembered.includes(key)) return key;
  }
}

export function withoutAnswer(call: Call): Call {
  const error = unanswered(call.path, call.name, 'got no answer');
  return { ...call, result: toPlainJson('', { error }, new Set()) };
}

/** Continues a call after its actor has crashed. */
export function interrupted(call: Call, { attempts = ATTEMPTS_DEFAULT }: CallPolicy): Call {
  const { result: _, ...running } = call;
  return call.attempt === ATTEMPTS_MAX && attempts > ATTEMPTS_MAX ? running : withoutAnswer(call);
}

export const canTimeOut = (call: Call, { calls }: ChildSpec): boolean =>
  call.attempt === 1 &&
  call.id !== undefined &&
  calls?.[call.name]?.timeoutMs !== Infinity &&
  !('error' in resultIn(call));

/** Returns undefined if the call's result goes to its machine. */
export function nextAttempt(call: Call, child: ChildSpec): Call | undefined {
  const policy = child.calls?.[call.name] ?? {};
  const { attempts = ATTEMPTS_DEFAULT } = policy;
  const { result: _, attempt = Infinity, ...rest } = call;
  if (attempt >= Math.min(attempts, ATTEMPTS_MAX)) return undefined;

  const result = resultIn(call);
  restoreClasses(result, { classes: resumeOf(child)?.errors });
  const isRetried = 'error' in result && !classify(policy, 'isFinal', result.error);
  return isRetried ? { ...rest, attempt: attempt + 1 } : undefined;
}

/** Whether the crash is the call's own error, which no `onError` took. A real tree suspends the actor. */
export function suspends(call: Call, child: ChildSpec, crash: string | undefined): boolean {
  if (crash === undefined || call.attempt === undefined || !resumeOf(child)) return false;
  return crash.endsWith(codedCause(call.path, resultIn(call).error).toJSON().message);
}

export const isSuspended = (calls: readonly Call[], path: string): boolean =>
  calls.some((call) => call.hasFailed && call.path === path);
