/** Sends requests to the main thread and turns its replies into HTTP responses. */
import type { Context } from 'hono';
import type { HttpBindings } from '@hono/node-server';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import type { ErrorJson } from '../../../../machines/kernel/coded-error.ts';
import { inspectError, type INSPECT_ERRORS } from '../errors.ts';
import type { Json } from '../ui/wire.types.ts';
import type { AuthenticatedUser } from './user.ts';
import type { InspectorRequest } from './link.types.ts';

/** After this long, the main thread is reported as busy, and the UI keeps its current data. */
const REPLY_TIMEOUT_MS = 15_000;
/** The most requests in flight. The UI never needs more. */
const REQUESTS_MAX = 64;

/** `busy` on a timeout, an error, or a body, which is undefined if the item was not found. */
export type Reply =
  | { readonly type: 'busy' }
  | { readonly type: 'error'; readonly error: ErrorJson }
  | { readonly type: 'body'; readonly body: Json | undefined };

const BUSY: Reply = { type: 'busy' };

/** Requests to the main thread. `callsOver` does not fit: 0.6.0 sends the messages of `link.types.ts`. */
export class PendingRequests {
  readonly #notify: (id: number, request: InspectorRequest) => void;
  readonly #waiting = new Map<number, (reply: Reply) => void>();
  #next = 1;

  constructor(notify: (id: number, request: InspectorRequest) => void) {
    this.#notify = notify;
  }

  async ask(request: InspectorRequest): Promise<Reply> {
    if (this.#waiting.size >= REQUESTS_MAX) return BUSY;
    const id = this.#next++;
    const { promise, resolve } = Promise.withResolvers<Reply>();
    this.#waiting.set(id, resolve);
    const timer = setTimeout(() => resolve(BUSY), REPLY_TIMEOUT_MS).unref();
    this.#notify(id, request);
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
      this.#waiting.delete(id);
    }
  }

  settle(id: number, reply: Reply): void {
    this.#waiting.get(id)?.(reply);
  }
}

/** `user` is the authenticated caller of a route under `/api/`. */
export type Env = { Bindings: HttpBindings; Variables: { user: AuthenticatedUser } };
/** Sends a request to the source that the URL selects. `Extra` is the type of an extension's requests. */
export type Ask<Extra = never> = (
  context: Context<Env>,
  request: InspectorRequest | Extra,
) => Promise<Reply>;
type InspectCode = keyof typeof INSPECT_ERRORS;

const STATUS_OF: Readonly<Record<string, ContentfulStatusCode>> = {
  MESH_ERR_INSPECT_HOST: 403,
  MESH_ERR_INSPECT_ORIGIN: 403,
  MESH_ERR_INSPECT_READ_ONLY: 403,
  MESH_ERR_INSPECT_RIGHTS: 403,
  MESH_ERR_INSPECT_TOKEN: 401,
  MESH_ERR_INSPECT_LOGIN: 401,
  MESH_ERR_INSPECT_UNKNOWN: 404,
  MESH_ERR_FABRIC_UNKNOWN_APP: 404,
  MESH_ERR_CLUSTER_NOT_FOUND: 404,
  MESH_ERR_CLUSTER_ARGUMENT_INVALID: 400,
  MESH_ERR_INSPECT_REQUEST: 400,
  MESH_ERR_INSPECT_RECORDING: 400,
  MESH_ERR_INSPECT_RECORDING_NEWER: 400,
  MESH_ERR_INSPECT_BUSY: 503,
  MESH_ERR_CLUSTER_UNAVAILABLE: 503,
  MESH_ERR_INSPECT_FAILED: 500,
  MESH_ERR_INSPECT_PAGE: 500,
};

/**
 * Responds with `{"error": {code, message, hint}}`. Unlisted codes, such as refusals by the mesh,
 * get status 409.
 */
export const refused = (context: Context<Env>, error: ErrorJson): Response =>
  context.json({ error }, STATUS_OF[error.code] ?? 409);

/** Responds with an error from `INSPECT_ERRORS`. */
export const refuse = (context: Context<Env>, code: InspectCode, message: string): Response =>
  refused(context, inspectError(code, message).toJSON());

/**
 * Responds with the main thread's reply or an error. `show` removes what the user may not see.
 */
export async function respondWith(
  context: Context<Env>,
  pending: Promise<Reply>,
  show: (body: Json) => Json = (body) => body,
): Promise<Response> {
  const reply = await pending;
  if (reply.type === 'busy')
    return refuse(context, 'MESH_ERR_INSPECT_BUSY', 'The runtime is not responding.');
  if (reply.type === 'error') return refused(context, reply.error);
  return reply.body === undefined
    ? refuse(context, 'MESH_ERR_INSPECT_UNKNOWN', 'Not found.')
    : context.json(show(reply.body));
}
