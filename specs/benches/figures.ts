/**
 * `npm run figures -- [NAME…] [--full]` runs the named benchmarks (default: all) and writes the
 * results to figures.tsv. The rows of other benchmarks are kept. Run it on an idle computer.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { benchNames, loadBench } from './bench-files.ts';
import { runBench, type BenchResult } from './harness.ts';

const FILE = new URL('./figures.tsv', import.meta.url);

const figure = (value: number): number => Number(value.toPrecision(3));

function linesOf({ name, rows, machine }: BenchResult): string[] {
  const hardware =
    `${machine.cores} × ${machine.cpu}, Linux ${machine.kernel.split('-')[0]}, ` +
    `Node ${machine.node}, OpenSSL ${machine.openssl}`;
  return rows.flatMap((row) => {
    const rivals = Object.entries(row.peers).map(([rival, value]) => [
      rival,
      figure(value),
      value === 0 ? '' : row.ratio[rival].toFixed(2),
    ]);
    return (rivals.length > 0 ? rivals : [['', '', '']]).map((rival) =>
      [name, row.metric, figure(row.ours), row.unit, ...rival, hardware].join('\t'),
    );
  });
}

function write(result: BenchResult): void {
  const [head, ...before] = readFileSync(FILE, 'utf8').split('\n');
  const lines = benchNames.flatMap((name) =>
    name === result.name ? linesOf(result) : before.filter((line) => line.startsWith(`${name}\t`)),
  );
  writeFileSync(FILE, `${[head, ...lines].join('\n')}\n`);
}

const isFull = process.argv.includes('--full');
const named = process.argv.slice(2).filter((word) => word !== '--full');
for (const name of named.length > 0 ? named : benchNames) {
  const onRound = (text: string): void => void process.stderr.write(`${name}: ${text}\n`);
  // Write after each benchmark, because a later one may fail.
  write(await runBench(name, await loadBench(name), { onRound, isFull }));
}
