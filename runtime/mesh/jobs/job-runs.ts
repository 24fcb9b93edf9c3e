/**
 * The job runs on this server. A run belongs to its app: it is stopped when the app is stopped or
 * removed, when it reaches its time limit, or when the mesh shuts down. Like an instance, it keeps
 * running when an actor crashes.
 */
import { rm } from 'node:fs/promises';
import { runOneOff, type OneOff } from '../../../actors/workload/app-process.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { InstanceView } from '../../workload/mesh-status.ts';
import type { JobRun } from '../control/mesh-control.ts';
import { AHEAD_MS_MAX } from '../servers/job-claims.ts';
import { LOST, RUNS_KEPT, historyPath, readHistory, writeHistory } from './job-history.ts';

/** Enough for the default `stopTimeoutMs` and a SIGKILL. */
const END_TIMEOUT_MS = 15_000;
const NOT_RUN = { startedAt: null, endedAt: null, exitCode: null, signal: null, failure: null };

export interface RunRequest extends Pick<JobRun, 'instance' | 'due' | 'missed'> {
  readonly command: OneOff;
  /** Records the run as skipped, without asking `admit`. Default: false. */
  readonly isLate?: boolean;
  /** Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Aborting stops the run. */
  readonly signal?: AbortSignal | undefined;
}

/** A run is active from before its admission until its exit is recorded. */
interface ActiveRun extends RunRequest {
  readonly since: string;
  readonly stop: AbortController;
  readonly released: Promise<void>;
  pid: number | null;
}

export class JobRuns {
  readonly #ports: WorkloadPorts;
  readonly #folder: string;
  readonly #active = new Set<ActiveRun>();
  readonly #inTurn = serialize();
  /** Called after a history has changed. It must settle within seconds, and never reject. */
  onChange: ((app: string, isForgotten: boolean) => Promise<void>) | undefined;
  #state: 'open' | 'closing' | 'closed' = 'open';

  constructor(ports: WorkloadPorts, folder: string) {
    this.#ports = ports;
    this.#folder = folder;
  }

  /** Newest first. */
  history(app: string): readonly JobRun[] {
    return readHistory(this.#folder, app);
  }

  /** The active runs of one app, or of all apps, as rows of `mesh ps`. */
  rows(app?: string): InstanceView[] {
    return this.#activeOf(app).map(({ command, instance, pid, since, stop }) => ({
      app: command.app,
      node: command.node,
      instance,
      kind: 'job',
      role: 'active',
      state: stop.signal.aborted ? 'stopping' : pid === null ? 'starting' : 'running',
      pid,
      port: null,
      digest: command.digest,
      version: command.version,
      restarts: 0,
      since,
      identity: null,
    }));
  }

  /** The latest scheduled time that this server has run or skipped; 0 if there is none. */
  lastDueMs(app: string): number {
    const history = this.history(app);
    const times = [...history, ...this.#activeOf(app)].map(({ due }) => due);
    // Manual runs can push every scheduled run out of a full history.
    times.push(history[RUNS_KEPT - 1]?.startedAt ?? null);
    const limitMs = this.#ports.clock.now() + AHEAD_MS_MAX;
    return Math.max(0, ...times.map((time) => Date.parse(time ?? '')).filter((ms) => ms < limitMs));
  }

  /**
   * Starts a run, and resolves once the start is recorded on disk. Resolves to undefined if nothing
   * starts: the scheduled time was already handled, the app or the mesh is stopping, or `admit`
   * returned false, which is recorded as a skipped run. `admit` is told whether the app has another
   * active run here. This run already counts as active while `admit` decides, so if two runs race,
   * at least one sees the other.
   */
  async start(
    request: RunRequest,
    admit: (isOverlapping: boolean) => Promise<boolean>,
  ): Promise<{ readonly ended: Promise<JobRun> } | undefined> {
    const { command, instance, due, missed, isLate = false } = request;
    const { app } = command;
    if (this.#state !== 'open') return undefined;
    if (due !== null && Date.parse(due) <= this.lastDueMs(app)) return undefined;
    const isOverlapping = this.#activeOf(app).length > 0;
    using stack = new DisposableStack();
    const run = this.#activate(request, stack);
    const isAdmitted = !isLate && (await admit(isOverlapping));
    if (run.stop.signal.aborted) return undefined;
    if (!isAdmitted) {
      const why = isLate ? {} : { isBlocked: true };
      await this.#record(app, { ...NOT_RUN, ...why, instance, due, missed: missed + 1 });
      return undefined;
    }
    const started = { ...NOT_RUN, instance, due, missed, startedAt: this.#now() };
    await this.#record(app, started);
    return { ended: this.#execute(run, started, stack.move()) };
  }

  /**
   * Stops the active runs of one app, or of all apps. Resolves to false if one is still active
   * after 15 seconds.
   */
  async end(app?: string): Promise<boolean> {
    const runs = this.#activeOf(app);
    for (const { stop } of runs) stop.abort();
    const released = Promise.all(runs.map((run) => run.released));
    return (await withTimeout(this.#ports.clock, END_TIMEOUT_MS, released)) !== undefined;
  }

  /** Stops the runs of a removed app and deletes its history. */
  async forget(app: string): Promise<void> {
    if (!(await this.end(app)))
      throw fabricError('MESH_ERR_FABRIC_APP_RUNNING', `A run of ${app} has not exited yet.`);
    await this.#inTurn(() => rm(historyPath(this.#folder, app), { force: true }));
    await this.onChange?.(app, true);
  }

  /** Completes the records of runs that a killed mesh or a full disk left open. */
  recordLost(app: string): Promise<void> {
    return this.#inTurn(async () => {
      const isLost = ({ instance, startedAt, endedAt }: JobRun): boolean =>
        startedAt !== null &&
        endedAt === null &&
        !this.#activeOf(app).some((run) => run.instance === instance);
      const runs = this.history(app);
      if (!runs.some(isLost)) return;
      const lost = { ...LOST, endedAt: this.#now() };
      await this.#write(
        app,
        runs.map((run) => (isLost(run) ? { ...run, ...lost } : run)),
      );
    });
  }

  /**
   * Stops all runs. A run that outlives this call is killed as a stray process, and recorded as
   * lost at the next start.
   */
  async close(): Promise<void> {
    this.#state = 'closing';
    await this.end();
    this.#state = 'closed';
    await this.#inTurn.idle();
  }

  #activeOf(app: string | undefined): ActiveRun[] {
    return [...this.#active].filter(({ command }) => app === undefined || command.app === app);
  }

  #activate(request: RunRequest, stack: DisposableStack): ActiveRun {
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const stop = new AbortController();
    const run: ActiveRun = { ...request, since: this.#now(), stop, released, pid: null };
    this.#active.add(run);
    stack.defer(() => {
      this.#active.delete(run);
      release();
    });
    const abort = (): void => stop.abort();
    if (request.signal?.aborted) abort();
    request.signal?.addEventListener('abort', abort);
    stack.defer(() => request.signal?.removeEventListener('abort', abort));
    // Every server sees the plan, so a `stop` on any server stops the run.
    stack.defer(
      this.#ports.fabric.watchApp(request.command.app, (view) => {
        if (view?.plan.intent !== 'run') abort();
      }),
    );
    return run;
  }

  async #execute(run: ActiveRun, started: JobRun, resources: DisposableStack): Promise<JobRun> {
    using stack = resources;
    const { clock } = this.#ports;
    const { command, instance, timeoutMs, stop } = run;
    let timeout: Error | undefined;
    if (timeoutMs !== undefined) {
      const timer = clock.setTimeout(() => {
        if (!stop.signal.aborted) timeout = timedOut(command.app, instance, timeoutMs);
        stop.abort();
      }, timeoutMs);
      stack.defer(() => clock.clearTimeout(timer));
    }
    let failure: unknown;
    const onSpawn = (pid: number): void => void (run.pid = pid);
    const exit = await runOneOff(this.#ports, command, instance, stop.signal, onSpawn).catch(
      (error: unknown) => void (failure = error),
    );
    failure = timeout ?? failure;
    const isInterrupted = stop.signal.aborted && timeout === undefined;
    const ended: JobRun = {
      ...started,
      endedAt: this.#now(),
      exitCode: exit?.exitCode ?? null,
      signal: exit?.signal ?? null,
      failure: failure === undefined ? null : errorMessage(failure),
      ...(isInterrupted && { isInterrupted }),
    };
    await this.#record(command.app, ended);
    if (ended.failure !== null) throw failure;
    return ended;
  }

  /** Adds the run, or replaces its earlier record. */
  async #record(app: string, run: JobRun): Promise<void> {
    await this.#inTurn(() => {
      const others = this.history(app).filter(({ instance }) => instance !== run.instance);
      return this.#write(app, [run, ...others]);
    });
    if (this.#state !== 'closed') await this.onChange?.(app, false);
  }

  async #write(app: string, runs: readonly JobRun[]): Promise<void> {
    // The state directory may belong to the next runtime by now.
    if (this.#state !== 'closed') await writeHistory(this.#folder, app, runs);
  }

  #now(): string {
    return new Date(this.#ports.clock.now()).toISOString();
  }
}

const timedOut = (app: string, instance: string, timeoutMs: number): Error =>
  fabricError(
    'MESH_ERR_FABRIC_JOB_TIMED_OUT',
    `The run exceeded its time limit of ${timeoutMs / 1000} s.`,
    { details: { app, instance, timeoutMs } },
  );
