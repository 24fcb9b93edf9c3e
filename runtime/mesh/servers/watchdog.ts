/**
 * A small process that kills other processes unless it is fed in time. It outlives the runtime,
 * which may hang or be killed, and the next runtime finds it through its named pipe.
 */
import { execFileSync, spawn } from 'node:child_process';
import { closeSync, constants, existsSync, openSync, writeSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

/**
 * Each input line is `SECONDS PID…`, and the last one applies. A line without pids makes it exit.
 */
const SCRIPT = `
while [ $# -gt 1 ]; do
  lines=$(timeout "$1" dd bs=65536 count=1)
  case $? in 0) ;; 124) shift; for pid; do kill -9 "-$pid" "$pid"; done; exit ;; *) exit ;; esac
  set -- $(echo "$lines" | tail -n 1)
done`;

/**
 * Kills these processes and their groups in `ms`, unless it is called again first. An empty list
 * dismisses the watchdog.
 */
export function feedWatchdog(pipe: string, pids: readonly number[], ms: number): void {
  const words = [Math.max(1, ms / 1_000).toFixed(1), ...pids.map(String)];
  if (writeToPipe(pipe, `${words.join(' ')}\n`) || pids.length === 0) return;
  if (!existsSync(pipe)) execFileSync('mkfifo', ['-m', '600', pipe]);
  // Open for writing too, so that the watchdog does not see EOF when a runtime closes the pipe.
  const fd = openSync(pipe, 'r+');
  spawn('/bin/sh', ['-c', SCRIPT, 'mesh-watchdog', ...words], {
    stdio: [fd, 'ignore', 'ignore'],
    env: { PATH: process.env['PATH'] },
    cwd: '/',
    detached: true,
  })
    // If the spawn fails, the next call finds no watchdog and starts one.
    .on('error', () => undefined)
    .unref();
  closeSync(fd);
}

/** Writes to the pipe. Returns false if no watchdog is listening. */
function writeToPipe(pipe: string, line: string): boolean {
  let fd: number | undefined;
  try {
    fd = openSync(pipe, constants.O_WRONLY | constants.O_NONBLOCK);
    writeSync(fd, line);
    return true;
  } catch (error) {
    if (['ENOENT', 'ENXIO', 'EPIPE'].includes(codeOf(error) ?? '')) return false;
    throw error;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}
