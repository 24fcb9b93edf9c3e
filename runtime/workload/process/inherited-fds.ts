/**
 * Finds the file descriptors that the runtime inherited from its parent and would pass on to every
 * child. An instance that outlives the runtime would keep those pipes or sockets open. Descriptors
 * that Node opens are not affected, because they have O_CLOEXEC.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { orNull } from './proc.ts';

const O_CLOEXEC = 0o2000000;
const FIRST_AFTER_STDIO = 3;
/** Higher descriptors are ignored, because a shell would not leak them by accident. */
const FD_MAX = 4_096;

/** Returns this process's inheritable descriptors in ascending order. */
export function inheritedFds(): readonly number[] {
  return readdirSync('/proc/self/fdinfo')
    .map(Number)
    .filter((fd) => fd >= FIRST_AFTER_STDIO && fd <= FD_MAX && isPassedOn(fd))
    .toSorted((a, b) => a - b);
}

function isPassedOn(fd: number): boolean {
  const text = orNull(() => readFileSync(`/proc/self/fdinfo/${fd}`, 'latin1')) ?? '';
  const flags = /^flags:\s+([0-7]+)$/m.exec(text)?.[1];
  return flags !== undefined && (Number.parseInt(flags, 8) & O_CLOEXEC) === 0;
}
