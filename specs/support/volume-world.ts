/** Server `a` of a mesh with the servers `a`, `b` and `c`, as far as volumes are concerned. */
import { REMOVED_SERVER } from '../../machines/workload/plan.ts';
import { inMemory, planRequest } from './fabric-world.ts';

/** Records where the volume of `app` is, and where it is moving. */
export async function placeVolume(fabric, app, server, next = null) {
  const homes = await fabric.dataHomes();
  const from = homes.find((one) => one.app === app) ?? {
    app,
    machine: REMOVED_SERVER,
    next: null,
  };
  await fabric.putDataHome(from, { app, machine: server, next });
}

/** `hello` is deployed. The servers in `unreachable` do not respond, and those in `gone` have no node. */
export async function volumeWorld({ unreachable = [], gone = [], drained = [], plan = {} } = {}) {
  const world = inMemory({ server: 'a' });
  const nodes = ['a', 'b', 'c'].filter((name) => !gone.includes(name));
  // A fabric in memory registers the nodes of one server only.
  const fabric = {
    ...world.fabric,
    agents: async () => nodes.map((server) => ({ node: `${server}-1`, machine: server })),
  };
  for (const server of drained) await fabric.drainServer(server, true);
  await fabric.publishPlan(planRequest({ min: 0, ...plan }));
  const servers = { isUnreachable: (name) => unreachable.includes(name) };
  return { ...world, fabric, servers, server: 'a' };
}
