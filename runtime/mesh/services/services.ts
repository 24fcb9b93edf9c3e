/**
 * How apps find each other. Each app with a port has an address on each machine, which stays: MESH_SERVICE_NAME. The
 * mesh listens there, and hands HTTP to the edge and all else to `Relays`. Only a TCP service with one instance
 * listens there itself, on its machine, so that its connections outlive the mesh.
 */
import { once } from 'node:events';
import { unwatchFile, watchFile } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import type { Routes } from '../../../actors/workload/ports/edge.ts';
import { isUnavailable, type Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import type { PortPicker } from '../../../actors/workload/ports/process.ts';
import type { Repo } from '../../../actors/workload/ports/spore.ts';
import { withTimeout, type Clock, type TimerId } from '../../../machines/kernel/clock.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { Endpoint, Plan, PlanRequest } from '../../../machines/workload/plan.ts';
import { manifestFor } from '../../../machines/workload/ties.ts';
import type { AddressTls } from '../../coordinator/client/address-tls.ts';
import type { RoutingTable } from '../../edge/routing-table.ts';
import type { HomePaths } from '../../system/home.ts';
import { MACHINE_HOSTS, writeHosts } from '../../workload/hosts-file.fs.ts';
import { listeningPorts } from '../../workload/process/tcp-listeners.ts';
import { KeptPorts, inCapitals } from '../../workload/services.fs.ts';
import { Relays, type RelayOptions } from './tcp-proxy.ts';

/** An address that an instance has yet to give up is tried again after this. */
const RETRY_MS = 250;
/** A package that no machine gave is asked for again after this. */
const PACKAGE_RETRY_MS = 10_000;
/** An instance does not wait for longer until the packages of other apps are here. */
const PACKAGES_WAIT_MS = 10_000;
/** Nor the start of the mesh for longer than this. */
const OPEN_WAIT_MS = 2_000;
const CONNECTIONS_MAX = 4_096;
/** For connections to an instance on another machine, which ends them itself at the deadline of its app. */
const DRAIN_MS = 3_600_000;

export interface ServicesOptions extends Pick<RelayOptions, 'machines'> {
  readonly paths: Pick<HomePaths, 'services' | 'instances'>;
  readonly fabric: Fabric;
  readonly repo: Pick<Repo, 'manifest'>;
  readonly routes: RoutingTable;
  readonly picker: PortPicker;
  readonly clock: Clock;
  readonly warn: Warn;
  /** Whether an earlier runtime may still listen at the addresses. */
  readonly hasPredecessor: boolean;
  /** Speaks TLS for a caller or an app that does not; absent without a Coordinator. */
  readonly tls?: AddressTls | undefined;
}

/** `direct`: its instance listens at the address itself. */
type RoutingMode = 'edge' | 'relay' | 'direct';

function wayOf({ strategy, max }: Plan, { type, port, serve }: SporeManifest): RoutingMode {
  if (type !== 'tcp') return serve === undefined ? 'edge' : 'relay';
  return port === undefined && strategy === 'stop_first' && max <= 1 ? 'direct' : 'relay';
}

/** Under which a further port of an app is found, as if it were an app. */
const portService = (app: string, port: string): string => `${app}-${port}`;
/** What the edge and other machines call that port of one instance. */
const portOfInstance = (instance: string, port: string): string => `${instance}+${port}`;
/** The instance of such a name; that of an instance is itself. */
export const instanceIn = (name: string): string => name.split('+')[0] ?? name;

export class Services implements PortPicker, Routes {
  readonly #options: ServicesOptions;
  readonly #ports: KeptPorts;
  readonly #relays: Relays;
  readonly #listeners = new Map<string, Server>();
  /** Of the plans, by digest. */
  readonly #manifests = new Map<string, SporeManifest>();
  readonly #reading = new Map<string, Promise<void>>();
  /** What the edge was last told of each app, and the further ports that it has routes for. */
  readonly #published = new Map<string, { said: Parameters<Routes['publish']>; ports: string[] }>();
  /** Called when the edge closes. */
  readonly #ends: (() => void)[] = [];
  #adopt: ((socket: Socket, app: string) => void) | undefined;
  /** Both by app. */
  #plans: ReadonlyMap<string, Plan> = new Map();
  #endpoints: ReadonlyMap<string, readonly Endpoint[]> = new Map();
  #ways = new Map<string, { readonly plan: Plan; readonly way: RoutingMode }>();
  readonly #inTurn = serialize();
  #next: Promise<void> | undefined;
  #retry: TimerId;

  constructor(options: ServicesOptions) {
    this.#options = options;
    this.#ports = new KeptPorts(options.paths.services, options.picker);
    this.#relays = new Relays({
      ...options,
      endpointsOf: (app) =>
        this.#ways.get(app)?.plan.intent === 'run' ? this.#endpointsOf(app) : undefined,
    });
  }

  /** When the edge listens; `adopt` gives it a connection. Resolves when the addresses listen, too. */
  async open(adopt: (socket: Socket, app: string) => void): Promise<void> {
    const { fabric, machines } = this.#options;
    this.#adopt = adopt;
    const settle = (): void => void this.#settle();
    watchFile(MACHINE_HOSTS, { persistent: false }, settle);
    this.#ends.push(
      () => unwatchFile(MACHINE_HOSTS, settle),
      fabric.watchPlans((plans) => {
        this.#plans = new Map(plans.map((plan) => [plan.app, plan]));
        const digests = new Set<string>(plans.map(({ digest }) => digest));
        for (const digest of this.#manifests.keys())
          if (!digests.has(digest)) this.#manifests.delete(digest);
        settle();
      }),
      fabric.watchEndpoints((endpoints) => {
        const serving = new Set(endpoints.map(({ instance }) => instance));
        for (const { instance, node } of [...this.#endpoints.values()].flat())
          if (!serving.has(instance) && machines?.machineOf(node) !== undefined)
            void this.#relays.drain(DRAIN_MS, instance);
        this.#endpoints = Map.groupBy(endpoints, ({ app }) => app);
        settle();
      }),
    );
    await this.#settleAll(OPEN_WAIT_MS);
  }

  /** As `#settle`, once the packages of all plans are read, or that time has passed. */
  async #settleAll(waitMs: number): Promise<void> {
    const read = Promise.all(this.#plans.values().map((plan) => this.#read(plan)));
    await withTimeout(this.#options.clock, waitMs, read);
    await this.#settle();
  }

  /** When the edge closes. Resolves when all connections have ended; the edge ends those that it has adopted. */
  async close(deadlineMs: number): Promise<void> {
    this.#adopt = undefined;
    for (const end of this.#ends.splice(0)) end();
    this.#options.clock.clearTimeout(this.#retry);
    await this.#inTurn.idle();
    const closed = [...this.#listeners.values()].map((door) => once(door.close(), 'close'));
    this.#listeners.clear();
    this.#options.tls?.close();
    await Promise.all([...closed, this.#relays.drain(deadlineMs)]);
  }

  /** MESH_SERVICE_NAME for each, such as `127.0.0.1:10300`. */
  async environment(): Promise<Record<string, string>> {
    await this.#settleAll(PACKAGES_WAIT_MS);
    return Object.fromEntries(
      [...this.#ways.keys()].flatMap((name) => {
        const port = this.#ports.get(name);
        return port === undefined
          ? []
          : [[`MESH_SERVICE_${inCapitals(name)}`, `127.0.0.1:${port}`]];
      }),
    );
  }

  async pick(service?: string): Promise<number> {
    const plan = service === undefined ? undefined : this.#plans.get(service);
    if (plan === undefined) return this.#ports.free();
    await this.#read(plan);
    await this.#settle();
    return this.#inTurn(async () => {
      const { app } = plan;
      const port = this.#ports.get(app);
      if (port === undefined || this.#ways.get(app)?.way !== 'direct') return this.#ports.free();
      // Others that it had before are on their way out, and the door opens when they have gone.
      if (await this.#isHeld(app, port)) return this.#ports.free();
      this.#shut(app);
      return listeningPorts().has(port) ? this.#move(app) : port;
    });
  }

  async further({
    app,
    instance,
    digest,
    restart,
  }: InstanceRecord): Promise<Record<string, number>> {
    const { repo, fabric } = this.#options;
    const ties = await fabric.ties(app, restart);
    const { ports = {} } = manifestFor(app, await repo.manifest(digest), ties);
    const wanted = Object.entries(ports);
    if (wanted.length === 0) return {};
    // A command that runs once has no record, and serves nothing.
    if (!(await fabric.instances({ app })).some((one) => one.instance === instance)) return {};
    const given: Record<string, number> = {};
    for (const [name, port] of wanted)
      given[name] = await this.#ports.assign(
        portOfInstance(instance, name),
        port === 'auto' ? undefined : port,
      );
    return given;
  }

  /** Of a name that another machine asks for; undefined where it is no further port of an instance here. */
  furtherPort(name: string): number | undefined {
    return name === instanceIn(name) ? undefined : this.#ports.get(name);
  }

  /** As `Routes.publish`; each further port of the app is a route of its own. */
  publish(...said: Parameters<Routes['publish']>): void {
    const { routes } = this.#options;
    const [app, targets, settings] = said;
    const found = this.#plans.get(app);
    const plan = targets === null || found?.ties?.partOf ? undefined : found;
    const before = this.#published.get(app)?.ports ?? [];
    const manifest = plan && this.#manifests.get(plan.digest);
    const ports = plan && !manifest ? before : Object.keys(manifest?.ports ?? {});
    const settingsAt = (port?: string) =>
      settings && { ...settings, hosts: settings.hosts?.filter((one) => one.port === port) ?? [] };
    routes.publish(app, targets, settingsAt());
    for (const name of before.filter((one) => !ports.includes(one)))
      routes.publish(portService(app, name), null);
    for (const name of ports) {
      const ofPort = this.#endpointsOf(app).flatMap((one) => this.#targetsOf(one, name));
      routes.publish(portService(app, name), ofPort, settingsAt(name));
    }
    if (targets === null) this.#published.delete(app);
    else this.#published.set(app, { said, ports });
  }

  #targetsOf({ app, instance, node }: Endpoint, name: string) {
    const machine = this.#options.machines?.machineOf(node);
    const target = {
      app: portService(app, name),
      instance: portOfInstance(instance, name),
      host: '127.0.0.1',
    };
    if (machine !== undefined) return [{ ...target, port: 0, machine }];
    const port = this.#ports.get(target.instance);
    return port === undefined ? [] : [{ ...target, port }];
  }

  /** Lets the connections and requests end that the edge does not know by the name of that instance. */
  async drain(instance: string, deadlineMs: number): Promise<void> {
    const { routes, clock } = this.#options;
    const further = this.#ports.names().filter((name) => name.startsWith(`${instance}+`));
    await Promise.all([
      this.#relays.drain(deadlineMs, instance),
      ...further.map((name) => routes.drain(name, { deadlineMs, clock })),
    ]);
  }

  /** MESH_ERR_FABRIC_INVALID where a host names a port that is not there, or a port and an app would have one name. */
  async refuseClashes(
    { app, hosts }: Pick<PlanRequest, 'app' | 'hosts'>,
    { ports = {} }: SporeManifest,
  ): Promise<void> {
    const refusal = (found: string, hint: string): Error =>
      fabricError('MESH_ERR_FABRIC_INVALID', `Running ${app}: ${found}.`, { hint });
    const names = Object.keys(ports);
    for (const { host, port } of hosts ?? (await this.#options.fabric.plan(app))?.hosts ?? [])
      if (port !== undefined && !names.includes(port))
        throw refusal(
          `${host} is for its port ${port}, and it has no such port`,
          `Add "ports": { "${port}": "auto" } to its mesh.json, or name its hosts anew.`,
        );
    for (const name of [app, ...names.map((port) => portService(app, port))]) {
      if (!isName(name)) throw refusal(`${name} is too long for a name`, 'Rename the port.');
      const other = this.#ways.get(name)?.plan ?? this.#plans.get(name);
      if (other !== undefined && other.app !== app)
        throw refusal(
          `${name} would be the name of both an app and a port of ${name === app ? other.app : app}`,
          'Rename the app or the port.',
        );
    }
  }

  /** Frees the addresses of an app that was removed, and resolves to the names of its further ports. Idempotent. */
  async forget(app: string): Promise<readonly string[]> {
    await this.#settle();
    const isLeft = (name: string): boolean => !this.#ways.has(name) && !this.#plans.has(name);
    const further = this.#ports
      .names()
      .filter((name) => name.startsWith(`${app}-`) && isName(name) && isLeft(name));
    for (const name of [app, ...further]) this.#ports.forget(name);
    return further;
  }

  /** Never rejects. Apps wait for it only the first time. */
  #read({ app, digest }: Plan): Promise<void> {
    if (this.#manifests.has(digest)) return Promise.resolve();
    const { repo, warn, clock } = this.#options;
    const reading =
      this.#reading.get(digest) ??
      repo.manifest(digest).then(
        (manifest) => {
          this.#reading.delete(digest);
          this.#manifests.set(digest, manifest);
          void this.#settle();
        },
        (error: unknown) => {
          warn(`giving ${app} its address`, error);
          const timer = clock.setTimeout(() => this.#reading.delete(digest), PACKAGE_RETRY_MS);
          this.#ends.push(() => clock.clearTimeout(timer));
        },
      );
    this.#reading.set(digest, reading);
    return reading;
  }

  /** Resolves when addresses, routes and names are as the plans of this moment want them. Never rejects. */
  #settle(): Promise<void> {
    this.#next ??= this.#inTurn(async () => {
      this.#next = undefined;
      if (this.#adopt === undefined) return;
      const { paths, warn } = this.#options;
      const failed = (about: string) => (error: unknown) => {
        if (!isUnavailable(error)) warn(about, error);
      };
      this.#findWays();
      let seen: ReadonlySet<number> | undefined;
      // One look does for all that are free. One that was taken may have been given up since.
      const isTaken = (port: number): boolean =>
        (seen ??= listeningPorts()).has(port) && listeningPorts().has(port);
      // All at once: each new one waits for the disk, and every instance that starts waits for the last.
      await Promise.all(
        [...this.#ways].map(([name, { plan, way }]) =>
          this.#settleDoor(name, plan, way, isTaken).catch(failed(`giving ${name} its address`)),
        ),
      );
      await this.#forgetInstances().catch(failed('freeing the ports of instances'));
      try {
        for (const [app, { said, ports }] of this.#published)
          if (ports.length > 0 || this.#manifestOf(app)?.ports) this.publish(...said);
        if (this.#plans.size > 0) await writeHosts(paths.instances, [...this.#ways.keys()]);
      } catch (error) {
        warn('publishing the names of apps', error);
      }
    });
    return this.#next;
  }

  #manifestOf(app: string): SporeManifest | undefined {
    return this.#manifests.get(this.#plans.get(app)?.digest ?? '');
  }

  #endpointsOf(app: string): readonly Endpoint[] {
    return this.#endpoints.get(app) ?? [];
  }

  #findWays(): void {
    const before = this.#ways;
    this.#ways = new Map();
    for (const plan of this.#plans.values()) {
      if (plan.ties?.partOf !== undefined) continue;
      void this.#read(plan);
      const manifest = this.#manifests.get(plan.digest);
      if (manifest === undefined) {
        // Until the package of a new version is here, all stays as it was.
        for (const [name, one] of before)
          if (one.plan.app === plan.app) this.#ways.set(name, { ...one, plan });
        continue;
      }
      if (manifest.type !== 'worker' && manifest.schedule === undefined)
        this.#ways.set(plan.app, { plan, way: wayOf(plan, manifest) });
      for (const name of Object.keys(manifest.ports ?? {}))
        this.#ways.set(portService(plan.app, name), { plan, way: 'edge' });
    }
    for (const name of before.keys()) if (!this.#ways.has(name)) this.#shut(name);
  }

  async #settleDoor(
    name: string,
    { app, intent }: Plan,
    way: RoutingMode,
    isTaken: (port: number) => boolean,
  ): Promise<void> {
    const { fabric, machines, clock, hasPredecessor } = this.#options;
    const port = this.#ports.get(name) ?? (await this.#ports.assign(name));
    const isElsewhere = async (): Promise<boolean> =>
      (await fabric.assignments(app)).every(({ node }) => machines?.machineOf(node) !== undefined);
    const isOnOtherPort = this.#endpointsOf(app).some(({ url }) => !url.endsWith(`:${port}`));
    const isWanted =
      way !== 'direct' || isOnOtherPort || (intent === 'run' && (await isElsewhere()));
    if (!isWanted) return this.#shut(name);
    if (this.#listeners.has(name)) return;
    if (await this.#isHeld(app, port)) {
      clock.clearTimeout(this.#retry);
      this.#retry = clock.setTimeout(() => void this.#settle(), RETRY_MS);
      return;
    }
    // The mesh of a copy of the state folder would share the port without an error.
    if ((!hasPredecessor && isTaken(port)) || !(await this.#listen(name, port)))
      await this.#listen(name, await this.#move(name));
  }

  /** Whether an instance of the app on this machine has that port. */
  async #isHeld(app: string, port: number): Promise<boolean> {
    return (await this.#options.fabric.instances({ app })).some((one) => one.port === port);
  }

  async #move(name: string): Promise<number> {
    this.#options.warn(
      `the address of ${name}`,
      `Another program has its port ${this.#ports.get(name)}, so it gets a new one. Restart the apps that use it.`,
    );
    return this.#ports.assign(name);
  }

  /** False where the port is taken. */
  async #listen(name: string, port: number): Promise<boolean> {
    const door = createServer({ pauseOnConnect: true, noDelay: true }, (socket) => {
      // `close` follows.
      socket.on('error', () => undefined);
      const pass = (): void => {
        if (this.#ways.get(name)?.way === 'edge' && this.#adopt) return this.#adopt(socket, name);
        socket.allowHalfOpen = true;
        return void this.#relays.pass(socket, name);
      };
      const { plan: { app = name } = {}, way } = this.#ways.get(name) ?? {};
      const { type, serve } = this.#manifestOf(app) ?? {};
      // What is no HTTP may wait for the server's first byte, or begin with any.
      const speaksTls = way === 'relay' && type !== 'tcp' && serve?.tls === 'mesh';
      if (this.#options.tls === undefined || !(speaksTls || way === 'edge')) return pass();
      return this.#options.tls.accept(socket, { app, port, speaksTls }, pass);
    });
    door.maxConnections = CONNECTIONS_MAX;
    try {
      // The runtime that replaces this one listens before this one stops.
      await once(door.listen({ host: '127.0.0.1', port, reusePort: true }), 'listening');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return false;
      throw error;
    }
    door.on('error', (error) => this.#options.warn(`accepting a connection to ${name}`, error));
    this.#listeners.set(name, door);
    return true;
  }

  /** Connections that it has accepted go on. */
  #shut(name: string): void {
    this.#listeners.get(name)?.close();
    this.#listeners.delete(name);
  }

  async #forgetInstances(): Promise<void> {
    const further = this.#ports.names().filter((name) => name !== instanceIn(name));
    if (further.length === 0) return;
    const known = new Set((await this.#options.fabric.instances()).map((one) => one.instance));
    for (const name of further) if (!known.has(instanceIn(name))) this.#ports.forget(name);
  }
}
