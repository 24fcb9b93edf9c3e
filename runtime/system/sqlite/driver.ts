import type * as Sqlite from 'node:sqlite';
import { oldNodeError } from '../node-version.ts';

/** Loads `node:sqlite` on first use. On an outdated Node, an import would fail before any code could explain why. */
export function sqlite(): typeof Sqlite {
  const loaded = process.getBuiltinModule('node:sqlite') as typeof Sqlite | undefined;
  if (!loaded) throw oldNodeError();
  return loaded;
}
