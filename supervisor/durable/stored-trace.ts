/**
 * A stored event carries its trace context in an extra `type` field before the real one, and after
 * the one for its ID (see `withId`). `JSON.parse` keeps only the last `type`, so no release, old or
 * new, passes the context to a machine.
 */

const FIELD = '"type":{"trace":"';
/** A longer event is stored without its context, so that tracing never pushes it over the size limit. */
const TRACED_CHARS_MAX = 1_000_000;

export const withTrace = (event: string, trace: string | undefined): string =>
  trace === undefined || event.length + trace.length > TRACED_CHARS_MAX
    ? event
    : `{${FIELD}${trace}"},${event.slice(1)}`;

export function traceIn(event: string): string | undefined {
  // Only an ID contains a tab, and its field ends at the next `],`.
  const tab = event.indexOf('\t');
  const at = tab < 0 ? 1 : event.indexOf('],', tab) + 2;
  if (!event.startsWith(FIELD, at)) return undefined;
  return event.slice(at + FIELD.length, event.indexOf('"', at + FIELD.length));
}
