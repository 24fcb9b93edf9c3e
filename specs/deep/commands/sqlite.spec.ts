/** Overlapping commands on the SQLite fabric. `specs/simulation/README.md` has the rules. */
import { it } from 'vitest';
import { needs } from '../../support/needs.ts';
import { repetitions } from '../../support/repetitions.ts';
import { expectNoBrokenRule, range } from './ranges.ts';

it.each([
  ...range('sqlite', 97_000, repetitions(4, 2_000)),
  ...range('sqlite', 100_001, repetitions(4, 100)),
  ...range('sqlite', 200_001, repetitions(4, 100)),
])(
  'overlapping commands break no rule in $mode: $seeds seeds from $firstSeed',
  needs('git'),
  (part) => expectNoBrokenRule(part),
);
