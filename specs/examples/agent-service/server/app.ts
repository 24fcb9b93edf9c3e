/** The HTTP routes. */
import { serveStatic } from '@hono/node-server/serve-static';
import { Hono } from 'hono';
import { csrf } from 'hono/csrf';
import { secureHeaders } from 'hono/secure-headers';
import { exposeAccounts, exposeRuns, type Desk } from './live.ts';
import { currentUser, sessionRoutes } from './session.ts';
import type { Users } from './users.ts';

export function createApp(tree: Desk, users: Users): Hono {
  const accounts = exposeAccounts(tree);
  const runs = exposeRuns(tree, users);
  const app = new Hono();

  app.use(csrf(), secureHeaders({ contentSecurityPolicy: { defaultSrc: ["'self'"] } }));
  app.route('/api/session', sessionRoutes(users));

  app.get('/api/account', (c) => {
    const user = currentUser(c, users);
    return user ? accounts.handle(c.req.raw, { key: user, user }) : c.text('Sign in first.', 403);
  });
  app.all('/api/runs/:id', (c) =>
    runs.handle(c.req.raw, { key: c.req.param('id'), user: currentUser(c, users) }),
  );

  app.use(serveStatic({ root: 'public' }));
  app.use('/dist/*', serveStatic({ root: '.' }));
  return app;
}
