/**
 * The CPU time that the inspector adds to a busy tree while no page is open. README.md explains why
 * the method differs from that of the other benchmarks.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { median, ROUNDS_MIN, type BenchPlan } from './harness.ts';
import { ACTORS } from './inspector/load.ts';
import { startProgram } from './inspector/loaded.ts';

/** About 35 ms of work: short enough that both processes see the same speed of the core. */
const BATCH_EVENTS = 2 * ACTORS;
const WARM_UP_EVENTS = 500_000;
const MEASURED_EVENTS = 1_000_000;
/** V8 otherwise tunes its garbage collector differently in each process. */
const FIXED_GC_FLAGS = [
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
  '--no-allocation-site-pretenuring',
  '--no-memory-reducer',
];

type Program = Awaited<ReturnType<typeof startProgram>>;

function pinToFirstCore({ pid }: Program): void {
  const status = readFileSync('/proc/self/status', 'utf8');
  const [, core = '0'] = /^Cpus_allowed_list:\s+(\d+)/m.exec(status) ?? [];
  execFileSync('taskset', ['--all-tasks', '--cpu-list', '--pid', core, String(pid)]);
}

/** Returns each program's total CPU seconds, which include its work between batches. */
async function takeTurns(inspected: Program, plain: Program, events: number) {
  const seconds = { inspected: 0, plain: 0 };
  for (let sent = 0; sent < events; sent += BATCH_EVENTS) {
    seconds.inspected = await inspected.runBatch(BATCH_EVENTS);
    seconds.plain = await plain.runBatch(BATCH_EVENTS);
  }
  return seconds;
}

async function addedPercent(): Promise<number> {
  await using inspected = await startProgram('ours', FIXED_GC_FLAGS);
  await using plain = await startProgram('nobody', FIXED_GC_FLAGS);
  pinToFirstCore(inspected);
  pinToFirstCore(plain);

  const before = await takeTurns(inspected, plain, WARM_UP_EVENTS);
  const after = await takeTurns(inspected, plain, MEASURED_EVENTS);
  const ratio = (after.inspected - before.inspected) / (after.plain - before.plain);
  return (ratio - 1) * 100;
}

async function medianOfPairs(): Promise<number> {
  const percents: number[] = [];
  for (let pair = 1; pair <= ROUNDS_MIN; pair++) {
    const percent = await addedPercent();
    process.stderr.write(`pair ${pair}: ${percent.toFixed(1)} %\n`);
    percents.push(percent);
  }
  return median(percents);
}

export const bench = (): BenchPlan => ({
  rows: [
    {
      metric: `CPU that the inspector adds to ${ACTORS.toLocaleString('en')} busy actors, without a viewer`,
      unit: '%',
      better: 'less',
      isLong: true,
      ours: medianOfPairs,
      peers: {},
    },
  ],
});
