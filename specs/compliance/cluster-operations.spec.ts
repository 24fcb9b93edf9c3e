import { afterEach, beforeEach, describe } from 'vitest';
import { startTree } from '../../runtime/index.ts';
import { journalInMemory } from '../support/keyed/shop.ts';
import { clusterOperationsSuite } from './cluster-operations.suite.ts';

// PostgreSQL passes it in `specs/deep/keyed/postgres.spec.ts`, which has a server.
describe('tree.cluster on SQLite', () => {
  let journal;
  let tree;
  beforeEach(() => void (journal = journalInMemory()));
  afterEach(() => tree.stop().then(() => journal.close()));
  clusterOperationsSuite(
    async (spec) => (tree = await startTree(spec, { journal, logger: () => {} })),
  );
});
