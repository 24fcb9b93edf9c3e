/**
 * Cron jobs in a multi-server mesh: decides which server runs each scheduled time, and shares run
 * histories.
 */
import { once } from 'node:events';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { StringDecoder } from 'node:string_decoder';
import { pause, withTimeout } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { REMOVED_MACHINE } from '../../../machines/workload/plan.ts';
import { missingData } from '../../workload/data/errors.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import type { MeshParts } from '../compose.ts';
import type { ExecStep, JobRun } from '../control/mesh-control.ts';
import { broadcast } from '../servers/broadcast.ts';
import { machineError, unreachableData } from '../servers/errors.ts';
import { covers, type JobClaim } from '../servers/job-claims.ts';
import type { MachineQuestion } from '../servers/machine-server.ts';
import type { Servers } from '../servers/servers.ts';
import { sharedRunsOf, type SharedRuns } from './shared-runs.ts';

const CLAIM_PAUSE_MS = 1_000;
/** How long a run waits until etcd has its record. After that, the record follows later. */
const SHARE_MS = 3_000;
const OUTPUT_LOOK_MS = 100;
const BLOCK_BYTES = 65_536;
/**
 * A server that loses power does not close its connections, so a live one sends empty lines as a
 * keep-alive.
 */
const SILENCE_MS_MAX = 30_000;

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
  { fabric, machine, machines }: MeshParts,
  app: string,
): Promise<string | undefined> {
  const home = await dataHomeOf(fabric, app);
  if (home === undefined || home.machine === machine) return undefined;
  if (home.machine === REMOVED_MACHINE) throw missingData(app, 'its server was removed');
  if (machines?.isSilent(home.machine) !== true) return home.machine;
  throw unreachableData(app, home.machine);
}

export class MachineJobs {
  readonly #mesh: MeshParts;
  readonly #machines: Servers;
  readonly #runHere: RunHere;
  readonly #runs: SharedRuns;

  constructor(mesh: MeshParts, machines: Servers, runHere: RunHere) {
    this.#mesh = mesh;
    this.#machines = machines;
    this.#runHere = runHere;
    this.#runs = sharedRunsOf(machines, mesh.machine);
    machines.route('runs', async ({ url }): Promise<OwnRuns> => {
      const app = appIn(url);
      return { runs: mesh.jobRuns.history(app), running: mesh.jobRuns.rows(app).length };
    });
    machines.route('run-job', (question) => this.#runFor(question));
    mesh.jobRuns.onChange = (app, isForgotten) => this.share(app, isForgotten);
  }

  /** Copies this server's history of the job to etcd, or deletes the copies. Never rejects. */
  async share(app: string, isForgotten = false): Promise<void> {
    const { clock, jobRuns, ports } = this.#mesh;
    if (this.#machines.agreement.isAway) return;
    const runs = this.#runs;
    const work = isForgotten ? runs.forget(app) : runs.store(app, () => jobRuns.history(app));
    const warn = (error: unknown): void => ports.warn(`storing the runs of ${app} in etcd`, error);
    await withTimeout(clock, SHARE_MS, work.catch(warn));
  }

  /** Adds the runs of the other servers. Those of a server that does not respond come from etcd. */
  async withRunsElsewhere(app: string, own: readonly JobRun[]): Promise<readonly JobRun[]> {
    const { clock, machine: here, ports } = this.#mesh;
    const machines = this.#machines;
    const warn = (error: unknown): void => ports.warn(`reading the runs of ${app} in etcd`, error);
    const [{ answers }, stored] = await Promise.all([
      broadcast<OwnRuns>(this.#mesh, `/runs/${app}`),
      machines.agreement.isAway
        ? undefined
        : withTimeout(clock, SHARE_MS, this.#runs.read(app).catch(warn)),
    ]);
    const live = [...answers].flatMap(([machine, { runs }]) =>
      runs.map((run) => ({ ...run, machine })),
    );
    const known = new Set([...own, ...live].map(({ instance }) => instance));
    // A server that responds without knowing a run has replaced the one that made it, unless the
    // run has only just started.
    const isGone = ({ machine = '', startedAt }: JobRun): boolean =>
      machine === here || answers.has(machine)
        ? clock.now() - Date.parse(startedAt ?? '') > SILENCE_MS_MAX
        : machines.isSilent(machine);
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
    const { clock, machine, ports } = this.#mesh;
    const { claims } = this.#machines;
    const before = claims.last(app);
    const ours = { ...(before && { before }) };
    let failure: unknown;
    do {
      const last = claims.last(app);
      if (covers(last, dueMs)) return last?.instance === instance ? ours : undefined;
      if (await this.#hasTurn(app))
        try {
          return (await claims.take(app, { dueMs, machine, instance })) ? ours : undefined;
        } catch (error) {
          if (runsWithoutQuorum) return ours;
          failure = error;
        }
      // Older releases run jobs without claiming them.
      else if (last === undefined) return undefined;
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
    const { fabric, machine } = this.#mesh;
    const home = await dataHomeOf(fabric, app);
    if (home !== undefined) return home.machine === machine && home.next === null;
    const drained = await fabric.drainedMachines();
    const living = (await fabric.nodes()).map((node) => node.machine).toSorted();
    const isFit = (one: string): boolean =>
      !drained.includes(one) && !this.#machines.hasFullDisk(one);
    return (living.find(isFit) ?? living[0] ?? machine) === machine;
  }

  /** Whether another server that responds has an active run of the job. */
  async isRunningElsewhere(app: string): Promise<boolean> {
    const { answers } = await broadcast<OwnRuns>(this.#mesh, `/runs/${app}`);
    return [...answers.values()].some(({ running }) => running > 0);
  }

  /**
   * Runs the job now on another server. The steps between the first and the last carry its output.
   */
  async *runOn(machine: string, app: string, signal?: AbortSignal): AsyncGenerator<ExecStep> {
    const silent = machineError('MESH_ERR_MACHINE_SILENT', `${machine} stopped responding.`);
    const call = { method: 'POST', timeoutMs: SILENCE_MS_MAX, ...(signal && { signal }) } as const;
    const answer = await this.#machines.links.call(machine, `/run-job/${app}`, call);
    answer.setTimeout(SILENCE_MS_MAX, () => answer.destroy(silent));
    try {
      for await (const line of createInterface({ input: answer })) {
        if (line === '') continue;
        const step = JSON.parse(line) as ExecStep | { readonly error: object };
        if ('error' in step) throw CodedError.fromJSON(step.error);
        yield step;
        if (step.exitCode !== undefined) return;
      }
    } catch (error) {
      if (error instanceof CodedError) throw error;
    } finally {
      answer.destroy();
    }
    throw silent;
  }

  async #runFor({ url, response }: MachineQuestion): Promise<undefined> {
    const app = appIn(url);
    const left = new AbortController();
    response.once('close', () => left.abort());
    const send = async (step: object | null): Promise<void> => {
      if (!response.write(`${step === null ? '' : JSON.stringify(step)}\n`))
        await once(response, 'drain', { signal: left.signal });
    };
    const steps = this.#runHere(app, left.signal);
    const nextStep = () =>
      steps.next().then(
        ({ value }) => value as ExecStep,
        (error: unknown) => ({
          error:
            error instanceof CodedError
              ? error
              : machineError('MESH_ERR_MACHINE_REFUSED', String(error)),
        }),
      );
    const first = await nextStep();
    await send(first);
    if ('error' in first) return void response.end();
    const { instance } = first;
    const end = nextStep();
    const added = addedTo(join(this.#mesh.paths.logs, app, `${instance}.log`));
    for (let last: object | void = undefined; ;) {
      last = await Promise.race([end, pause(this.#mesh.clock, OUTPUT_LOOK_MS)]);
      for await (const output of added()) await send({ instance, output });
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
  throw machineError('MESH_ERR_MACHINE_REFUSED', 'The app name is invalid.');
}

/**
 * Returns a generator of the text appended to a file since the last call. The file need not exist
 * yet.
 */
function addedTo(path: string): () => AsyncGenerator<string> {
  const decoder = new StringDecoder();
  const block = Buffer.alloc(BLOCK_BYTES);
  let position = 0;
  return async function* () {
    await using file = await open(path).catch((error: unknown) => {
      if (codeOf(error) === 'ENOENT') return null;
      throw error;
    });
    while (file !== null) {
      const { bytesRead } = await file.read(block, 0, BLOCK_BYTES, position);
      if (bytesRead === 0) return;
      position += bytesRead;
      yield decoder.write(block.subarray(0, bytesRead));
    }
  };
}
