/**
 * How long finished actors and log entries are kept: for the longest time that any release has promised
 * since they were written. A row has the expiry of the release that wrote it, and the cleanup moves that
 * expiry if a later release has promised more.
 */
import type { Kind } from './kind.ts';
import type { StoredRelease } from './store.ts';

/** This takes the place of Infinity. Each database can calculate with it. */
export const MS_MAX = 1000 * 365 * 24 * 3_600_000;

/** A promise to keep a supervisor's rows for `keepMs`. All its numbers are finite. */
export interface Retention {
  readonly path: string;
  readonly rows: 'finished' | 'log';
  readonly keepMs: number;
  /** Set once a release has promised less. Later rows are not covered. */
  readonly untilMs?: number;
}

type Promised = Omit<Retention, 'path'>;
type Options = Pick<Kind, 'keepFinishedMs' | 'log'>;

export const promisedBy = ({ keepFinishedMs, log }: Options): Promised[] => [
  { rows: 'finished', keepMs: Math.min(keepFinishedMs, MS_MAX) },
  { rows: 'log', keepMs: Math.min(log?.keepMs ?? 0, MS_MAX) },
];

/** The stored release may be corrupt. */
const promisesIn = ({ retention }: Pick<StoredRelease, 'retention'> = {}): Promised[] =>
  (Array.isArray(retention) ? (retention as Partial<Promised>[]) : []).filter(
    (one): one is Promised => Number.isFinite(one?.keepMs) && Number.isFinite(one.untilMs ?? 0),
  );

/** Returns what to store for a release: its own promises, and the longer ones that still cover a row. */
export function promisesAfter(old: StoredRelease | undefined, kind: Options, nowMs: number) {
  const own = promisedBy(kind);
  const longer = promisesIn(old)
    .filter(({ rows, keepMs }) => own.some((one) => one.rows === rows && one.keepMs < keepMs))
    .map((promise) => ({ ...promise, untilMs: promise.untilMs ?? nowMs }))
    .filter(({ keepMs, untilMs }) => untilMs + keepMs > nowMs);
  return [...own, ...longer];
}

export const retentionIn = (releases: readonly StoredRelease[]): Retention[] =>
  releases.flatMap((release) => promisesIn(release).map((one) => ({ ...one, path: release.path })));
