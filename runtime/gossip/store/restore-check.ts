/**
 * Notices that a store was replaced by an older copy of itself. The store records the change time
 * of an empty file next to it, which no copy or archive can preserve. A copy of a running store
 * can look like a store after a crash, so rows jump ahead after both.
 */
import { statSync, writeFileSync } from 'node:fs';
import { PROTOCOL_BEGAN_MS } from '../../../machines/gossip/limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { counter, setCounter } from './rows.ts';

/** More than a store can write, and few enough to stay a safe integer for millennia. */
const ROWS_PER_MS = 100;

/** The counter behind the mark `restored`. */
export const RESTORED = 'restored_row';

/** In microseconds; 0 if the store at `path` has never been opened. */
export const stampOf = (path: string): number =>
  Math.floor(1000 * (statSync(`${path}.stamp`, { throwIfNoEntry: false })?.ctimeMs ?? 0));

/** Call it inside a write: with `isInUse` for a process's first new row, and without after its last. */
export function restamp(db: GroupDatabase, path: string, { isInUse = false } = {}): void {
  if (path !== ':memory:') writeFileSync(`${path}.stamp`, '', { mode: 0o600 });
  // A negative value matches no file's change time.
  setCounter(db, 'stamp', isInUse ? -stampOf(path) : stampOf(path));
}

/** After a restore, rows continue above those that were lost, so a reader that saved one skips nothing. */
export function checkStamp(db: GroupDatabase, path: string, nowMs: number): void {
  const [recorded, found] = [counter(db, 'stamp'), stampOf(path)];
  const row = Math.max(counter(db, 'row'), ROWS_PER_MS * (nowMs - PROTOCOL_BEGAN_MS));
  if (recorded !== found) setCounter(db, 'row', row);
  if (recorded !== 0 && Math.abs(recorded) !== found) setCounter(db, RESTORED, nowMs);
  if (recorded !== found || found === 0) restamp(db, path);
}
