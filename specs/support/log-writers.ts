import { readFileSync } from 'node:fs';
import { listPids, orNull } from '../../runtime/workload/process/proc.ts';

/** The pids of the running log writers of a folder of pipes. */
export const logWritersOf = (folder: string): number[] =>
  listPids().filter((pid) => {
    const line = orNull(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? '';
    return line.startsWith('mesh-log-writer\0') && line.includes(`\0${folder}\0`);
  });
