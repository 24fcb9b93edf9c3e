/** The routes of the Cluster page. */
import type { Context, Hono } from 'hono';
import { z } from 'zod';
import { jsonIn } from '../../../../machines/kernel/json.ts';
import { respondWith, refuse, type Reply, type Env, type Ask } from './replies.ts';
import type { ClusterRequest } from './link.types.ts';

/** A repair carries a whole snapshot. */
const BODY_BYTES_MAX = 8 * 1024 * 1024;

const TARGET = z.union([
  z.string(),
  z.strictObject({
    supervisor: z.string(),
    state: z.string().optional(),
    suspended: z.boolean().optional(),
  }),
]);

const COUNTED = z.array(z.union([z.string(), z.int()])).optional();

const COMMAND = z.discriminatedUnion('command', [
  z.strictObject({
    command: z.enum(['pause', 'resume', 'retry', 'delete']),
    target: TARGET,
    counted: COUNTED,
  }),
  z.strictObject({
    command: z.literal('replay'),
    target: z.union([TARGET, z.int()]),
    counted: COUNTED,
  }),
  z.strictObject({
    command: z.literal('repair'),
    target: z.string(),
    rev: z.int().optional(),
    snapshot: z.record(z.string(), z.unknown()).optional(),
  }),
]);

/** The keyed actors that a request is about, and what its user may do with them. */
export interface ClusterScope {
  readonly mayCommand: boolean;
  readonly readOnlyMessage: string;
  readonly ask: (request: ClusterRequest) => Promise<Reply>;
}

/** Returns undefined if the request is about the inspected tree. */
export type FindClusterScope = (context: Context<Env>) => ClusterScope | undefined;

export function addClusterRoutes(app: Hono<Env>, askTree: Ask, findScope?: FindClusterScope): void {
  const scopeFor = (context: Context<Env>): ClusterScope =>
    findScope?.(context) ?? {
      mayCommand: context.get('user').canSend,
      readOnlyMessage:
        'The inspector is read-only. To change actors, start the tree with `inspect: { allowSend: true }`.',
      ask: (request) => askTree(context, request),
    };
  const ask = (context: Context<Env>, request: ClusterRequest) => scopeFor(context).ask(request);

  app.get('/api/cluster', (context) => {
    const { find = '', supervisor, state, suspended, after } = context.req.query();
    const isSuspended = suspended === 'true' || undefined;
    const page =
      supervisor === undefined ? undefined : { supervisor, state, suspended: isSuspended, after };
    return respondWith(context, ask(context, { what: 'cluster', find, page }));
  });
  app.get('/api/cluster/actor', (context) => {
    const { path = '', before } = context.req.query();
    const page = before ? { before: Number(before) } : {};
    return respondWith(context, ask(context, { what: 'stored', path, ...page }));
  });

  for (const what of ['preview', 'command'] as const)
    app.post(`/api/cluster/${what}`, async (context) => {
      const { mayCommand, readOnlyMessage } = scopeFor(context);
      if (!mayCommand) return refuse(context, 'MESH_ERR_INSPECT_READ_ONLY', readOnlyMessage);

      const fits = Number(context.req.header('content-length') ?? Number.NaN) <= BODY_BYTES_MAX;
      const body = COMMAND.safeParse(fits ? jsonIn(await context.req.text()) : undefined);
      if (body.success) return respondWith(context, ask(context, { what, order: body.data }));
      return refuse(
        context,
        'MESH_ERR_INSPECT_REQUEST',
        `The body must be a command of at most ${BODY_BYTES_MAX} bytes: ${z.prettifyError(body.error)}`,
      );
    });
}
