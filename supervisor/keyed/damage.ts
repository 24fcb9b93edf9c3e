/** Decides whether a loaded record is corrupt, before any other code interprets it. */
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { damaged, readRecord } from '../durable/record.ts';
import type { Kind } from './kind.ts';
import type { ActorRow } from './store.ts';

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;

const isEvent = (value: unknown): boolean => isObject(value) && typeof value['type'] === 'string';

/** The lists in a record, each with the rule for its items. */
const LISTS: Readonly<Record<string, (item: Fields) => boolean>> = {
  deadlines: ({ of, to, event, dueAtMs, leftMs }) =>
    Array.isArray(of) &&
    to !== undefined &&
    isEvent(event) &&
    typeof dueAtMs === 'number' &&
    typeof leftMs === 'number',
  mail: ({ to, event }) => Array.isArray(to) && isEvent(event),
  history: Array.isArray,
};

/** Only machines are checked, because other logic can persist anything. */
function isSnapshot(snapshot: unknown): boolean {
  if (!isObject(snapshot) || !('historyValue' in snapshot))
    return snapshot !== undefined && snapshot !== null;
  const { status, value, children } = snapshot;
  return (
    typeof status === 'string' &&
    (typeof value === 'string' || isObject(value)) &&
    isObject(children) &&
    Object.values(children).every((child) => isObject(child) && isSnapshot(child['snapshot']))
  );
}

/** Returns MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED or undefined. Without a checksum, it checks the structure. */
export function damageOf(kind: Kind, { path, record, isIntact }: ActorRow): CodedError | undefined {
  if (record === null || isIntact) return undefined;
  if (isIntact === false) return damaged(path, 'its checksum does not match');
  const read = readRecord(path, record, kind.tag);
  if (read instanceof CodedError)
    return read.code === 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED' ? read : undefined;
  if (!isSnapshot(read.snapshot)) return damaged(path, 'its snapshot is incomplete');
  for (const [name, isValid] of Object.entries(LISTS)) {
    const { [name]: list = [] } = read as unknown as Fields;
    if (!Array.isArray(list) || !list.every((item) => isObject(item) && isValid(item)))
      return damaged(path, `the field \`${name}\` of its record is invalid`);
  }
  return undefined;
}
