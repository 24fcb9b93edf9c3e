/**
 * An actor's last ignored events are stored like its last crash, as the outcome of a reserved event ID.
 * A commit puts new entries in front and cuts the text, so that it need not read the old ones.
 */
import type { IgnoredEvent } from '../delivery/ignored-events.ts';
import { SHOWN_MAX } from './store.ts';

/** The IDs of events are JSON strings, so they begin with a quote. */
export const IGNORED_ID = 'ignored';
/** It holds at least SHOWN_MAX entries of the usual size. */
export const IGNORED_CHARS_MAX = 4000;

export type IgnoredEntry = IgnoredEvent & { readonly id?: string | undefined };

/** A whole JSON object without nested ones. The entry that was cut does not match. */
const ENTRY = /\{(?:[^"}]|"(?:[^"\\]|\\.)*")*\}/gy;

/** Returns the text that a commit puts in front. The given entries are in the order of their events. */
export const ignoredText = (entries: readonly IgnoredEntry[]): string =>
  entries
    .slice(-SHOWN_MAX)
    .map((entry) => JSON.stringify(entry))
    .toReversed()
    .join('');

/** Returns the newest entries, oldest first. */
export function ignoredIn(list: string | null | undefined): IgnoredEntry[] {
  try {
    const entries = list?.match(ENTRY)?.slice(0, SHOWN_MAX) ?? [];
    return entries.map((text) => JSON.parse(text) as IgnoredEntry).toReversed();
  } catch {
    // The row is corrupt, and only serves as a hint.
    return [];
  }
}
