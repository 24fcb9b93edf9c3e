/**
 * A stored record carries its CRC-32 in a first `format` field. `JSON.parse` keeps only the second
 * `format`. Records written before 0.4.0 have no checksum.
 */
import { crc32 } from 'node:zlib';
import type { Part, Parts } from '../../../../supervisor/durable/parts.ts';
import type { ActorRow } from '../../../../supervisor/keyed/store.ts';
import { joinParts } from '../journal/stored-parts.ts';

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

type Stored = Pick<ActorRow, 'record' | 'isIntact'>;

/** Sets `isIntact`, and removes a checksum that matches. */
function verified<Row extends Stored>(row: Row): Row {
  if (!row.record?.startsWith(PREFIX)) return row;
  const record = `{${row.record.slice(HEAD_CHARS)}`;
  const isIntact = row.record.startsWith(headOf(record));
  return Object.assign(row, { record: isIntact ? record : row.record, isIntact });
}

/** Returns the head in a stored record, whether or not it is intact. */
export function headIn(record: string | null): string | undefined {
  if (typeof record !== 'string') return undefined;
  const at = record.startsWith(PREFIX) ? HEAD_CHARS : 1;
  return record.startsWith('"format":2,"chars":', at) ? `{${record.slice(at)}` : undefined;
}

/** Verifies a row, and joins its record if that is a head. See `joinParts`. */
export function loaded<Row extends Stored>(
  row: Row,
  parts: () => Iterable<Part>,
  known?: Parts,
): Row {
  const head = headIn(row.record);
  const { isIntact } = verified(row);
  if (head === undefined) return row;

  const { record, split, isWhole } = joinParts(head, parts(), known);
  return isWhole && isIntact !== false
    ? Object.assign(row, { record, split })
    : Object.assign(row, { record: withWrongChecksum(record), split, isIntact: false });
}

/** Returns a stored record as it would be stored without parts. */
export function wholeRecord(record: string | null, parts: () => Iterable<Part>): string | null {
  if (headIn(record) === undefined) return record;
  const row = loaded<Stored>({ record }, parts);
  return row.isIntact === false ? row.record : withChecksum(row.record);
}

/** SQL for the `rev` of the row `a`. A corrupt one counts as 1, or no commit could ever match it. */
export const REV = 'CASE WHEN a.rev BETWEEN 1 AND 9000000000000000 THEN a.rev ELSE 1 END';
