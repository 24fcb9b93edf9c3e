import type { Context, Hono } from 'hono';
import type { Chart } from '../../charts/chart.ts';
import type { Json } from '../ui/wire.types.ts';
import { answered, type Answer, type Env } from './answers.ts';
import type { Question } from './link.types.ts';

/** Serves charts with a `layout` for scripts. The page lays out its own, and sends `Prefer: return=minimal` (RFC 7240). */
export function addChartRoutes(
  app: Hono<Env>,
  ask: (context: Context<Env>, question: Question) => Promise<Answer>,
): void {
  const answer = async (context: Context<Env>, question: Question): Promise<Response> => {
    if (context.req.header('prefer') === 'return=minimal')
      return answered(context, ask(context, question));
    const { jsonLayoutOf } = await import('../../charts/layout/layout.ts');
    return answered(context, ask(context, question), (body) => {
      const { chart } = body as unknown as { chart: Chart };
      return { chart, layout: jsonLayoutOf(chart) } as unknown as Json;
    });
  };
  app.get('/api/machines/:key', (context) =>
    answer(context, { what: 'machine', key: context.req.param('key') }),
  );
  app.get('/api/flows/charts/:name', (context) =>
    answer(context, { what: 'flowChart', machine: context.req.param('name') }),
  );
}
