/** Serves the page that steps through a machine, on loopback. `ui/stepper/wire.types.ts` defines its routes. */
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import { z } from 'zod';
import { jsonIn } from '../../../../machines/kernel/json.ts';
import { closeServer } from '../../../system/close-server.ts';
import type { ChartTransition } from '../../charts/chart.ts';
import { inspectError } from '../errors.ts';
import { isWatchMode, leaveForNextRun, previousRun } from '../follow.ts';
import type { InspectorOptions } from '../inspector.types.ts';
import { pageDir } from '../page-dir.ts';
import { refuse, type Env } from '../server/replies.ts';
import { protect, withUi } from '../server/app.ts';
import { sessionAuth } from '../server/authenticator.ts';
import { newToken, Sessions } from '../server/sessions.ts';
import type { MachineFile } from './machine-file.ts';
import type { MachineInspector } from './stepper.types.ts';
import { registeredExtension } from '../extension.ts';

const STEPS_MAX = 1_000;
const BODY_BYTES_MAX = 8 * 1024 * 1024;
/** The page's name in `follow.ts`. */
const INSTANCE = 'stepper';

const step = z.object({
  transition: z.string(),
  data: z.unknown().optional(),
  forced: z.record(z.string(), z.boolean()).optional(),
  known: z.array(z.custom<ChartTransition>((one) => Object(one).label !== undefined)).optional(),
});
const walkSchema = z.object({
  machine: z.string().optional(),
  steps: z.array(step).min(1).max(STEPS_MAX),
});

export type Source = Pick<MachineFile, 'version' | 'replay' | 'close'>;

export async function serveStepper(
  source: Source,
  { port: wanted = 0, allowedHosts = [] }: Pick<InspectorOptions, 'port' | 'allowedHosts'>,
): Promise<MachineInspector> {
  const [sessions, app] = [new Sessions(), new Hono<Env>()];
  protect(app, sessionAuth({ sessions, allowedHosts }));
  app.get('/api/stepper', (context) => context.json({ version: source.version() }));
  app.post('/api/stepper', async (context) => {
    const isSmall = Number(context.req.header('content-length') ?? Infinity) <= BODY_BYTES_MAX;
    const walk = walkSchema.safeParse(isSmall && jsonIn(await context.req.text()));
    if (walk.success) return context.json(await source.replay(walk.data));
    const message = `The request must contain 1 to ${STEPS_MAX} steps, in at most ${BODY_BYTES_MAX} bytes.`;
    return refuse(context, 'MESH_ERR_INSPECT_REQUEST', message);
  });

  const extension = await registeredExtension()?.();
  const page = await (extension?.pageDir ?? pageDir)();
  const { fetch } = withUi(app, page, '<meta name="mesh-stepper">');
  const listen = async (port: number, followKey?: string): Promise<Server> => {
    const server = serve({
      fetch,
      hostname: '127.0.0.1',
      port,
      overrideGlobalObjects: false,
    }) as Server;
    sessions.followKey = followKey;
    await once(server, 'listening').catch((cause: unknown) => {
      throw inspectError('MESH_ERR_INSPECT_PORT', `Listening on port ${port} failed.`, { cause });
    });
    return server;
  };
  const before = isWatchMode() ? previousRun(INSTANCE) : undefined;
  const fresh = (): Promise<Server> => listen(wanted, isWatchMode() ? newToken() : undefined);
  const server = await (before && (wanted || before.port) === before.port
    ? listen(before.port, before.key).catch(fresh)
    : fresh());
  const { port } = server.address() as AddressInfo;
  if (sessions.followKey !== undefined)
    leaveForNextRun(INSTANCE, { port, key: sessions.followKey });
  const invite = (): string => {
    const token = newToken();
    sessions.invite(token);
    return `http://127.0.0.1:${port}/?token=${token}`;
  };
  const close = async (): Promise<void> =>
    void (await Promise.all([closeServer(server), source.close()]));
  return { url: invite(), port, invite, close };
}
