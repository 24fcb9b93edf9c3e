/** The `inspect` option of `startMesh`, `startCoordinator`, `startPeer` and `startRelay`. */
import type { Logger, Tree } from '../supervisor/index.ts';
import type { Inspector, InspectorOptions } from './library/inspector/inspector.types.ts';
import type { TreeInspector } from './library/start-tree.ts';

export interface InspectOption {
  /**
   * Serves the inspector on 127.0.0.1 until the service stops. The result then has an `inspector` with a single-use `url`.
   * `true` picks a free port and makes the inspector read-only. Default: `false`.
   */
  readonly inspect?: boolean | InspectorOptions | undefined;
}

/** Options that enable the inspector. */
export interface WithInspector {
  readonly inspect: true | InspectorOptions;
}

interface Service {
  readonly tree: Tree;
  readonly ended: Promise<unknown>;
  stop(): Promise<void>;
}

/** Adds `inspector` to a started service if `inspect` is set. Stops the service if the inspector cannot start. */
export async function inspected<Started extends Service>(
  service: Started,
  { inspect = false, logger }: InspectOption & { readonly logger?: Logger },
  open = async (options: InspectorOptions): Promise<Inspector> =>
    (await import('./library/inspector/inspector.ts')).joinInspector(service.tree, options, {
      onAudit: (path, text) => logger?.({ level: 'warn', message: `audit: ${path}: ${text}` }),
    }),
): Promise<Started> {
  if (inspect === false) return service;
  const stopService = service.stop;
  const started = await open(inspect === true ? {} : inspect).catch(async (error: unknown) => {
    await stopService();
    throw error;
  });
  void service.ended.then(() => started.close());
  const stop = (): Promise<void> => stopService().finally(() => started.close());
  const invite = (): string => started.invite();
  const inspector: TreeInspector = { url: invite(), port: started.port, invite };
  return Object.assign(service, { inspector, stop, [Symbol.asyncDispose]: stop });
}
