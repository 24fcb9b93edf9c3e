import { readdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { ProcessExit } from '../../machines/workload/instance-record.ts';
import { listPids, parentOf, readStat } from '../../runtime/workload/process/proc.ts';
import { createRealWorld } from '../support/processes-worlds.ts';
import { until } from '../support/until.ts';

const ROUNDS = 10;
const AT_ONCE = 10;

describe('Processes by execa', () => {
  it('leave nothing behind after 100 spawns and kills', async () => {
    await using world = await createRealWorld();
    const { processes, homeId } = world;
    const cycle = async (): Promise<ProcessExit[]> => {
      const args = ['-c', 'sleep 1000 & sleep 1000'];
      const identity = await processes.spawn(world.spec('', { command: '/bin/sh', args }));
      const exits: ProcessExit[] = [];
      processes.watchExit(identity, (exit) => exits.push(exit));
      expect(await processes.signal(identity, 'SIGKILL')).toBe(true);
      await until(() => exits.length > 0, 'an exit');
      await processes.reap(identity);
      return exits;
    };
    // The first one opens what stays open.
    await cycle();
    const before = readdirSync('/proc/self/fd').length;
    for (let round = 0; round < ROUNDS; round++) {
      const all = await Promise.all(Array.from({ length: AT_ONCE }, cycle));
      expect(all.flat()).toEqual(all.map(() => ({ exitCode: null, signal: 'SIGKILL' })));
    }
    expect(await processes.strays(homeId, new Set())).toEqual([]);
    // The threads that look up programs hold descriptors until they have been idle for a while.
    await until(() => readdirSync('/proc/self/fd').length <= before, 'the descriptors to close');
    expect(ownZombies()).toEqual([]);
  });
});

function ownZombies(): number[] {
  return listPids().filter((pid) => readStat(pid)?.state === 'Z' && parentOf(pid) === process.pid);
}
