/** Checks the options of a call, so that no event is sent without the ID or the transaction that its caller meant. */
import { refuseUnknownKeys, type FieldsOf } from '../../machines/kernel/unknown-keys.ts';
import type { AskOptions } from '../delivery/asks.ts';
import { eventRefused, type SendDurably } from './acknowledgements.ts';

const OPTIONS = {
  send: {},
  ask: { id: true, timeoutMs: true } satisfies FieldsOf<AskOptions>,
  sendDurably: {
    id: true,
    timeoutMs: true,
    until: true,
    client: true,
  } satisfies FieldsOf<SendDurably>,
} as const;

/** The methods that run SQL in the libraries whose clients need an adapter. */
const LIBRARIES = {
  $queryRawUnsafe: 'Prisma',
  executeQuery: 'Kysely',
  execute: 'Drizzle',
  unsafe: 'Postgres.js',
};

const hasMethod = (value: unknown, name: string): boolean =>
  typeof (value as Record<string, unknown> | null | undefined)?.[name] === 'function';

/** It runs for every call, and a loop over the names would be several times slower. */
function runsSql(value: unknown): boolean {
  const client = (value ?? {}) as Record<'query' | keyof typeof LIBRARIES, unknown>;
  return (
    typeof client.query === 'function' ||
    typeof client.$queryRawUnsafe === 'function' ||
    typeof client.executeQuery === 'function' ||
    typeof client.execute === 'function' ||
    typeof client.unsafe === 'function'
  );
}

const CLIENT_HINT =
  'To send an event in your transaction, call `sendDurably(path, event, { client })`.';

/** Throws `MESH_ERR_JOURNAL_EVENT_REFUSED` for options that the call would ignore. */
export function checkCallOptions(call: keyof typeof OPTIONS, path: string, options: unknown): void {
  if (options === undefined || options === null) return;
  if (runsSql(options) || (call !== 'sendDurably' && Object(options).client !== undefined))
    throw eventRefused(
      path,
      call === 'sendDurably' ? 'client_option_is_misnamed' : `${call}_cannot_use_a_client`,
      CLIENT_HINT,
    );
  // `send` may be a callback, which gets further arguments.
  if (typeof options !== 'object' && call !== 'send')
    throw eventRefused(path, 'options_are_not_an_object', 'Pass an object, such as { id }.');

  refuseUnknownKeys(options, OPTIONS[call], `option of ${call}`, (message) =>
    eventRefused(path, 'an_option_is_unknown', 'Correct or remove the option.', message),
  );
}

/** Throws `MESH_ERR_JOURNAL_EVENT_REFUSED` unless the client can run a statement on one connection. */
export function checkClient(path: string, client: unknown): void {
  if (!hasMethod(client, 'query')) {
    const library = Object.entries(LIBRARIES).find(([method]) => hasMethod(client, method))?.[1];
    throw eventRefused(
      path,
      'client_is_not_a_pg_client',
      `Wrap your ${library ?? 'database'} transaction in an object with \`query(text, values)\`. See "Send inside your own transaction" in docs/actor-recipes.md.`,
    );
  }
  if ('totalCount' in (client as object))
    throw eventRefused(
      path,
      'client_is_a_pool',
      'Pass the client from `pool.connect()` on which you ran BEGIN.',
    );
}
