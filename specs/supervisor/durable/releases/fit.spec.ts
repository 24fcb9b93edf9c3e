/** A rename must be invisible: the same transitions and calls at the same times as after a plain restart. */
import { describe, expect, it } from 'vitest';
import { checkRelease, savedRelease } from '../../../../runtime/library/testing/index.ts';
import { afterCrash, durable, program } from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import {
  RANDOM_EVENTS,
  machineOf,
  randomChart,
  type RandomRelease,
} from '../../../support/random-charts.ts';
import { repetitions } from '../../../support/repetitions.ts';
import { seeded } from '../../../support/seeded.ts';
import { VirtualClock, settle } from '../../../support/virtual-clock.ts';

type Release = Pick<RandomRelease, 'isNew' | 'declares'> & {
  readonly migrate?: (saved: unknown) => unknown;
};

function diceOf(seed: number) {
  const fraction = seeded(seed);
  return (sides: number): number => Math.floor(fraction() * sides);
}

/** Runs the chart of a seed, kills the program, and goes on with the release. Gives all that happened, or `held`. */
async function outcomeOf(seed: number, release: Release): Promise<string[] | 'held'> {
  const dice = diceOf(seed);
  const chart = randomChart(dice);
  const trace: string[] = [];
  let journal = new MemoryJournal();
  let nowMs = 0;
  for (const [version, { migrate, ...names }] of [{} as Release, release].entries()) {
    const clock = new VirtualClock(nowMs);
    const logic = machineOf(chart, {
      clock,
      log: (what) => trace.push(`${clock.now()} ${what}`),
      ...names,
    });
    const stored = journal.load('root/a')?.record;
    const resume = {
      from: 'snapshot',
      ...(migrate && { version: String(version), migrate }),
    } as const;
    const { tree } = await program(journal, [durable(logic, resume)], { clock });
    if (tree.whichChildren('root')[0]?.suspended) {
      expect(journal.load('root/a')?.record).toBe(stored);
      return 'held';
    }
    for (let step = 0; step < 5; step++) {
      tree.send('root/a', { type: RANDOM_EVENTS[dice(3)] ?? '' });
      await settle(1);
      await clock.advance(13 + dice(150));
    }
    expect([journal.quarantined(), tree.whichChildren('root')[0]?.restarts]).toEqual([[], 0]);
    journal = afterCrash(journal);
    nowMs = clock.now() + dice(50);
  }
  return trace;
}

/** About half of all names of a seed's chart. */
const renamesOf =
  (seed: number): NonNullable<Release['isNew']> =>
  (kind, number) =>
    diceOf(seed * 31 + number * 104_729 + kind.charCodeAt(0) * 1_299_709)(2) === 0;

/** Seeds in which timers of a parent and a child machine are due at the same time. */
const TIES = [223, 598];
const seeds = (count: number): number[] => Array.from({ length: count }, (_, seed) => seed);

describe('a random statechart that is renamed while its actor is stored', () => {
  it.each([...seeds(repetitions(16, 1000)), ...TIES])(
    'resumes unchanged if the renames are declared, and otherwise may be suspended (seed %i)',
    async (seed) => {
      const isNew = renamesOf(seed);
      const rename = (name: string, number: string): string =>
        isNew('states', Number(number), 'top') ? `statesNew${number}` : name;
      const migrate = (saved: unknown): unknown => {
        const { value, ...rest } = saved as { readonly value: unknown };
        return {
          ...rest,
          value: JSON.parse(JSON.stringify(value).replaceAll(/states(\d+)/g, rename)) as unknown,
        };
      };
      const control = await outcomeOf(seed, {});
      expect(control).not.toBe('held');
      expect(await outcomeOf(seed, { isNew, declares: true })).toEqual(control);
      for (const undeclared of [
        { isNew },
        { isNew: (kind, number, id) => kind !== 'states' && isNew(kind, number, id) },
        {
          isNew: (kind, number, id) => kind === 'states' && id === 'top' && isNew(kind, number, id),
          migrate,
        },
      ] satisfies Release[]) {
        const outcome = await outcomeOf(seed, undeclared);
        if (outcome !== 'held') expect(outcome).toEqual(control);
      }
    },
  );

  it.each(seeds(repetitions(3, 200)))(
    'passes the release check with declared renames, and fails it if suspended (seed %i)',
    async (seed) => {
      const chart = randomChart(diceOf(seed));
      const machine = (release: Release) =>
        machineOf(chart, { clock: new VirtualClock(), log: () => {}, ...release });
      const old = savedRelease(machine({}));
      const isNew = renamesOf(seed);
      expect((await checkRelease(old, machine({ isNew, declares: true }))).findings).toEqual([]);
      if ((await outcomeOf(seed, { isNew })) === 'held')
        expect((await checkRelease(old, machine({ isNew }))).isOk).toBe(false);
    },
  );
});
