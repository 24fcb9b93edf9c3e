/** @module-tag slow */
import { spawn } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { ProcessSpec, Processes } from '../../../../actors/workload/ports/process.ts';
import type { ProcessIdentity } from '../../../../machines/workload/instance-record.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { LogCursor } from '../../../../runtime/workload/logs/log-cursor.ts';
import { LogPipes } from '../../../../runtime/workload/logs/log-pipes.ts';
import { appUser } from '../../../../runtime/workload/process/app-user.ts';
import * as proc from '../../../../runtime/workload/process/proc.ts';
import { createProcesses } from '../../../../runtime/workload/process/processes.execa.ts';
import { logWritersOf } from '../../../support/log-writers.ts';
import { needs } from '../../../support/needs.ts';
import { createRealWorld } from '../../../support/processes-worlds.ts';
import { until } from '../../../support/until.ts';

let world: Awaited<ReturnType<typeof createRealWorld>>;
let folder: string;
let pipes: LogPipes;
let processes: Processes;
let warnings: string[];

async function startRuntime(): Promise<void> {
  pipes = await LogPipes.takeOver(folder, (about) => warnings.push(about));
  processes = createProcesses({ clock: systemClock, pipes });
}

beforeEach(async () => {
  world = await createRealWorld();
  [folder, warnings] = [join(world.folder, 'pipes'), []];
  await startRuntime();
});
afterEach(async () => {
  await pipes[Symbol.asyncDispose]();
  await world[Symbol.asyncDispose]();
  await until(() => writers().length === 0, 'the writer to exit');
});

/** `step NAME` creates the file NAME.reached, and waits for the file NAME. */
const STEP = 'step() { : >"$1.reached"; until [ -e "$1" ]; do sleep 0.01; done; }';
const shell = (script: string, changes: Partial<ProcessSpec> = {}): ProcessSpec =>
  world.spec('', { command: '/bin/sh', args: ['-ec', `${STEP}; ${script}`], ...changes });
const reached = (step: string) =>
  until(() => fs.existsSync(join(world.folder, `${step}.reached`)), `the step ${step}`);
const pass = (step: string): void => fs.writeFileSync(join(world.folder, step), '');

const writers = (): number[] => logWritersOf(folder);
const logOf = ({ logPath }: ProcessSpec): string => fs.readFileSync(logPath, 'utf8');
const exitOf = (identity: ProcessIdentity) =>
  new Promise((resolve) => void processes.watchExit(identity, resolve));

/** Lets the process pass the step `last` and exit while the writer is suspended. Returns the writer. */
async function exitUnread(identity: ProcessIdentity): Promise<number> {
  await pipes.flush();
  const [writer] = writers();
  process.kill(writer, 'SIGSTOP');
  pass('last');
  await until(async () => !(await processes.isAlive(identity)), 'the exit');
  return writer;
}

const sourceOf = (path: string): string =>
  JSON.stringify(new URL(`../../../../runtime/${path}`, import.meta.url).href);

/** Starts the process from another runtime that has inherited a pipe, and kills that runtime. */
async function spawnInKilledRuntime(spec: ProcessSpec): Promise<ProcessIdentity> {
  const script = `
    const { createProcesses } = await import(${sourceOf('workload/process/processes.execa.ts')});
    const { LogPipes } = await import(${sourceOf('workload/logs/log-pipes.ts')});
    const { systemClock: clock } = await import(${sourceOf('system/clock.system.ts')});
    const pipes = await LogPipes.takeOver(${JSON.stringify(folder)}, console.error);
    console.log(JSON.stringify(await createProcesses({ clock, pipes }).spawn(${JSON.stringify(spec)})));
    process.kill(process.pid, 'SIGKILL');`;
  // Node closes low descriptors on exec by itself.
  const stdio = ['ignore', 'pipe', 'inherit', ...Array(27).fill('ignore'), 'pipe'];
  const runtime = spawn(process.execPath, ['--input-type=module', '-e', script], { stdio });
  let output = '';
  runtime.stdout?.on('data', (chunk) => (output += chunk));
  await until(() => runtime.stdout.closed && runtime.stdio.at(-1).closed, 'its pipes to close');
  return JSON.parse(output);
}

describe('LogPipes', () => {
  it.each([
    ['the exit is reported', exitOf],
    ['the process is reaped', (identity) => processes.reap(identity)],
  ])('has written everything when %s, even if the writer was killed', async (_, event) => {
    const spec = shell('step last; echo last words');
    const identity = await processes.spawn(spec);
    process.kill(await exitUnread(identity), 'SIGKILL');
    await event(identity);
    expect(logOf(spec)).toBe('last words\n');
    expect(warnings).toHaveLength(1);
  });

  it('has a writer that outlives a killed runtime, and exits after the last process', async () => {
    const spec = shell('step last; echo last words');
    await spawnInKilledRuntime(spec);
    pass('last');
    await until(() => writers().length === 0, 'the writer to exit');
    expect(logOf(spec)).toBe('last words\n');

    await startRuntime();
    expect([fs.readdirSync(folder), writers()]).toEqual([[], []]);
  });

  it("replaces the previous runtime's writer in the middle of a flood, and loses nothing", async () => {
    const flood = 'n=0; until [ -e last ]; do seq $((n+1)) $((n+=1000)); done; echo "$n"';
    const spec = shell(flood);
    const identity = await processes.spawn(spec);
    await until(() => logOf(spec) !== '', 'the first output');
    const before = writers();
    await pipes[Symbol.asyncDispose]();
    await startRuntime();
    await pipes.flush();
    expect(writers()).toEqual([expect.not.toBeOneOf(before)]);
    expect(pipes.leadsTo(spec.logPath)).toBe(true);

    pass('last');
    await exitOf(identity);
    const cursor = new LogCursor(spec.logPath);
    const numbers = (await Array.fromAsync(cursor.rest())).join('').trimEnd().split('\n');
    expect(numbers.pop()).toBe(numbers.at(-1));
    expect(numbers.findIndex((line, at) => +line !== +numbers[0] + at)).toBe(-1);
  });

  it('lets a process wait while there is neither a runtime nor a writer', async () => {
    const spec = shell('step last; echo one; step more; head -c 2000000 /dev/zero');
    const identity = await processes.spawn(spec);
    await pipes[Symbol.asyncDispose]();
    process.kill(writers()[0], 'SIGKILL');
    await until(() => writers().length === 0, 'the writer to exit');
    pass('last');
    await reached('more');
    pass('more');

    await startRuntime();
    await exitOf(identity);
    expect(logOf(spec)).toHaveLength(2_000_004);
  });

  it('has a writer that survives stop signals, and leaves nothing behind', async () => {
    const spec = shell(`trap 'echo stopping; exit' TERM; step never 2>/dev/null`);
    const identity = await processes.spawn(spec);
    await Promise.all([reached('never'), pipes.flush()]);
    const [writer] = writers();
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.kill(writer, signal);
    const strays = await processes.strays(world.homeId, new Set());
    expect(strays.map(({ pid }) => pid)).not.toContain(writer);

    await processes.signal(identity, 'SIGTERM');
    await exitOf(identity);
    expect(await processes.reap(identity)).toBe(0);
    expect([logOf(spec), warnings]).toEqual(['stopping\n', []]);
    await pipes[Symbol.asyncDispose]();
    expect([proc.readStat(writer), fs.readdirSync(folder)]).toEqual([null, []]);
  });

  it('takes a burst from a Node program that exits at once, without the preloaded file', async () => {
    const burst = `console.log('x'.repeat(250_000)); process.exit()`;
    const spec = shell(`step last; '${process.execPath}' -e "${burst}"`);
    const identity = await processes.spawn(spec);
    process.kill(await exitUnread(identity), 'SIGCONT');
    await exitOf(identity);
    expect(logOf(spec)).toHaveLength(250_001);
  });

  it("lets an app's user open /dev/stdout by path", needs('root', 'setpriv'), async () => {
    const [user, temp] = [appUser(world.homeId, 'shop'), world.folder];
    fs.chmodSync(temp, 0o755);
    const none = { hidden: [], readable: [], passwd: null, data: null };
    const confinement = { ...none, user, temp, writable: [temp] };
    const spec = shell('echo one >/dev/stdout; echo two >/dev/stderr', { confinement });
    await exitOf(await processes.spawn(spec));
    expect(logOf(spec)).toBe('one\ntwo\n');
  });

  it('keeps the logs of processes that start together apart', async () => {
    const names = Array.from({ length: 20 }, (_, index) => `${index}\n`);
    const specs = names.map((name) =>
      shell(`echo ${name}`, { logPath: join(world.folder, `ü-% ${name}.log`) }),
    );
    await Promise.all(specs.map(async (spec) => exitOf(await processes.spawn(spec))));
    expect(specs.map(logOf)).toEqual(names);
  });

  it('lets a process write to its log, with one warning, if no pipe can be made', async () => {
    fs.writeFileSync(folder, '');
    const spec = shell('readlink /proc/self/fd/1');
    for (let round = 0; round < 2; round++) await exitOf(await processes.spawn(spec));
    expect(logOf(spec)).toBe(`${spec.logPath}\n`.repeat(2));
    expect(warnings).toHaveLength(1);
  });
});
