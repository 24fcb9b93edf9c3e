/** `npm run sim -- --operators`: checks a range of seeds, and prints what breaks a rule. */
import { namesIn } from '../xstate/command.ts';
import { usePostgres } from '../xstate/postgres-storage.ts';
import { runCallOrderSeed } from './call-order.ts';
import { runHistorySeed } from './history.ts';
import { DATABASES, type Database } from './world.ts';

const print = (text: string) => process.stdout.write(`${text}\n`);

export const runOperatorSeed = (seed: number, database: Database) =>
  (seed % 10 === 0 ? runCallOrderSeed : runHistorySeed)(seed, database);

/** Resolves with the exit code. */
export async function runOperatorSeeds({ firstSeed, seeds, seconds, modes, isTraced }) {
  const databases = namesIn(modes, DATABASES) ?? ['sqlite'];
  await using _ = databases.includes('postgres') ? await usePostgres() : undefined;
  const endMs = performance.now() + seconds * 1000;
  const situations: string[] = [];
  const broken: (readonly [rule: string, seed: number])[] = [];

  let runs = 0;
  for (; runs < seeds && performance.now() < endMs; runs++)
    for (const database of databases) {
      const seed = firstSeed + runs;
      const { reached, trace, violation } = await runOperatorSeed(seed, database);
      situations.push(...reached);
      if (!violation) continue;

      const { rule = 'error', message, stack } = violation;
      const isFirst = broken.every(([other]) => other !== rule);
      broken.push([rule, seed]);
      if (isTraced) print(trace.join('\n'));
      if (isFirst || isTraced)
        print(`Seed ${seed} in ${database}, ${rule === 'error' ? stack : message}\n`);
    }

  const groups = Map.groupBy(situations.sort(), String);
  const counts = Array.from(groups, ([name, all]) => `${name} ${all.length}`);
  print(`Runs that reach each situation: ${counts.join(', ')}`);
  for (const [rule, all] of Map.groupBy(broken, ([name]) => name))
    print(`${rule}: ${all.length} (seeds ${all.map(([, seed]) => seed).join(', ')})`);
  if (broken.length === 0) print(`No rule was broken in ${runs} seeds.`);
  return broken.length === 0 ? 0 : 1;
}
