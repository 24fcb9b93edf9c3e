/** The inspector's HTTP routes: static files and the REST API. */
import { readFile, stat } from 'node:fs/promises';
import { extname, join, normalize } from 'node:path';
import { Hono, type Context } from 'hono';
import { CodedError } from '../../../../machines/kernel/coded-error.ts';
import { inspectError } from '../errors.ts';
import { RECORDING_BYTES_MAX } from '../recording/bounds.ts';
import type { Json } from '../ui/wire.types.ts';
import { respondWith, refuse, refused, type Env, type Reply, type Ask } from './replies.ts';
import { addChartRoutes } from './chart-routes.ts';
import { addClusterRoutes, type FindClusterScope } from './cluster-routes.ts';
import type { Authenticator } from './authenticator.ts';
import type { InspectorRequest } from './link.types.ts';
import type { Recordings } from './recordings.ts';
import type { Rows } from './rows.ts';

/** `Extra` is the type of an extension's requests to the main thread. */
export interface AppOptions<Extra = never> {
  readonly authenticator: Authenticator;
  readonly pageDir: string;
  readonly rows: Rows;
  readonly recordings: Recordings;
  readonly ask: (request: InspectorRequest | Extra) => Promise<Reply>;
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

interface AppExtension {
  /** Adds middleware and routes, which run after authentication and before the inspector's routes. */
  readonly addRoutes: (app: Hono<Env>) => void;
  readonly clusterScope: FindClusterScope;
}

/** Creates the app that serves the UI and the REST API. If some users are limited, `extension` must restrict them. */
export function createApp(options: AppOptions, extension?: AppExtension): Hono<Env> {
  const app = new Hono<Env>();
  protect(app, options.authenticator);
  extension?.addRoutes(app);

  const ask = createAsk<never>(options);
  addActorRoutes(app, ask, options.rows);
  addFlowRoutes(app, ask);
  addChartRoutes(app, ask);
  addClusterRoutes(app, ask, extension?.clusterScope);
  addRecordingRoute(app, options.recordings);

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
    if (user === undefined) {
      const message = 'The request has no valid session.';
      const error =
        authenticator.refusal?.(message) ?? inspectError('MESH_ERR_INSPECT_TOKEN', message);
      return refused(context, error.toJSON());
    }
    context.set('user', user);
    await next();
    return undefined;
  });
}

/** Queries the live tree, or the recording specified in the URL. */
export const createAsk =
  <Extra>({ ask, recordings }: AppOptions<Extra>): Ask<Extra> =>
  async (context, request) => {
    const id = context.req.query('recording');
    const replay = recordings.get(id);
    if (replay)
      return {
        type: 'body',
        body: (await replay.reply(request as InspectorRequest)) as Json | undefined,
      };
    return id === undefined ? ask(request) : { type: 'body', body: undefined };
  };

function addActorRoutes(app: Hono<Env>, ask: Ask, rows: Rows): void {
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
}

function addFlowRoutes(app: Hono<Env>, ask: Ask): void {
  app.get('/api/flows', (context) => respondWith(context, ask(context, { what: 'flows' })));
  // A sample changes nothing in the mesh, so a read-only inspector may take one.
  app.post('/api/flows/sample', (context) =>
    respondWith(context, ask(context, { what: 'sample' })),
  );
  app.get('/api/flows/:id', (context) =>
    respondWith(context, ask(context, { what: 'flow', id: Number(context.req.param('id')) })),
  );
}

function addRecordingRoute(app: Hono<Env>, recordings: Recordings): void {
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
}

/** Returns the Content-Length, beyond which Node reads nothing, or NaN if it is missing. */
export const lengthOf = (context: Context<Env>): number =>
  Number(context.req.header('content-length') ?? Number.NaN);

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
