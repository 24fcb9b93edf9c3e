import { describe, expect, it } from 'vitest';
import { createListenerCheck } from '../../../../runtime/workload/process/listener-check.ts';
import { readBootId, readStat } from '../../../../runtime/workload/process/proc.ts';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { nextOutput } from '../../../support/until.ts';

const LISTEN = `
const server = require('net').createServer();
process.on('SIGUSR2', () => server.close(() => console.log('closed')));
server.listen(0, '127.0.0.1', () => console.log(server.address().port));`;

describe('createListenerCheck', () => {
  it("distinguishes an instance's socket from a later listener on the same port", async () => {
    const child = spawn(process.execPath, ['-e', LISTEN], { stdio: ['ignore', 'pipe', 'inherit'] });
    const ended = once(child, 'exit');
    try {
      const [line] = (await nextOutput(child.stdout)) as [Buffer];
      const pid = child.pid ?? 0;
      const { startTicks = 0 } = readStat(pid) ?? {};
      const identity = { pid, startTicks, bootId: readBootId(), token: 'none' };
      let lookups = 0;
      const isListening = createListenerCheck({
        processOf: () => {
          lookups++;
          return Promise.resolve(identity);
        },
      });
      const asked = { app: 'app', instance: 'app-1', port: Number(line.toString()) };
      expect(await isListening(asked)).toBe(true);
      expect(isListening(asked)).toBe(true);
      expect(lookups).toBe(1);
      child.kill('SIGUSR2');
      await nextOutput(child.stdout);
      expect(await isListening(asked)).toBe(false);
    } finally {
      child.kill('SIGKILL');
      await ended;
    }
  });
});
