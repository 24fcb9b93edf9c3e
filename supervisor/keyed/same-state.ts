/** Recognizes a step that has changed nothing, so that its record need not be written. */
import type { DurableRecord } from '../durable/record.ts';

const SAVED = '"savedAtMs":';
const DEADLINES = '"deadlines":[';

/** Whether two records differ only in when they were serialized: in `savedAtMs` and `leftMs`. */
export function isSameState(old: string, next: string, mayHaveTimers = true): boolean {
  const at = next.indexOf(SAVED);
  const oldRest = old.slice(old.indexOf(',', at));
  const nextRest = next.slice(next.indexOf(',', at));
  return (
    (oldRest === nextRest || (mayHaveTimers && hasSameDeadlines(oldRest, nextRest))) &&
    old.startsWith(next.slice(0, at + SAVED.length))
  );
}

function hasSameDeadlines(a: string, b: string): boolean {
  const at = b.lastIndexOf(DEADLINES);
  if (at < 0 || a.slice(0, at) !== b.slice(0, at)) return false;
  try {
    return withoutLeftMs(a.slice(at)) === withoutLeftMs(b.slice(at));
  } catch {
    // The field belongs to the context, so the rest of the text is not one object.
    return false;
  }
}

function withoutLeftMs(rest: string): string {
  const { deadlines, ...later } = JSON.parse(`{${rest}`) as DurableRecord;
  return JSON.stringify([deadlines?.map((deadline) => ({ ...deadline, leftMs: 0 })), later]);
}
