/**
 * Runs seeds of the simulation: `npm run sim -- --peers 5 --seeds 500 [--relays N] [--first-seed N] [--seconds S]`.
 * Ends with 1 at the first seed that breaks a rule, with its trace and the command that runs it again.
 */
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { Worker } from 'node:worker_threads';
import '../support/check-invariants.ts';
import { TRACE_SHOWN, failureText } from './failure-text.ts';
import { runWorlds } from './outages.ts';
import type { RunResult } from './world.ts';

const USAGE =
  'npm run sim -- [--peers N] [--seeds N] [--relays N] [--first-seed N] [--seconds S] [--trace] [--outages] [--keyed] [--durable] [--xstate [--modes LIST] [--with LIST] [--without LIST]] [--rules] [--tools] [--inspector [--modes LIST]] [--releases [--modes LIST] [--without-schemas]] [--operators [--modes LIST]] [--commands [--modes LIST]] [--live [--modes LIST]] [--groups [--modes LIST]]';
/** Beyond this one run takes hours and gigabytes. */
const PEERS_MAX = 1000;
const SEEDS_MAX = 1_000_000;
const RELAYS_MAX = 8;
/** Each takes a third of a gigabyte, with few peers. */
const THREADS_MAX = 16;
/** So many peers take gigabytes, so one run at a time is enough. */
const LARGE_PEERS = 100;
/** Node's own limit would end a thousand peers. */
const HEAP_MB = 2048;
const HEAP_PER_PEER_MB = 8;
/** Nearly all that a run makes is garbage at once. */
const YOUNG_MB = 192;
const TRACE_ALL = 100_000;

type Options = ReturnType<typeof parseOptions>;

function parseOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      peers: { type: 'string', default: '5' },
      seeds: { type: 'string', default: '100' },
      relays: { type: 'string', default: '1' },
      'first-seed': { type: 'string', default: '1' },
      seconds: { type: 'string', default: '86400' },
      keyed: { type: 'boolean', default: false },
      durable: { type: 'boolean', default: false },
      xstate: { type: 'boolean', default: false },
      rules: { type: 'boolean', default: false },
      tools: { type: 'boolean', default: false },
      inspector: { type: 'boolean', default: false },
      releases: { type: 'boolean', default: false },
      operators: { type: 'boolean', default: false },
      commands: { type: 'boolean', default: false },
      live: { type: 'boolean', default: false },
      groups: { type: 'boolean', default: false },
      'without-schemas': { type: 'boolean', default: false },
      modes: { type: 'string' },
      with: { type: 'string' },
      without: { type: 'string' },
      outages: { type: 'boolean', default: false },
      trace: { type: 'boolean', default: false },
    },
  });
  return {
    peers: count('peers', values.peers, 2, PEERS_MAX),
    seeds: count('seeds', values.seeds, 1, SEEDS_MAX),
    relays: count('relays', values.relays, 1, RELAYS_MAX),
    firstSeed: count('first-seed', values['first-seed'], 0, Number.MAX_SAFE_INTEGER),
    seconds: count('seconds', values.seconds, 1, 86_400),
    isTraced: values.trace,
    /** Only the world with long outages, for every seed. */
    isOutages: values.outages,
    /** Keyed actors instead of peers. */
    isKeyed: values.keyed,
    /** Non-keyed durable actors instead of peers. */
    isDurable: values.durable,
    /** Generated XState programs instead of peers. */
    isXState: values.xstate,
    /** Bursts and rejected events in such programs, instead of peers. */
    isRules: values.rules,
    /** The test tools on such programs, instead of peers. */
    isTools: values.tools,
    /** The inspector's view of such programs, instead of peers. */
    isInspector: values.inspector,
    /** Generated releases of a machine instead of peers. */
    isReleases: values.releases,
    /** What operators see of keyed actors, instead of peers. */
    isOperators: values.operators,
    /** Overlapping deployment commands instead of peers. */
    isCommands: values.commands,
    /** Live pages instead of peers. */
    isLive: values.live,
    /** Histories of a gossip group. */
    isGroups: values.groups,
    hasSchemas: !values['without-schemas'],
    modes: values.modes,
    withFeatures: values.with,
    withoutFeatures: values.without,
  };
}

function count(name: string, text: string, least: number, most: number): number {
  const number = Number(text);
  if (/^\d+$/.test(text) && number >= least && number <= most) return number;
  throw new Error(`--${name} is ${text}, and must be a number from ${least} to ${most}.`);
}

interface Sum {
  runs: number;
  steps: number;
  checks: number;
  slowestMs: number;
}

function notify(sum: Sum, options: Options, beganAtMs: number, isLast: boolean): void {
  const seconds = ((performance.now() - beganAtMs) / 1000).toFixed(1);
  const line =
    `${sum.runs} of ${options.seeds} seeds, ${options.peers} peers: ${sum.steps} events, ` +
    `${sum.checks} checks, slowest convergence ${Math.round(sum.slowestMs / 60_000)} min, ${seconds} s`;
  if (process.stderr.isTTY) process.stderr.write(`\r${line}${isLast ? '\n' : ''}`);
  else if (isLast || sum.runs % 50 === 0) process.stderr.write(`${line}\n`);
}

/** Runs one seed after the other in this thread or another. */
type Runner = ReturnType<typeof createRunner>;

function createRunner({ peers, relays, isTraced, isOutages, seeds }: Options) {
  const options = { peers, relays, isOutages, traceMax: isTraced ? TRACE_ALL : TRACE_SHOWN };
  if (seeds === 1 && peers < LARGE_PEERS)
    return { run: (seed) => runWorlds({ seed, ...options }), end: () => Promise.resolve() };
  const worker = new Worker(new URL('seeds.worker.ts', import.meta.url), {
    resourceLimits: {
      maxOldGenerationSizeMb: HEAP_MB + HEAP_PER_PEER_MB * peers,
      maxYoungGenerationSizeMb: YOUNG_MB,
    },
  });
  return {
    run: async (seed) => {
      worker.postMessage({ seed, ...options }, []);
      const [result] = (await once(worker, 'message')) as [RunResult];
      return result;
    },
    end: () => worker.terminate(),
  };
}

/** Gives the first seed that broke a rule; those begun before it are waited for. */
async function runAll(
  options: Options,
  runners: readonly Runner[],
): Promise<RunResult | undefined> {
  const beganAtMs = performance.now();
  const sum: Sum = { runs: 0, steps: 0, checks: 0, slowestMs: 0 };
  let started = 0;
  let failed: RunResult | undefined;
  const isOver = (): boolean =>
    failed !== undefined ||
    started >= options.seeds ||
    performance.now() - beganAtMs > options.seconds * 1000;
  const drive = async (runner: Runner): Promise<void> => {
    while (!isOver()) {
      const result = await runner.run(options.firstSeed + started++);
      sum.runs++;
      sum.steps += result.steps;
      sum.checks += result.checks;
      sum.slowestMs = Math.max(sum.slowestMs, result.convergedAfterMs ?? 0);
      if (result.violations.length > 0 && result.seed < (failed?.seed ?? Infinity)) failed = result;
      notify(sum, options, beganAtMs, false);
      if (options.isTraced && !failed) process.stdout.write(`${result.trace.join('\n')}\n`);
    }
  };
  await Promise.all(runners.map(drive));
  notify(sum, options, beganAtMs, true);
  if (!failed) process.stdout.write(`No rule was broken in ${sum.runs} seeds.\n`);
  return failed;
}

async function main(options: Options): Promise<number> {
  if (options.isKeyed) return (await import('./keyed.ts')).runKeyedSeeds(options);
  if (options.isDurable) return (await import('./durable.ts')).runDurableSeeds(options);
  if (options.isXState) return (await import('./xstate/command.ts')).runXStateSeeds(options);
  if (options.isRules) return (await import('./xstate/rules.ts')).runRuleSeeds(options);
  if (options.isTools) return (await import('./xstate/tools/command.ts')).runToolSeeds(options);
  if (options.isInspector)
    return (await import('./xstate/inspector/command.ts')).runInspectorSeeds(options);
  if (options.isReleases) return (await import('./releases/command.ts')).runReleaseSeeds(options);
  if (options.isOperators)
    return (await import('./operators/command.ts')).runOperatorSeeds(options);
  if (options.isCommands) return (await import('./commands/command.ts')).runCommandSeeds(options);
  if (options.isLive) return (await import('./live/command.ts')).runLiveSeeds(options);
  if (options.isGroups) return (await import('./groups/command.ts')).runGroupSeeds(options);
  const most = options.peers < LARGE_PEERS ? THREADS_MAX : 1;
  const threads = Math.min(options.seeds, availableParallelism(), most);
  const runners = Array.from({ length: threads }, () => createRunner(options));
  try {
    const failed = await runAll(options, runners);
    if (failed) process.stdout.write(failureText(failed, options));
    return failed ? 1 : 0;
  } finally {
    await Promise.all(runners.map(({ end }) => end()));
  }
}

try {
  process.exitCode = await main(parseOptions(process.argv.slice(2)));
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n${USAGE}\n`);
  process.exitCode = 2;
}
