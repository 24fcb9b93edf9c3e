/**
 * The control operations specific to a multi-server mesh, and the routes that this server offers to
 * the others.
 */
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { REMOVED_SERVER } from '../../../machines/workload/plan.ts';
import { missingData } from '../../workload/data/errors.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import { createListenerCheck } from '../../workload/process/listener-check.ts';
import type { MeshParts } from '../compose.ts';
import { connectControl } from '../control/client.ts';
import type { LogRequest, MeshControl } from '../control/mesh-control.ts';
import type { MeshData } from '../data/mesh-data.ts';
import { longRoute, callServer } from '../data/transfer.ts';
import { EXEC, execFor } from '../jobs/server-exec.ts';
import { refuseDrained } from '../servers/drained.ts';
import { serverError } from '../servers/errors.ts';
import type { Invitation, SendRequest } from '../../library/inspector/inspectors.ts';
import { INSPECTOR } from './server-inspectors.ts';
import type { MachineView, Servers } from '../servers/servers.ts';
import { meshLogs, sendLogs } from './server-logs.ts';
import { queryAll, revertOnFullDisks, viewRoutes } from './server-views.ts';
import type { Measurements } from '../usage/measurements.ts';
import { forgetRemoved } from '../apps/remove-app.ts';
import { ownInstanceRows } from '../apps/mesh-view.ts';
import { execInApp, release } from '../jobs/one-offs.ts';
import { instanceIn } from '../services/services.ts';

/** Starts serving calls and tunnels from the other servers. */
export async function startServerApi(
  parts: MeshParts,
  measurements: Measurements,
  inspect: () => Promise<Invitation>,
  data: MeshData,
): Promise<void> {
  const { servers } = parts;
  if (servers === undefined) return;

  let inspectorPort: number | undefined;
  let lastRecords: readonly InstanceRecord[] | undefined;
  const recordsOf = async (app: string): Promise<readonly InstanceRecord[]> =>
    lastRecords?.filter((record) => record.app === app) ?? parts.fabric.instances({ app });
  const check = createListenerCheck({
    processOf: async (app, name) =>
      (await recordsOf(app)).find((record) => record.instance === instanceIn(name))?.process ??
      undefined,
  });

  await servers.serve({
    tunnelHandlers: new Map([
      [EXEC, (socket) => void execFor(socket, (...args) => execInApp(parts, ...args))],
    ]),
    onRound: () => revertOnFullDisks(parts),
    detach: async () => {
      lastRecords = await parts.fabric.instances();
    },
    replace: () =>
      connectControl(parts.paths.home).upgrade({
        program: [process.execPath, process.argv[1] ?? ''],
      }),
    find: async (instance, caller) => {
      if (instance === INSPECTOR && inspectorPort) return { instance, port: inspectorPort };
      const app = instanceIn(instance).replace(/-[^-]*$/, '');
      // The proxy of a server that is too old would apply a weaker gate, or none.
      if (parts.routes.routeOf(app)?.settings.gate && servers.runsTooOld(caller)) return undefined;
      // The name refers to an additional port of an instance.
      if (instance.includes('+')) {
        const port = parts.services.extraPort(instance);
        if (port === undefined) return undefined;
        const isListening = () => check({ app, instance, port });
        return { instance: instanceIn(instance), port, isListening };
      }

      const records = await recordsOf(app);
      // Fall back to any active instance: without etcd, other servers do not learn which instance
      // replaced a crashed one.
      const serving =
        records.find((record) => record.instance === instance) ??
        records.find(({ role }) => role === 'active');
      if (!serving?.port) return undefined;
      const { socket, isGated } = await parts.files.settings(serving.digest, serving.instance);
      // A server that has not heard of this instance may not have heard of its gate either.
      if (isGated && serving.instance !== instance) return undefined;

      // Prefer the routing table, because asking the kernel blocks each tunnel for milliseconds.
      const host =
        parts.routes.targetOf(serving.instance)?.host ??
        (serving.process && (await parts.ports.ownPorts?.hostOf(serving.process, serving.port)));
      const target = { instance: serving.instance, host: host ?? '127.0.0.1', port: serving.port };
      if (socket !== undefined) return { ...target, socket };
      return { ...target, isListening: () => check({ app, ...target }) };
    },
    routes: {
      instances: ({ url }) => {
        const app = url.searchParams.get('app');
        const withJobs = url.searchParams.has('jobs');
        return ownInstanceRows(parts, { ...(app !== null && { app }), withJobs });
      },
      ...viewRoutes(parts),
      ...data.routes,
      inspector: async () => {
        const invitation = await inspect();
        inspectorPort = invitation.port;
        return invitation;
      },
      ...measurements.routes,
      logs: ({ body, response }) => sendLogs(parts, body as LogRequest, response),
      forget: async ({ url }) => {
        const app = url.pathname.split('/')[2] ?? '';
        await forgetRemoved(parts, app, url.searchParams.has('data'));
        return {};
      },
      release: longRoute((args: AfterFirst<Parameters<typeof release>>) => release(parts, ...args)),
      'release-stop': longRoute((app: string) => parts.releaseRuns.stop(app)),
      // Go through the local control socket, so that the event is authorized and logged like a
      // local command.
      send: longRoute((request: SendRequest) => connectControl(parts.paths.home).send(request)),
    },
  });
}

type AfterFirst<List> = List extends [unknown, ...infer Rest] ? Rest : never;

/**
 * Forwards an event to an actor under another server's agent. Returns false for any other actor.
 */
export async function sendElsewhere(parts: MeshParts, request: SendRequest): Promise<boolean> {
  const [, agent] = /^mesh\/agents\/([^/]+)/.exec(request.path) ?? [];
  const server = agent && parts.servers?.serverOf(agent);
  if (!server || !parts.servers?.view().some(({ name }) => name === server)) return false;
  await callServer(parts, server, '/send', { body: request });
  return true;
}

export const serverControl = (parts: MeshParts) =>
  ({
    logs: (request, signal) => meshLogs(parts, request, signal),
    certificates: async () => {
      const { answers } = await queryAll(parts, 'certificates');
      const [own, others] = [true, false].map((isOwn) =>
        answers
          .filter(({ machine: server }) => (server === parts.server) === isOwn)
          .flatMap(({ answer }) => answer),
      );
      // Include only this server's edge certificate.
      return [...(own ?? []), ...(others ?? []).filter(({ instance }) => instance !== null)];
    },
    trees: () => queryAll(parts, 'tree'),
    instanceUsage: () => queryAll(parts, 'usage'),
    machines: () => serverViews(parts),
    silentMachines: async () => (await queryAll(parts, 'alive')).silent,
    moveData: async (app, name, origin) => {
      serversOf(parts).check(name);
      const home = await dataHomeOf(parts.fabric, app);
      if (home === undefined)
        throw fabricError('MESH_ERR_FABRIC_UNKNOWN_APP', `${app} has no persistent volume.`);
      if (home.machine === REMOVED_SERVER) throw missingData(app, 'its server was removed');
      const next = home.machine === name ? null : name;
      if (next !== null) await refuseDrained(parts, next, home.app);
      await parts.fabric.putDataHome(home, { ...home, next, ...(origin && { origin }) });
    },
    drainMachine: async (name, isDrained) => {
      serversOf(parts).check(name);
      await parts.fabric.drainServer(name, isDrained);
    },
    renameMachine: (name, to) => serversOf(parts).rename(name, to),
    setVoter: (name, isVoter) => serversOf(parts).setVoter(name, isVoter),
    leave: async () => {
      const servers = serversOf(parts);
      const homes = await parts.fabric.dataHomes();
      const apps = homes.filter((home) => home.machine === parts.server).map(({ app }) => app);
      if (apps.length > 0)
        throw serverError(
          'MESH_ERR_MACHINE_DATA',
          `This server stores the data of ${apps.join(', ')}.`,
        );
      await servers.leave();
    },
    shareAccess: async () => parts.servers?.shareAccess(),
    invite: async () => ({ invitation: await serversOf(parts).invite() }),
    machineConfiguration: (name) => serversOf(parts).configurationOf(name),
    removeMachine: async (name) => {
      await serversOf(parts).remove(name);
      await parts.fabric.removeServer(name);
    },
  }) satisfies Partial<MeshControl>;

async function serverViews({ servers, fabric }: MeshParts): Promise<readonly MachineView[]> {
  if (servers === undefined) return [];
  const drained = await fabric.drainedServers();
  const agents = await fabric.agents();
  const homes = await fabric.dataHomes();
  return servers.view().map((one) => ({
    ...one,
    state: one.state === 'alive' && drained.includes(one.name) ? 'drained' : one.state,
    nodes: agents.filter((agent) => agent.machine === one.name).map((agent) => agent.node),
    data: homes.filter((home) => home.machine === one.name).map(({ app, next }) => ({ app, next })),
  }));
}

/** Removes a server that has left from the fabric, so that no instances are placed on it. */
export async function leaveFabric({ servers, fabric, server }: MeshParts): Promise<void> {
  // Without contact, this server was removed by the others, which have already updated the fabric.
  if (servers?.hasLeft === true && !servers.controlPlane.lacksQuorum)
    await fabric.removeServer(server);
}

function serversOf({ servers, paths }: MeshParts): Servers {
  if (servers !== undefined) return servers;
  throw serverError(
    'MESH_ERR_MACHINE_ALONE',
    `The mesh in ${paths.home} has no address for other servers to connect to.`,
  );
}
