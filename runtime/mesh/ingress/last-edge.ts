/** The edge of a runtime that has ended, until it has answered its last request. */
import { targetsOf } from '../../../actors/workload/edge.actor.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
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

/** By which a runtime tells other machines that it accepts no more tunnels. */
export const LEAVING = 'leaving';

/** Gives no further request to the tunnels that there are to that machine. Those under way go on. */
export function renewTunnels(routes: RoutingTable, machine: string): void {
  for (const route of routes.routes()) {
    const targets = route.targets.map(({ target }) => target);
    if (!targets.some((one) => one.machine === machine)) continue;
    // A target at another port is a new one in each process of the edge, and a tunnel needs no port.
    const moved = targets.map((one) =>
      one.machine === machine ? { ...one, port: one.port + 1 } : one,
    );
    routes.publish(route.app, moved);
    routes.publish(route.app, targets);
  }
}

/** `edge`, with these in place of its own. */
export const edgeWith = (edge: Edge, own: Partial<Edge>): Edge =>
  new Proxy(edge, {
    get: (_, name: string) => {
      const found: unknown = Reflect.get(Object.hasOwn(own, name) ? own : edge, name);
      return typeof found === 'function' ? (found.bind(edge) as unknown) : found;
    },
  });

/** Reads which instances the next runtime has started: requests may wait here for one of them. */
export class LastEdge {
  readonly #parts: LastEdgeParts;
  #records: readonly InstanceRecord[];
  #fabric: Fabric | undefined;

  /** `records` are those of the moment at which its runtime ends. */
  constructor(parts: LastEdgeParts, records: readonly InstanceRecord[]) {
    this.#parts = parts;
    this.#records = records;
  }

  instances(): readonly InstanceRecord[] {
    return this.#records;
  }

  /** Once the runtime has closed the fabric. Follows until the edge that it returns is closed. */
  follow(edge: Edge): Edge {
    const { paths, ports } = this.#parts;
    try {
      const onListenerError = this.#warn;
      const fabric = createFabric({ path: paths.fabric, clock: ports.clock, onListenerError });
      this.#fabric = fabric;
      fabric.watchEndpoints((endpoints) => void this.#publish(fabric, endpoints).catch(this.#warn));
    } catch (error) {
      // It goes on with the routes that it has.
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
    const [records, nodes] = await Promise.all([fabric.instances(), fabric.nodes()]);
    this.#records = records;
    // Each machine has the records of its own instances only.
    const machineOf = ({ node, instance }: Endpoint): string | undefined =>
      records.some((one) => one.instance === instance)
        ? undefined
        : (nodes.find((one) => one.node === node)?.machine ?? node);
    for (const [app, own] of Map.groupBy(endpoints, ({ app }) => app))
      if (routes.routeOf(app) !== undefined)
        routes.publish(
          app,
          own.flatMap((one) => targetsOf(one, machineOf(one))),
        );
  }
}
