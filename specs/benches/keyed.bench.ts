/**
 * Keyed actors on a PostgreSQL of this machine that syncs each commit. An event counts when it is applied and committed.
 * CPU time is that of all processes, PostgreSQL's included.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { execaNode } from 'execa';
import pg from 'pg';
import { orNull } from '../../runtime/workload/process/proc.ts';
import { startPostgres } from '../support/postgres.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { cpuSecondsOf, median, secondsOf, type Bench } from './harness.ts';

const KEYS = 1_000;
const EVENTS = 30_000;
const ASLEEP = 100_000;
const LEASE_MS = 3_000;

const sum = (values) => values.reduce((all, one) => all + one, 0);

/** Of the postmaster, and of its children, living or not. */
function serverSeconds(postmaster) {
  const ofChild = (pid) =>
    readFileSync(`/proc/${pid}/status`, 'utf8').includes(`\nPPid:\t${postmaster}\n`)
      ? cpuSecondsOf(pid)
      : 0;
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return cpuSecondsOf(postmaster, true) + sum(pids.map((pid) => orNull(() => ofChild(pid)) ?? 0));
}

export const bench: Bench = async () => {
  const server = await startPostgres({ settings: { fsync: 'on' } });
  const folder = scratch();
  let runs = 0;

  async function start(options) {
    const child = execaNode(
      new URL('keyed-contender.ts', import.meta.url),
      [JSON.stringify({ kind: 'keyed', url: server.url, ...options })],
      { nodeOptions: ['--expose-gc'], stderr: 'inherit', reject: false },
    );
    await child.getOneMessage();
    const kill = async () => void (child.kill('SIGKILL'), await child);
    async function call(...message) {
      const [{ result }] = await Promise.all([child.getOneMessage(), child.sendMessage(message)]);
      return result;
    }
    return { pid: child.pid, call, kill, [Symbol.asyncDispose]: kill };
  }

  /** Processes of one journal, once each has its share of the slots. */
  async function startAll(stack, count, options) {
    const all = [];
    for (let at = 0; at < count; at++)
      all.push(stack.use(await start({ ...options, name: `process-${at}` })));
    if (count > 1)
      await until(async () => {
        const { processes, supervisors } = await all[0].call('overview');
        const [{ slots, unowned }] = supervisors;
        return unowned === 0 && processes.every((one) => one.slots > (0.8 * slots) / count);
      });
    return all;
  }

  /** Each run gives two figures: the second row takes those that the first has left. */
  function load(kind, { processes = 1, events = EVENTS, keys = KEYS } = {}) {
    const rates = [];
    async function cpu() {
      await using stack = new AsyncDisposableStack();
      const name = `run${runs++}`;
      const place = kind === 'sqlite' ? { file: folder.file(name), keys } : { schema: name };
      const all = await startAll(stack, processes, { kind, ...place });
      const apply = (count) => Promise.all(all.map((one) => one.call('apply', count, keys)));
      const used = () =>
        sum(all.map(({ pid }) => cpuSecondsOf(pid))) +
        (kind === 'sqlite' ? 0 : serverSeconds(server.pid()));
      await apply(events / 3);
      const before = used();
      rates.push(events / (await secondsOf(() => apply(events / processes))));
      return ((used() - before) * 1e6) / events;
    }
    return { cpu, rate: () => rates.shift() };
  }
  const one = load('keyed');
  const others = Object.entries({
    'the SQLite journal': load('sqlite'),
    'ours, three processes': load('keyed', { processes: 3 }),
    'pg-boss': load('pg-boss', { events: 9_000 }),
    DBOS: load('dbos', { events: 600, keys: 20 }),
  });
  const compared = (figure) => ({
    ours: one[figure],
    peers: Object.fromEntries(others.map(([name, other]) => [name, other[figure]])),
  });

  /** With `isReplaced`, from when a process of the same name has started. */
  async function takeover(isReplaced) {
    await using stack = new AsyncDisposableStack();
    const options = { schema: `run${runs++}`, leaseMs: LEASE_MS };
    const [victim, survivor] = await startAll(stack, 2, options);
    await survivor.call('apply', 200, 200);
    await victim.kill();
    if (isReplaced) await startAll(stack, 1, options);
    return await secondsOf(() => survivor.call('askAll', 200));
  }

  /** One caller that waits for each reply, so no two events share a commit. */
  async function singleCaller() {
    await using contender = await start({ schema: `run${runs++}` });
    await contender.call('askInTurn', 500);
    return 1_000 / (await secondsOf(() => contender.call('askInTurn', 1_000)));
  }
  /** The same for a transaction that logs an event and updates a row. */
  async function bareTransactions() {
    const client = await new pg.Client(server.url).connect();
    await client.query(`CREATE TABLE IF NOT EXISTS events (event text);
      CREATE TABLE IF NOT EXISTS actor AS SELECT 0 AS count`);
    const sql = `WITH one AS (INSERT INTO events VALUES ($1)) UPDATE actor SET count = count + 1`;
    const seconds = await secondsOf(async () => {
      for (let at = 0; at < 1_000; at++) await client.query(sql, ['add']);
    });
    await client.end();
    return 1_000 / seconds;
  }

  const filled = new Set();
  /** Measures a new process of a journal that has so many actors. */
  const among = (keys, measure) => async () => {
    const options = { schema: `asleep${keys}`, name: 'only' };
    if (!filled.has(keys)) {
      await using filler = await start(options);
      await filler.call('apply', keys, keys);
      await filler.call('stop');
      filled.add(keys);
    }
    await using contender = await start(options);
    return await measure(contender, keys);
  };
  async function firstAnswerMs({ call }, keys) {
    const all = [];
    for (let key = 0; key < keys; key += keys / 100)
      all.push(await secondsOf(() => call('ask', key)));
    return median(all) * 1_000;
  }
  const asleep = (measure) => ({
    ours: among(ASLEEP, measure),
    peers: { '100 asleep': among(100, measure) },
  });

  const less = (metric, unit, measures) => ({ metric, unit, better: 'less', ...measures });
  const lease = { 'the lease': () => LEASE_MS / 1_000 };
  return {
    rows: [
      less('CPU for an event, one process and PostgreSQL', 'µs', compared('cpu')),
      { metric: 'events to 1,000 actors', unit: 'events/s', better: 'more', ...compared('rate') },
      {
        metric: 'requests of a single caller',
        unit: 'requests/s',
        better: 'more',
        ours: singleCaller,
        peers: { 'a bare transaction': bareTransactions },
      },
      less('kill -9 of one of two processes, until 200 actors answer', 's', {
        ours: () => takeover(false),
        peers: lease,
      }),
      less('the same from the start of a process with its name', 's', {
        ours: () => takeover(true),
        peers: lease,
      }),
      less('first answer of one of 100,000 asleep', 'ms', asleep(firstAnswerMs)),
      less(
        'heap with 100,000 asleep',
        'MB',
        asleep(({ call }) => call('heapMb')),
      ),
    ],
    async dispose() {
      await server[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
};
