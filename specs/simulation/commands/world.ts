/** The servers of one history, and what can be observed of them. */
import { randomInt } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratch } from '../../support/scratch.ts';
import { MemoryEtcd } from './memory-etcd.ts';
import { Pause } from './pause.ts';
import { versionOf } from './programs.ts';
import { Server } from './server.ts';
import { clock, finish, resetClock, runFor } from './virtual-time.ts';

const NAMES = ['alpha', 'beta', 'gamma'];
/** Never contacted, because `useMemoryEtcd` answers every call. */
const ETCD = { urls: ['http://etcd.invalid'] };

/** Each process has its own addresses on the loopback, apart from those of `specs/support/etcd.ts`. */
const addressOf = (at: number) =>
  `127.${128 + ((process.pid >> 8) & 127)}.${process.pid & 255}.${at + 1}`;

export class World {
  readonly folder = scratch();
  readonly trace: string[] = [];
  /** Every release command, with its version, its times and its result. */
  readonly releases = [];
  readonly servers: Server[] = [];
  readonly etcd: MemoryEtcd | undefined;
  readonly #startMs: number;
  nextPort = randomInt(11_000, 31_000);
  pause = new Pause();
  isOver = false;

  constructor({ hasEtcd, lagMs }) {
    resetClock();
    this.#startMs = clock.now();
    this.etcd = hasEtcd ? new MemoryEtcd(lagMs) : undefined;
    process.env['MESH_APPS_DIR'] = this.folder.file('apps');
  }

  /** Starts a server for each product. The first becomes the leader. */
  async start(products): Promise<void> {
    for (const [at, product] of products.entries()) {
      const [founder] = this.servers;
      const server = new Server(this, product, NAMES[at]);
      const invited = founder && finish(founder.run(founder.mesh.invite), 'An invitation');
      const membership = (await invited) ?? { etcd: ETCD };
      await server.start(this.etcd && { name: server.name, address: addressOf(at), ...membership });
      this.servers.push(server);
      if (this.etcd) await runFor(3_000);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _ = this.folder;
    this.isOver = true;
    this.pause.resume();
    const running = this.servers.filter(({ mesh }) => mesh !== undefined);
    await finish(Promise.all(running.map((server) => server.kill())), 'The shutdown');
  }

  get live(): Server[] {
    return this.servers.filter(({ mesh, isCutOff }) => mesh !== undefined && !isCutOff);
  }

  get leader(): Server {
    return this.servers.find(({ name }) => name === this.etcd?.leader) ?? this.servers[0];
  }

  /** The specs of the running processes with this command, on all servers. */
  running(command: string) {
    const all = this.servers.flatMap(({ programs }) => programs.running);
    return all.filter((spec) => spec.command === command);
  }

  note(text: string): void {
    this.trace.push(`${((clock.now() - this.#startMs) / 1_000).toFixed(3).padStart(8)} ${text}`);
  }

  /** Calls the control API of a server that is up, and prefers one of the current release. */
  ask(query) {
    const server = this.live.find(({ product }) => !product.isPrevious) ?? this.live[0];
    return server.run(() => query(server.mesh, server));
  }

  /** The versions that a request for the app can reach. */
  serving(): number[] {
    let endpoints = [];
    this.ask((_, { fabric }) => fabric.watchEndpoints((all) => (endpoints = all))());
    return this.running('web')
      .filter((spec) => endpoints.some(({ instance }) => instance === spec.instance))
      .filter((spec) => !this.pause.isUnhealthy(spec))
      .map(versionOf);
  }

  /** The desired state, in the terms of `model.ts`. */
  async stored() {
    const { fabric, product, paths } = this.ask((_, server) => server);
    const [plan, worker, api, database] = await Promise.all(
      ['shop', 'shop-worker', 'api', 'shop-db'].map((app) => fabric.plan(app)),
    );
    const { env = {}, secrets = {}, once = {} } = (await fabric.configuration('shop')) ?? {};
    const ofWorker = await fabric.configuration('shop-worker');
    const [volume] = this.servers
      .map((server) => join(server.paths.data, 'shop/content'))
      .filter(existsSync);
    return {
      intent: plan?.intent ?? 'absent',
      version: plan ? Number.parseInt(plan.version) : undefined,
      instances: plan?.min,
      workers: worker?.intent === 'run' ? worker.min : 0,
      host: plan?.hosts?.map(({ host }) => host).join() || undefined,
      variables: Object.keys(env)
        .filter((name) => name !== 'MODE')
        .toSorted()
        .join(),
      workerVariables: Object.keys(ofWorker?.env ?? {})
        .filter((name) => name.startsWith('WORKER_'))
        .toSorted()
        .join(),
      mode: env.MODE,
      once: once.ONCE,
      secret: secrets.API_KEY && product.createSecrets(paths.secrets).open(secrets.API_KEY),
      hasUrl: 'DATABASE_URL' in secrets,
      hasDatabase: database !== null,
      api: api?.intent === 'run' ? Number.parseInt(api.version) : undefined,
      hasStoppedApi: api?.intent === 'stop',
      volume: volume && readFileSync(volume, 'utf8'),
    };
  }
}
