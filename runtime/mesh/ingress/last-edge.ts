/** Keeps the edge of a replaced runtime working until it has answered its last request. */
import { targetsOf } from '../../../actors/workload/edge.actor.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import { mayRouteTo } from '../../../machines/workload/gate.schema.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { Endpoint } from '../../../machines/workload/plan.ts';
import type { Edge } from '../../edge/edge.ts';
import type { RoutingTable } from '../../edge/routing-table.ts';
import type { HomePaths } from '../../system/home.ts';
import { createFabric } from '../../workload/fabric/fabric.sqlite.ts';

interface LastEdgeParts {
  readonly ports: Pick<WorkloadPorts, 'clock' | 'warn'>;
  readonly routes: RoutingTable;
  readonly paths: Pick<HomePaths, 'fabric'>;
}

/** The route by which a runtime tells other servers that it accepts no more tunnels. */
export const LEAVING = 'leaving';

/**
 * Stops sending new requests over the existing tunnels to a server. Requests in flight continue.
 */
export function renewTunnels(routes: RoutingTable, server: string): void {
  for (const route of routes.routes()) {
    const targets = route.targets.map(({ target }) => target);
    if (!targets.some((one) => one.machine === server)) continue;
    // Changing the port makes every edge process treat the target as new. A tunnel does not use the
    // port.
    const moved = targets.map((one) =>
      one.machine === server ? { ...one, port: one.port + 1 } : one,
    );
    routes.publish(route.app, moved);
    routes.publish(route.app, targets);
  }
}

/** Returns `edge` with some members overridden. */
export const edgeWith = (edge: Edge, own: Partial<Edge>): Edge =>
  new Proxy(edge, {
    get: (_, name: string) => {
      const found: unknown = Reflect.get(Object.hasOwn(own, name) ? own : edge, name);
      return typeof found === 'function' ? (found.bind(edge) as unknown) : found;
    },
  });

/**
 * Tracks the instances that the next runtime starts, because requests may be waiting here for one
 * of them.
 */
export class LastEdge {
  readonly #parts: LastEdgeParts;
  #records: readonly InstanceRecord[];
  #fabric: Fabric | undefined;

  /** `records` are the instances at the moment this runtime stopped. */
  constructor(parts: LastEdgeParts, records: readonly InstanceRecord[]) {
    this.#parts = parts;
    this.#records = records;
  }

  instances(): readonly InstanceRecord[] {
    return this.#records;
  }

  /**
   * Call this after the runtime has closed the fabric. It follows route changes until the returned
   * edge is closed.
   */
  follow(edge: Edge): Edge {
    const { paths, ports } = this.#parts;
    try {
      const onListenerError = this.#warn;
      const fabric = createFabric({ path: paths.fabric, clock: ports.clock, onListenerError });
      this.#fabric = fabric;
      fabric.watchEndpoints((endpoints) => void this.#publish(fabric, endpoints).catch(this.#warn));
    } catch (error) {
      // Keep serving with the existing routes.
      this.#warn(error);
    }
    return edgeWith(edge, {
      close: (...deadlines) => edge.close(...deadlines).finally(() => this.#fabric?.close()),
    });
  }

  readonly #warn = (error: unknown): void =>
    this.#parts.ports.warn('following the next runtime', error);

  async #publish(fabric: Fabric, endpoints: readonly Endpoint[]): Promise<void> {
    const { routes } = this.#parts;
    const [records, agents] = await Promise.all([fabric.instances(), fabric.agents()]);
    this.#records = records;
    // Each server has records only for its own instances.
    const serverOf = ({ node: agent, instance }: Endpoint): string | undefined =>
      records.some((one) => one.instance === instance)
        ? undefined
        : (agents.find((one) => one.node === agent)?.machine ?? agent);
    for (const [app, own] of Map.groupBy(endpoints, ({ app }) => app)) {
      const route = routes.routeOf(app);
      if (route === undefined) continue;
      // This edge keeps its settings, so it does not know a gate that the next runtime added.
      const usable = own.filter((one) => mayRouteTo(one, route.settings.gate));
      routes.publish(
        app,
        usable.flatMap((one) => targetsOf(one, serverOf(one))),
      );
    }
  }
}
