/**
 * Guards the stray databases in this server's instance directories. A new version that writes one is
 * refused. When an older instance that has one exits, its directory is held instead of deleted, and
 * the next instance inherits the database. A held directory is deleted only after a successful copy.
 */
import { existsSync } from 'node:fs';
import { readdir, rename, writeFile } from 'node:fs/promises';
import type { SporeFiles, TriedInstance } from '../../../actors/workload/ports/instance.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { isSameRevision, type Plan, type Revision } from '../../../machines/workload/plan.ts';
import { instanceFolder } from '../../system/home.ts';
import { refuseTrial } from '../../workload/actor-files.fs.ts';
import { dataError } from '../../workload/data/errors.ts';
import { removeAppFiles } from '../../workload/remove-app-files.ts';
import type { MeshParts } from '../compose.ts';
import { CarryOver } from './carry-over.ts';
import { isNewVersion, keptSince, manifestOf, manifestOfInstance } from './data-guards.ts';
import type { CarryRequest, FileGuard, Rescue } from './guarded-files.types.ts';
import {
  filesOf,
  hasKnownDatabases,
  heldFiles,
  heldFolder,
  howToPersist,
  inheritDatabases,
  isListed,
  likelyDatabases,
  rescueFiles,
  stampOf,
  unplannedMarker,
  writtenDatabases,
  type InstanceFiles,
} from './stray-databases.ts';

/** How often a new process checks whether the previous user of its database has exited. */
const EXIT_POLL_MS = 50;
/** While copies fail, a crash loop would otherwise fill the disk with held directories. */
const UNSAVED_EXITS_MAX = 10;

export const isStopped = (plan: Plan | null): boolean => plan?.intent === 'stop' || plan?.max === 0;

export class GuardedFiles implements FileGuard {
  readonly #files: SporeFiles;
  readonly #parts: () => MeshParts;
  readonly #moving = serializeByKey();
  /** Keeps an app's directories in place while they are being copied. */
  readonly #copying = serializeByKey();
  readonly #oneOffs = new Set<string>();
  /** For each instance on trial, the stamp of the files that were found to be unwritten. */
  readonly #unwritten = new Map<string, string>();
  readonly #cleanUps = new Set<Promise<void>>();

  /** `parts` is first called when the mesh runs. */
  constructor(files: SporeFiles, parts: () => MeshParts) {
    this.#files = files;
    this.#parts = parts;
  }

  readonly port: SporeFiles = {
    settings: (...request) => this.#files.settings(...request),
    unpack: async (...request) => this.#files.unpack?.(...request),
    prepare: (record, signal) => this.#prepare(record, signal),
    checkTrial: (owner) => this.#checkTrial(owner),
    discard: (instance, app) => this.#discard(instance, app),
  };

  async rescue(app: string): Promise<Rescue[]> {
    const mesh = this.#parts();
    const carry = await this.#withCarry(app, async (current) => current);
    const isIdle = isStopped(await mesh.fabric.plan(app));

    return this.#copying(app, async () => {
      const rescues = [];
      for (const record of await mesh.fabric.instances({ app })) {
        const isCurrent =
          record.role === 'active' ||
          carry.needs(record.instance) ||
          (record.role === 'candidate' && hasKnownDatabases(filesOf(mesh, record))) ||
          (isIdle && (await this.#hasServed(record)));
        if (isCurrent) rescues.push(...(await this.#rescueRunning(record)));
      }
      const awaitsHeir = isIdle || (rescues.length === 0 && !(await this.#isFullyServed(app)));
      for (const held of heldFiles(mesh, app))
        rescues.push(...(await this.#rescue(held, awaitsHeir || carry.needs(held.instance))));
      return rescues;
    });
  }

  async holdLeftovers(keep: ReadonlySet<string>): Promise<void> {
    const mesh = this.#parts();
    // The sweep cannot delete anything from an unreadable directory either.
    for (const instance of await readdir(mesh.paths.instances).catch(() => [])) {
      const app = /^([^@]+)-[0-9a-f]+$/.exec(instance)?.[1];
      if (app === undefined || keep.has(instance) || !(await mesh.fabric.plan(app))) continue;

      const files = { app, instance, process: null, folder: instanceFolder(mesh.paths, instance) };
      if ((await likelyDatabases(mesh, files)).length === 0) continue;
      await this.#hold(files, true);
    }
  }

  planCarry(request: CarryRequest): Promise<string[]> {
    return this.#withCarry(request.app, (carry) => carry.plan(request));
  }

  async forget(app: string, withData: boolean): Promise<void> {
    await new CarryOver(this.#parts(), app).forget();
    await this.#deleteHeld(app, !withData);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#cleanUps);
  }

  async #prepare(record: InstanceRecord, signal: AbortSignal) {
    const mesh = this.#parts();
    const { fabric, clock } = mesh;
    const { app, instance } = record;
    const isOneOff = (await fabric.instances({ app })).every(
      (other) => other.instance !== instance,
    );
    if (isOneOff) this.#oneOffs.add(instance);
    else await this.#limitUnsavedExits(app);

    const prepareFiles = async () => {
      const files = await this.#files.prepare(record, signal);
      if (!isOneOff) await this.#inherit(record);
      // An inherited database is newer than the one on the volume.
      const later = hasKnownDatabases(filesOf(mesh, record)) ? [] : await keptSince(mesh, record);
      return later.length > 0 ? { ...files, keep: [...(files.keep ?? []), ...later] } : files;
    };
    let prepared;
    // The deadline is the caller's.
    while (prepared === undefined && (await this.#carryOf(app)).isPending) {
      prepared = await this.#withCarry(app, async (carry) => {
        signal.throwIfAborted();
        if (!carry.isPending || (await carry.isBlocked(record, isOneOff))) return undefined;
        await carry.moveIn(record, this.#files, signal);
        const files = await prepareFiles();
        if (!isOneOff) await carry.moveBack(record);
        return files;
      });
      if (prepared === undefined) await pause(clock, EXIT_POLL_MS, signal);
    }

    prepared ??= await prepareFiles();
    if (!isOneOff) void this.#cleanUp(app);
    return prepared;
  }

  async #inherit(record: InstanceRecord): Promise<void> {
    const mesh = this.#parts();
    if (heldFiles(mesh, record.app).length === 0) return;
    const { data, keep } = (await manifestOfInstance(mesh, record)) ?? {};
    await this.#copying(record.app, async () => {
      const [from] = heldFiles(mesh, record.app);
      if (from && data !== false)
        await inheritDatabases(mesh, { from, to: filesOf(mesh, record) }, keep);
    });
  }

  async #checkTrial(owner: TriedInstance) {
    const mesh = this.#parts();
    const { app, instance, digest } = owner;
    const { data, keep } = (await manifestOfInstance(mesh, owner)) ?? {};
    if (data === false || !(await isNewVersion(mesh, app, digest))) return;

    const folder = instanceFolder(mesh.paths, instance);
    const places = await likelyDatabases(mesh, { app, instance, folder, process: null });
    const stamp = places.map(({ root, paths }) => stampOf(root, paths)).join();
    if (this.#unwritten.get(instance) === stamp) return;

    for (const { root, isInHome, paths: likely } of places) {
      // The instance's start script may not have replaced these with links yet.
      const unkept = likely.filter((path) => isInHome || !isListed(keep, path));
      const paths = unkept.length === 0 ? [] : await writtenDatabases(mesh, root, unkept);
      if (paths.length === 0) continue;
      const message = `${app} wrote the database ${paths.join(', ')} outside a volume, where the next deployment would delete it. ${howToPersist(paths, isInHome, keep)}`;
      return refuseTrial(mesh.paths, instance, message);
    }
    this.#unwritten.set(instance, stamp);
  }

  async #discard(instance: string, app: string | undefined): Promise<void> {
    const mesh = this.#parts();
    const filter = app === undefined ? {} : { app };
    const records = this.#oneOffs.delete(instance) ? [] : await mesh.fabric.instances(filter);
    const record = records.find((other) => other.instance === instance);

    if (record && (await this.#mustHold(record))) {
      const plan = await mesh.fabric.plan(record.app);
      const isUnplanned = plan !== null && isSameRevision(plan, record) && !isStopped(plan);
      await this.#hold(filesOf(mesh, record), isUnplanned);
      // Otherwise the next instance cleans up, once it has the databases.
      if (await this.#isFullyServed(record.app)) void this.#cleanUp(record.app);
    }
    this.#unwritten.delete(instance);
    await this.#files.discard(instance);
  }

  #hold({ app, instance, folder }: InstanceFiles, isUnplanned: boolean): Promise<void> {
    const held = heldFolder(this.#parts(), app, instance);
    return this.#copying(app, async () => {
      if (!existsSync(folder)) return;
      await rename(folder, held);
      if (isUnplanned) await writeFile(unplannedMarker(held), '', { flag: 'wx' });
    });
  }

  async #limitUnsavedExits(app: string): Promise<void> {
    const unsaved = () =>
      heldFiles(this.#parts(), app).filter(({ folder }) => existsSync(unplannedMarker(folder)));
    if (unsaved().length < UNSAVED_EXITS_MAX) return;

    await this.#cleanUp(app);
    if (unsaved().length < UNSAVED_EXITS_MAX) return;
    throw dataError(
      'MESH_ERR_DATA_COPY',
      `Cannot start ${app}: the databases of ${unsaved().length} exited instances could not be copied.`,
      { hint: "The mesh's log names the cause, and the directories that hold the databases." },
    );
  }

  async #mustHold(record: InstanceRecord): Promise<boolean> {
    const mesh = this.#parts();
    if (await this.#withCarry(record.app, async (carry) => carry.needs(record.instance)))
      return true;

    if ((await mesh.fabric.plan(record.app)) === null) return false;
    const files = filesOf(mesh, record);
    return (
      (await likelyDatabases(mesh, files)).length > 0 &&
      (hasKnownDatabases(files) || (record.process !== null && (await this.#hasServed(record)))) &&
      (await this.#wantsCopies(record))
    );
  }

  /** Whether every slot has an instance, so that none will start in place of an exited one. */
  async #isFullyServed(app: string): Promise<boolean> {
    const { fabric } = this.#parts();
    const slots = (await fabric.assignments(app)).length;
    return slots > 0 && (await fabric.endpoints(app)).length >= slots;
  }

  /** Never rejects, so that the next instance need not wait for an archive. */
  async #cleanUp(app: string): Promise<void> {
    const mesh = this.#parts();
    if (heldFiles(mesh, app).length === 0) return;
    const cleanUp: Promise<void> = mesh.fabric
      .plan(app)
      .then(async (plan) => this.#deleteHeld(app, !plan || (await this.#wantsCopies(plan))))
      .catch((error: unknown) => mesh.ports.warn(`removing the old files of ${app}`, error))
      .finally(() => this.#cleanUps.delete(cleanUp));
    this.#cleanUps.add(cleanUp);
    await cleanUp;
  }

  #deleteHeld(app: string, needsCopy: boolean): Promise<void> {
    const mesh = this.#parts();
    return this.#copying(app, async () => {
      for (const held of heldFiles(mesh, app))
        try {
          if ((await this.#carryOf(app)).needs(held.instance)) continue;
          if (needsCopy) await rescueFiles(mesh, held);
          // A half-deleted directory must never be copied over its archive.
          const trash = instanceFolder(mesh.paths, `${held.instance}.deleted`);
          await rename(held.folder, trash);
          await removeAppFiles(trash);
        } catch (error) {
          mesh.ports.warn(`the databases of ${held.instance} remain in ${held.folder}`, error);
        }
    });
  }

  async #rescueRunning(record: InstanceRecord): Promise<Rescue[]> {
    const mesh = this.#parts();
    const files = filesOf(mesh, record);
    const isWanted =
      (await likelyDatabases(mesh, files)).length > 0 && (await this.#wantsCopies(record));
    return isWanted ? this.#rescue(files, true) : [];
  }

  async #rescue(files: InstanceFiles, isCurrent: boolean): Promise<Rescue[]> {
    try {
      return (await rescueFiles(this.#parts(), files)).map((saved) => ({ ...saved, isCurrent }));
    } catch (cause) {
      // The instance has crashed meanwhile, so there is nothing left to protect.
      if (!existsSync(files.folder)) return [];
      throw dataError(
        'MESH_ERR_DATA_COPY',
        `Saving a copy of the SQLite databases that ${files.app} wrote outside a volume failed: ${errorMessage(cause)}`,
        {
          cause,
          hint: 'Nothing was deleted. Fix the cause, then try again. An app without a volume needs no copy if you deploy it with "data": false in mesh.json, or remove it with --data.',
          details: { app: files.app, instance: files.instance },
        },
      );
    }
  }

  async #hasServed(record: InstanceRecord): Promise<boolean> {
    const history = await this.#parts().fabric.history(record.app);
    return history.some((entry) => entry.outcome === 'succeeded' && isSameRevision(entry, record));
  }

  async #wantsCopies({ digest }: Revision): Promise<boolean> {
    return (await manifestOf(this.#parts(), digest))?.data !== false;
  }

  async #parentOf(app: string): Promise<string> {
    return (await this.#parts().fabric.plan(app))?.ties?.partOf ?? app;
  }

  async #carryOf(app: string): Promise<CarryOver> {
    return new CarryOver(this.#parts(), await this.#parentOf(app));
  }

  async #withCarry<Result>(app: string, use: (carry: CarryOver) => Promise<Result>) {
    return this.#moving(await this.#parentOf(app), async () => {
      const carry = await this.#carryOf(app);
      await carry.forgetIfFinished();
      return use(carry);
    });
  }
}
