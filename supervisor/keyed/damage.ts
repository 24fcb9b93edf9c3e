/** Decides whether a loaded record is corrupt, before any other code interprets it. */
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { corrupt, damaged, readRecord } from '../durable/record.ts';
import { invalidListsIn, isSnapshot } from '../durable/repair.ts';
import type { Kind } from './kind.ts';
import type { ActorRow } from './store.ts';

/** Returns MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED or undefined. Without a checksum, it checks the structure. */
export function damageOf(kind: Kind, { path, record, isIntact }: ActorRow): CodedError | undefined {
  if (record === null || isIntact) return undefined;
  if (isIntact === false) return corrupt(path, record);
  const read = readRecord(path, record, kind.tag);
  if (read instanceof CodedError)
    return read.code === 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED' ? read : undefined;
  if (!isSnapshot(read.snapshot)) return damaged(path, 'its snapshot is incomplete');
  const [list] = invalidListsIn(read);
  return list ? damaged(path, `the field \`${list}\` of its record is invalid`) : undefined;
}
