/** Overlapping commands on the SQLite fabric. `specs/simulation/README.md` has the rules. */
import { repetitions } from '../../support/repetitions.ts';
import { describeRanges } from './ranges.ts';

describeRanges([
  { mode: 'sqlite', first: 97_000, count: repetitions(4, 2_000) },
  { mode: 'sqlite', first: 100_001, count: repetitions(4, 100) },
  { mode: 'sqlite', first: 200_001, count: repetitions(4, 100) },
]);
