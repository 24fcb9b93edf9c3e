/**
 * `service.ts SYSTEM PORT URL` is the application that is measured and killed. It keeps a total for
 * each key. `POST /counter/KEY/add` adds the number in the body, commits, and answers with the new total.
 */
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import type { ObjectContext } from '@restatedev/restate-sdk';
import type * as Mesh from '../../../runtime/index.ts';

type Add = (key: string, amount: number) => Promise<number>;
type Counter = { context: { total: number }; event: { type: string }; system: unknown };
type Total = { type: 'total'; total: number };

const [system, port, url] = process.argv.slice(2) as [System, string, string];
const PACKAGE = new URL('../../../dist/runtime/index.js', import.meta.url).href;

function serve(add: Add): void {
  createServer({ keepAliveTimeout: 0 }, (request, response) => {
    text(request)
      .then((amount) => add(request.url?.split('/')[2] ?? '', Number(amount)))
      .then(
        (total) => response.end(String(total)),
        (error) => response.writeHead(500).end(String(error)),
      );
  }).listen(Number(port), '127.0.0.1');
}

/** One prepared statement for each call. */
async function upsert(): Promise<Add> {
  const { Pool } = await import('pg');
  const pool = new Pool({ connectionString: url });
  await pool.query('CREATE TABLE IF NOT EXISTS totals (key text PRIMARY KEY, total int)');
  const sql = `INSERT INTO totals VALUES ($1, $2)
    ON CONFLICT (key) DO UPDATE SET total = totals.total + excluded.total RETURNING total`;
  return async (...values) => (await pool.query({ name: 'add', text: sql, values })).rows[0].total;
}

const SYSTEMS = {
  /** Keyed actors, with a plain URL and no options. */
  async ours() {
    const { assign, createMachine } = await import('xstate');
    const { reply, startTree }: typeof Mesh = await import(PACKAGE);
    const logic = createMachine({
      context: { total: 0 },
      on: {
        add: {
          actions: [
            assign({ total: ({ context, event }) => context.total + event['amount'] }),
            reply(({ context }: Counter) => ({ type: 'total', total: context.total })),
          ],
        },
      },
    });
    const counters = {
      id: 'counter',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [{ id: 'one', logic, resume: 'snapshot' }],
    } as const;
    const tree = await startTree(
      { id: 'bench', type: 'supervisor', children: [counters] },
      { journal: url },
    );
    serve(async (key, amount) => {
      const event = { type: 'add', amount };
      const answer = await tree.ask(`bench/counter/${key}`, event, { timeoutMs: 60_000 });
      return (answer as Total).total;
    });
  },

  /** A virtual object. Callers reach it through Restate's server. */
  async Restate() {
    const http2 = await import('node:http2');
    const restate = await import('@restatedev/restate-sdk');
    async function add(context: ObjectContext, amount: number) {
      const total = ((await context.get<number>('total')) ?? 0) + amount;
      context.set('total', total);
      return total;
    }
    const services = [restate.object({ name: 'counter', handlers: { add } })];
    const handler = restate.createEndpointHandler({ services });
    http2.createServer(handler).listen(Number(port), '127.0.0.1');
  },

  /**
   * DBOS has no entity for each key, so a call is a workflow with one step that updates a row. A step
   * runs at least once. Exactly once would take more statements, so this favours DBOS.
   */
  async DBOS() {
    const { DBOS } = await import('@dbos-inc/dbos-sdk');
    const step = DBOS.registerStep(await upsert(), { name: 'upsert' });
    const workflow: Add = (key, amount) => step(key, amount);
    const add = DBOS.registerWorkflow(workflow, { name: 'add' });
    DBOS.setConfig({ name: 'bench', systemDatabaseUrl: url, enableOTLP: false, logLevel: 'error' });
    await DBOS.launch();
    serve(add);
  },

  'a plain upsert': async () => serve(await upsert()),
};

export type System = keyof typeof SYSTEMS;

await SYSTEMS[system]();
