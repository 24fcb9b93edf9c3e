import type { InstanceView } from '../../workload/instance-view.types.ts';
import type { Output } from '../../library/commands/output/output.ts';

/**
 * Warns if remote clients can reach an app directly, bypassing the edge. Checks only this server's
 * instances.
 */
export async function noteOpenPorts(
  out: Output,
  instances: readonly InstanceView[],
): Promise<void> {
  const { isOpenToOthers } = await import('../../workload/process/tcp-listeners.ts');
  const { readEnvironment } = await import('../../workload/process/proc.ts');
  const open = instances.find(
    ({ instance, role, pid, port }) =>
      role !== 'retired' &&
      pid !== null &&
      port !== null &&
      readEnvironment(pid)?.get('MESH_INSTANCE') === instance &&
      isOpenToOthers(port),
  );
  if (open !== undefined)
    out.note(
      `${open.app} listens on all interfaces, so other hosts on the network can reach its port and bypass the proxy. ` +
        'Make it listen on 127.0.0.1.',
    );
}
