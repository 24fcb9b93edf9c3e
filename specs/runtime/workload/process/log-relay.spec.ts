/** @module-tag slow */
import { spawn } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { ProcessSpec, Processes } from '../../../../actors/workload/ports/process.ts';
import type { ProcessIdentity } from '../../../../machines/workload/instance-record.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { appUser } from '../../../../runtime/workload/process/app-user.ts';
import * as proc from '../../../../runtime/workload/process/proc.ts';
import { tokenMark } from '../../../../runtime/workload/process/process-mark.ts';
import { createProcesses } from '../../../../runtime/workload/process/processes.execa.ts';
import { needs } from '../../../support/needs.ts';
import { createRealWorld } from '../../../support/processes-worlds.ts';
import { scratch } from '../../../support/scratch.ts';
import { fillDisk, tmpfs } from '../../../support/tmpfs.ts';
import { until } from '../../../support/until.ts';

let world: Awaited<ReturnType<typeof createRealWorld>>;
beforeEach(async () => {
  world = await createRealWorld();
});
afterEach(() => world[Symbol.asyncDispose]());

/** `step NAME` creates the file NAME.reached, and waits for the file NAME. */
const STEP = 'step() { : >"$1.reached"; until [ -e "$1" ]; do sleep 0.01; done; }';
const shell = (script: string, changes: Partial<ProcessSpec> = {}): ProcessSpec =>
  world.spec('', { command: '/bin/sh', args: ['-ec', `${STEP}; ${script}`], ...changes });
const reached = (step: string) =>
  until(() => fs.existsSync(join(world.folder, `${step}.reached`)), `the step ${step}`);
const pass = (step: string): void => fs.writeFileSync(join(world.folder, step), '');

const logOf = ({ logPath }: ProcessSpec): string => fs.readFileSync(logPath, 'utf8');
const exitOf = (identity: ProcessIdentity, processes: Processes = world.processes) =>
  new Promise((resolve) => void processes.watchExit(identity, resolve));

const titleOf = (pid: number) =>
  proc.orNull(() => fs.readFileSync(`/proc/${pid}/cmdline`, 'latin1').split('\0')[0]);
const findRelay = ({ token }: ProcessSpec) =>
  proc.listPids().find((pid) => titleOf(pid) === `mesh-log-relay ${tokenMark(token)}`);

async function relayOf(spec: ProcessSpec): Promise<number> {
  await until(() => findRelay(spec) !== undefined, 'the relay');
  return findRelay(spec) as number;
}

/** Suspends the relay until well after the process has exited, and returns the log as of `event`. */
async function logAt(spec: ProcessSpec, { pid }: ProcessIdentity, event: () => Promise<unknown>) {
  const relay = await relayOf(spec);
  using stack = new DisposableStack();
  process.kill(relay, 'SIGSTOP');
  stack.defer(() => process.kill(relay, 'SIGCONT'));
  pass('last');
  await until(() => !titleOf(pid), 'the exit');

  const log = event().then(() => logOf(spec));
  // An event that ignores the relay comes sooner than the whole life of another process.
  const other = await world.processes.spawn(shell('true'));
  await exitOf(other);
  await world.processes.reap(other);
  return log;
}

const sourceOf = (path: string): string =>
  JSON.stringify(new URL(`../../../../runtime/${path}`, import.meta.url).href);

/** Starts the process from another runtime that has inherited a pipe, and kills that runtime. */
async function spawnInKilledRuntime(spec: ProcessSpec): Promise<ProcessIdentity> {
  const script = `
    const { createProcesses } = await import(${sourceOf('workload/process/processes.execa.ts')});
    const { systemClock: clock } = await import(${sourceOf('system/clock.system.ts')});
    console.log(JSON.stringify(await createProcesses({ clock }).spawn(${JSON.stringify(spec)})));
    process.kill(process.pid, 'SIGKILL');`;
  // Node closes low descriptors on exec by itself.
  const stdio = ['ignore', 'pipe', 'inherit', ...Array(27).fill('ignore'), 'pipe'];
  const runtime = spawn(process.execPath, ['--input-type=module', '-e', script], { stdio });
  let output = '';
  runtime.stdout?.on('data', (chunk) => (output += chunk));
  await until(() => runtime.stdout.closed && runtime.stdio.at(-1).closed, 'its pipes to close');
  return JSON.parse(output);
}

describe('a log relay', () => {
  it('hides a full disk from the process, and logs what it dropped', needs('mount'), async () => {
    using folder = scratch();
    using disk = tmpfs(folder, 'size=64k');
    // The first write fills its page exactly. The second is more than a pipe holds.
    const script = `printf %4096s; step full; head -c 3000000 /dev/zero; step freed; echo again`;
    const spec = shell(script, { logPath: join(disk.path, 'app.log') });
    const identity = await world.processes.spawn(spec);
    const relay = await relayOf(spec);
    try {
      await until(() => logOf(spec).length === 4096, 'the first output');
      const ballast = fillDisk(disk.path);
      pass('full');
      await reached('freed');
      await until(() => proc.readStat(relay)?.state === 'S', 'an empty pipe');
      fs.rmSync(ballast);
      await until(() => logOf(spec).includes('[mesh]'), 'the note');
      pass('freed');

      expect(await exitOf(identity)).toEqual({ exitCode: 0, signal: null });
      expect(logOf(spec).slice(4096)).toBe(
        '\n[mesh] 3000000 bytes of output were dropped here: No space left on device.\nagain\n',
      );
    } finally {
      await world.processes.endAll(spec.token);
    }
  });

  it('has written everything when the exit is reported', async () => {
    const spec = shell('sleep 1000 & step last; echo last words');
    const identity = await world.processes.spawn(spec);
    expect(await logAt(spec, identity, () => exitOf(identity))).toBe('last words\n');
  });

  it('outlives its runtime, and has written everything when the next one has reaped', async () => {
    const spec = shell('step last; echo last words');
    const identity = await spawnInKilledRuntime(spec);
    expect(await logAt(spec, identity, () => world.processes.reap(identity))).toBe('last words\n');
  });

  it('is not part of the instance, survives stop signals, and exits after the instance', async () => {
    const spec = shell(`trap 'echo stopping; exit' TERM; step never 2>/dev/null`);
    const identity = await world.processes.spawn(spec);
    const relay = await relayOf(spec);
    await reached('never');
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.kill(relay, signal);
    const strays = await world.processes.strays(world.homeId, new Set());
    expect(strays.map(({ pid }) => pid)).not.toContain(relay);

    await world.processes.signal(identity, 'SIGTERM');
    await exitOf(identity);
    expect(await world.processes.reap(identity)).toBe(0);
    expect(logOf(spec)).toBe('stopping\n');
    await until(() => proc.readStat(relay) === null, 'the relay to exit');
  });

  it('takes a burst from a Node program that exits at once', async () => {
    const burst = `console.log('x'.repeat(250_000)); process.exit()`;
    const spec = shell(`step last; '${process.execPath}' -e "${burst}"`);
    const identity = await world.processes.spawn(spec);
    expect(await logAt(spec, identity, () => exitOf(identity))).toHaveLength(250_001);
  });

  it("lets an app's user open /dev/stdout by path", needs('root', 'setpriv'), async () => {
    const [user, temp] = [appUser(world.homeId, 'shop'), world.folder];
    fs.chmodSync(temp, 0o755);
    const none = { hidden: [], readable: [], passwd: null, data: null };
    const confinement = { ...none, user, temp, writable: [temp] };
    const spec = shell('echo one >/dev/stdout; echo two >/dev/stderr', { confinement });
    await exitOf(await world.processes.spawn(spec));
    expect(logOf(spec)).toBe('one\ntwo\n');
  });

  it('keeps the logs of processes that start together apart', async () => {
    const specs = ['a', 'b', 'c', 'd'].map((name) =>
      shell(`echo ${name}`, { logPath: join(world.folder, `${name} ü\n.log`) }),
    );
    await Promise.all(specs.map(async (spec) => exitOf(await world.processes.spawn(spec))));
    expect(specs.map(logOf)).toEqual(['a\n', 'b\n', 'c\n', 'd\n']);
  });

  it('survives the process that forked it, which is replaced', async () => {
    const first = shell('step last; echo first');
    const identity = await world.processes.spawn(first);
    const forker = proc.parentOf(await relayOf(first));
    process.kill(forker, 'SIGKILL');
    await until(() => proc.readStat(forker) === null, 'the forker to exit');
    pass('last');
    await exitOf(identity);

    await exitOf(await world.processes.spawn(shell('readlink /proc/self/fd/1')));
    expect(logOf(first)).toMatch(/^first\npipe:/);
  });

  it('is left out with a warning if it cannot be started', async () => {
    const first = shell('step never');
    await world.processes.spawn(first);
    const forker = proc.parentOf(await relayOf(first));
    const spares = () =>
      proc
        .listPids()
        .filter((pid) => proc.parentOf(pid) === forker && titleOf(pid) === 'mesh-log-relay');
    await until(() => spares().length === 1, 'a spare relay');
    const [spare] = spares();
    process.kill(spare, 'SIGKILL');
    await until(() => proc.readStat(spare) === null, 'its exit');

    const errors: unknown[] = [];
    const processes = createProcesses({ clock: systemClock, onNoRelay: (one) => errors.push(one) });
    await exitOf(await processes.spawn(shell('readlink /proc/self/fd/1')), processes);
    expect(logOf(first)).toBe(`${first.logPath}\n`);
    expect(errors).toMatchObject([{ code: 'EPIPE' }]);
  });
});
