/**
 * Measures the disk usage of apps on demand. It runs `du` in a child process, so that no request is
 * delayed.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { dataNameOf } from '../../../machines/workload/related-apps.ts';
import type { AppDisk, VersionDisk } from '../../dashboard/ui/views.types.ts';
import { instanceFolder } from '../../system/home.ts';
import { permissionsOn, toolIn } from '../../workload/data/app-permissions.ts';
import { partsOf } from '../../workload/logs/log-rotation.ts';
import { unpackedIn, unpackedName } from '../../workload/spore/unpacked.fs.ts';
import type { MeshParts } from '../compose.ts';
import { broadcast } from '../servers/broadcast.ts';
import type { DiskUsage } from './usage-control.ts';

/** After this long, a caller gets the previous figures instead of waiting. */
const WAIT_MS = 1_000;
/**
 * Figures are cached for this multiple of the time they took to measure, unless something is
 * deployed.
 */
const CACHE_FACTOR = 20;
/** Allows for millions of files on a slow disk. */
const MEASURE_TIMEOUT_MS = 600_000;
/** The number of paths per `du` call, far below the command line limit. */
const PATHS_MAX = 500;
/** `du` prints a line for each directory that it cannot read. */
const DU_BYTES_MAX = 100_000_000;

export class Disk {
  readonly #parts: MeshParts;
  readonly #ending = new AbortController();
  /** Cached sizes by path of packages and their unpacked files, which never change. */
  #fixed = new Map<string, number>();
  #last: { apps: readonly AppDisk[]; changes: number; untilMs: number } | undefined;
  #measuring: Promise<void> | undefined;

  constructor(parts: MeshParts) {
    this.#parts = parts;
  }

  /** The usage on this server. Null until the first measurement has finished. */
  async own(): Promise<readonly AppDisk[] | null> {
    const last = this.#last;
    if (last?.changes === this.#parts.packages.changes && performance.now() < last.untilMs)
      return last.apps;
    this.#measuring ??= this.#measure()
      .catch((error: unknown) => {
        if (!this.#ending.signal.aborted) this.#parts.ports.warn('measuring disk usage', error);
      })
      .finally(() => (this.#measuring = undefined));
    await withTimeout(this.#parts.clock, WAIT_MS, this.#measuring);
    return this.#last?.apps ?? null;
  }

  async all(): Promise<DiskUsage> {
    const [own, others] = await Promise.all([
      this.own(),
      broadcast<readonly AppDisk[] | null>(this.#parts, '/disk', { method: 'POST', body: {} }),
    ]);
    const responses = [[this.#parts.server, own] as const, ...others.responses];
    const measuring = responses.flatMap(([name, apps]) => (apps ? [] : [name]));
    const rows = responses.flatMap(([, apps]) => apps ?? []);
    return {
      apps: [...Map.groupBy(rows, ({ app }) => app)].map(([app, all]) =>
        sumAcrossServers(app, all),
      ),
      missing: [...others.unreachable, ...measuring],
    };
  }

  stop(): void {
    this.#ending.abort();
  }

  async #measure(): Promise<void> {
    const { paths, fabric, agents, packages } = this.#parts;
    const [startMs, { changes }] = [performance.now(), packages];
    const versions = await packages.versions();
    const records = (await fabric.instances()).filter(({ node: agent }) => agents.includes(agent));
    const running = Map.groupBy(records, ({ app, digest }) => `${app} ${digest}`);
    const layouts = versions.map(({ plan, plan: { app }, versions: own }) => ({
      app,
      isProcess: plan.ties?.partOf !== undefined,
      data: join(paths.data, dataNameOf(plan)),
      logs: [join(paths.logs, app), ...partsOf(join(paths.access, `${app}.log`))],
      versions: [...own].map(([digest, version]) => ({
        digest,
        version,
        packed: join(paths.repo, `${digest}.spore`),
        unpacked: join(unpackedIn(paths.instances), unpackedName(digest, app)),
        copies: (running.get(`${app} ${digest}`) ?? []).map(({ instance }) =>
          instanceFolder(paths, instance),
        ),
      })),
    }));
    const all = layouts.flatMap((one) => one.versions);
    const fixed = await this.#fixedBytes(all.flatMap(({ packed, unpacked }) => [packed, unpacked]));
    const changing = new Map(await this.#bytesOf(layouts.flatMap(({ logs }) => logs)));
    for (const copy of all.flatMap(({ copies }) => copies))
      changing.set(copy, await this.#appBytesOf(copy, join(copy, 'home')));
    for (const data of new Set(layouts.map((one) => one.data)))
      changing.set(data, await this.#appBytesOf(data, data));
    const bytes = (...wanted: string[]): number =>
      sum(wanted, (path) => fixed.get(path) ?? changing.get(path) ?? 0);
    const apps = layouts.map(({ app, isProcess, data, logs, versions }) =>
      withTotal({
        app,
        // A Procfile process shares its app's volume and packages, so they are counted there.
        dataBytes: isProcess ? 0 : bytes(data),
        logsBytes: bytes(...logs),
        versions: versions.map(({ digest, version, packed, unpacked, copies }) => ({
          digest,
          version,
          packageBytes: isProcess ? 0 : bytes(packed),
          filesBytes: bytes(unpacked, ...copies),
        })),
      }),
    );
    const nowMs = performance.now();
    this.#last = { apps, changes, untilMs: nowMs + CACHE_FACTOR * (nowMs - startMs) };
  }

  async #fixedBytes(wanted: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const { repo, instances } = this.#parts.paths;
    const present = new Set([...(await pathsIn(repo)), ...(await pathsIn(unpackedIn(instances)))]);
    const found = wanted.filter((path) => present.has(path));
    const known = this.#fixed;
    const measured = await this.#bytesOf(found.filter((path) => !known.has(path)));
    this.#fixed = new Map(found.map((path) => [path, known.get(path) ?? measured.get(path) ?? 0]));
    return this.#fixed;
  }

  /** Measures a directory that an app can change, as the owner of `owned`. */
  async #appBytesOf(folder: string, owned: string): Promise<number> {
    try {
      if (!existsSync(folder)) return 0;
      const tool = await toolIn(permissionsOn(this.#parts.paths, owned), folder, [
        'du',
        '-sk',
        '.',
      ]);
      return (Number.parseInt(await du(tool, this.#ending.signal), 10) || 0) * 1_024;
    } catch (error) {
      // An instance may be removed at any time.
      if (existsSync(folder)) throw error;
      return 0;
    }
  }

  /** Missing and unreadable paths are omitted. */
  async #bytesOf(wanted: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const bytes = new Map<string, number>();
    const paths = [...new Set(wanted)];
    for (let from = 0; from < paths.length; from += PATHS_MAX) {
      const args = ['-sk', ...paths.slice(from, from + PATHS_MAX)];
      const output = await du({ file: 'du', args }, this.#ending.signal);
      for (const [, kib, path = ''] of output.matchAll(/^(\d+)\t(.*)$/gm))
        bytes.set(path, Number(kib) * 1_024);
    }
    return bytes;
  }
}

/** Resolves to the output of `du`, even if some paths were unreadable. */
const du = (
  { file, args, options }: { file: string; args: readonly string[]; options?: object },
  signal: AbortSignal,
): Promise<string> =>
  new Promise((resolve, reject) => {
    const limits = { signal, timeout: MEASURE_TIMEOUT_MS, maxBuffer: DU_BYTES_MAX };
    execFile(file, args, { ...options, ...limits, killSignal: 'SIGKILL' }, (cause, stdout) => {
      if (cause === null || typeof cause.code === 'number') resolve(stdout);
      else reject(new Error('du did not finish.', { cause }));
    });
  });

async function pathsIn(folder: string): Promise<string[]> {
  try {
    return (await readdir(folder)).map((name) => join(folder, name));
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
}

const sum = <One>(all: readonly One[], pick: (one: One) => number): number =>
  all.reduce((total, one) => total + pick(one), 0);

const withTotal = (disk: Omit<AppDisk, 'totalBytes'>): AppDisk => ({
  ...disk,
  totalBytes:
    disk.dataBytes +
    disk.logsBytes +
    sum(disk.versions, (one) => one.packageBytes + one.filesBytes),
});

/** Sums an app's usage across servers. */
function sumAcrossServers(app: string, all: readonly AppDisk[]): AppDisk {
  const versions = new Map<string, VersionDisk>();
  for (const one of all.flatMap((disk) => disk.versions)) {
    const { packageBytes = 0, filesBytes = 0 } = versions.get(one.digest) ?? {};
    versions.set(one.digest, {
      ...one,
      packageBytes: packageBytes + one.packageBytes,
      filesBytes: filesBytes + one.filesBytes,
    });
  }
  return withTotal({
    app,
    dataBytes: sum(all, (one) => one.dataBytes),
    logsBytes: sum(all, (one) => one.logsBytes),
    versions: [...versions.values()],
  });
}
