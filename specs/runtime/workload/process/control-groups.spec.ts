import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import {
  divisibleGroup,
  findControlGroups,
  groupsIn,
} from '../../../../runtime/workload/process/control-groups.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

const LIMITS = { memoryMb: 64, cpuMilli: 250, processes: 20 };
/** https://docs.kernel.org/admin-guide/cgroup-v2.html, "Interface Files" of CPU, Memory and PID. */
const WRITTEN = {
  'cpu.max': '25000 100000',
  'memory.max': '67108864',
  'memory.oom.group': '1',
  'memory.swap.max': '0',
  'pids.max': '20',
};

const read = (folder: string): object =>
  Object.fromEntries(
    Object.keys(WRITTEN).map((file) => [file, readFileSync(join(folder, file), 'utf8').trim()]),
  );

describe('control groups', () => {
  it('write limits in the form that the kernel documents', () => {
    using base = scratch();
    writeFileSync(base.file('cgroup.subtree_control'), 'cpu memory pids\n');
    const groups = groupsIn(base.path);
    // The kernel makes these files with the folder.
    const folder = dirname(groups.create('token', LIMITS));
    for (const file of Object.keys(WRITTEN)) writeFileSync(join(folder, file), 'max');
    groups.create('token', LIMITS);
    expect(read(folder)).toEqual(WRITTEN);
  });

  it('skip controllers that the kernel does not offer', () => {
    using base = scratch();
    writeFileSync(base.file('cgroup.subtree_control'), 'pids\n');
    const groups = groupsIn(base.path);
    expect([...groups.controllers]).toEqual(['pids']);
    expect(readdirSync(dirname(groups.create('token', LIMITS)))).toEqual([]);
    expect(groups.limitsMemory('token')).toBe(false);
  });

  it("are created above the service's cgroup, so that systemd can restart the service", () => {
    using base = scratch();
    const groups = ['', 'user', 'user/app', 'user/app/mesh'].map((path) => base.file(path));
    for (const folder of groups) mkdirSync(folder, { recursive: true });
    // The highest one belongs to somebody else.
    for (const folder of groups.slice(1))
      for (const file of ['cgroup.procs', 'cgroup.subtree_control', 'cgroup.type'])
        writeFileSync(join(folder, file), '');
    expect(divisibleGroup(base.path, base.file('user/app/mesh'))).toBe(base.file('user'));
    // Processes of others are there.
    writeFileSync(base.file('user/cgroup.procs'), '1\n');
    expect(divisibleGroup(base.path, base.file('user/app/mesh'))).toBe(base.file('user/app'));
  });

  it('write limits that the real kernel accepts', needs('controllers'), () => {
    const groups = findControlGroups();
    const folder = dirname(groups?.create('spec', LIMITS) ?? '');
    try {
      expect(read(folder)).toEqual(WRITTEN);
    } finally {
      groups?.remove('spec');
    }
  });
});
