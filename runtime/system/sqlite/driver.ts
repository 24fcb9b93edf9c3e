import type * as Sqlite from 'node:sqlite';
import { oldNodeError } from '../node-version.ts';

/**
 * Loads `node:sqlite` on first use. An import would fail on Node 20 before any code could explain why, and would print a
 * warning on Node 22 in programs that have no journal.
 */
export function sqlite(): typeof Sqlite {
  const loaded = process.getBuiltinModule('node:sqlite') as typeof Sqlite | undefined;
  if (!loaded) throw oldNodeError();
  return loaded;
}
