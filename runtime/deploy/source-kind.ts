import { statSync } from 'node:fs';
import { readStart } from '../workload/spore/file-identity.ts';
import { KIND_BYTES, whatIs } from '../workload/spore/file-kind.ts';
import { findStartOfFile } from '../workload/start-command.ts';

/** True for a folder or program, which must be packed first. Anything else must be a spore. */
export function isSource(path: string): boolean {
  if (statSync(path).isDirectory()) return true;
  const isSpore = whatIs(path, readStart(path, KIND_BYTES)) === 'a spore';
  return !isSpore && findStartOfFile(path, '') !== undefined;
}
