/** Overlapping commands on one and on three servers with etcd. `specs/simulation/README.md` has the rules. */
import { repetitions } from '../../support/repetitions.ts';
import { describeRanges } from './ranges.ts';

describeRanges([
  { mode: 'etcd', first: 1_001, count: repetitions(4, 300) },
  { mode: 'servers', first: 2_001, count: repetitions(3, 200) },
  { mode: 'mixed', first: 3_001, count: repetitions(3, 200) },
]);
