/**
 * Moves app volumes to this server. A row in the fabric records each volume's location, and is
 * updated only once all data is here and synced to disk. If a process is killed before that, the
 * data stays where it was and the move resumes at the next start.
 */
import { rename } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { isName } from '../../../machines/kernel/ids.ts';
import type { DataHome } from '../../../machines/workload/plan.ts';
import { syncFolder } from '../../system/durable.ts';
import { ensureDataFolder } from '../../workload/data-folder.fs.ts';
import { adoptData } from '../../workload/data/incoming.ts';
import { usersOf } from '../../workload/data/names.ts';
import { checkData, recordData, removeData } from '../../workload/data/records.ts';
import { withOwners } from '../../workload/image/owners.ts';
import type { InstanceView } from '../../workload/mesh-status.ts';
import { removeAppFiles } from '../../workload/remove-app-files.ts';
import type { MeshParts } from '../compose.ts';
import { fetchFolder, sendFolder } from './transfer.ts';
import { serverError } from '../servers/errors.ts';
import type { ServerRoute } from '../servers/server-listener.ts';
import type { Servers } from '../servers/servers.ts';

/** A move that keeps failing for this long is cancelled, and the app resumes on its old server. */
const FAILING_MS_MAX = 60_000;

type Parts = Pick<MeshParts, 'fabric' | 'jobRuns' | 'server' | 'servers' | 'paths' | 'ports'>;

export class DataMoves {
  readonly #mesh: Parts;
  readonly #servers: Servers;
  /** For each app whose move is failing: when the failures began, and the last error. */
  readonly #failures = new Map<string, { readonly sinceMs: number; readonly text?: string }>();

  constructor(mesh: Parts, servers: Servers) {
    this.#mesh = mesh;
    this.#servers = servers;
  }

  /** Serves requests from the destination server of a move. */
  readonly route: ServerRoute = ({ method, server = '', url, response }) => {
    const app = url.pathname.split('/')[2] ?? '';
    return method === 'POST' ? this.#forget(server, app) : this.#send(server, app, response);
  };

  /** Fetches the data of each app that is moving to this server. */
  async fetchAll(signal: AbortSignal): Promise<void> {
    const { fabric, server, ports } = this.#mesh;
    for (const home of await fabric.dataHomes())
      if (home.next === server)
        try {
          await this.#fetch(home, signal);
          this.#failures.delete(home.app);
        } catch (error) {
          if (signal.aborted) return;
          const { sinceMs, text } = this.#failures.get(home.app) ?? { sinceMs: performance.now() };
          this.#failures.set(home.app, { sinceMs, text: String(error) });
          if (text !== String(error))
            ports.warn(`moving the data of ${home.app} from ${home.machine}`, error);
          if (performance.now() - sinceMs < FAILING_MS_MAX) continue;
          this.#failures.delete(home.app);
          await fabric.putDataHome(home, { ...home, next: null });
        }
  }

  async #fetch(home: DataHome, signal: AbortSignal): Promise<void> {
    const { fabric, server, paths } = this.#mesh;
    const { links } = this.#servers;
    const { app, machine: from } = home;
    for (const user of await usersOf(fabric, app))
      if ((await links.json<InstanceView[]>(from, `/instances?app=${user}`)).length > 0) return;
    ensureDataFolder(paths);
    const [data, next] = [join(paths.data, app), join(paths.data, `.move-${app}`)];
    await removeAppFiles(next);
    try {
      await fetchFolder(this.#mesh, { server: from, path: `/data/${app}` }, next, signal);
      await adoptData(paths.home, app, next);
      // Flush everything to disk before recording the new location.
      const { execa } = await import('execa');
      await execa('sync', ['-f', next]);
      await removeAppFiles(data);
      await rename(next, data);
    } finally {
      await removeAppFiles(next);
    }
    await syncFolder(paths.data);
    await recordData(paths, app);
    await fabric.putDataHome(home, { app, machine: server, next: null });
    await links
      .json(from, `/data/${app}`, { method: 'POST' })
      .catch((error: unknown) =>
        this.#mesh.ports.warn(`removing the old data of ${app} on ${from}`, error),
      );
  }

  /** Sends an app's volume to the calling server, which must be the destination of its move. */
  async #send(server: string, app: string, response: ServerResponse): Promise<undefined> {
    const { fabric, jobRuns, paths } = this.#mesh;
    const home = await this.#homeOf(app);
    const users = await usersOf(fabric, app);
    const running = (await fabric.instances()).filter((one) => users.includes(one.app));
    if (home?.machine !== this.#mesh.server || home.next !== server || running.length > 0)
      throw serverError(
        'MESH_ERR_MACHINE_DATA',
        `The data of ${app} is not ready to be moved to ${server}.`,
      );
    // A move stops every process that uses the data, and no run starts until the move is over.
    if ((await Promise.all(users.map((user) => jobRuns.end(user)))).includes(false))
      throw serverError('MESH_ERR_MACHINE_DATA', `A job still uses the data of ${app}.`);
    checkData(paths, app);
    await withOwners(paths, app, () => sendFolder(paths, join(paths.data, app), response));
    return undefined;
  }

  /** Deletes the local copy of a volume that has moved to the calling server. */
  async #forget(server: string, app: string): Promise<object> {
    const home = await this.#homeOf(app);
    if (home?.machine !== server || home.next !== null)
      throw serverError('MESH_ERR_MACHINE_DATA', `${server} does not store the data of ${app}.`);
    await removeData(this.#mesh.paths, app, true);
    return {};
  }

  async #homeOf(app: string): Promise<DataHome | undefined> {
    if (!isName(app)) return undefined;
    return (await this.#mesh.fabric.dataHomes()).find((home) => home.app === app);
  }
}
