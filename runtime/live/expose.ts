/** Serves the actors of one keyed supervisor over HTTP. */
import { CodedError } from '../../machines/kernel/coded-error.ts';
import type {
  EventAt,
  SnapshotAt,
  SupervisorPathOf,
  Tree,
  TreeSpec,
  TypedTree,
} from '../../supervisor/index.ts';
import { processLogger } from '../system/process-logger.ts';
import { Audience } from './audience.ts';
import { liveError, type LIVE_ERRORS } from './errors.ts';
import type * as Live from './live.types.ts';
import { postedEvent } from './posted-event.ts';

/** Longer than the default lease, so that one request outlasts a failover. */
const APPLY_MS = 20_000;
const IDEMPOTENCY_KEY = /^[ -~]{1,200}$/;
const STREAM_HEADERS = {
  'content-type': 'text/event-stream',
  // These keep compression middleware and nginx from buffering the stream.
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

type Schemas = Readonly<Record<string, Live.Schema>>;
type Options = Live.ExposeOptions<unknown, unknown, Schemas, unknown>;
type ContextOf<Snapshot> = Snapshot extends { context: infer Context } ? Context : never;

/** `expose` for a tree whose spec is computed. Annotate the first parameter of `view` to type it. */
export function expose<Untyped extends Tree, Context, User, Events extends Schemas, View>(
  tree: Untyped,
  supervisor: string extends Parameters<Untyped['supervisor']>[0] ? string : never,
  options: Live.ExposeOptions<Context, User, Events, View>,
): Live.Exposed<Live.ClientEvent<Events>, View>;
/**
 * Returns a fetch handler for the actors of a keyed supervisor. The last segment of the URL's path is
 * the key. `GET` follows the actor with server-sent events, and `POST` sends it an event. Use
 * `connect` from the `/client` entry point as the client. Throws MESH_ERR_LIVE_SETUP.
 *
 * @example
 * const rooms = expose(tree, 'chat/room', {
 *   user: (request) => session(request),
 *   events: { say: z.object({ text: z.string().max(2000) }) },
 *   view: ({ messages }) => ({ messages }),
 * });
 * app.all('/rooms/:key', (c) => rooms(c.req.raw));
 */
export function expose<
  Root extends TreeSpec,
  Path extends SupervisorPathOf<Root>,
  User extends Live.UserOf<EventAt<Root, `${Path}/key`>>,
  Events extends Live.SchemasFor<EventAt<Root, `${Path}/key`>, Events>,
  View,
>(
  tree: TypedTree<Root>,
  supervisor: Path,
  options: Live.ExposeOptions<ContextOf<SnapshotAt<Root, `${Path}/key`>>, User, Events, View>,
): Live.Exposed<Live.ClientEvent<Events>, View, SnapshotAt<Root, `${Path}/key`>>;
export function expose(given: unknown, supervisor: string, typed: unknown): Live.Exposed {
  const [tree, options] = [given as Tree, typed as Options];
  checkArguments(tree, supervisor, options);
  const audiences = new Map<string, Audience>();
  // This release cannot read what a newer one has written, so its clients must reconnect to that one.
  tree.onReport((report) => {
    if (report.type === 'cluster_error' && report.cause.code.includes('_JOURNAL_SNAPSHOT_'))
      audiences.get(String(report.cause.details?.['path']))?.close();
  });

  async function follow(path: string, user: unknown, { signal }: Request): Promise<Response> {
    const audience =
      audiences.get(path) ?? new Audience(tree, path, options.view, () => audiences.delete(path));
    audiences.set(path, audience);
    return new Response(await audience.join(user, signal), { headers: STREAM_HEADERS });
  }

  async function send(path: string, user: unknown, request: Request): Promise<Response> {
    // Another site's form or script cannot set this header without the server's consent.
    const id = request.headers.get('idempotency-key') ?? '';
    if (!IDEMPOTENCY_KEY.test(id))
      return refusal(
        400,
        'Set the Idempotency-Key header to a random string of up to 200 characters.',
      );
    const event = { ...(await postedEvent(request, options.events)), user };
    // The prefix keeps clients from using up the ids of the server's own events.
    const how = { id: `client:${id}`, until: 'applied', timeoutMs: APPLY_MS } as const;
    // An owner with an older library does not say whether a transition took the event.
    const { isHandled = true, rev = 0 } = await tree.sendDurably(path, event, how);
    return Response.json({ isHandled, rev });
  }

  return async (request) => {
    const { method } = request;
    if (method !== 'GET' && method !== 'POST') return refusal(405, 'Use GET or POST.');
    const key = keyOf(request);
    const path = `${supervisor}/${key}`;
    if (!tree.cluster?.logicOf(path))
      return refusal(404, 'The URL must end with a key of 1 to 200 characters.');
    const user = await options.user(request, key);
    if (!user) return refusal(403, 'You are not allowed to use this actor.');
    return (method === 'GET' ? follow : send)(path, user, request).catch(responseTo);
  };
}

function checkArguments(tree: Tree, supervisor: string, options?: Partial<Options>): void {
  const demand = (condition: unknown, rule: string): void => {
    if (!condition) throw liveError('MESH_ERR_LIVE_SETUP', `Cannot expose ${supervisor}: ${rule}.`);
  };
  const { user, events, view } = options ?? {};
  demand(tree?.cluster?.logicOf(`${supervisor}/key`), 'the tree has no such keyed supervisor');
  demand(typeof user === 'function', '`user` must be a function');
  demand(typeof view === 'function', '`view` must be a function');
  demand(events && typeof events === 'object', '`events` must map event types to schemas');
  for (const [type, schema] of Object.entries(events ?? {})) {
    demand(schema?.['~standard']?.validate, `events.${type} must be a Standard Schema`);
    demand(!/^(mesh|xstate)\./.test(type), `the event type ${type} is reserved`);
  }
}

function keyOf({ url }: Request): string {
  const { pathname } = new URL(url);
  try {
    return decodeURIComponent(pathname.slice(pathname.lastIndexOf('/') + 1));
  } catch {
    // The caller refuses an empty key.
    return '';
  }
}

function refusal(
  status: number,
  message: string,
  code: keyof typeof LIVE_ERRORS = 'MESH_ERR_LIVE_REFUSED',
  more?: object,
): Response {
  const headers = status === 405 ? { allow: 'GET, POST' } : {};
  return Response.json({ code, message, ...more }, { status, headers });
}

/** The messages of the tree's errors stay on the server, because they may describe its data. */
function responseTo(error: unknown): Response {
  if (!(error instanceof CodedError)) throw error;
  const { code, message, details } = error;
  if (code === 'MESH_ERR_LIVE_REFUSED') return refusal(400, message);
  if (code === 'MESH_ERR_LIVE_EVENT_INVALID') return refusal(422, message, code, details);
  if (code === 'MESH_ERR_CLUSTER_LETTER_INVALID') {
    // The app's own `user` or schema has returned something that is not plain data.
    processLogger({ level: 'error', message });
    return refusal(422, 'The event cannot be stored.', 'MESH_ERR_LIVE_EVENT_FAILED');
  }
  const reason = code === 'MESH_ERR_JOURNAL_EVENT_REFUSED' && details?.['reason'];
  if (reason === 'dead_letter')
    return refusal(422, 'The event crashed the actor.', 'MESH_ERR_LIVE_EVENT_FAILED');
  if (reason === 'finished' || reason === 'deleted')
    return refusal(410, `The actor is ${reason}.`, 'MESH_ERR_LIVE_ACTOR_GONE');
  return refusal(503, `The actor is not available (${code}).`, 'MESH_ERR_LIVE_UNAVAILABLE');
}
