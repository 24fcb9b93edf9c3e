/**
 * A stored record carries its CRC-32 in a first `format` field. `JSON.parse` keeps only the second
 * `format`, so an earlier release reads the record as usual, and drops the checksum when it changes it.
 */
import { crc32 } from 'node:zlib';
import type { ActorRow } from '../../../supervisor/keyed/store.ts';

const PREFIX = '{"format":"crc32:';

/** `toString(16)` of the whole number would take longer than the checksum itself. */
const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));

function headOf(record: string): string {
  const crc = crc32(record);
  return `${PREFIX}${HEX[crc >>> 24]}${HEX[(crc >>> 16) & 255]}${HEX[(crc >>> 8) & 255]}${HEX[crc & 255]}",`;
}

const HEAD_CHARS = headOf('').length;

export const withChecksum = (record: string | null): string | null =>
  record?.startsWith('{"format":') ? headOf(record) + record.slice(1) : record;

/** Stores a record that is known to be damaged, so that its readers detect that too. */
export const withWrongChecksum = (record: string | null): string =>
  `${PREFIX}mismatch",${record?.replace(/^\{/, '') ?? ''}`;

/** Sets `isIntact`, and removes a checksum that matches. */
export function verified<Row extends ActorRow>(row: Row): Row {
  if (!row.record?.startsWith(PREFIX)) return row;
  const record = `{${row.record.slice(HEAD_CHARS)}`;
  const isIntact = row.record.startsWith(headOf(record));
  return Object.assign(row, { record: isIntact ? record : row.record, isIntact });
}

/** SQL for the `rev` of the row `a`. A corrupt one counts as 1, or no commit could ever match it. */
export const REV = 'CASE WHEN a.rev BETWEEN 1 AND 9000000000000000 THEN a.rev ELSE 1 END';
