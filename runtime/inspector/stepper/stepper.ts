/** Serves the page that steps through a machine, on loopback. `ui/stepper/wire.types.ts` defines its routes. */
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { fileURLToPath } from 'node:url';
import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import type { AnyStateMachine } from 'xstate';
import { z } from 'zod';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { interceptStart } from '../../../supervisor/start-hook.ts';
import { chartError } from '../../charts/errors.ts';
import { closeServer } from '../../system/close-server.ts';
import { inspectError } from '../errors.ts';
import { isWatchMode, leaveForNextRun, previousRun } from '../follow.ts';
import type { InspectorOptions } from '../inspector.types.ts';
import { pageDir } from '../page-dir.ts';
import { refuse, type Env } from '../server/replies.ts';
import { protect, withUi } from '../server/app.ts';
import { sessionAuth } from '../server/authenticator.ts';
import { newToken, Sessions } from '../server/sessions.ts';
import type { Walk } from '../ui/stepper/wire.types.ts';
import { MachineFile } from './machine-file.ts';
import { replaySteps } from './replay-steps.ts';
import type { MachineInspector } from './stepper.types.ts';

const STEPS_MAX = 1_000;
const BODY_BYTES_MAX = 1024 * 1024;
/** The page's name in `follow.ts`. */
const INSTANCE = 'stepper';

const step = z.object({
  transition: z.string(),
  data: z.unknown().optional(),
  forced: z.record(z.string(), z.boolean()).optional(),
});
const walkSchema = z.object({
  machine: z.string().optional(),
  steps: z.array(step).min(1).max(STEPS_MAX),
});

type Source = Pick<MachineFile, 'version' | 'replay' | 'close'>;

function sourceOf(given: AnyStateMachine | string | URL): Source {
  if (typeof given === 'string') return new MachineFile(given);
  if (given instanceof URL) return new MachineFile(fileURLToPath(given) + given.hash);
  if ((given as Partial<AnyStateMachine> | undefined)?.root === undefined)
    throw chartError(
      'MESH_ERR_CHART_MODULE',
      'inspectMachine needs a machine, a path or a file URL.',
    );
  const [machines, version] = [new Map([[given.id, given]]), Date.now()];
  const replay = async (walk: Walk) => replaySteps(machines, walk);
  return { version: () => version, replay, close: async () => {} };
}

/** See `inspectMachine` in `runtime/actors.ts`. */
export async function inspectMachine(
  given: AnyStateMachine | string | URL,
  { port: wanted = 0, allowedHosts = [] }: Pick<InspectorOptions, 'port' | 'allowedHosts'> = {},
): Promise<MachineInspector> {
  // A file may open itself.
  await interceptStart({ id: 'machine', logic: given });
  const [source, sessions, app] = [sourceOf(given), new Sessions(), new Hono<Env>()];
  protect(app, sessionAuth({ sessions, allowedHosts }));
  app.get('/api/stepper', (context) => context.json({ version: source.version() }));
  app.post('/api/stepper', async (context) => {
    const isSmall = Number(context.req.header('content-length') ?? Infinity) <= BODY_BYTES_MAX;
    const walk = walkSchema.safeParse(isSmall && jsonIn(await context.req.text()));
    if (walk.success) return context.json(await source.replay(walk.data));
    const message = `The request must contain 1 to ${STEPS_MAX} steps, in at most ${BODY_BYTES_MAX} bytes.`;
    return refuse(context, 'MESH_ERR_INSPECT_REQUEST', message);
  });
  const { fetch } = withUi(app, await pageDir(), '<meta name="mesh-stepper">');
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
  // Loading first makes a wrong path an error here, and not only on the page.
  const server = await source
    .replay({ steps: [] })
    .then(() =>
      before && (wanted || before.port) === before.port
        ? listen(before.port, before.key).catch(fresh)
        : fresh(),
    )
    .catch(async (error: unknown) => {
      await source.close();
      throw error;
    });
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
