/**
 * An actor's last crash is stored as the outcome of a reserved event ID. So it needs neither a table nor
 * a record, and every release deletes it with the actor or after ID_RETENTION_MS.
 */
import type { LastCrash } from '../keyed.types.ts';
import { parsed } from '../records.ts';

/** The IDs of events are JSON strings, so they begin with a quote. */
export const CRASH_ID = 'crash';

export function crashIn(text: string | null | undefined): LastCrash | undefined {
  const crash = parsed(text ?? '{}') as Partial<LastCrash>;
  return typeof crash.error === 'string' ? (crash as LastCrash) : undefined;
}
