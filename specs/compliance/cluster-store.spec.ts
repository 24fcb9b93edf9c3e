import { describe } from 'vitest';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { openSqliteStore } from '../../runtime/library/storage/sqlite/store.sqlite.ts';
import { clusterStoreSuite } from './cluster-store.suite.ts';

// PostgreSQL passes it in `specs/deep/keyed/postgres.spec.ts`, which has a server.
describe('openSqliteStore', () => clusterStoreSuite(() => openSqliteStore(systemClock)));
