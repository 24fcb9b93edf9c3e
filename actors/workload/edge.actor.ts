/** Binds the edge machine to its listener, and the routing table to the fabric's endpoints. */
import { fromCallback, fromPromise } from 'xstate';
import { withTimeout, type Clock, type TimerId } from '../../machines/kernel/clock.ts';
import { causeOf, codeOf } from '../../machines/kernel/coded-error.ts';
import { crash } from '../../machines/kernel/unbound.ts';
import { edgeMachine, type EdgeEvent } from '../../machines/workload/edge.machine.ts';
import { instanceUrl, mayRouteTo } from '../../machines/workload/gate.schema.ts';
import type { Endpoint, Plan } from '../../machines/workload/plan.ts';
import { childSpec } from '../../supervisor/index.ts';
import type {
  EdgeAppSettings,
  EdgeListener,
  EdgeTarget,
  Routes,
  SettingsFor,
} from './ports/edge.ts';
import type { Fabric } from './ports/fabric.ts';
import type { Warn } from './ports/instance.ts';

type Provided = NonNullable<Parameters<typeof edgeMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

export interface EdgeActorPorts {
  readonly fabric: Fabric;
  readonly routes: Routes;
  readonly clock: Clock;
  /** Creates a listener for each start, because a closed listener cannot be reopened. */
  readonly openListener: () => EdgeListener;
  /** Reads the proxy settings from an app's manifests. */
  readonly settingsOf: (plan: Plan) => Promise<SettingsFor>;
  /** Reports an app whose manifest is unreadable, or that exceeds a routing table limit. */
  readonly warn?: Warn;
  /** Returns an agent's server, or undefined for this server. Default: all agents are local. */
  readonly serverOf?: (agent: string) => string | undefined;
}

/** How long the edge delays listening for packages that must come from another server. */
const SETTINGS_WAIT_MS = 5_000;
/** The retry interval for a package that no server could provide. */
const SETTINGS_RETRY_MS = 10_000;

/** An app's settings come from its package, and from the gate that is stored for its restart count. */
const revisionOf = ({ digest, restart }: Plan): string => `${digest} ${restart}`;

/** Used until an app's manifest has been read. */
const UNREAD: EdgeAppSettings = { waitMs: 10_000 };

/**
 * Workers have no target. Neither do remote TLS or HTTP/2 instances, which only their local proxy
 * can reach.
 */
export function targetsOf(
  { app, instance, url: published }: Endpoint,
  server: string | undefined,
): EdgeTarget[] {
  const url = instanceUrl(published);
  if (!/^(?:https?|unix|h2c):/i.test(url)) return [];
  const { hostname, port, protocol, pathname } = new URL(url);
  if (protocol === 'unix:') {
    const target = { app, instance, host: 'localhost', port: 0 };
    return [{ ...target, ...(server ? { machine: server } : { socket: decodeURI(pathname) }) }];
  }
  const target = { app, instance, host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) };
  if (server !== undefined) return protocol === 'http:' ? [{ ...target, machine: server }] : [];
  if (protocol === 'h2c:') return [{ ...target, protocol: 'h2c' }];
  return [protocol === 'https:' ? { ...target, tls: 'mesh' } : target];
}

/**
 * Publishes routes synchronously with the fabric's commit, bypassing mailboxes, so that the next
 * request cannot pick a removed endpoint. `read` resolves once each manifest has been tried.
 */
function followRoutes(
  { fabric, routes, clock, settingsOf, warn, serverOf = () => undefined }: EdgeActorPorts,
  settings: Map<string, SettingsFor>,
  notify: (event: EdgeEvent) => void,
): { readonly read: Promise<unknown>; readonly stop: () => void } {
  let plans: readonly Plan[] = [];
  let targets: readonly EdgeTarget[] = [];
  /** The serving instances by app. */
  let served = new Map<string, Endpoint[]>();
  /**
   * The last published routes by app. Every update contains all apps, so unchanged ones are
   * skipped.
   */
  const published = new Map<string, string>();
  /** Apps that the routing table rejected. They are retried on every change. */
  const refused = new Set<string>();
  /** Apps whose manifests are retried. Meanwhile they keep the previous version's settings. */
  const unreadable = new Set<string>();
  let retry: TimerId;
  let read: Promise<unknown> = Promise.resolve();
  let isOver = false;

  const publishApp = (
    { app, hosts = [], intent, max, generation }: Plan,
    own: readonly EdgeTarget[],
  ): void => {
    // Requests should not wait for an app that is stopped, scaled to 0, or unreachable from
    // this proxy.
    const isExpected = intent === 'run' && max > 0 && (own.length > 0 || !served.has(app));
    const all = {
      ...(settings.get(app)?.(served.get(app) ?? []) ?? UNREAD),
      hosts,
      generation,
    };
    const effective = isExpected ? all : { ...all, waitMs: 0 };

    const closed = served.get(app)?.filter((endpoint) => !mayRouteTo(endpoint, all.gate));
    const usable = own.filter(
      (target) => !closed?.some(({ instance }) => instance === target.instance),
    );

    const text = JSON.stringify([usable, effective]);
    if (published.get(app) === text) return;
    try {
      routes.publish(app, usable, effective);
      published.set(app, text);
      refused.delete(app);
    } catch (error) {
      if (codeOf(error) !== 'MESH_ERR_EDGE_APPS_LIMIT') throw error;
      if (!refused.has(app)) warn?.(`routing ${app}`, error);
      refused.add(app);
    }
  };

  const publish = (only?: string): void => {
    if (isOver) return;
    try {
      const byApp = Map.groupBy(targets, ({ app }) => app);
      for (const plan of plans)
        if (only === undefined || plan.app === only) publishApp(plan, byApp.get(plan.app) ?? []);
      notify({ type: 'routes.published', apps: plans.length, targets: targets.length });
    } catch (error) {
      notify({ type: 'routes.failed', ...causeOf(error) });
    }
  };

  /** This normally finishes long before the spore's first instance is up. */
  const readSettings = async (wanted: Plan): Promise<void> => {
    const { app, digest } = wanted;
    const appSettings = await settingsOf(wanted).catch((error: unknown) => {
      if (!unreadable.has(app)) warn?.(`reading the manifest of ${digest} for the edge`, error);
      return undefined;
    });
    if (
      isOver ||
      !plans.some((plan) => plan.app === app && revisionOf(plan) === revisionOf(wanted))
    )
      return;

    if (appSettings === undefined) {
      unreadable.add(app);
      retry ??= clock.setTimeout(readAgain, SETTINGS_RETRY_MS);
    } else unreadable.delete(app);
    settings.set(app, appSettings ?? settings.get(app) ?? (() => ({})));
    publish(app);
  };

  const readAgain = (): void => {
    retry = undefined;
    for (const plan of plans) if (unreadable.has(plan.app)) void readSettings(plan);
  };

  const stopPlans = fabric.watchPlans((next) => {
    const before = new Map(plans.map((plan) => [plan.app, revisionOf(plan)]));
    const removedApps = new Set(before.keys()).difference(new Set(next.map(({ app }) => app)));

    // Other proxy processes are updated one app at a time, so publish the app that gains a host
    // before the app that loses it.
    const hostCounts = new Map(plans.map(({ app, hosts }) => [app, hosts?.length]));
    const losesHosts = ({ app, hosts = [] }: Plan): number =>
      Number(hosts.length < (hostCounts.get(app) ?? 0));
    plans = next.toSorted((a, b) => losesHosts(a) - losesHosts(b));

    for (const app of removedApps) {
      settings.delete(app);
      published.delete(app);
      refused.delete(app);
      unreadable.delete(app);
      routes.publish(app, null);
    }

    publish();
    const changed = next.filter((plan) => before.get(plan.app) !== revisionOf(plan));
    read = Promise.all(changed.map(readSettings));
  });

  const stopEndpoints = fabric.watchEndpoints((endpoints) => {
    targets = endpoints.flatMap((endpoint) => targetsOf(endpoint, serverOf(endpoint.node)));
    served = Map.groupBy(endpoints, ({ app }) => app);
    publish();
  });

  const stop = (): void => {
    isOver = true;
    clock.clearTimeout(retry);
    stopPlans();
    stopEndpoints();
  };
  return { read, stop };
}

export function createEdgeLogic(ports: EdgeActorPorts) {
  let listener: EdgeListener | undefined;
  /** Keyed by app. Like in-flight requests, the settings survive a restart of the actor. */
  const settings = new Map<string, SettingsFor>();
  const actors: Bindings = {
    crash,
    openEdge: fromPromise(async ({ signal }) => {
      // A crashed incarnation may have left its listener open.
      await listener?.close(0);
      listener = ports.openListener();
      // Publish routes first, because requests may be waiting on an inherited socket. Failures are
      // reported once `listening` publishes again.
      const { read, stop } = followRoutes(ports, settings, () => undefined);
      try {
        // Without its settings, an app would get the wrong paths and no limits.
        await withTimeout(ports.clock, SETTINGS_WAIT_MS, read);
        signal.throwIfAborted();
        return await listener.listen();
      } finally {
        stop();
      }
    }),
    publishRoutes: fromCallback<EdgeEvent, Record<string, never>>(
      ({ sendBack }) => followRoutes(ports, settings, sendBack).stop,
    ),
    closeEdge: fromPromise(async ({ input }) => {
      await listener?.close(input.deadlineMs);
    }),
  };
  return edgeMachine.provide({ actors });
}

/** Ready once the port is open. */
export const edgeChildSpec = (logic: ReturnType<typeof createEdgeLogic>) =>
  childSpec({
    id: 'listener',
    restart: 'permanent',
    logic,
    ready: (snapshot) => snapshot.matches('listening'),
    shutdown: 10_000,
    backoff: { minMs: 50, maxMs: 5_000, factor: 2, jitter: 0.2, resetAfterMs: 30_000 },
  });
