/** Exposed actors that list the events they get, and clients that call the handler without a network. */
import pg from 'pg';
import { assign, createMachine } from 'xstate';
import { z } from 'zod';
import { expose, keyed, startTree } from '../../../runtime/actors.ts';
import { connect } from '../../../runtime/library/live/client.ts';
import { startPostgres } from '../postgres.ts';

const crash = assign(() => {
  throw new Error('The secret reason.');
});

export const listMachine = createMachine({
  id: 'list',
  context: { list: [], secret: 'hidden' },
  initial: 'open',
  states: {
    open: {
      tags: 'busy',
      initial: 'wide',
      states: { wide: {} },
      on: {
        add: { actions: assign({ list: ({ context, event }) => [...context.list, event] }) },
        end: { guard: ({ event }) => event.user === 'boss', target: 'over' },
        boom: { actions: crash },
      },
    },
    over: { type: 'final' },
  },
});

export const ROOM_OPTIONS = {
  user: (request) => new URL(request.url).searchParams.get('user'),
  events: { add: z.looseObject({ n: z.number() }), end: z.object({}), boom: z.object({}) },
  view: ({ list, secret }, user) => ({ list, secret: user === 'boss' ? secret : undefined }),
};

export async function startRooms({
  journal = ':memory:',
  logic = listMachine,
  spec = {},
  ...options
} = {}) {
  const logs = [];
  const logger = ({ message }) => void logs.push(message);
  const tree = await startTree(keyed({ id: 'room', logic, ...spec }), { journal, logger });
  const handler = expose(tree, 'room', { ...ROOM_OPTIONS, ...options });
  const serve = (given) =>
    handler.handle(given, { key: decodeURIComponent(given.url.split('?')[0].split('/').at(-1)) });
  const request = (url, init) => serve(new Request(new URL(url, 'http://localhost'), init));
  const subscriptions = [];
  return {
    tree,
    handler,
    serve,
    logs,
    request,
    async post(key, event, { id = crypto.randomUUID(), user = 'ann' } = {}) {
      const body = typeof event === 'string' ? event : JSON.stringify(event);
      const headers = id ? { 'idempotency-key': id } : {};
      const response = await request(`/${key}?user=${user}`, { method: 'POST', body, headers });
      return { status: response.status, ...(await response.json()) };
    },
    /** A subscribed ref, with every snapshot that it has shown in `seen`. */
    follow(url, connectOptions = {}) {
      const ref = connect(url, { fetch: request, ...connectOptions });
      const seen = [];
      subscriptions.push(ref.subscribe((snapshot) => seen.push(snapshot)));
      return { ...ref, seen, numbers: () => ref.getSnapshot().context?.list.map(({ n }) => n) };
    },
    async [Symbol.asyncDispose]() {
      for (const one of subscriptions) one.unsubscribe();
      await tree.stop();
    },
  };
}

/** A PostgreSQL server whose `statementsOf(work)` counts the statements of all clients during `work`. */
export async function countingPostgres() {
  const server = await startPostgres({
    settings: { shared_preload_libraries: 'pg_stat_statements' },
  });
  const client = await new pg.Client(server.url).connect();
  await client.query('CREATE EXTENSION pg_stat_statements');
  const total = async () => {
    const sql = `SELECT coalesce(sum(calls), 0)::int AS n FROM pg_stat_statements WHERE query NOT LIKE '%pg_stat_statements%'`;
    return (await client.query(sql)).rows[0].n;
  };
  return {
    url: server.url,
    async statementsOf(work) {
      const before = await total();
      await work();
      return (await total()) - before;
    },
    async [Symbol.asyncDispose]() {
      await client.end();
      await server[Symbol.asyncDispose]();
    },
  };
}
