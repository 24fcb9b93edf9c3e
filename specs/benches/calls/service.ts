/**
 * `service.ts SYSTEM PORT URL KIND` is the application that is measured and killed. It keeps a total for
 * each key. `POST /counter/KEY/add` adds the number in the body, commits, and answers with the new total.
 * `POST /chat/KEY/add` keeps the total in the last message of a transcript of 1 MB.
 */
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import type { ObjectContext } from '@restatedev/restate-sdk';
import type * as Mesh from '../../../runtime/index.ts';

type Add = (key: string, amount: number) => Promise<number>;
type Counter = { context: { total: number }; event: { type: string }; system: unknown };
type Message = { id: number; text: string; total: number };
type Chat = { context: { messages: Message[] }; event: { type: string }; system: unknown };
type Total = { type: 'total'; total: number };

export type Kind = 'counter' | 'chat';

const [system, port, url, kind] = process.argv.slice(2) as [System, string, string, Kind];
const PACKAGE = new URL('../../../dist/runtime/index.js', import.meta.url).href;

const transcript = (): Message[] =>
  Array.from({ length: 4000 }, (_, id) => ({ id, text: crypto.randomUUID().repeat(6), total: 0 }));
const totalOf = (messages: Message[]): number => messages.at(-1)?.total ?? 0;
const added = (messages: Message[], amount: number): Message[] =>
  messages.with(messages.length - 1, {
    id: messages.length,
    text: '',
    total: totalOf(messages) + amount,
  });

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

/** The transcript stays in memory, so each call only writes it. */
async function upsertOfChat(): Promise<Add> {
  const { Pool } = await import('pg');
  const pool = new Pool({ connectionString: url });
  await pool.query('CREATE TABLE IF NOT EXISTS chats (key text PRIMARY KEY, messages text)');
  const chats = new Map<string, Message[]>();
  const sql = 'INSERT INTO chats VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET messages = $2';
  return async (key, amount) => {
    const messages = added(chats.get(key) ?? transcript(), amount);
    await pool.query({ name: 'chat', text: sql, values: [key, JSON.stringify(messages)] });
    chats.set(key, messages);
    return totalOf(messages);
  };
}

const SYSTEMS = {
  /** Keyed actors, with a plain URL. Only the chats have an option. */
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
    const chat = createMachine({
      context: () => ({ messages: transcript() }),
      on: {
        add: {
          actions: [
            assign({ messages: ({ context, event }) => added(context.messages, event['amount']) }),
            reply(({ context }: Chat) => ({ type: 'total', total: totalOf(context.messages) })),
          ],
        },
      },
    });
    const chats = {
      ...counters,
      id: 'chat',
      children: [{ id: 'one', logic: chat, resume: { from: 'snapshot', parts: true } }],
    } as const;
    const tree = await startTree(
      { id: 'bench', type: 'supervisor', children: [kind === 'chat' ? chats : counters] },
      { journal: url },
    );
    serve(async (key, amount) => {
      const event = { type: 'add', amount };
      const answer = await tree.ask(`bench/${kind}/${key}`, event, { timeoutMs: 60_000 });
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
    async function addToChat(context: ObjectContext, amount: number) {
      const messages = added((await context.get<Message[]>('messages')) ?? transcript(), amount);
      context.set('messages', messages);
      return totalOf(messages);
    }
    const handlers = { add: kind === 'chat' ? addToChat : add };
    const services = [restate.object({ name: kind, handlers })];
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

  'a plain upsert': async () => serve(await (kind === 'chat' ? upsertOfChat() : upsert())),
};

export type System = keyof typeof SYSTEMS;

await SYSTEMS[system]();
