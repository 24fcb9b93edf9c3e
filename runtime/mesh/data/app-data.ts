/**
 * Copies and replaces app volumes, on whichever server stores them. Work in progress is kept next
 * to the volumes as `.copy-ID` or `.import-ID`, which cannot collide with an app name because those
 * never start with a dot.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, renameSync } from 'node:fs';
import { mkdir, readdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { nameOneOff, runOneOff, type OneOff } from '../../../actors/workload/app-process.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { REMOVED_SERVER } from '../../../machines/workload/plan.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import { syncFolder } from '../../system/durable.ts';
import { instanceFolder } from '../../system/home.ts';
import { ensureDataFolder, renewDataFolder } from '../../workload/data-folder.fs.ts';
import { permissionsOn } from '../../workload/data/app-permissions.ts';
import { openCopier, type CopyOptions } from '../../workload/data/copier.ts';
import { missingData, dataError } from '../../workload/data/errors.ts';
import { adoptData } from '../../workload/data/incoming.ts';
import { recordEarlierData } from '../../workload/data/mount.ts';
import { dataNameIn, usersOf } from '../../workload/data/names.ts';
import { isDataMissing, checkData, recordData } from '../../workload/data/records.ts';
import {
  listReplaced,
  recordReplaced,
  removeReplaced,
  recoverSwaps,
  swapData,
} from '../../workload/data/replaced.ts';
import { snapshot } from '../../workload/data/snapshot.ts';
import { DUMP_PATH, dumpsIn, emptyDumps, resetDumps } from '../../workload/image/dumps.ts';
import { readEnvironment } from '../../workload/process/proc.ts';
import { membersOf } from '../../workload/process/process-group.ts';
import { removeAppFiles } from '../../workload/remove-app-files.ts';
import type { MeshParts } from '../compose.ts';
import { refuseDrained } from '../servers/drained.ts';
import { unreachableData } from '../servers/errors.ts';
import type { ServerRoute } from '../servers/server-listener.ts';
import type { DataDescription, ImportStep, SavedData } from './data-control.ts';
import { longRoute, callServer, fetchFolder, sendFolder } from './transfer.ts';

/**
 * Created inside the app's volume, the only persistent place that its backup command can write to.
 */
const DUMP = '.mesh-backup';
const WITH_DUMP = `export MESH_BACKUP_DIR="$MESH_DATA_DIR/${DUMP}"; mkdir -m 700 "$MESH_BACKUP_DIR" && exec "$@"`;
const COMMAND_TIMEOUT_MS = 6 * 3_600_000;
const LOG_LINES = 20;
const ENTRIES_MAX = 10_000;
const STAGING_NAME = /^\.(?:copy|import)-[0-9a-f]{16}$/;

export class AppData {
  readonly #mesh: MeshParts;
  /**
   * Allows one copy per app at a time, because finishing one copy would resume the app in the
   * middle of another.
   */
  readonly #copying = new Set<string>();
  /** The imports that replaced no data. Only these can be swapped without a directory. */
  readonly #replacedNothing = new Set<string>();

  constructor(mesh: MeshParts) {
    this.#mesh = mesh;
  }

  /** The routes that other servers can call. */
  routes(): Readonly<Record<string, ServerRoute>> {
    return {
      'data-copy': longRoute(async (app: string, _, signal) => {
        const folder = this.newCopyPath();
        return { ...(await this.#copyHere(app, folder, signal)), name: basename(folder) };
      }),
      'data-folder': async ({ url, response }) => {
        const folder = this.#pathOf(basename(url.pathname), STAGING_NAME);
        if (!existsSync(folder))
          throw dataError('MESH_ERR_DATA_COPY', `${folder} no longer exists.`);
        await sendFolder(this.#mesh.paths, folder, response).finally(() => removeAppFiles(folder));
      },
      'data-import': longRoute(async (step: ImportStep, server, signal) => {
        const name = `.import-${step.id}`;
        renewDataFolder(this.#mesh.paths);
        if (step.step === 'stage')
          await fetchFolder(
            this.#mesh,
            { server, path: `/data-folder/${name}` },
            this.#pathOf(name, STAGING_NAME),
            signal,
          );
        await this.#importHere(step);
      }),
      'data-describe': longRoute((app: string) => this.#describeHere(app)),
      'data-init': longRoute((app: string) => this.#initHere(app)),
    };
  }

  #pathOf(name: string, form = { test: (text: string): boolean => isName(text) }): string {
    if (form.test(name)) return join(this.#mesh.paths.data, name);
    throw fabricError('MESH_ERR_FABRIC_INVALID', `"${name}" is not a valid volume name.`);
  }

  #namesHere(): string[] {
    const { data } = this.#mesh.paths;
    return existsSync(data) ? readdirSync(data) : [];
  }

  /** Must be called before any app starts. Also removes copies left behind by a killed mesh. */
  async open(): Promise<void> {
    const { fabric, paths, server } = this.#mesh;
    recoverSwaps(paths.data);
    const expected = [];
    for (const { app } of (await fabric.dataHomes()).filter((home) => home.machine === server))
      for (const user of await usersOf(fabric, app))
        if (
          (await fabric.history(user)).some(
            ({ outcome, max }) => outcome === 'succeeded' && max > 0,
          )
        )
          expected.push(app);
    try {
      await recordEarlierData(paths, expected);
    } finally {
      const copies = this.#namesHere().filter((name) => name.startsWith('.copy-'));
      await attemptAll(copies, (name) => removeAppFiles(join(paths.data, name)));
    }
  }

  newCopyPath(): string {
    ensureDataFolder(this.#mesh.paths);
    return join(this.#mesh.paths.data, `.copy-${randomBytes(8).toString('hex')}`);
  }

  /** Lists all apps that have a volume, including removed apps whose data was kept. */
  async apps(): Promise<readonly string[]> {
    const homes = await this.#mesh.fabric.dataHomes();
    return [...new Set([...homes.map(({ app }) => app), ...this.#namesHere().filter(isName)])];
  }

  async #serverOf(app: string): Promise<string> {
    const home = (await this.#mesh.fabric.dataHomes()).find((one) => one.app === app);
    if (home?.next)
      throw dataError('MESH_ERR_DATA_COPY', `The data of ${app} is being moved to ${home.next}.`, {
        hint: 'Try again after the move has finished.',
      });
    if (home && home.machine !== REMOVED_SERVER && this.#mesh.servers?.isUnreachable(home.machine))
      throw unreachableData(app, home.machine);
    return home?.machine ?? this.#mesh.server;
  }

  /** Implements `DataControl.copyData`. */
  async *lend(requested: string, signal: AbortSignal = new AbortController().signal) {
    const app = await dataNameIn(this.#mesh.fabric, requested);
    if (!(await this.apps()).includes(app))
      throw fabricError('MESH_ERR_FABRIC_UNKNOWN_APP', `${app} has no persistent volume.`);
    const folder = this.newCopyPath();
    try {
      yield { ...(await this.copy(app, folder, signal)), folder };
      if (!signal.aborted) await once(signal, 'abort');
    } finally {
      // Rename first, so that a reader cannot mistake a half-deleted directory for a complete copy.
      if (existsSync(folder)) renameSync(folder, `${folder}-gone`);
      await removeAppFiles(`${folder}-gone`);
    }
  }

  /** Copies the app's volume to `to`, a new path in this server's data directory. */
  async copy(app: string, to: string, signal: AbortSignal): Promise<SavedData> {
    const server = await this.#serverOf(app);
    if (server === REMOVED_SERVER) throw missingData(app, 'its server was removed');
    if (server === this.#mesh.server) return this.#copyHere(app, to, signal);
    const { name, ...saved } = await callServer<SavedData & { name: string }>(
      this.#mesh,
      server,
      '/data-copy',
      { body: app, signal },
    );
    await fetchFolder(this.#mesh, { server, path: `/data-folder/${name}` }, to, signal);
    return saved;
  }

  async #copyHere(app: string, to: string, signal: AbortSignal): Promise<SavedData> {
    const { paths, fabric, repo, ports } = this.#mesh;
    const folder = this.#pathOf(app);
    checkData(paths, app);
    if (this.#copying.has(app))
      throw dataError('MESH_ERR_DATA_COPY', `The data of ${app} is already being copied.`, {
        hint: 'Try again after that copy has finished.',
      });
    this.#copying.add(app);
    try {
      ensureDataFolder(paths);
      // A job that has never run has no directory yet.
      await mkdir(folder, { recursive: true, mode: 0o700 });
      await recordData(paths, app);
      await removeAppFiles(join(folder, DUMP));
      const users = await usersOf(fabric, app);
      for (const active of await this.#instancesOf(users)) {
        const ties = await fabric.ties(active.app, active.restart);
        const { backup, image } = manifestFor(active.app, await repo.manifest(active.digest), ties);
        if (active.role !== 'active' || backup === undefined) continue;
        await this.#dump(
          { active, data: folder, isImage: image !== undefined },
          backup,
          to,
          signal,
        );
        return { app, byCommand: true, pausedMs: 0 };
      }
      const onPause = (isPaused: boolean): void => {
        for (const user of users) ports.paused?.[isPaused ? 'add' : 'delete'](user);
      };
      const pausedMs = await snapshot(folder, to, {
        ...this.#copyPathsOf(folder),
        writers: () => this.#processesOf(users),
        onPause,
        signal,
      });
      return { app, byCommand: false, pausedMs };
    } catch (cause) {
      await removeAppFiles(to);
      if (codeOf(cause)?.startsWith('MESH_ERR_')) throw cause;
      throw dataError(
        'MESH_ERR_DATA_COPY',
        `Copying the data of ${app} failed: ${(cause as Error).message}.`,
        { cause },
      );
    } finally {
      this.#copying.delete(app);
    }
  }

  #copyPathsOf(from: string): CopyOptions {
    return {
      from,
      permissions: permissionsOn(this.#mesh.paths, from),
      staging: this.newCopyPath(),
    };
  }

  async #instancesOf(apps: readonly string[]): Promise<readonly InstanceRecord[]> {
    return (await this.#mesh.fabric.instances()).filter(({ app }) => apps.includes(app));
  }

  /**
   * Returns the pids of the apps' instances, and of their job runs and one-off commands, which have
   * no instance record.
   */
  async #processesOf(apps: readonly string[]): Promise<readonly number[]> {
    const { fabric, ports } = this.#mesh;
    const records = await fabric.instances();
    const others = await ports.processes.strays(
      ports.homeId,
      new Set(records.map(({ token }) => token)),
    );
    const pids = others
      .map(({ pid }) => pid)
      .filter((pid) => apps.includes(readEnvironment(pid)?.get('MESH_APP') ?? ''));
    for (const { app: owner, process } of records)
      if (apps.includes(owner) && process !== null)
        pids.push(...(await membersOf(process, null)).map(({ pid }) => pid));
    return pids;
  }

  async #dump(
    { active, data, isImage }: { active: InstanceRecord; data: string; isImage: boolean },
    command: readonly string[],
    to: string,
    signal: AbortSignal,
  ): Promise<void> {
    const { ports, paths } = this.#mesh;
    const { app } = active;
    const from = isImage ? dumpsIn(instanceFolder(paths, active.instance)) : data;
    const clear = () => (isImage ? resetDumps(from, data) : removeAppFiles(join(data, DUMP)));
    const one: OneOff = {
      ...active,
      kind: 'backup',
      ...(isImage
        ? { command, env: { MESH_BACKUP_DIR: DUMP_PATH } }
        : { command: ['/bin/sh', '-c', WITH_DUMP, 'sh', ...command] }),
    };
    const instance = nameOneOff(ports, one);
    const timeout = AbortSignal.timeout(COMMAND_TIMEOUT_MS);
    await clear();
    try {
      const exit = await runOneOff(ports, one, instance, AbortSignal.any([signal, timeout]));
      for (const ending of [signal, timeout]) ending.throwIfAborted();
      let fault =
        exit.signal === null
          ? `exited with code ${exit.exitCode}`
          : `was terminated by ${exit.signal}`;
      if (exit.exitCode === 0) {
        // Copy the dump instead of moving it, because the app could keep changing moved files.
        await using copier = await openCopier(this.#copyPathsOf(from), signal);
        const [empty] = isImage ? await emptyDumps(from) : [];
        if (isImage ? empty === undefined : await copier.call('enter', DUMP)) {
          await copier.call('scan');
          const [changed] = await copier.call('update', 'paused', []);
          if (changed === undefined) return await copier.moveTo(to);
          fault = `exited while ${changed} was still being written`;
        } else fault = `wrote nothing to MESH_BACKUP_DIR${empty ? ` for the volume ${empty}` : ''}`;
      }
      throw dataError('MESH_ERR_DATA_COPY', `The backup command of ${app} ${fault}.`, {
        hint: `See its output with: mesh logs ${app}`,
        details: { app, instance, logTail: await ports.logs.tail(app, instance, LOG_LINES) },
      });
    } finally {
      // An instance that has exited takes its directory along.
      if (existsSync(from)) await clear();
    }
  }

  /** Implements `DataControl.describeData`. */
  async describe(requested: string): Promise<DataDescription> {
    const app = await dataNameIn(this.#mesh.fabric, requested);
    const server = await this.#serverOf(app);
    if (server === this.#mesh.server || server === REMOVED_SERVER) return this.#describeHere(app);
    return callServer(this.#mesh, server, '/data-describe', { body: app });
  }

  async #describeHere(app: string): Promise<DataDescription> {
    const folder = this.#pathOf(app);
    return {
      entries: existsSync(folder) ? (await readdir(folder)).slice(0, ENTRIES_MAX) : [],
      replaced: listReplaced(this.#mesh.paths.data).filter((one) => one.app === app),
    };
  }

  async expire(): Promise<void> {
    const { paths, clock, logger } = this.#mesh;
    const isDue = ({ expires }: { expires: string }): boolean => Date.parse(expires) <= clock.now();
    // List the data again each time, because an undo may renew it during a long removal.
    for (let due; (due = listReplaced(paths.data).find(isDue));) {
      await removeReplaced(paths.data, due.id);
      logger?.({
        level: 'info',
        message: `Deleted the data of ${due.app} that was replaced at ${due.at}.`,
      });
    }
  }

  /**
   * Implements `DataControl.importData`. If the volume's server was removed, the data is imported
   * on this server.
   */
  async import(requested: ImportStep): Promise<void> {
    const step = { ...requested, app: await dataNameIn(this.#mesh.fabric, requested.app) };
    const server = await this.#serverOf(step.app);
    if (step.step === 'stage') await this.#refuseIfDrained(step.app, server);
    if (server === this.#mesh.server || server === REMOVED_SERVER) return this.#importHere(step);
    return callServer(this.#mesh, server, '/data-import', { body: step });
  }

  /** The data of a removed server is recreated on this one, which must therefore not be drained. */
  async #refuseIfDrained(app: string, server: string): Promise<void> {
    if (server === REMOVED_SERVER) await refuseDrained(this.#mesh, this.#mesh.server, app);
  }

  async #importHere({ app, id, step }: ImportStep): Promise<void> {
    const { paths, fabric, jobRuns, releaseRuns, clock } = this.#mesh;
    const [data, other] = [this.#pathOf(app), this.#pathOf(`.import-${id}`, STAGING_NAME)];
    if (step === 'drop') return removeReplaced(paths.data, id);
    const { execa } = await import('execa');
    if (step === 'stage') {
      await adoptData(paths.home, app, other);
      return void (await execa('sync', ['-f', other]));
    }
    const users = await usersOf(fabric, app);
    const [running] = [
      ...(await this.#instancesOf(users)),
      ...users.flatMap((user) => [...jobRuns.rows(user), ...releaseRuns.rows(user)]),
    ];
    if (running !== undefined)
      throw fabricError(
        'MESH_ERR_FABRIC_APP_RUNNING',
        `Cannot replace the data of ${app} while ${running.app === app ? 'it' : running.app} is running.`,
      );
    await recordReplaced(paths.data, id, app, clock.now());
    // Data that was missing must be reported as missing again if the swap is undone.
    if (isDataMissing(paths, app)) await removeAppFiles(data);
    if (!existsSync(other) && !this.#replacedNothing.delete(id)) {
      await removeReplaced(paths.data, id);
      throw dataError(
        'MESH_ERR_DATA_COPY',
        `Cannot replace the data of ${app}, because ${other} no longer exists.`,
        {
          hint: `The current data is unchanged. To start the app, run: mesh restart ${app}`,
        },
      );
    }
    swapData(paths.data, app, id);
    if (!existsSync(other)) {
      this.#replacedNothing.add(id);
      await removeReplaced(paths.data, id);
    }
    await syncFolder(paths.data);
    await this.#settleHere(app);
  }

  /** Implements `DataControl.initData`. */
  async init(requested: string): Promise<void> {
    const app = await dataNameIn(this.#mesh.fabric, requested);
    const server = await this.#serverOf(app);
    await this.#refuseIfDrained(app, server);
    if (server === this.#mesh.server || server === REMOVED_SERVER) return this.#initHere(app);
    return callServer(this.#mesh, server, '/data-init', { body: app });
  }

  async #initHere(app: string): Promise<void> {
    const folder = this.#pathOf(app);
    if (!(await this.apps()).includes(app))
      throw fabricError('MESH_ERR_FABRIC_UNKNOWN_APP', `${app} has no persistent volume.`);
    if (existsSync(folder) && readdirSync(folder).length > 0)
      throw fabricError(
        'MESH_ERR_FABRIC_INVALID',
        `The data of ${app} is not missing: it is in ${folder}.`,
        {
          hint: `To delete the app and its data, run: mesh rm ${app} --data`,
        },
      );
    renewDataFolder(this.#mesh.paths);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await this.#settleHere(app);
  }

  async #settleHere(app: string): Promise<void> {
    const { paths, fabric, server } = this.#mesh;
    await recordData(paths, app);
    await fabric.putDataHome(
      { app, machine: REMOVED_SERVER, next: null },
      { app, machine: server, next: null },
    );
  }
}
