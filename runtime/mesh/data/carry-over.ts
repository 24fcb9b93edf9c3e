/**
 * Moves a stray database to the volume when a deployment adds it to `keep`. The move happens between
 * the exit of the old instance and the start of the new one, so it includes every write. If the
 * deployment is reverted, the database moves back. A file records each step, so that a runtime can
 * continue after a crash.
 */
import { existsSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { nameOneOff, runOneOff, type OneOff } from '../../../actors/workload/app-process.ts';
import type { SporeFiles } from '../../../actors/workload/ports/instance.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { claimOf } from '../../../machines/workload/requests.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { instanceFolder } from '../../system/home.ts';
import { dataError } from '../../workload/data/errors.ts';
import { processesOf } from '../apps/processes.ts';
import type { MeshParts } from '../compose.ts';
import { release } from '../jobs/one-offs.ts';
import { manifestOfInstance } from './data-guards.ts';
import type { CarryRequest, Source } from './guarded-files.types.ts';
import {
  hasDatabase,
  heldFolder,
  isListed,
  removeDatabase,
  transferDatabase,
  workingDirectory,
} from './stray-databases.ts';

interface Move extends Source {
  readonly volume: string;
  /** While `copying`, the instance has the valid database, and the volume may have a partial one. */
  step: 'planned' | 'copying' | 'moved';
  instance: string;
}

interface Progress {
  /** The app's generation before the deployment. */
  generation: number;
  /** The package whose release command waits for the databases. */
  releaseOf: Digest | null;
  moves: Move[];
}

/** The moves of an app and its Procfile processes. Calls that change them must not overlap. */
export class CarryOver {
  readonly #mesh: MeshParts;
  readonly #app: string;
  readonly #file: string;
  readonly #progress: Progress;

  constructor(mesh: MeshParts, app: string) {
    this.#mesh = mesh;
    this.#app = app;
    this.#file = join(mesh.paths.instances, `@carry.${app}.json`);
    this.#progress = existsSync(this.#file)
      ? (JSON.parse(readFileSync(this.#file, 'utf8')) as Progress)
      : { generation: 0, releaseOf: null, moves: [] };
  }

  get isPending(): boolean {
    return this.#progress.moves.length > 0;
  }

  /** Whether the instance's directory has a database that is not on the volume yet. */
  needs(instance: string): boolean {
    return this.#progress.moves.some((move) => move.instance === instance && move.step !== 'moved');
  }

  /** Resolves to the paths that will move. A database that the volume already has is never replaced. */
  async plan({ digest, volume, sources }: CarryRequest): Promise<string[]> {
    const progress = this.#progress;
    const planned = [];
    for (const source of sources) {
      const earlier = progress.moves.find(({ path }) => path === source.path);
      const isPartial = earlier?.step === 'copying' && earlier.volume === volume;
      const move: Move = { ...source, volume, step: isPartial ? 'copying' : 'planned' };
      if (await this.#isOccupied(move)) continue;
      progress.moves = [...progress.moves.filter((other) => other !== earlier), move];
      planned.push(move.path);
    }
    if (planned.length === 0) return [];

    progress.generation = (await this.#mesh.fabric.plan(this.#app))?.generation ?? 0;
    progress.releaseOf = digest;
    await this.#save();
    return planned;
  }

  /** Forgets the moves once a later deployment has succeeded and can no longer be reverted. */
  async forgetIfFinished(): Promise<void> {
    if (!this.isPending) return;
    const { fabric } = this.#mesh;
    for (const { app } of await processesOf(this.#mesh, this.#app))
      if ((await fabric.history(app))[0]?.outcome === 'pending') return;

    const hasSucceeded = (await fabric.history(this.#app)).some(
      ({ generation, outcome, max }) =>
        generation > this.#progress.generation && outcome === 'succeeded' && max > 0,
    );
    if (hasSucceeded) await this.forget();
  }

  async forget(): Promise<void> {
    this.#progress.moves = [];
    await rm(this.#file, { force: true });
  }

  /** Whether an instance may still write to a database that must move before `record` starts. */
  async isBlocked(record: InstanceRecord, isOneOff: boolean): Promise<boolean> {
    const running = await this.#mesh.fabric.instances();
    const moves = [
      ...(await this.#inbound(record)),
      ...(isOneOff ? [] : await this.#outbound(record)),
    ];
    for (const move of moves)
      for (const other of running)
        if (
          move.step === 'moved'
            ? await this.#usesVolume(other, move)
            : other.instance === move.instance
        )
          return true;
    return false;
  }

  /**
   * Moves the databases that `record` keeps to the volume, and then runs the release command.
   * Commands are prepared with `files`, because the mesh's own port would wait for this call.
   */
  async moveIn(record: InstanceRecord, files: SporeFiles, signal: AbortSignal): Promise<void> {
    const mesh = { ...this.#mesh, ports: { ...this.#mesh.ports, files } };
    const moves: Move[] = [];
    for (const move of await this.#inbound(record))
      if (!(await this.#isOccupied(move))) moves.push(move);

    if (moves.length > 0) {
      for (const move of moves) move.step = 'copying';
      await this.#save();
      await this.#createKeptPaths(mesh, record, signal);
    }
    for (const move of moves) {
      await transferDatabase(mesh, move.path, { from: this.#held(move), to: this.#volume(move) });
      move.step = 'moved';
      await this.#save();
    }

    if (this.#progress.releaseOf !== record.digest) return;
    const { release: command } = await mesh.repo.manifest(record.digest);
    const plan = await mesh.fabric.plan(this.#app);
    if (command && plan) {
      await using request = await mesh.requests.open([this.#app], 'adjustment');
      await request.awaitTurn(this.#app, { claim: claimOf({ ...plan, ...record }), signal });
      const settings = await mesh.fabric.configuration(this.#app);
      await release(mesh, { ...record, app: this.#app }, command, settings, signal);
    }
    this.#progress.releaseOf = null;
    await this.#save();
  }

  /** Gives a prepared instance the databases that it expects in its working directory. */
  async moveBack(record: InstanceRecord): Promise<void> {
    const mesh = this.#mesh;
    const to = workingDirectory(instanceFolder(mesh.paths, record.instance));
    for (const move of await this.#outbound(record)) {
      const from = move.step === 'moved' ? this.#volume(move) : this.#held(move);
      // Only the operator deletes these directories, and the app must be able to start after that.
      if (existsSync(from)) await transferDatabase(mesh, move.path, { from, to });
      else mesh.ports.warn(`starting ${record.instance} without ${move.path}`, `${from} is gone.`);

      move.instance = record.instance;
      if (move.step !== 'planned') {
        move.step = 'copying';
        await this.#save();
        await removeDatabase(mesh, this.#volume(move), move.path);
      }
      move.step = 'planned';
      await this.#save();
    }
  }

  async #inbound(record: InstanceRecord): Promise<Move[]> {
    const keep = (await manifestOfInstance(this.#mesh, record))?.keep;
    return this.#progress.moves.filter(
      ({ step, path }) => step !== 'moved' && isListed(keep, path),
    );
  }

  /** An instance that keeps serving beside `record` also keeps its database. */
  async #outbound(record: InstanceRecord): Promise<Move[]> {
    const keep = (await manifestOfInstance(this.#mesh, record))?.keep;
    const serving = (await this.#mesh.fabric.instances({ app: record.app }))
      .filter(({ role }) => role === 'active')
      .map(({ instance }) => instance);
    return this.#progress.moves.filter(
      ({ app, instance, path }) =>
        app === record.app && !isListed(keep, path) && !serving.includes(instance),
    );
  }

  async #usesVolume(record: InstanceRecord, { path }: Move): Promise<boolean> {
    const { partOf = record.app } = await this.#mesh.fabric.ties(record.app, record.restart);
    return (
      partOf === this.#app && isListed((await manifestOfInstance(this.#mesh, record))?.keep, path)
    );
  }

  /** Any command fills the kept directories from the package, but only while they do not exist. */
  async #createKeptPaths({ ports }: MeshParts, record: InstanceRecord, signal: AbortSignal) {
    const oneOff: OneOff = { ...record, kind: 'exec', command: ['/bin/sh', '-c', ':'] };
    const { exitCode } = await runOneOff(ports, oneOff, nameOneOff(ports, oneOff), signal);
    if (exitCode === 0) return;
    throw dataError('MESH_ERR_DATA_COPY', `Creating the "keep" paths of ${record.app} failed.`, {
      hint: `See the cause with: mesh logs ${record.app}`,
    });
  }

  async #isOccupied(move: Move): Promise<boolean> {
    return move.step === 'planned' && hasDatabase(this.#mesh, this.#volume(move), move.path);
  }

  #held({ app, instance }: Move): string {
    return workingDirectory(heldFolder(this.#mesh, app, instance));
  }

  #volume({ volume }: Move): string {
    return join(this.#mesh.paths.data, volume);
  }

  #save(): Promise<void> {
    return writeFileAtomic(this.#file, JSON.stringify(this.#progress), { mode: 0o600 });
  }
}
