/** One measured process of `keyed.bench.ts`. It does what its parent asks for, and answers with the result. */
import { getEachMessage, sendMessage } from 'execa';
import { assign, createMachine } from 'xstate';
import { postgresJournal, reply, startTree } from '../../runtime/index.ts';
import { until } from '../support/until.ts';

const { kind, url, ...options } = JSON.parse(process.argv[2]);
const UNDER_WAY = 1_000;
const PATIENT = { timeoutMs: 600_000 };

/** Calls `work` with each number below `count`. */
async function times(count, work) {
  let next = 0;
  const lane = async () => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: UNDER_WAY }, lane));
}

const counter = createMachine({
  context: { count: 0 },
  on: {
    add: { actions: assign({ count: ({ context }) => context.count + 1 }) },
    get: { actions: reply(({ context }) => ({ type: 'count', ...context })) },
  },
});

async function ours(journal, more) {
  const children = [{ id: 'one', logic: counter, resume: 'snapshot' }];
  const pool = { id: 'order', type: 'supervisor', strategy: 'simple_one_for_one', children };
  const spec = { id: 'shop', type: 'supervisor', children: [{ ...pool, ...more }] };
  const tree = await startTree(spec, { journal });
  const ask = (key) => tree.ask(`shop/order/${key}`, { type: 'get' }, PATIENT);
  return {
    tree,
    ask,
    async askInTurn(count) {
      for (let at = 0; at < count; at++) await ask(0);
    },
    askAll: (keys) => times(keys, ask),
    send: (events, keys) =>
      times(events, (at) => tree.sendDurably(`shop/order/${at % keys}`, { type: 'add' }, PATIENT)),
    overview: () => tree.cluster.overview(),
    stop: () => tree.stop(),
  };
}

/** `apply` resolves when all events are applied and committed. */
const CONTENDERS = {
  async keyed() {
    const one = await ours(postgresJournal({ url, ...options }), { keyed: {} });
    async function apply(events, keys) {
      await one.send(events, keys);
      await until(async () => (await one.overview()).mail.waiting === 0);
    }
    return { ...one, apply };
  },

  async sqlite() {
    const one = await ours(options.file);
    await times(options.keys, (id) => one.tree.startChild('shop/order', { id: String(id) }));
    return { apply: one.send };
  },

  /** A queue: it has no order by key and no state machine, so a worker counts in a table. */
  async 'pg-boss'() {
    const { PgBoss } = await import('pg-boss');
    const boss = await new PgBoss({ connectionString: url, supervise: false }).start();
    const sql = (...query) => boss.getDb().executeSql(...query);
    await sql('CREATE TABLE IF NOT EXISTS counts (key int PRIMARY KEY, count int)');
    await boss.createQueue('add');
    let waiting = 0;
    const worker = await boss.work('add', { batchSize: UNDER_WAY }, async (jobs) => {
      await sql(
        `INSERT INTO counts SELECT key, count(*) FROM unnest($1::int[]) key GROUP BY key
         ON CONFLICT (key) DO UPDATE SET count = counts.count + excluded.count`,
        [jobs.map(({ data }) => data.key)],
      );
      waiting -= jobs.length;
      boss.notifyWorker(worker);
    });
    async function apply(events, keys) {
      waiting = events;
      const jobs = Array.from({ length: events }, (_, at) => ({ data: { key: at % keys } }));
      while (jobs.length > 0) {
        await boss.insert('add', jobs.splice(0, UNDER_WAY));
        boss.notifyWorker(worker);
      }
      await until(() => waiting === 0);
    }
    return { apply };
  },

  /** A workflow for each key. DBOS keeps each of its steps, which the others do not. */
  async dbos() {
    const { DBOS } = await import('@dbos-inc/dbos-sdk');
    const count = DBOS.registerWorkflow(async function count(events) {
      for (let at = 0; at < events; at++) await DBOS.recv('add', 600);
    });
    DBOS.setConfig({
      name: 'bench',
      systemDatabaseUrl: url,
      runAdminServer: false,
      logLevel: 'error',
    });
    await DBOS.launch();
    async function apply(events, keys) {
      const start = () => DBOS.startWorkflow(count)(events / keys);
      const all = await Promise.all(Array.from({ length: keys }, start));
      await Promise.all(
        all.map(async (one) => {
          for (let at = 0; at < events / keys; at++) await DBOS.send(one.workflowID, {}, 'add');
          await one.getResult();
        }),
      );
    }
    return { apply };
  },
};

const contender = {
  ...(await CONTENDERS[kind]()),
  heapMb: () => (globalThis.gc(), process.memoryUsage().heapUsed / 1e6),
};
await sendMessage('ready');
for await (const [name, ...args] of getEachMessage())
  await sendMessage({ result: await contender[name](...args) });
