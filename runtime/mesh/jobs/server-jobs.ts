/**
 * Cron jobs in a multi-server mesh: decides which server runs each scheduled time, and shares run
 * histories.
 */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { StringDecoder } from 'node:string_decoder';
import { pause, withTimeout } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { REMOVED_SERVER } from '../../../machines/workload/plan.ts';
import { missingData } from '../../workload/data/errors.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import type { MeshParts } from '../compose.ts';
import type { ExecStep, JobRun } from '../control/mesh-control.ts';
import { broadcast } from '../servers/broadcast.ts';
import { serverError, unreachableData } from '../servers/errors.ts';
import { covers, type JobClaim } from '../servers/job-claims.ts';
import type { ServerRequest } from '../servers/server-listener.ts';
import type { Servers } from '../servers/servers.ts';
import { sharedRunsOf, type SharedRuns } from './shared-runs.ts';

const CLAIM_PAUSE_MS = 1_000;
/** How long a run waits until etcd has its record. After that, the record follows later. */
const SHARE_MS = 3_000;
const OUTPUT_POLL_MS = 100;
/**
 * A server that loses power does not close its connections, so a live one sends empty lines as a
 * keep-alive.
 */
const IDLE_TIMEOUT_MS = 30_000;

/** One server's record of a job. */
interface OwnRuns {
  readonly runs: readonly JobRun[];
  readonly running: number;
}

type RunHere = (app: string, signal: AbortSignal) => AsyncGenerator<ExecStep>;

export interface JobTime {
  readonly app: string;
  readonly instance: string;
  readonly dueMs: number;
  /** The deadline after which the run is skipped. */
  readonly untilMs: number;
  /** True if the manifest allows running without a quorum. */
  readonly runsWithoutQuorum: boolean;
}

/**
 * The server that stores the app's volume, unless it is this one. Throws MESH_ERR_MACHINE_SILENT or
 * MESH_ERR_DATA_MISSING.
 */
export async function dataElsewhere(
  { fabric, server, servers }: MeshParts,
  app: string,
): Promise<string | undefined> {
  const home = await dataHomeOf(fabric, app);
  if (home === undefined || home.machine === server) return undefined;
  if (home.machine === REMOVED_SERVER) throw missingData(app, 'its server was removed');
  if (servers?.isUnreachable(home.machine) !== true) return home.machine;
  throw unreachableData(app, home.machine);
}

export class ServerJobs {
  readonly #mesh: MeshParts;
  readonly #servers: Servers;
  readonly #runHere: RunHere;
  readonly #runs: SharedRuns;

  constructor(mesh: MeshParts, servers: Servers, runHere: RunHere) {
    this.#mesh = mesh;
    this.#servers = servers;
    this.#runHere = runHere;
    this.#runs = sharedRunsOf(servers, mesh.server);
    servers.route('runs', async ({ url }): Promise<OwnRuns> => {
      const app = appIn(url);
      return { runs: mesh.jobRuns.history(app), running: mesh.jobRuns.rows(app).length };
    });
    servers.route('run-job', (request) => this.#runFor(request));
    mesh.jobRuns.onChange = (app, isForgotten) => this.share(app, isForgotten);
  }

  /** Copies this server's history of the job to etcd, or deletes the copies. Never rejects. */
  async share(app: string, isForgotten = false): Promise<void> {
    const { clock, jobRuns, ports } = this.#mesh;
    if (this.#servers.controlPlane.lacksQuorum) return;
    const runs = this.#runs;
    const work = isForgotten ? runs.forget(app) : runs.store(app, () => jobRuns.history(app));
    const warn = (error: unknown): void => ports.warn(`storing the runs of ${app} in etcd`, error);
    await withTimeout(clock, SHARE_MS, work.catch(warn));
  }

  /** Adds the runs of the other servers. Those of a server that does not respond come from etcd. */
  async withRunsElsewhere(app: string, own: readonly JobRun[]): Promise<readonly JobRun[]> {
    const { clock, server: here, ports } = this.#mesh;
    const servers = this.#servers;
    const warn = (error: unknown): void => ports.warn(`reading the runs of ${app} in etcd`, error);
    const [{ responses }, stored] = await Promise.all([
      broadcast<OwnRuns>(this.#mesh, `/runs/${app}`),
      servers.controlPlane.lacksQuorum
        ? undefined
        : withTimeout(clock, SHARE_MS, this.#runs.read(app).catch(warn)),
    ]);
    const live = [...responses].flatMap(([server, { runs }]) =>
      runs.map((run) => ({ ...run, machine: server })),
    );
    const known = new Set([...own, ...live].map(({ instance }) => instance));
    // A server that responds without knowing a run has replaced the one that made it, unless the
    // run has only just started.
    const isGone = ({ machine: server = '', startedAt }: JobRun): boolean =>
      server === here || responses.has(server)
        ? clock.now() - Date.parse(startedAt ?? '') > IDLE_TIMEOUT_MS
        : servers.isUnreachable(server);
    const others = (stored ?? [])
      .filter(({ instance }) => !known.has(instance))
      .map((run) =>
        run.startedAt !== null && run.endedAt === null && isGone(run)
          ? {
              ...run,
              endedAt: run.startedAt,
              failure: `The server ${run.machine} was lost during this run, so its result is unknown.`,
            }
          : run,
      );
    return [...own, ...live, ...others];
  }

  /**
   * Claims a scheduled time. Resolves to undefined unless this server should run it; `before` is
   * the previous claim. The other servers keep waiting too, because the server whose turn it is may
   * have just failed.
   */
  async claim(time: JobTime, signal: AbortSignal): Promise<{ before?: JobClaim } | undefined> {
    const { app, instance, dueMs, untilMs, runsWithoutQuorum } = time;
    const { clock, server, ports } = this.#mesh;
    const { claims } = this.#servers;
    const before = claims.last(app);
    const won = { ...(before && { before }) };
    let failure: unknown;
    do {
      const last = claims.last(app);
      if (covers(last, dueMs)) return last?.instance === instance ? won : undefined;
      if (await this.#hasTurn(app))
        try {
          return (await claims.take(app, { dueMs, machine: server, instance })) ? won : undefined;
        } catch (error) {
          if (runsWithoutQuorum) return won;
          failure = error;
        }
      await pause(clock, CLAIM_PAUSE_MS, signal);
    } while (clock.now() < untilMs && !signal.aborted);
    if (failure !== undefined && !signal.aborted)
      ports.warn(`${app} was not started here because etcd has no quorum`, failure);
    return undefined;
  }

  /**
   * Whether this server should run the job: the one with its volume, or else the first live one.
   * Drained and full servers come last.
   */
  async #hasTurn(app: string): Promise<boolean> {
    const { fabric, server } = this.#mesh;
    const home = await dataHomeOf(fabric, app);
    if (home !== undefined) return home.machine === server && home.next === null;
    const drained = await fabric.drainedServers();
    const alive = (await fabric.agents()).map((agent) => agent.machine).toSorted();
    const isEligible = (one: string): boolean =>
      !drained.includes(one) && !this.#servers.hasFullDisk(one);
    return (alive.find(isEligible) ?? alive[0] ?? server) === server;
  }

  /** Whether another server that responds has an active run of the job. */
  async isRunningElsewhere(app: string): Promise<boolean> {
    const { responses } = await broadcast<OwnRuns>(this.#mesh, `/runs/${app}`);
    return [...responses.values()].some(({ running }) => running > 0);
  }

  /**
   * Runs the job now on another server. The steps between the first and the last carry its output.
   */
  async *runOn(server: string, app: string, signal?: AbortSignal): AsyncGenerator<ExecStep> {
    const unreachable = serverError('MESH_ERR_MACHINE_SILENT', `${server} stopped responding.`);
    const call = { method: 'POST', timeoutMs: IDLE_TIMEOUT_MS, ...(signal && { signal }) } as const;
    const response = await this.#servers.links.call(server, `/run-job/${app}`, call);
    response.setTimeout(IDLE_TIMEOUT_MS, () => response.destroy(unreachable));
    try {
      for await (const line of createInterface({ input: response })) {
        if (line === '') continue;
        const step = JSON.parse(line) as ExecStep | { readonly error: object };
        if ('error' in step) throw CodedError.fromJSON(step.error);
        yield step;
        if (step.exitCode !== undefined) return;
      }
    } catch (error) {
      if (error instanceof CodedError) throw error;
    } finally {
      response.destroy();
    }
    throw unreachable;
  }

  async #runFor({ url, response }: ServerRequest): Promise<undefined> {
    const app = appIn(url);
    const closed = new AbortController();
    response.once('close', () => closed.abort());
    const send = async (step: object | null): Promise<void> => {
      if (!response.write(`${step === null ? '' : JSON.stringify(step)}\n`))
        await once(response, 'drain', { signal: closed.signal });
    };
    const steps = this.#runHere(app, closed.signal);
    const nextStep = () =>
      steps.next().then(
        ({ value }) => value as ExecStep,
        (error: unknown) => ({
          error:
            error instanceof CodedError
              ? error
              : serverError('MESH_ERR_MACHINE_REFUSED', String(error)),
        }),
      );
    const first = await nextStep();
    await send(first);
    if ('error' in first) return void response.end();
    const { instance } = first;
    const end = nextStep();
    const output = this.#mesh.logSecrets.outputOf(app, instance);
    const decoder = new StringDecoder();
    for (let last: object | void = undefined; ;) {
      last = await Promise.race([end, pause(this.#mesh.clock, OUTPUT_POLL_MS)]);
      for await (const chunk of output(last !== undefined))
        await send({ instance, output: decoder.write(chunk) });
      await send(last ?? null);
      if (last !== undefined) break;
    }
    response.end();
    return undefined;
  }
}

function appIn(url: URL): string {
  const app = url.pathname.split('/')[2] ?? '';
  if (isName(app)) return app;
  throw serverError('MESH_ERR_MACHINE_REFUSED', 'The app name is invalid.');
}
