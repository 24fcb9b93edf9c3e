/** Checks a range of seeds and prints the report. It replaces the timers of its process, and takes its options as JSON. */
import { createHash } from 'node:crypto';
import { enableCompileCache } from 'node:module';
import { PREVIOUS_RELEASE, ROOT, checkOut } from '../../compat/releases.ts';
import { scratch } from '../../support/scratch.ts';
import { clock, owners, useVirtualTime } from '../commands/virtual-time.ts';
import { History, work } from './history.ts';
import { loadRelease } from './world.ts';

const print = (text: string) => process.stdout.write(`${text}\n`);

/** Leaves nothing to the real clock or to other threads, so that a seed decides the whole history. */
function useVirtualWorld(): void {
  useVirtualTime();
  const now = performance.now.bind(performance);
  Object.assign(performance, {
    now: () => now() + work.ms,
    eventLoopUtilization: () => ({ idle: 0 }),
  });
  Date.now = () => clock.now() + (owners.getStore()?.skewMs ?? 0);
  Object.assign(crypto.subtle, {
    digest: async (_, bytes) => Uint8Array.from(createHash('sha256').update(bytes).digest()).buffer,
  });
  Object.assign(globalThis, { BroadcastChannel: undefined });
  Object.assign(console, { warn() {} });
  // A view that fails on purpose causes a warning.
  process.removeAllListeners('warning');
}

function printCounts(title: string, names: readonly string[]): void {
  const groups = Map.groupBy(names.toSorted(), String);
  const counts = Array.from(groups, ([name, { length }]) => `${name} ${length}`);
  if (counts.length > 0) print(`${title}: ${counts.join(', ')}`);
}

async function main({ firstSeed, seeds, seconds, modes, isTraced }): Promise<number> {
  using folder = scratch();
  const releases = { current: await loadRelease(ROOT) };
  if (modes.includes('mixed')) {
    const previous = await loadRelease(checkOut(PREVIOUS_RELEASE, folder.path));
    releases.previous = { ...previous, isPrevious: true };
  }

  const results = [];
  for (let seed = firstSeed; seed < firstSeed + seeds && process.uptime() < seconds; seed++)
    for (const mode of modes) {
      const history = new History(seed, mode, releases);
      await history.play();
      const { trace, reached, broken } = history;
      results.push({ reached: [...reached], broken: [...broken.keys()] });
      if (isTraced) print(trace.join('\n'));
      for (const [rule, details] of broken) print(`Seed ${seed} in ${mode}, ${rule}: ${details}`);
    }

  const all = (field) => results.flatMap((result) => result[field]);
  printCounts('Histories that reach each situation', all('reached'));
  printCounts('Broken rules', all('broken'));
  const failures = results.filter(({ broken }) => broken.length > 0).length;
  const { user, system } = process.cpuUsage();
  const total = `${results.length} histories (${((user + system) / 1e6).toFixed(1)} CPU seconds)`;
  print(
    failures === 0 ? `No rule was broken in ${total}.` : `${failures} of ${total} break a rule.`,
  );
  return failures === 0 ? 0 : 1;
}

enableCompileCache();
useVirtualWorld();
process.exitCode = await main(JSON.parse(process.argv[2]));
process.stdout.write('', () => process.exit());
