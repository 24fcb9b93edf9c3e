import { spawnSync } from 'node:child_process';
import { lstatSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { endProcesses, killProcess, processSpecOf } from '../../../actors/workload/app-process.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { DEFAULT_SETTINGS } from '../../../machines/workload/instance-rules.ts';
import { createFabric } from '../../../runtime/workload/fabric/fabric.sqlite.ts';
import { planRequest } from '../../support/fabric-world.ts';
import { createFakeWorld } from '../../support/processes-worlds.ts';
import { scratch } from '../../support/scratch.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { playedWorkload } from '../../support/workload-tree.ts';

const ports = {
  logs: { prepare: async () => '/dev/null' },
  variables: { of: async () => ({}) },
  ports: {},
} as unknown as WorkloadPorts;

describe('the `keep` paths of an app', () => {
  it('move to its volume at the first start, and later starts find them there', async () => {
    using world = scratch();
    // Somebody ended the mesh while a large file was copied.
    mkdirSync(world.file('data/db'), { recursive: true });
    writeFileSync(world.file('data/db/shop.sqlite.part'), 'pa');
    const start = async (name: string, script: string): Promise<string> => {
      const folder = world.file(name);
      mkdirSync(`${folder}/db`, { recursive: true });
      writeFileSync(`${folder}/db/shop.sqlite`, 'packed ');
      const spec = await processSpecOf(
        ports,
        { app: 'shop', instance: name } as InstanceRecord,
        {
          settings: DEFAULT_SETTINGS,
          command: 'sh',
          args: ['-c', script, 'it is "$0"'],
          env: { MESH_DATA_DIR: world.file('data'), left: 'right' },
          folder,
          keep: ['db/shop.sqlite', 'up loads/', 'new.txt'],
        },
        null,
      );
      const ended = spawnSync(spec.command, spec.args, { cwd: folder, env: spec.env });
      expect(ended.stderr.toString()).toBe('');
      return ended.stdout.toString();
    };
    const write = 'printf "$0 " >> db/shop.sqlite; echo 1 > "up loads/a"; echo 2 > new.txt';
    expect(await start('one', write)).toBe('');
    expect(await start('two', 'cat db/shop.sqlite "up loads/a" new.txt; echo $left')).toBe(
      'packed it is "$0" 1\n2\nright\n',
    );
    expect(lstatSync(world.file('two/new.txt')).isSymbolicLink()).toBe(true);
    expect(readdirSync(world.file('data')).toSorted()).toEqual(['db', 'new.txt', 'up loads']);
    expect(readFileSync(world.file('data/new.txt'), 'utf8')).toBe('2\n');
  });
});

const endProcess = (ports, identity) => endProcesses(ports, [identity]);

/** Started in a played machine; how long its end took, and what was noticed. */
async function ended(end: typeof endProcess | typeof killProcess, mode: string) {
  await using world = await createFakeWorld();
  const { clock, processes, machine: server } = world;
  const warnings: string[] = [];
  const warn = (about: string): void => void warnings.push(about);
  const identity = await processes.spawn(world.spec(mode));
  const startedAt = clock.monotonicNow();
  let tookMs: number | undefined;
  const done = end({ processes, clock, warn }, identity).then(() => {
    tookMs = clock.monotonicNow() - startedAt;
  });
  while (tookMs === undefined) await clock.advance(1);
  await done;
  return { tookMs, warnings, left: server.running.length };
}

describe('endProcesses', () => {
  it('sends only SIGTERM to a process that obeys it, and stops its process group too', async () => {
    const { tookMs, left } = await ended(endProcess, 'no_listen,grandchild');
    expect(tookMs).toBeLessThan(50);
    expect(left).toBe(0);
  });

  it('kills a process that ignores SIGTERM after the grace period, and warns', async () => {
    const { tookMs, left, warnings } = await ended(endProcess, 'no_listen,ignore_sigterm');
    expect(tookMs).toBeGreaterThanOrEqual(DEFAULT_SETTINGS.stopTimeoutMs);
    expect(tookMs).toBeLessThan(DEFAULT_SETTINGS.stopTimeoutMs + 100);
    expect(left).toBe(0);
    expect(warnings).toEqual([expect.stringMatching(/^stopping process \d+$/)]);
  });
});

describe('killProcess', () => {
  it('kills a running process and its group immediately', async () => {
    const { tookMs, left } = await ended(killProcess, 'no_listen,ignore_sigterm,grandchild');
    expect(tookMs).toBeLessThan(50);
    expect(left).toBe(0);
  });

  it('leaves no process running that could not be recorded', async () => {
    const clock = new VirtualClock();
    const fabric = createFabric({ path: ':memory:', clock });
    const refusing: Fabric = Object.create(fabric, {
      recordInstance: {
        value: async (record: Parameters<Fabric['recordInstance']>[0]) => {
          if (record.process !== null) throw new Error('The disk is full.');
          await fabric.recordInstance(record);
        },
      },
    }) as Fabric;
    await using world = await playedWorkload(['node-1'], { fabric: refusing }, clock);
    await fabric.publishPlan(planRequest({ max: 1 }));
    await clock.advance(2_000);
    expect((await fabric.history('hello'))[0]).toMatchObject({ outcome: 'failed' });
    expect(world.machine.running).toEqual([]);
    expect(await fabric.instances()).toEqual([]);
  });
});
