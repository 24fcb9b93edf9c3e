import { spawn, type ChildProcess } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import {
  isRunning,
  listPids,
  orNull,
  parseStat,
  readEnvironment,
  readStat,
  requireProc,
  uptimeTicks,
} from '../../../../runtime/workload/process/proc.ts';
import { until } from '../../../support/until.ts';
import { needs } from '../../../support/needs.ts';

const GONE = 4_194_305;

/** A process of this spec, killed with all that it started. */
function running(command: string, args: string[]): ChildProcess & Disposable {
  const child = spawn(command, args, { detached: true, stdio: ['ignore', 'pipe', 'ignore'] });
  const end = (): void => void (child.pid !== undefined && process.kill(-child.pid, 'SIGKILL'));
  return Object.assign(child, { [Symbol.dispose]: end });
}

describe('parseStat', () => {
  it('parses the fields after a name that contains spaces and parentheses', () => {
    const numbers = Array.from({ length: 49 }, (_, index) => index + 4).join(' ');
    expect(parseStat(`42 (a) R (b c) S ${numbers}\n`)).toEqual({
      pid: 42,
      state: 'S',
      group: 5,
      session: 6,
      threads: 20,
      startTicks: 22,
    });
  });

  it('returns null for an invalid line', () => {
    expect(parseStat('')).toBe(null);
  });
});

describe('readStat', () => {
  it('reads the pid and start time of this process', () => {
    const stat = readStat(process.pid);
    expect(stat).toMatchObject({ pid: process.pid });
    expect(stat?.startTicks).toBeLessThanOrEqual(uptimeTicks());
    expect(listPids()).toContain(process.pid);
  });

  it('returns null for a process that does not exist', () => {
    expect(readStat(GONE)).toBe(null);
    expect(readEnvironment(GONE)).toBe(null);
  });
});

describe('isRunning', () => {
  it('is false for a zombie', async () => {
    // The shell becomes a program that never waits for its child.
    using parent = running('/bin/sh', ['-c', 'sleep 0.3 & echo $!; exec sleep 1000']);
    const [line] = (await parent.stdout?.iterator().next())?.value.toString().split('\n') ?? [];
    const pid = Number(line);
    await until(() => readStat(pid)?.state === 'Z', 'a zombie');
    const stat = readStat(pid);
    expect(stat !== null && isRunning(stat)).toBe(false);
  });

  it('is true for a process whose main thread has exited', needs('x64', 'python3'), async () => {
    const script = [
      'import ctypes, threading, time',
      'threading.Thread(target=lambda: time.sleep(1000)).start()',
      'ctypes.CDLL(None).syscall(60, 0)',
    ];
    using child = running('python3', ['-c', script.join('\n')]);
    const pid = child.pid ?? 0;
    await until(() => readStat(pid)?.state === 'Z', 'an ended first thread');
    const stat = readStat(pid);
    expect(stat !== null && isRunning(stat)).toBe(true);
  });
});

describe('orNull', () => {
  it('rethrows an error that is unrelated to the process, such as EMFILE', () => {
    const error = Object.assign(new Error('too many'), { code: 'EMFILE' });
    const read = (): never => {
      throw error;
    };
    expect(() => orNull(read)).toThrow(error);
  });
});

describe('requireProc', () => {
  it('accepts Linux and refuses other platforms', () => {
    expect(() => requireProc('linux')).not.toThrow();
    const code = 'MESH_ERR_PROCESS_PLATFORM_UNSUPPORTED';
    expect(() => requireProc('darwin')).toThrow(expect.objectContaining({ code }));
  });
});
