import type { Context, Hono } from 'hono';
import type { Chart } from '../../charts/chart.ts';
import type { Json } from '../ui/wire.types.ts';
import { respondWith, type Env, type Ask } from './replies.ts';
import type { InspectorRequest } from './link.types.ts';

/** Serves charts with a `layout` for scripts. The page lays out its own, and sends `Prefer: return=minimal` (RFC 7240). */
export function addChartRoutes(app: Hono<Env>, ask: Ask): void {
  const respond = async (context: Context<Env>, request: InspectorRequest): Promise<Response> => {
    if (context.req.header('prefer') === 'return=minimal')
      return respondWith(context, ask(context, request));
    const { jsonLayoutOf } = await import('../../charts/layout/layout.ts');
    return respondWith(context, ask(context, request), (body) => {
      const { chart } = body as unknown as { chart: Chart };
      return { chart, layout: jsonLayoutOf(chart) } as unknown as Json;
    });
  };
  app.get('/api/machines/:key', (context) =>
    respond(context, { what: 'machine', key: context.req.param('key') }),
  );
  app.get('/api/flows/charts/:name', (context) =>
    respond(context, { what: 'flowChart', machine: context.req.param('name') }),
  );
}
