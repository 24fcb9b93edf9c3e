/** Checks a range of seeds and prints the report. It replaces the timers of its process, and takes its options as JSON. */
import { enableCompileCache } from 'node:module';
import { PREVIOUS_RELEASE, ROOT, checkOut } from '../../compat/releases.ts';
import { scratch } from '../../support/scratch.ts';
import { checkSeed } from './check.ts';
import { MODES } from './history.ts';
import { loadProduct } from './product.ts';
import { separateProcesses } from './server.ts';
import { useVirtualTime } from './virtual-time.ts';

const print = (text: string) => process.stdout.write(`${text}\n`);

async function loadProducts(modes: readonly string[], folder: string) {
  const products = {};
  for (const release of new Set(modes.flatMap((mode) => MODES[mode].releases))) {
    const isPrevious = release === 'previous';
    const checkout = isPrevious ? checkOut(PREVIOUS_RELEASE, folder) : ROOT;
    products[release] = { ...(await loadProduct(checkout)), isPrevious };
  }
  return products;
}

function printSummary(results): void {
  const situations = results.flatMap(({ reached }) => [...reached]).toSorted();
  print('Histories that reach each situation:');
  for (const [group, all] of Map.groupBy(situations, (name) => name.split(': ')[0])) {
    const counts = Array.from(
      Map.groupBy(all, (name) => name.split(': ')[1]),
      ([name, { length }]) => `${name} ${length}`,
    );
    print(`  ${group}: ${counts.join(', ')}`);
  }

  const findings = results.flatMap(({ seed, broken }) => {
    const kinds = new Set(broken.map(({ rule, kind }) => `${rule}: ${kind}`));
    return Array.from(kinds, (name) => ({ name, seed }));
  });
  const groups = Object.groupBy(findings, ({ name }) => name);
  for (const name of Object.keys(groups).toSorted())
    print(`${name} (seeds ${groups[name].map(({ seed }) => seed).join(', ')})`);
}

const crashed = (error) => ({
  description: error.trace?.at(-1).trim() ?? '',
  trace: error.trace ?? [],
  reached: [],
  broken: [{ rule: 'error', kind: 'the history could not be played', details: error.stack }],
});

async function main({ firstSeed, seeds, list, seconds, modes, isTraced }): Promise<number> {
  using folder = scratch();
  const products = await loadProducts(modes, folder.path);
  const results = [];
  for (let at = 0; at < (list?.length ?? seeds) && process.uptime() < seconds; at++)
    for (const mode of modes) {
      const seed = list?.[at] ?? firstSeed + at;
      const result = await checkSeed(seed, mode, products).catch(crashed);
      const { description, trace, broken } = result;
      results.push({ ...result, seed, broken: broken.map(({ rule, kind }) => ({ rule, kind })) });
      if (isTraced || broken.length > 0) print(`Seed ${seed} in ${mode}, ${description}`);
      if (isTraced) print(trace.join('\n'));
      for (const { rule, kind, details } of broken) print(`  ${rule}: ${kind} (${details})`);
    }

  printSummary(results);
  const failures = results.filter(({ broken }) => broken.length > 0).length;
  const { user, system } = process.cpuUsage();
  const total = `${results.length} histories (${((user + system) / 1e6).toFixed(1)} CPU seconds)`;
  print(
    failures === 0 ? `No rule was broken in ${total}.` : `${failures} of ${total} break a rule.`,
  );
  return failures === 0 ? 0 : 1;
}

enableCompileCache();
useVirtualTime();
separateProcesses();
process.exitCode = await main(JSON.parse(process.argv[2]));
process.stdout.write('', () => process.exit());
