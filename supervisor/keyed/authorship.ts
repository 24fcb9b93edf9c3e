/**
 * Event IDs that belong to their author. The first author of an ID gets it unchanged, so a release
 * that knows no authors still recognizes a retry. The author is part of the receipt's address, which
 * is stored in the same statement as the ID.
 */
import { RECEIPT_SUFFIX } from './store.ts';

/** The key of an internal option of `sendDurably` until `applied`. */
export const AUTHORSHIP = Symbol('authorship');

export interface Authorship {
  /** Up to 22 letters, digits, `_` or `-`. */
  readonly author: string;
  /** Whether other authors may choose the same ID for other events. */
  readonly isShared: boolean;
  /** The name of the check that must admit the author at the step. See `AccessChecks`. */
  readonly check?: string | undefined;
}

export type Authored = { readonly [AUTHORSHIP]?: Authorship | undefined };

const AUTHOR = new RegExp(`//[a-z\\d]+-\\d+-by-([\\w-]+)${RECEIPT_SUFFIX}$`);

export const receiptSuffixOf = (by: Authorship | undefined): string =>
  (by ? `-by-${by.author}` : '') + RECEIPT_SUFFIX;

/** Whether the ID whose receipt has this address is known to belong to another author's event. */
export function isTaken(firstAddress: string | null, by: Authorship | undefined): boolean {
  const first = AUTHOR.exec(firstAddress ?? '')?.[1];
  return by?.isShared === true && first !== undefined && first !== by.author;
}

/** Replaces an ID that is taken. */
export const ownIdOf = (id: string, { author }: Authorship): string => `by:${author}:${id}`;
