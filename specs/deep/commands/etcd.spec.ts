/** Overlapping commands on one and on three servers with etcd. `specs/simulation/README.md` has the rules. */
import { it } from 'vitest';
import { needs } from '../../support/needs.ts';
import { repetitions } from '../../support/repetitions.ts';
import { expectNoBrokenRule, range } from './ranges.ts';

it.each([
  ...range('etcd', 1_001, repetitions(4, 300)),
  ...range('servers', 2_001, repetitions(2, 200)),
  ...range('partition', 300_000, repetitions(1, 40)),
  ...range('mixed', 3_001, repetitions(2, 200)),
])(
  'overlapping commands break no rule in $mode: $seeds seeds from $firstSeed',
  needs('git', 'an earlier release'),
  (part) => expectNoBrokenRule(part),
);
