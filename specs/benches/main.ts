/** `npm run bench -- NAME [--json] [--rounds N] [--full]` runs `specs/benches/NAME.bench.ts`. */
import { Command, InvalidArgumentError } from 'commander';
import { table } from '../../runtime/library/commands/output/table.ts';
import { benchNames, loadBench } from './bench-files.ts';
import { ROUNDS_MIN, runBench, type BenchResult, type RowResult } from './harness.ts';

function roundsOf(text: string): number {
  const rounds = Number(text);
  if (!Number.isInteger(rounds) || rounds < ROUNDS_MIN)
    throw new InvalidArgumentError(`Give a whole number of at least ${ROUNDS_MIN}.`);
  return rounds;
}

function figure(value: number): string {
  return new Intl.NumberFormat('en', { maximumSignificantDigits: 4 }).format(value);
}

function peersOf(row: RowResult): string[] {
  const measured = Object.entries(row.peers).map(
    ([peer, value]) => `${peer} ${figure(value)} (ours is ${row.ratio[peer]?.toFixed(3)}×)`,
  );
  const gaps = Object.entries(row.gaps ?? {}).map(([peer, reason]) => `${peer}: gap, ${reason}`);
  return [...measured, ...gaps];
}

function printTable(result: BenchResult): void {
  const { machine } = result;
  process.stdout.write(
    `${result.name} on ${machine.cores} × ${machine.cpu}, ${machine.memoryGib} GiB, ` +
      `Linux ${machine.kernel}, Node ${machine.node}, OpenSSL ${machine.openssl}\n`,
  );
  const rows = result.rows.flatMap((row) => {
    const [first = '', ...others] = peersOf(row);
    return [
      [row.metric, row.unit, figure(row.ours), first],
      ...others.map((peer) => ['', '', '', peer]),
    ];
  });
  process.stdout.write(`${table(['metric', 'unit', 'ours', 'peers'], rows)}\n`);
}

async function run(
  name: string,
  options: { json?: true; full?: true; rounds: number },
): Promise<void> {
  if (!benchNames.includes(name)) {
    process.stderr.write(`There is no bench "${name}". There are: ${benchNames.join(', ')}.\n`);
    process.exitCode = 2;
    return;
  }
  const bench = await loadBench(name);
  const onRound = (text: string): void => void process.stderr.write(`${text}\n`);
  const result = await runBench(name, bench, {
    rounds: options.rounds,
    isFull: options.full,
    onRound,
  });
  if (options.json) process.stdout.write(`${JSON.stringify(result, undefined, 2)}\n`);
  else printTable(result);
}

await new Command('bench')
  .argument('<name>', `one of ${benchNames.join(', ')}`)
  .option('--json', 'print { name, machine, rows } on stdout')
  .option('--rounds <count>', 'counted rounds of each contender', roundsOf, ROUNDS_MIN)
  .option('--full', 'also the sizes that take many minutes')
  .action(run)
  .parseAsync();
