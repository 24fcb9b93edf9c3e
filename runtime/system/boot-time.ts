import { readFileSync } from 'node:fs';
import { uptime } from 'node:os';

/** A timestamp that is unaffected by changes to the system clock. */
export interface BootTime {
  /** Changes on every boot. */
  readonly bootId: string;
  /** Time since boot, including time spent suspended. */
  readonly ms: number;
}

/** Returns null if the operating system has no boot ID. */
export function bootTime(): BootTime | null {
  try {
    const bootId = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    return { bootId, ms: Math.round(uptime() * 1_000) };
  } catch {
    // Only Linux has this file.
    return null;
  }
}
