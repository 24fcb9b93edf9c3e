/** One server: a real mesh with its control socket, and the real `mesh` command as its client. */
import { subscribe } from 'node:diagnostics_channel';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Programs } from './programs.ts';
import { finish, owners } from './virtual-time.ts';

/** The operations whose steps a history can pause. */
const CHANGES = ['run', 'scale', 'restart', 'rollback', 'configure', 'remove'];

export const KILLED_EXIT_CODE = 137;

/** Gives each simulated process its own output, working directory and sockets. It cannot be undone. */
export function separateProcesses(): void {
  for (const name of ['stdout', 'stderr']) {
    const stream = process[name].setMaxListeners(0);
    const write = stream.write.bind(stream);
    stream.write = (text, ...rest) => {
      const output = owners.getStore()?.output;
      return output ? Boolean((output[name] += text)) : write(text, ...rest);
    };
  }
  process.setMaxListeners(0);
  process.chdir = (folder) => void (owners.getStore().cwd = folder);
  for (const channel of ['net.client.socket', 'net.server.socket'])
    subscribe(channel, ({ socket }) => {
      const { killed, server } = owners.getStore() ?? {};
      void killed?.then(() => socket.destroy(reset()));
      server?.own(socket);
    });
}

const reset = () => Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' });

export class Server {
  readonly programs = new Programs(this);
  readonly world;
  readonly product;
  readonly name: string;
  readonly home: string;
  readonly paths;
  /** Undefined while the server is down. */
  mesh;
  fabric;
  isCutOff = false;
  readonly #sockets = new Set();
  #life;
  #control;
  #die = () => {};

  constructor(world, product, name: string) {
    this.world = world;
    this.product = product;
    this.name = name;
    this.home = world.folder.file(name);
    this.paths = product.homePaths(this.home);
  }

  async start(machine?): Promise<void> {
    const { promise: killed, resolve } = Promise.withResolvers<void>();
    this.#life = { server: this, killed, isDead: false, isGone: false };
    this.#die = resolve;
    await finish(
      this.run(() => this.#open(machine)),
      `The start of ${this.name}`,
    );
  }

  async #open(machine): Promise<void> {
    const { home, product, world } = this;
    const life = this.#life;
    const log = (text: string) => life.isDead || world.note(`${this.name}: ${text}`);
    const mesh = await product.startMesh({
      home,
      port: 0,
      nodes: 1,
      ...(machine && { machine }),
      random: { ...product.systemRandom, fraction: Math.random },
      logger: ({ level, message }) => level !== 'info' && log(message),
    });

    const forCommand = Object.create(life, { isForCommand: { value: true } });
    const changes = CHANGES.map((name) => [
      name,
      (...args) => owners.run(forCommand, mesh[name], ...args),
    ]);
    this.#control = await product.serveControl(
      { ...mesh, ...Object.fromEntries(changes) },
      { home, onDefect: (error) => log(error.stack) },
    );
    this.mesh = mesh;
  }

  /** Runs `work` as a part of the mesh's process. */
  run(work) {
    return owners.run(this.#life, work);
  }

  /** Registers a socket, so that a partition can break it. Unix sockets have no remote address. */
  own(socket): void {
    const register = () => {
      if (socket.remoteAddress === undefined) return;
      this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
      if (this.isCutOff) queueMicrotask(() => socket.destroy(reset()));
    };
    register();
    socket.once('connect', register);
  }

  /** The mesh and its clients keep running, but reach neither etcd nor other servers. */
  cutOff(): void {
    this.isCutOff = true;
    for (const socket of this.#sockets) socket.destroy(reset());
  }

  /** Like `kill -9`: connections break, apps keep running, and the databases stay as they are now. */
  async kill(): Promise<void> {
    const { home, mesh } = this;
    const databases = () =>
      readdirSync(home)
        .filter((name) => /\.sqlite(-wal|-shm)?$/.test(name) && !name.includes('lock'))
        .map((name) => join(home, name));
    const saved = databases()
      .filter((path) => !path.endsWith('-shm'))
      .map((path) => [path, readFileSync(path)]);

    this.mesh = undefined;
    this.#life.isDead = true;
    this.#die();
    await this.run(() => Promise.all([this.#control.close(), mesh.detach()]));
    this.#life.isGone = true;

    for (const path of databases()) rmSync(path);
    for (const [path, bytes] of saved) writeFileSync(path, bytes, { mode: 0o600 });
  }

  /** Runs `mesh --json` with these arguments. It calls `onPacked` when a push has been built, and dies when `killed` resolves. */
  async command(args: readonly string[], { onPacked, killed }) {
    const output = { stdout: '', stderr: '' };
    const client = { server: this, output, onPacked, killed, isGone: false };
    const line = ['--home', this.home, '--json', ...args];
    const exitCode = await Promise.race([
      owners.run(client, this.product.runCli, line),
      killed.then(() => KILLED_EXIT_CODE),
    ]);
    client.isGone = true;
    const last = output.stdout.trim().split('\n').at(-1);
    const error = exitCode !== 0 && last.startsWith('{') ? JSON.parse(last).error : undefined;
    return { exitCode, error, printed: output.stdout + output.stderr };
  }
}
