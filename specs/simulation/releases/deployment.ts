/** Runs one release after another on the same storage, and offers an operator's commands. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import { keyed } from '../../../runtime/actors.ts';
import { journalOperations } from '../../../runtime/library/storage/journal/operations.ts';
import type { SupervisorSpec, Tree } from '../../../supervisor/index.ts';
import { INPUT, load, type LoadedRelease } from './library.ts';
import { observe, type Views } from './observation.ts';
import type { Program, Release } from './program.ts';
import { inPostgres, inSqlite, type Storage } from './storage.ts';
import { REJECTED, World, type Host } from './world.ts';

const ROOT = 'flow';
const SHUTDOWN_MS = 50;
/** Lets a release or a command take effect. */
const SETTLE_MS = 100;

const CALL_POLICY = {
  timeoutMs: Infinity,
  // An interrupted call starts again before the release is observed.
  backoff: { minMs: 20, maxMs: 20, jitter: 0 },
  isFinal: ({ message }: Error) => message.startsWith(REJECTED),
};

export const pathOf = (key: string): string => `${ROOT}/${key}`;

async function readFrom(tree: Tree, key: string): Promise<AnyMachineSnapshot> {
  const snapshot = await tree.read(pathOf(key));
  if (!snapshot) throw new Error('it has no snapshot');
  return snapshot as AnyMachineSnapshot;
}

function childOptions({ logic, calls, migrate }: LoadedRelease) {
  return {
    logic,
    input: INPUT,
    shutdown: SHUTDOWN_MS,
    resume: { from: 'snapshot', ...(migrate && { migrate }) },
    ...(calls.length > 0 && { calls: Object.fromEntries(calls.map((src) => [src, CALL_POLICY])) }),
  };
}

export abstract class Deployment implements Host {
  readonly world: World;
  readonly storage: Storage;
  /** The warnings and errors of all releases, each with its hint. */
  readonly log: string[] = [];
  protected tree: Tree | undefined;
  protected spec: SupervisorSpec;
  protected release: Release;
  readonly #loaded = new Map<Release, LoadedRelease>();
  #eventIds = 0;

  constructor(program: Program, storageIn: (world: World) => Storage) {
    this.world = new World(program);
    this.storage = storageIn(this.world);
  }

  protected abstract specOf(release: LoadedRelease): SupervisorSpec;
  abstract suspendedKeys(): Promise<string[]>;
  /** Runs the commands that `advice` names. */
  abstract retry(key: string, advice: string): Promise<void>;
  /** `edit` changes the shown snapshot in place. Rejects if the repair is refused. */
  abstract repair(key: string, edit: (snapshot) => void): Promise<void>;

  load(release: Release): LoadedRelease {
    if (!this.#loaded.has(release)) this.#loaded.set(release, load(release, this.world));
    return this.#loaded.get(release);
  }

  async start(release: Release): Promise<void> {
    const logger = ({ level, message, hint, error }) => {
      if (level === 'warn' || level === 'error')
        this.log.push([message, hint, error?.hint].filter(Boolean).join(' '));
    };

    this.release = release;
    this.spec = this.specOf(this.load(release));
    this.tree = await this.storage.start(this.spec, { logger });
    await this.settle();
  }

  /** After a refusal, sets `MESH_ACCEPT` for one start. Returns the refusal. */
  async startDespiteRefusal(release: Release): Promise<string | undefined> {
    try {
      await this.start(release);
      return undefined;
    } catch (error) {
      if (error.code !== 'MESH_ERR_CLUSTER_RELEASE_REFUSED') throw error;
      process.env.MESH_ACCEPT = 'misfits';
      await this.start(release).finally(() => delete process.env.MESH_ACCEPT);
      return error.message;
    }
  }

  /** Starts a process that keeps running beside later releases. Non-keyed actors cannot have one. */
  async startBystander(_release: Release): Promise<(() => Promise<Views>) | undefined> {
    return undefined;
  }

  async stop(): Promise<void> {
    if (!this.tree) return;
    await this.world.until(this.tree.stop());
    this.tree = undefined;
    this.world.calls.clear();
  }

  send(key: string, event: EventObject): void {
    // The rules judge a refused event by the state of its actor.
    const sent = this.tree.sendDurably(pathOf(key), event, { id: `event-${++this.#eventIds}` });
    void Promise.allSettled([sent]);
  }

  async read(key: string): Promise<AnyMachineSnapshot> {
    return readFrom(this.tree, key);
  }

  /** Makes the running release store these actors. */
  async wake(keys = this.world.keys): Promise<void> {
    for (const key of keys) this.send(key, { type: 'wake' });
    await this.settle();
  }

  settle(): Promise<void> {
    return this.world.pass(SETTLE_MS);
  }

  observe(): Promise<Views> {
    return observe(this.world, this);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await this.storage[Symbol.asyncDispose]();
  }
}

class KeyedDeployment extends Deployment {
  #bystander: Tree | undefined;

  protected specOf(release: LoadedRelease): SupervisorSpec {
    return keyed({ id: ROOT, ...childOptions(release) });
  }

  override async startBystander(release: Release) {
    const tree = await this.storage.startReader(this.specOf(this.load(release)));
    this.#bystander = tree;
    const reader = { read: (key) => readFrom(tree, key), suspendedKeys: async () => [] };
    return () => observe(this.world, reader);
  }

  async suspendedKeys(): Promise<string[]> {
    const actors = await this.tree.cluster.list(ROOT, { suspended: true });
    return actors.map(({ path }) => path.slice(pathOf('').length));
  }

  async retry(key: string, advice: string): Promise<void> {
    for (const name of ['retry', 'resume'])
      if (advice.includes(`cluster ${name}`)) await this.#command(name, key);
  }

  async repair(key: string, edit: (snapshot) => void): Promise<void> {
    await this.#command('pause', key);
    try {
      const shown = structuredClone(await this.#command('get', key));
      edit(shown.snapshot);
      await this.#command('repair', key, shown);
    } finally {
      await this.#command('resume', key);
      await this.settle();
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    if (this.#bystander) await this.world.until(this.#bystander.stop());
    await super[Symbol.asyncDispose]();
  }

  #command(name: string, key: string, ...args: unknown[]) {
    return this.world.until<{ snapshot }>(this.tree.cluster[name](pathOf(key), ...args));
  }
}

/** Its commands are the operations behind `mesh journal`. */
class DurableDeployment extends Deployment {
  protected specOf(release: LoadedRelease): SupervisorSpec {
    const child = { ...childOptions(release), restart: 'transient' };
    const children = this.world.keys.map((id) => ({ id, ...child }));
    return { id: ROOT, type: 'supervisor', children } as SupervisorSpec;
  }

  async suspendedKeys(): Promise<string[]> {
    return this.world.keys.filter((key) => this.tree.suspensionAt(pathOf(key)));
  }

  async retry(key: string, advice: string): Promise<void> {
    const isSuspended = (await this.suspendedKeys()).includes(key);
    if (isSuspended && advice.includes('journal retry'))
      await this.world.until(this.#operations.retry(pathOf(key)));
  }

  /** A running actor can only be repaired while its program is stopped. */
  async repair(key: string, edit: (snapshot) => void): Promise<void> {
    const isRunning = !(await this.suspendedKeys()).includes(key);
    if (isRunning) await this.stop();
    try {
      const shown = await this.#operations.show(pathOf(key));
      edit(shown.snapshot);
      await this.world.until(this.#operations.repair(pathOf(key), shown));
    } finally {
      await (isRunning ? this.start(this.release) : this.settle());
    }
  }

  get #operations() {
    const trees = new Map(this.tree ? [[this.tree, this.spec]] : []);
    return journalOperations(this.storage.journal, this.world.clock, trees);
  }
}

export const MODES = {
  keyed: (program: Program) => new KeyedDeployment(program, inSqlite),
  durable: (program: Program) => new DurableDeployment(program, inSqlite),
  postgres: (program: Program) => new KeyedDeployment(program, inPostgres),
};

export type ModeName = keyof typeof MODES;

export const MODE_NAMES = Object.keys(MODES) as ModeName[];
export const LOCAL_MODES = MODE_NAMES.filter((name) => name !== 'postgres');
