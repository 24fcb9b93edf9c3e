/**
 * Root CA rotation. Both roots are trusted during the overlap: the old root issues certificates in
 * the first half, and the new root in the second. Afterwards only the new root is trusted. Two
 * parties that are one step apart therefore still accept each other.
 */
import { z } from 'zod';

/** Limits the number of overlapping rotations. */
const ROOTS_MAX = 8;
/** Number of revocations kept. A revoked instance is replaced within minutes. */
const REVOKED_MAX = 512;

/**
 * Each half must be long enough for certificate holders to be notified, and restarted if necessary.
 */
export const OVERLAP_MS_MIN = 4 * 60_000;

/** The mesh's original root has the empty ID. */
export const rootSchema = z.strictObject({
  id: z.string().regex(/^[0-9a-f]{0,32}$/, 'is not a valid root ID'),
  issuesFrom: z.iso.datetime().exactOptional(),
  trustedUntil: z.iso.datetime().exactOptional(),
});

/** Oldest first. */
export const rootListOf = <Schema extends z.ZodType<Root>>(root: Schema) =>
  z
    .array(root)
    .min(1)
    .max(ROOTS_MAX)
    .refine((all) => all.at(-1)?.trustedUntil === undefined, 'sets an expiry on the newest root')
    .refine((all) => new Set(all.map(({ id }) => id)).size === all.length, 'lists a root twice');

/** Names of instances that are no longer issued certificates. */
export const revokedSchema = z.array(z.string().min(1).max(128)).max(REVOKED_MAX);

export type Root = z.output<typeof rootSchema>;

export const FIRST_ROOTS: readonly Root[] = [{ id: '' }];

/** Returns the roots trusted at `nowMs`, with the issuing root first. */
export function rootsAt<One extends Root>(roots: readonly One[], nowMs: number): readonly One[] {
  const isPast = (time: string): boolean => Date.parse(time) <= nowMs;
  const trusted = roots.filter(({ trustedUntil }) => !trustedUntil || !isPast(trustedUntil));
  const issuing = trusted.findLast(({ issuesFrom }) => !issuesFrom || isPast(issuesFrom));
  return issuing ? [issuing, ...trusted.filter((one) => one !== issuing)] : trusted;
}

/** A rotation request, optionally revoking the certificates of some instances. */
export interface Replacement {
  readonly overlapMs: number;
  readonly revoked?: readonly string[];
}

/**
 * Applies a rotation. Roots that have not started issuing are dropped, and no old root is trusted
 * beyond the overlap.
 */
export function replaced<One extends Root>(
  before: { readonly roots: readonly One[]; readonly revoked?: readonly string[] },
  next: One,
  { overlapMs, revoked = [] }: Replacement,
  nowMs: number,
): { readonly roots: One[]; readonly revoked: string[] } {
  const timeOf = (afterMs: number): string => new Date(nowMs + afterMs).toISOString();
  const end = timeOf(overlapMs);
  const trusted = rootsAt(before.roots, nowMs);
  const started = before.roots.slice(0, before.roots.findIndex((one) => one === trusted[0]) + 1);
  const endOf = ({ trustedUntil = end }: One): string =>
    Date.parse(trustedUntil) < Date.parse(end) ? trustedUntil : end;
  const ending = started.filter((one) => trusted.includes(one));
  // Keep an earlier expiry, so that a slow rotation cannot postpone a pending revocation.
  const lastMs = Math.max(...ending.map((one) => Date.parse(endOf(one)) - nowMs));
  const leftMs = Math.max(lastMs, Math.min(overlapMs, OVERLAP_MS_MIN));
  const old = ending.map((one) => ({
    ...one,
    trustedUntil: one === trusted[0] ? timeOf(leftMs) : endOf(one),
  }));
  return {
    roots: [...old, { ...next, issuesFrom: timeOf(leftMs / 2) }].slice(-ROOTS_MAX),
    revoked: [...new Set([...(before.revoked ?? []), ...revoked])].slice(-REVOKED_MAX),
  };
}
