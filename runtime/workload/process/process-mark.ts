/**
 * Marks an instance's processes with a resource limit that has had no effect since Linux 2.4.25
 * (RLIMIT_LOCKS, getrlimit(2)). All descendants inherit the limit, even those that leave the
 * session and clear their environment, and any user can read it.
 *
 * Bit 61 identifies the value as a mark. The lower bits hold 25 bits of the mesh's home id and 36
 * bits of the instance's token.
 */
import { readFileSync } from 'node:fs';
import { orNull } from './proc.ts';

const MARK = 1n << 61n;
const TOKEN_BITS = 36n;
const HOME_BITS = 25n;
const LINE = /^Max file locks +(\S+) +(\S+)/m;

const lowBits = (hex: string, bits: bigint): bigint =>
  BigInt.asUintN(Number(bits), /^[0-9a-f]+$/.test(hex) ? BigInt(`0x${hex}`) : 0n);

export interface ProcessMark {
  readonly home: bigint;
  readonly token: bigint;
}

/** These derive the two parts of a mark from a home id and a token, both in hex. */
export const homeMark = (homeId: string): bigint => lowBits(homeId, HOME_BITS);
export const tokenMark = (token: string): bigint => lowBits(token, TOKEN_BITS);

/** Formats the mark as a limit value. */
export const markText = (homeId: string, token: string): string =>
  String(MARK | (homeMark(homeId) << TOKEN_BITS) | tokenMark(token));

/** Returns null if the process has no mark or is gone. */
export function readMark(pid: number): ProcessMark | null {
  const text = orNull(() => readFileSync(`/proc/${pid}/limits`, 'utf8')) ?? '';
  const limit = LINE.exec(text)?.[1] ?? '';
  const value = /^\d+$/.test(limit) ? BigInt(limit) : 0n;
  if (value >> 61n !== 1n) return null;
  return {
    home: BigInt.asUintN(Number(HOME_BITS), value >> TOKEN_BITS),
    token: BigInt.asUintN(Number(TOKEN_BITS), value),
  };
}

/**
 * Whether this process can set a mark. It cannot if its hard limit was lowered, because a hard
 * limit cannot be raised again.
 */
export const canMark = (): boolean =>
  LINE.exec(readFileSync('/proc/self/limits', 'latin1'))?.[2] === 'unlimited';
