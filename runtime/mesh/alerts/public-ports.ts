/**
 * Finds the instances that other computers can reach past the proxy. Such an instance was adopted, was restarted on
 * a server without network namespaces, or opened the port after its health check.
 */
import { ONLY_SERVER } from '../../../machines/workload/plan.ts';
import { publicPortsOf } from '../../workload/process/own-ports.ts';
import { publicListeners } from '../../workload/process/tcp-listeners.ts';
import type { MeshParts } from '../compose.ts';
import type { Problem } from './incidents.ts';

export class PublicPorts {
  /** The server's public sockets at the last check. Finding their owners reads /proc, so that waits for a change. */
  #sockets = '';
  #byInstance = new Map<string, readonly number[]>();

  async check({ fabric, files, server }: MeshParts): Promise<Problem[]> {
    const listeners = publicListeners([], { isExact: false });
    const sockets = listeners.map(({ inode }) => inode).join();
    const known = sockets === this.#sockets ? this.#byInstance : undefined;
    const records = listeners.length === 0 ? [] : await fabric.instances();

    const found = await Promise.all(
      records.map(async ({ app, instance, digest, role, process }) => {
        if (role !== 'active' || process === null) return [];
        const ports = known?.get(instance) ?? (await publicPortsOf(process, listeners));
        const isAllowed =
          ports.length > 0 && (await files.settings(digest, instance)).port !== undefined;
        return [{ app, instance, ports: isAllowed ? [] : ports }];
      }),
    );
    this.#sockets = sockets;
    this.#byInstance = new Map(found.flat().map(({ instance, ports }) => [instance, ports]));

    const open = found.flat().filter(({ ports }) => ports.length > 0);
    return [...Map.groupBy(open, ({ app }) => app)].map(([app, instances]) => ({
      key: `public ${app}`,
      kind: 'deployment',
      app,
      text: `Other computers can reach ${app} past the proxy, on port ${instances.flatMap(({ ports }) => ports).join(', ')} of ${server === ONLY_SERVER ? 'this server' : server}. Make it listen on 127.0.0.1, or install passt, and restart it`,
      command: `mesh restart ${app}`,
      isShared: false,
    }));
  }
}
