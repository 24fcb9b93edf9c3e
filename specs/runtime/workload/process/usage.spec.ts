import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { describe, expect, it } from 'vitest';
import { usageOf } from '../../../../runtime/workload/process/usage.ts';
import { nextOutput, until } from '../../../support/until.ts';

describe('usageOf', () => {
  it('sums the usage of a process group, and omits exited processes', async () => {
    const program = `
      const { spawn } = require('node:child_process');
      spawn(process.execPath, ['-e', 'setInterval(() => {}, 1e6); console.log()'], { stdio: 'inherit' });
      setInterval(() => {}, 1e6);`;
    const child = spawn(process.execPath, ['-e', program], {
      detached: true,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const pid = child.pid ?? 0;
    await nextOutput(child.stdout);
    const usage = usageOf(new Set([pid])).get(pid);
    expect(usage?.cpuMs).toBeGreaterThan(0);
    // Two processes of Node take more than one can.
    expect(usage?.memoryBytes).toBeGreaterThan(50 * 1_048_576);
    process.kill(-pid, 'SIGKILL');
    await once(child, 'exit');
    await until(() => (usageOf(new Set([pid])).get(pid)?.memoryBytes ?? 0) === 0);
    expect(usageOf(new Set()).size).toBe(0);
  });
});
