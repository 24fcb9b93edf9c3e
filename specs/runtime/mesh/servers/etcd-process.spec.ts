import { existsSync, mkdirSync, rmdirSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { etcdChildSpec } from '../../../../actors/servers/etcd.actor.ts';
import { EtcdProcess, argumentsOf } from '../../../../runtime/mesh/servers/etcd-process.ts';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { createProcesses } from '../../../../runtime/workload/process/processes.execa.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { SupervisedWorld } from '../../../support/supervised.ts';
import { until } from '../../../support/until.ts';

const folder = scratchPerSpec();
const START = { members: [], isNew: true };
const found = (advertise?: string) =>
  foundMesh({ home: folder.path, name: 'a', advertise, agentsOf: () => ['a'] }, '127.0.0.1');

describe("a server's etcd", () => {
  it.each([
    ['3.4.23', '--experimental-initial-corrupt-check=true'],
    ['3.5.26', '--experimental-initial-corrupt-check=true'],
    ['3.6.0', '--feature-gates=InitialCorruptCheck=true'],
    ['3.7.1', '--feature-gates=InitialCorruptCheck=true'],
  ])('gets the flags that version %s supports', async (version, flag) => {
    const flags = argumentsOf(await found(), START, version);
    expect(flags.filter((one) => /experimental|feature-gates/.test(one))).toEqual([flag]);
  });

  it('listens on its local address behind NAT, and advertises the public address', async () => {
    const identity = await found('203.0.113.7');
    expect(argumentsOf(identity, START, '3.5.0')).toEqual(
      expect.arrayContaining([
        '--listen-peer-urls=https://127.0.0.1:7402',
        '--initial-advertise-peer-urls=https://203.0.113.7:7402',
      ]),
    );
    expect(identity.etcdUrls()).toEqual(['https://127.0.0.1:7401']);
    expect(identity.certificate.subjectAltName).toMatch(/203\.0\.113\.7.*127\.0\.0\.1/);
  });
});

const ACTOR = 'root/servers/etcd';

/** A supervised etcd actor on a virtual clock, whose `etcd` is a real process that runs `script`. */
async function supervised(script = 'exec sleep 600', beforeSpawn?) {
  const identity = await found();
  const program = `#!/bin/sh\n[ "$1" = --version ] && echo etcd Version: 3.5.0 && exit\n${script}`;
  writeFileSync(folder.file('etcd'), program, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder.path}:${process.env.PATH}`);
  const real = createProcesses({ clock: systemClock });
  const spawned = [];
  const spawn = async (spec) => {
    beforeSpawn?.(spec);
    const child = await real.spawn(spec);
    spawned.push({ ...child, isNew: spec.args.includes('--initial-cluster-state=new') });
    return child;
  };
  const warnings = [];
  const warn = (about) => void warnings.push(about);
  const open = () =>
    new EtcdProcess({ identity, processes: { ...real, spawn }, clock: systemClock, warn });
  const etcd = open();
  const servers = { id: 'servers', type: 'supervisor', children: [etcdChildSpec(etcd, warn)] };
  const world = await SupervisedWorld.up([servers]);
  onTestFinished(async () => {
    await world.tree.stop();
    for (const one of spawned) await real.signal(one, 'SIGKILL');
    vi.unstubAllEnvs();
  });
  return {
    world,
    etcd,
    open,
    spawned,
    warnings,
    file: (name) => `${identity.folder}/${name}`,
    alive: () => Promise.all(spawned.map((one) => real.isAlive(one))),
    reaches: (state) => until(() => world.tree.snapshotOf(ACTOR)?.matches(state), state),
  };
}

describe('a supervised etcd', () => {
  it('is restarted after it exits, and does not bootstrap a second cluster', async () => {
    const { world, etcd, spawned, reaches, alive } = await supervised();
    await etcd.start(START);
    await reaches('running');
    process.kill(spawned[0].pid, 'SIGKILL');
    await reaches('backingOff');
    await world.clock.advance(1_000);
    await reaches('running');
    expect(await alive()).toEqual([false, true]);
    expect(spawned.map(({ isNew }) => isNew)).toEqual([true, false]);
  });

  it('is neither killed nor started twice when its actor crashes or its supervisor restarts', async () => {
    const { world, etcd, spawned, reaches, alive } = await supervised();
    await etcd.start(START);
    await reaches('running');
    vi.spyOn(etcd, 'setHealth').mockImplementationOnce(() => {
      throw new Error('crash');
    });
    await world.clock.advance(5_000);
    expect(world.reports).toContainEqual(expect.objectContaining({ type: 'crash', path: ACTOR }));
    await reaches('running');
    await world.tree.terminateChild('root', 'servers');
    await world.tree.restartChild('root', 'servers');
    await reaches('running');
    expect(await alive()).toEqual([true]);

    // An exit while there is no actor is noticed by the next one.
    await world.tree.terminateChild('root', 'servers');
    process.kill(spawned[0].pid, 'SIGKILL');
    await until(async () => !(await alive())[0]);
    await world.tree.restartChild('root', 'servers');
    await reaches('running');
    expect(await alive()).toEqual([false, true]);
  });

  it('is started once by overlapping launches, and adopted by the next runtime', async () => {
    const { etcd, open, alive } = await supervised();
    await Promise.all([etcd.start(START), etcd.launch(), etcd.launch()]);
    await etcd.detach();
    await open().start(START);
    expect(await alive()).toEqual([true]);
    await open().stop();
    expect(await alive()).toEqual([false]);
  });

  it('is not restarted after it was stopped', async () => {
    const { world, etcd, reaches, alive } = await supervised();
    await etcd.start(START);
    await reaches('running');
    await etcd.stop();
    await reaches('stopped');
    await world.clock.advance(60_000);
    expect(await etcd.launch()).toBe('declined');
    expect(await alive()).toEqual([false]);
  });

  it('reports damaged data until the data is quarantined', async () => {
    const { world, etcd, reaches, file } = await supervised('echo "panic: bolt: bad page"; exit 2');
    mkdirSync(file('etcd/member/wal'), { recursive: true });
    writeFileSync(file('etcd/member/wal/0.wal'), '');
    await etcd.start(START);
    for (const backoffMs of [1_000, 2_000]) {
      await reaches('backingOff');
      expect([etcd.isDown, etcd.hasLostData]).toEqual([false, false]);
      await world.clock.advance(backoffMs);
    }
    await reaches('damaged');
    expect([etcd.isDown, etcd.hasLostData]).toEqual([true, true]);
    await etcd.quarantine();
    await reaches('stopped');
    expect(existsSync(file('etcd.damaged/member/wal/0.wal'))).toBe(true);
  });

  it('runs although its process cannot be recorded; maintenance records it and limits the log', async () => {
    const block = (spec) => mkdirSync(`${spec.cwd}/etcd.json`);
    const { etcd, file, warnings, alive, reaches } = await supervised(undefined, block);
    await etcd.start(START);
    await reaches('running');
    expect([await alive(), warnings.length]).toEqual([[true], 1]);
    rmdirSync(file('etcd.json'));
    truncateSync(file('etcd.log'), 9 * 1024 * 1024);
    await etcd.maintainFiles();
    expect([existsSync(file('etcd.json')), statSync(file('etcd.log')).size]).toEqual([true, 0]);
  });
});
