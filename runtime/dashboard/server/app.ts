/** The HTTP routes that the dashboard adds to those of the inspector. */
import type { Context, Hono } from 'hono';
import { z } from 'zod';
import { jsonIn } from '../../../machines/kernel/json.ts';
import {
  createApp,
  createAsk,
  lengthOf,
  type AppOptions,
} from '../../library/inspector/server/app.ts';
import type { ClusterScope } from '../../library/inspector/server/cluster-routes.ts';
import {
  refuse,
  refused,
  respondWith,
  type Ask,
  type Env,
} from '../../library/inspector/server/replies.ts';
import type { Json } from '../../library/inspector/ui/wire.types.ts';
import { dashboardError } from '../errors.ts';
import type { ViewName } from '../ui/views.types.ts';
import type { RemoteInspectors } from './remote-inspectors.ts';
import type { DashboardRequest } from './requests.types.ts';
import { shownTo } from './viewers.ts';

interface DashboardAppOptions extends AppOptions<DashboardRequest> {
  readonly remotes: RemoteInspectors;
}

/** The maximum body size of a request that changes an app. */
const BODY_BYTES_MAX = 4_096;

/** A larger count in the dashboard is probably a typo. `mesh scale` accepts more. */
const INSTANCES_MAX = 100;

/** The request body of each action. */
const CHANGES = {
  restart: z.strictObject({}),
  stop: z.strictObject({}),
  run: z.strictObject({}),
  rollback: z.strictObject({ generation: z.int().min(1).optional() }),
  scale: z.strictObject({ instances: z.int().min(1).max(INSTANCES_MAX) }),
} as const;

/** The period length in minutes for each time range in hours. */
const PERIOD_MINUTES: ReadonlyMap<number, number> = new Map([
  [24, 15],
  [168, 120],
  [840, 480],
]);

/**
 * The only routes that limited users may call. As an allowlist, it also refuses routes added later.
 */
const APP_ROUTES = /^\/api\/workloads(?:\/[a-z0-9-]+(?:\/[a-z]+)?)?$/;

export function createDashboardApp(options: DashboardAppOptions): Hono<Env> {
  const ask = createAsk(options);
  return createApp(options, {
    addRoutes: (app) => {
      restrictToOwnApps(app);
      forwardToOtherServers(app, options.remotes);
      addReadRoutes(app, ask);
      addChangeRoutes(app, options);
    },
    clusterScope: (context) => appScope(context, ask),
  });
}

const forbid = (context: Context<Env>, message: string): Response =>
  refused(context, dashboardError('MESH_ERR_INSPECT_RIGHTS', message).toJSON());

/** Restricts limited users to the routes of their own apps. */
function restrictToOwnApps(app: Hono<Env>): void {
  app.use('/api/*', async (context, next) => {
    const { path } = context.req;
    const isAppRoute =
      APP_ROUTES.test(path) &&
      ['recording', 'machine'].every((name) => context.req.query(name) === undefined);
    if (!context.get('user').seesAll && !isAppRoute)
      return forbid(context, `You do not have permission to view ${path}.`);
    await next();
    return undefined;
  });
  app.use('/api/workloads/:app/*', async (context, next) => {
    const name = context.req.param('app');
    if (!context.get('user').mayView(name))
      return forbid(context, `You do not have permission to view ${name}.`);
    await next();
    return undefined;
  });
}

/** Forwards the requests with `?machine=NAME` that change nothing. */
function forwardToOtherServers(app: Hono<Env>, remotes: RemoteInspectors): void {
  app.get('/api/*', (context, next) => {
    const server = context.req.query('machine');
    return server === undefined ? next() : remotes.get(server, new URL(context.req.url).pathname);
  });
  app.use('/api/flows/sample', async (context, next) => {
    const { method, path } = context.req;
    const server = context.req.query('machine');
    return server === undefined || method !== 'POST' ? next() : remotes.get(server, path, method);
  });
}

/** With `?app=NAME`, the routes of the Cluster page serve that app's Actors tab. */
function appScope(context: Context<Env>, ask: Ask<DashboardRequest>): ClusterScope | undefined {
  const app = context.req.query('app');
  if (!app) return undefined;

  const user = context.get('user');
  return {
    mayCommand: user.canChange && user.mayChange(app),
    readOnlyMessage: 'This dashboard is read-only.',
    ask: (request) => ask(context, { what: 'appActors', app, question: request, by: user.name }),
  };
}

function addReadRoutes(app: Hono<Env>, ask: Ask<DashboardRequest>): void {
  app.get('/api/members', (context) => respondWith(context, ask(context, { what: 'members' })));
  app.get('/api/workloads/:app/traffic', (context) => {
    const hours = Number(context.req.query('hours'));
    const minutes = PERIOD_MINUTES.get(hours);
    if (minutes === undefined)
      return refuse(context, 'MESH_ERR_INSPECT_REQUEST', 'hours must be 24, 168 or 840.');

    const stepMs = minutes * 60_000;
    const length = (hours * 60) / minutes;
    const first = Math.floor(Date.now() / stepMs) - length + 1;
    const startsMs = Array.from({ length }, (_, at) => (first + at) * stepMs);
    return respondWith(
      context,
      ask(context, { what: 'traffic', app: context.req.param('app'), startsMs }),
    );
  });

  const respondWithView = (context: Context<Env>, view: ViewName): Promise<Response> =>
    respondWith(
      context,
      ask(context, { what: 'view', view }),
      (body) => shownTo(context.get('user'), view, body as never) as unknown as Json,
    );
  app.get('/api/workloads/:app', (context) =>
    respondWithView(context, `app/${context.req.param('app')}`),
  );
  for (const view of ['workloads', 'mesh', 'messages'] as const)
    app.get(`/api/${view}`, (context) => respondWithView(context, view));
}

function addChangeRoutes(app: Hono<Env>, { ask }: DashboardAppOptions): void {
  for (const [what, schema] of Object.entries(CHANGES))
    app.post(`/api/workloads/:app/${what}`, async (context) => {
      const user = context.get('user');
      const name = context.req.param('app');
      if (!user.canChange)
        return refuse(context, 'MESH_ERR_INSPECT_READ_ONLY', 'This dashboard is read-only.');
      if (!user.mayChange(name))
        return forbid(context, `You do not have permission to change ${name}.`);

      const body = schema.safeParse(await smallJson(context));
      if (!body.success)
        return refuse(
          context,
          'MESH_ERR_INSPECT_REQUEST',
          `The body is not a valid ${what} request.`,
        );

      const by = user.name === undefined ? {} : { by: user.name, since: user.since };
      return respondWith(
        context,
        ask({ what, app: name, ...body.data, ...by } as DashboardRequest),
      );
    });
}

/** Returns undefined if the body is too large or is not JSON. An empty body is an empty object. */
async function smallJson(context: Context<Env>): Promise<unknown> {
  if (!(lengthOf(context) <= BODY_BYTES_MAX)) return undefined;
  const text = await context.req.text();
  return text === '' ? {} : jsonIn(text);
}
