/** The inspector's HTTP routes: static files and the REST API. */
import { readFile, stat } from 'node:fs/promises';
import { extname, join, normalize } from 'node:path';
import { Hono, type Context } from 'hono';
import { z } from 'zod';
import { CodedError } from '../../../../machines/kernel/coded-error.ts';
import { jsonIn } from '../../../../machines/kernel/json.ts';
import { inspectError } from '../errors.ts';
import { RECORDING_BYTES_MAX } from '../recording/bounds.ts';
import type { ViewName } from '../../../dashboard/ui/views.types.ts';
import type { Json } from '../ui/wire.types.ts';
import { respondWith, refuse, refused, type Env, type Reply } from './replies.ts';
import { addChartRoutes } from './chart-routes.ts';
import { addClusterRoutes } from './cluster-routes.ts';
import type { Authenticator } from './authenticator.ts';
import type { RemoteInspectors } from '../../../dashboard/server/remote-inspectors.ts';
import type { InspectorRequest } from './link.types.ts';
import type { Recordings } from './recordings.ts';
import type { Rows } from './rows.ts';
import { shownTo } from './viewers.ts';

export interface AppOptions {
  readonly authenticator: Authenticator;
  readonly pageDir: string;
  readonly rows: Rows;
  readonly recordings: Recordings;
  readonly remotes: RemoteInspectors;
  readonly ask: (request: InspectorRequest) => Promise<Reply>;
}

/** The security headers of every response. */
const SECURITY_HEADERS = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; " +
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'Cross-Origin-Resource-Policy': 'same-origin',
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cache-Control': 'no-store',
};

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

/** Creates the app that serves the UI and the REST API. */
export function createApp(options: AppOptions): Hono<Env> {
  const app = new Hono<Env>();
  protect(app, options.authenticator);
  restrictToOwnApps(app);
  addReadRoutes(app, options);
  addChangeRoutes(app, options);
  return withUi(app, options.pageDir, options.authenticator.head);
}

/** Adds the final routes: the static UI, the 404 response and the error handler. */
export function withUi(app: Hono<Env>, pageDir: string, head = ''): Hono<Env> {
  app.all('/api/*', (context) => refuse(context, 'MESH_ERR_INSPECT_UNKNOWN', 'Not found.'));
  app.get('*', (context) => serveUi(context, pageDir, head));
  // For example, a full disk prevents a session from being stored.
  app.onError((error, context) => {
    if (error instanceof CodedError) return refused(context, error.toJSON());
    throw error;
  });
  return app;
}

/**
 * Refuses unknown hosts, cross-origin changes and unauthenticated API requests. The static files
 * are public, because they include the login screen.
 */
export function protect(app: Hono<Env>, authenticator: Authenticator): void {
  app.use(async (context, next) => {
    const headers = context.req.header();
    if (!authenticator.isOwnHost(headers))
      return refuse(
        context,
        'MESH_ERR_INSPECT_HOST',
        'The Host header is not an allowed hostname.',
      );
    if (context.req.method !== 'GET' && !authenticator.isSameOrigin(headers))
      return refuse(
        context,
        'MESH_ERR_INSPECT_ORIGIN',
        'The Origin header does not match this server.',
      );
    await next();
    for (const [name, value] of Object.entries(SECURITY_HEADERS)) context.header(name, value);
    return undefined;
  });
  authenticator.addRoutes(app);
  app.use('/api/*', async (context, next) => {
    const user = authenticator.userOf(context.req.header());
    if (user === undefined)
      return refuse(
        context,
        authenticator.refusal ?? 'MESH_ERR_INSPECT_TOKEN',
        'The request has no valid session.',
      );
    context.set('user', user);
    await next();
    return undefined;
  });
}

/** Restricts limited users to the routes of their own apps. */
function restrictToOwnApps(app: Hono<Env>): void {
  app.use('/api/*', async (context, next) => {
    const { path } = context.req;
    const isAppRoute =
      APP_ROUTES.test(path) &&
      ['recording', 'machine'].every((name) => context.req.query(name) === undefined);
    if (!context.get('user').seesAll && !isAppRoute)
      return refuse(
        context,
        'MESH_ERR_INSPECT_RIGHTS',
        `You do not have permission to view ${path}.`,
      );
    await next();
    return undefined;
  });
  app.use('/api/workloads/:app/*', async (context, next) => {
    const name = context.req.param('app');
    if (!context.get('user').mayView(name))
      return refuse(
        context,
        'MESH_ERR_INSPECT_RIGHTS',
        `You do not have permission to view ${name}.`,
      );
    await next();
    return undefined;
  });
}

/** Queries the live tree, or the recording specified in the URL. */
const createAsk =
  ({ ask, recordings }: AppOptions) =>
  async (context: Context<Env>, request: InspectorRequest): Promise<Reply> => {
    const id = context.req.query('recording');
    const replay = recordings.get(id);
    if (replay) return { type: 'body', body: (await replay.reply(request)) as Json | undefined };
    return id === undefined ? ask(request) : { type: 'body', body: undefined };
  };

function addReadRoutes(app: Hono<Env>, options: AppOptions): void {
  const ask = createAsk(options);
  const { rows, remotes } = options;
  app.get('/api/*', (context, next) => {
    const serverName = context.req.query('machine');
    return serverName === undefined
      ? next()
      : remotes.get(serverName, new URL(context.req.url).pathname);
  });
  app.get('/api/members', (context) => respondWith(context, ask(context, { what: 'members' })));
  app.get('/api/workloads/:app/traffic', (context) => {
    const hours = Number(context.req.query('hours'));
    const minutes = PERIOD_MINUTES.get(hours);
    if (minutes === undefined)
      return refuse(context, 'MESH_ERR_INSPECT_REQUEST', 'hours must be 24, 168 or 840.');
    const [stepMs, length] = [minutes * 60_000, (hours * 60) / minutes];
    const first = Math.floor(Date.now() / stepMs) - length + 1;
    const startsMs = Array.from({ length }, (_, at) => (first + at) * stepMs);
    return respondWith(
      context,
      ask(context, { what: 'traffic', app: context.req.param('app'), startsMs }),
    );
  });
  app.get('/api/tree', async (context) => {
    const reply = await ask(context, { what: 'tree' });
    return context.json(reply.type === 'body' ? reply.body : rows.actors());
  });
  app.get('/api/log.jsonl', async (context) => {
    const lines = linesOf(await ask(context, { what: 'log' }), rows);
    return context.body(`${lines.join('\n')}\n`, 200, { 'Content-Type': 'application/x-ndjson' });
  });
  app.get('/api/machines', (context) => respondWith(context, ask(context, { what: 'machines' })));
  app.get('/api/machines/:key/coverage', (context) =>
    respondWith(context, ask(context, { what: 'coverage', key: context.req.param('key') })),
  );
  app.get('/api/actors/:path{.+}', (context) =>
    respondWith(context, ask(context, { what: 'actor', path: context.req.param('path') })),
  );
  app.get('/api/flows', (context) => respondWith(context, ask(context, { what: 'flows' })));
  // A sample changes nothing in the mesh, so a read-only inspector may take one.
  app.post('/api/flows/sample', (context) => {
    const serverName = context.req.query('machine');
    return serverName === undefined
      ? respondWith(context, ask(context, { what: 'sample' }))
      : remotes.get(serverName, context.req.path, 'POST');
  });
  app.get('/api/flows/:id', (context) =>
    respondWith(context, ask(context, { what: 'flow', id: Number(context.req.param('id')) })),
  );
  addChartRoutes(app, ask);
  addClusterRoutes(app, ask);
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

function addChangeRoutes(app: Hono<Env>, { ask, recordings }: AppOptions): void {
  app.post('/api/recordings', async (context) => {
    const bytes = lengthOf(context);
    if (!(bytes <= RECORDING_BYTES_MAX))
      return refuse(
        context,
        'MESH_ERR_INSPECT_RECORDING',
        `A recording needs a Content-Length of at most ${RECORDING_BYTES_MAX} bytes, but got ${bytes}.`,
      );
    return context.json(await recordings.open(() => context.req.text()), 201);
  });
  for (const [what, schema] of Object.entries(CHANGES))
    app.post(`/api/workloads/:app/${what}`, async (context) => {
      const user = context.get('user');
      const name = context.req.param('app');
      if (!user.canChange)
        return refuse(context, 'MESH_ERR_INSPECT_READ_ONLY', 'This dashboard is read-only.');
      if (!user.mayChange(name))
        return refuse(
          context,
          'MESH_ERR_INSPECT_RIGHTS',
          `You do not have permission to change ${name}.`,
        );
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
        ask({ what, app: name, ...body.data, ...by } as InspectorRequest),
      );
    });
}

/** Returns the Content-Length, beyond which Node reads nothing, or NaN if it is missing. */
const lengthOf = (context: Context<Env>): number =>
  Number(context.req.header('content-length') ?? Number.NaN);

/** Returns undefined if the body is too large or is not JSON. An empty body is an empty object. */
async function smallJson(context: Context<Env>): Promise<unknown> {
  if (!(lengthOf(context) <= BODY_BYTES_MAX)) return undefined;
  const text = await context.req.text();
  return text === '' ? {} : jsonIn(text);
}

const linesOf = (reply: Reply, rows: Rows): string[] =>
  (reply.type === 'body' && Array.isArray(reply.body) ? reply.body : rows.log()).map((row) =>
    JSON.stringify(row),
  );

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/**
 * Serves a static file, or `index.html` for any other path. `head` is HTML to insert into the
 * document's head.
 */
async function serveUi(context: Context<Env>, pageDir: string, head: string): Promise<Response> {
  const wanted = join(pageDir, normalize(context.req.path));
  // A missing file falls back to `index.html`.
  const found = await stat(wanted).catch(() => undefined);
  const path = found?.isFile() ? wanted : join(pageDir, 'index.html');
  const body = await readFile(path).catch((cause: unknown) => {
    throw inspectError('MESH_ERR_INSPECT_PAGE', 'The web UI could not be read.', { cause });
  });
  if (head !== '' && path.endsWith('.html'))
    return context.html(body.toString().replace('<head>', `<head>${head}`));
  const type = TYPES[extname(path)] ?? 'application/octet-stream';
  return context.body(body, 200, { 'Content-Type': type });
}
