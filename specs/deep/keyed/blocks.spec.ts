/** Counts the blocks that each method of the PostgreSQL store reads, in a small and in a large journal. */
import pg from 'pg';
import { expect, it } from 'vitest';
import { openPostgresStore } from '../../../runtime/library/storage/postgres/store.postgres.ts';
import { DEAD_LETTER_LIMITS, PARKED_OFFSET } from '../../../supervisor/keyed/store.ts';
import { changesOf } from '../../compliance/cluster-store.suite.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';

/** The small journal fills every page that a statement may return. */
const SIZES = [5000, Number(process.env.MESH_SPEC_ACTORS ?? 30_000)];
const FAR = 2 ** 50;
const ALL = { slots: new Uint8Array(2048).fill(1, 1024), except: [], also: [], fromMs: 1 };
const PAGE = { untilMs: FAR, after: '', limit: 100 };
const [path, slot] = ['a/77', 1024];
const message = { path, slot, event: '{}', id: '"new"', type: 'add' };
const byPath = (fields) => new Map([[path, { path, slot, ...fields }]]);

/** Each actor has a timer, a call, a field, a log entry, an ID and a message. A tenth are suspended and overdue, and have dead letters. */
function fillSql(size) {
  const actors = `FROM generate_series(1, ${size}) AS n, concat('a/', n) AS path`;
  const some = `${actors} WHERE n % 10 = 0`;
  const dueAt = 'sign(n % 10) * (1000 + n)';
  return `INSERT INTO mesh_actor SELECT path, 1024 + n % 1024, 1, ${dueAt}, ${FAR}, '{}' ${actors};
    INSERT INTO mesh_state SELECT path, 'open', n, ${FAR} ${actors};
    INSERT INTO mesh_older_state SELECT path, n, '{"top":0}' ${actors};
    INSERT INTO mesh_failure SELECT path, 1024, repeat('x', 300) ${actors} WHERE n % 10 = 1;
    INSERT INTO mesh_call SELECT path, 'charge', 1024, ${dueAt} ${actors};
    INSERT INTO mesh_field SELECT path, 'customer', n % ${size / 10} ${actors};
    INSERT INTO mesh_event (path, expires_at, entry) SELECT path, ${FAR}, '{}' ${actors};
    INSERT INTO mesh_id SELECT path, '"old"', 0, 0 ${actors};
    INSERT INTO mesh_outcome SELECT path, path, '"old"', '{}' ${actors};
    INSERT INTO mesh_mail (slot, path, event) SELECT 1024, path, '{}' ${actors};
    INSERT INTO mesh_mail OVERRIDING SYSTEM VALUE SELECT n + 1 - ${PARKED_OFFSET}, now(), 1024, path, repeat('x', 300) ${some};
    INSERT INTO mesh_hold SELECT path, 1025, 'MESH_ERR_CLUSTER_PAUSED', repeat('x', 300) ${some};
    INSERT INTO mesh_dead_letter (path, event, reason) SELECT path, '{}', repeat('x', 300) ${some}`;
}

const step = changesOf({
  rows: [{ path, slot, rev: 2, record: '{}', wakeAtMs: FAR, expiresAtMs: null }],
  consumed: [77],
  parked: [80],
  woken: ['a/78'],
  expired: [{ path: 'a/79', rev: 1 }],
  ended: [{ path, consumed: [77] }],
  messages: [message, { slot: 0, path: 'a//@1//1-reply', event: '{}' }],
  deliveredReplies: ['a//@1//2'],
  dead: [{ path, event: '{}', reason: '' }],
  receipts: [{ path, id: '"old"', outcome: '{}' }],
  states: byPath({ state: 'paid', sinceMs: 1, older: { top: 0 }, expiresAtMs: null }),
  failures: byPath({ reason: null }),
  calls: byPath({ name: 'charge', dueAtMs: null }),
  fields: byPath({ values: [{ name: 'customer', value: 'ann' }] }),
  crashes: byPath({ crash: '{}' }),
  log: [{ path, expiresAtMs: FAR, entry: '{}' }],
});

/** The arguments for each method, in the order of the calls. */
const CALLS = {
  register: [['a']],
  join: [{ name: 'a', leaseMs: 3_600_000, replaces: true }],
  heartbeat: [{ node: 1, inbox: 1, leaseMs: 3_600_000, versions: {}, awake: 0, commitMs: 0 }],
  post: [1, 1, [{ ...message, outcomeAt: 'a//@1//1-reply' }]],
  'outcomes of a queued event': [[message]],
  outcomes: [[{ path, id: '"old"' }]],
  reusedIds: [[message]],
  renewIds: [[{ path, id: '"old"' }]],
  addDeadLetter: [{ path, event: '{}', reason: '' }, 1],
  messages: [ALL],
  backlog: [SIZES[1]],
  ages: [[2, 3]],
  replies: ['a//@1//'],
  remove: [[4]],
  due: [ALL, 0],
  'due now': [ALL, 1020],
  waitingCalls: [ALL, 'charge', 20],
  load: [[{ path, rev: 0 }]],
  paths: ['a', ''],
  saveRelease: [{ path: 'a', id: '' }],
  commit: [1, 1, step],
  'commit on a condition': [
    1,
    2,
    changesOf({ rows: [], condition: { path, sender: 1, batch: 2 } }),
  ],
  cleanUp: [1, [{ ...DEAD_LETTER_LIMITS, supervisor: 'a', isRecipientGone: false }]],
  list: ['a', PAGE],
  'list by state': ['a', { ...PAGE, states: ['open'] }],
  'list by the age of a parent': ['a', { ...PAGE, states: ['open'], names: ['top'], untilMs: 0 }],
  'list by suspension': ['a', { ...PAGE, isHeld: true }],
  'list by call': ['a', { ...PAGE, hasCalls: true }],
  fieldIndex: [1024, 'customer failed', [' field:1;']],
  'list by field': ['a', { ...PAGE, fields: [{ name: 'customer', value: '7' }] }],
  log: [path, { after: 0, before: FAR, nowMs: 0, limit: 100 }],
  entryTimes: [[path]],
  health: [[path]],
  exists: [path],
  gauges: [100],
  submit: [[{ path, slot }], '{}'],
  commands: [ALL.slots],
  results: [[1]],
  restore: [path],
  leave: [1],
  ...Object.fromEntries(
    'evict evictDisconnected layout releaseScans releases supervisors hosts unindexed states attempts'
      .split(' ')
      .map((name) => [name, []]),
  ),
};

const EXEMPT = [
  // Operators ask for these counts and searches. Metrics cache the counts.
  'overview failingCounts counts suspendedCounts callQueue total find queued deadLetters replay',
  // It retries the suspended actors when a process joins or leaves.
  'move',
  // It runs only during a backlog, and REQUEST_SEARCH limits the messages that it reads.
  'requested',
  // These read no table that grows.
  'addTables postWith countWith clearAttempts listen unlisten isListening notify presence close',
  // It runs no statement.
  'createSplitter',
].flatMap((names) => names.split(' '));

async function blocksAt(url, size) {
  const schema = `size${size}`;
  await using stack = new AsyncDisposableStack();
  const store = stack.adopt(await openPostgresStore({ url, schema }), () => store.close());
  const admin = stack.adopt(new pg.Client(url), () => admin.end());
  const covered = [...Object.keys(CALLS), ...EXEMPT];
  expect(Object.keys(store).filter((name) => !covered.includes(name))).toEqual([]);

  await store.addTables(['mesh_call', 'mesh_field', 'mesh_event']);
  await admin.connect();
  await admin.query(`CREATE EXTENSION IF NOT EXISTS pg_stat_statements;
    SET search_path = ${schema}, public; SET session_replication_role = replica; ${fillSql(size)}`);
  await admin.query('VACUUM ANALYZE');

  const blocks = {};
  for (const [name, args] of Object.entries(CALLS)) {
    await admin.query('SELECT pg_stat_statements_reset()');
    await store[name.split(' ')[0]](...args);
    const { rows } = await admin.query(
      'SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements',
    );
    blocks[name] = Number(rows[0].sum);
  }
  return blocks;
}

it('no statement on a hot path reads more as the journal grows', needs('postgres'), async () => {
  const settings = { shared_preload_libraries: 'pg_stat_statements', autovacuum: 'off' };
  await using server = await startPostgres({ settings });
  const small = await blocksAt(server.url, SIZES[0]);
  const large = await blocksAt(server.url, SIZES[1]);

  // An index gains a level or two.
  const growing = Object.keys(CALLS).filter((name) => large[name] > 1.5 * small[name] + 10);
  expect(growing.map((name) => [name, small[name], large[name]])).toEqual([]);
  expect(large['list by field']).toBeLessThanOrEqual(200);
});
