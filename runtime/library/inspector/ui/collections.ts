/** Reads the lists and objects that the recorder has shortened. */
import type { Json } from './wire.types.ts';

/** The recorder's marker for omitted entries. The newest entries follow it, except in old recordings. */
const GAP = /^\((\d+) more\)$/;
const GAP_INDEX = 50;
const GAP_NAME = '…';

export interface Collection {
  /** The number of entries before any were omitted. */
  readonly size: number;
  readonly omitted: number;
  /** A list's items are named by their original index. */
  readonly rows: readonly (readonly [string, Json])[];
}

export function collectionOf(value: Extract<Json, object>): Collection {
  const isList = Array.isArray(value);
  const rows = Object.entries<Json>(value);
  const [, marker] = (isList ? rows[GAP_INDEX] : rows.find(([name]) => name === GAP_NAME)) ?? [];
  const omitted = typeof marker === 'string' ? Number(GAP.exec(marker)?.[1] ?? 0) : 0;
  if (omitted === 0) return { size: rows.length, omitted, rows };

  const size = rows.length - 1 + omitted;
  if (!isList) return { size, omitted, rows };

  const nameAt = (index: number): string =>
    index === GAP_INDEX ? GAP_NAME : String(index < GAP_INDEX ? index : index - 1 + omitted);
  return { size, omitted, rows: rows.map(([, item], index) => [nameAt(index), item]) };
}
