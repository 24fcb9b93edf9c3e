/** Apps with a schedule: they run at their times, once each, and what came of it is kept. */
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { nameOneOff, runOnce, type OneOff } from '../../../actors/workload/app-process.ts';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import { nextRunMs, scheduleOf, type Schedule } from '../../workload/schedule.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { MeshParts } from '../compose.ts';
import type { ExecStep, JobRun, JobView } from '../control/mesh-control.ts';
import { MachineJobs, dataElsewhere } from './machine-jobs.ts';

/** Clocks are set, machines sleep: at least this often the time is compared anew. */
const LOOK_MS_MAX = 30_000;
/** A time that is older was missed: nobody expects it any more. */
const LATE_MS_MAX = 60_000;
const RUNS_KEPT = 100;
/** Times that are counted as missed; a job of each minute misses this in a week. */
const MISSED_MAX = 10_080;

interface Job {
  readonly plan: Plan;
  readonly schedule: Schedule;
  readonly overlap: boolean;
  /** It starts without a majority of the machines, too. */
  readonly runsWithoutQuorum: boolean;
  /** The last time that was seen to. */
  lastMs: number;
  running: number;
}

export class Jobs {
  readonly #mesh: MeshParts;
  /** Undefined on one machine. */
  readonly #others: MachineJobs | undefined;
  readonly #jobs = new Map<string, Job>();
  readonly #ending = new AbortController();
  /** One change of a history at a time. */
  #writing: Promise<unknown> = Promise.resolve();
  #timer: unknown;
  #unwatch = (): void => undefined;

  constructor(mesh: MeshParts) {
    this.#mesh = mesh;
    this.#others =
      mesh.machines &&
      new MachineJobs(mesh, mesh.machines, {
        runsOf: (app) => ({ runs: this.#runsOf(app), running: this.#jobs.get(app)?.running ?? 0 }),
        run: (app, signal) => this.#runHere(app, signal),
      });
  }

  start(): void {
    this.#unwatch = this.#mesh.fabric.watchPlans((plans) => {
      this.#take(plans).catch((error: unknown) => this.#warn('reading the schedules', error));
    });
  }

  /** Ends what runs. */
  async stop(): Promise<void> {
    this.#unwatch();
    this.#ending.abort();
    this.#mesh.clock.clearTimeout(this.#timer);
    await this.#writing;
  }

  /** MESH_ERR_FABRIC_UNKNOWN_APP; MESH_ERR_FABRIC_INVALID for an app without a schedule. */
  view(app: string): JobView {
    const { schedule, lastMs } = this.#jobOf(app);
    const next = nextRunMs(schedule, Math.max(lastMs, this.#mesh.clock.now()));
    return { app, ...schedule, next: next === null ? null : timeOf(next), runs: this.#runsOf(app) };
  }

  /** As `view`, with the runs of all machines that answer. */
  async viewOfAll(app: string): Promise<JobView> {
    const view = this.view(app);
    if (this.#others === undefined) return view;
    const { machine } = this.#mesh;
    const startOf = ({ startedAt, due }: JobRun): string => startedAt ?? due ?? '';
    const runs = [
      ...view.runs.map((run) => ({ ...run, machine })),
      ...(await this.#others.elsewhere(app)).flatMap(({ runs }) => runs),
    ].toSorted((a, b) => startOf(b).localeCompare(startOf(a)));
    return { ...view, runs: runs.slice(0, RUNS_KEPT) };
  }

  /** Now, whatever its schedule says, and where its data is. Its name first, then its end. */
  async *run(app: string, signal?: AbortSignal): AsyncGenerator<ExecStep> {
    this.#jobOf(app);
    const machine = this.#others && (await dataElsewhere(this.#mesh, app));
    if (this.#others === undefined || machine === undefined) yield* this.#runHere(app, signal);
    else yield* this.#others.runOn(machine, app, signal);
  }

  async *#runHere(app: string, signal?: AbortSignal): AsyncGenerator<ExecStep> {
    const job = this.#jobOf(app);
    const one = this.#oneOff(job);
    const instance = nameOneOff(this.#mesh.ports, one);
    yield { instance };
    const run = await this.#execute(job, one, { instance, due: null, missed: 0 }, signal);
    yield { instance, exitCode: run.exitCode, signal: run.signal };
  }

  forget(app: string): void {
    rmSync(this.#pathOf(app), { force: true });
    this.#mesh.machines?.claims
      .forget(app)
      .catch((error: unknown) => this.#warn(`forgetting the times of ${app}`, error));
  }

  #jobOf(app: string): Job {
    const job = this.#jobs.get(app);
    if (job) return job;
    throw fabricError('MESH_ERR_FABRIC_INVALID', `${app} is no job that is deployed.`, {
      hint: 'A job has a "schedule" in its mesh.json.',
    });
  }

  async #take(plans: readonly Plan[]): Promise<void> {
    const { repo, clock } = this.#mesh;
    const known = new Set<string>();
    for (const plan of plans) {
      if (plan.intent !== 'run' || plan.max > 0) continue;
      const manifest = await repo.manifest(plan.digest);
      const schedule = scheduleOf(manifest);
      if (schedule === null) continue;
      known.add(plan.app);
      const before = this.#jobs.get(plan.app);
      const [last] = this.#runsOf(plan.app);
      const lastMs =
        before?.lastMs ?? Math.max(plan.publishedAtMs, Date.parse(last?.due ?? '') || 0);
      const { overlap = false } = manifest;
      const read = {
        plan,
        schedule,
        overlap,
        runsWithoutQuorum: manifest.withoutMajority === 'run',
      };
      // The very object, as what runs counts in it.
      const job = before ?? { ...read, lastMs, running: 0 };
      this.#jobs.set(plan.app, Object.assign(job, read));
    }
    for (const app of this.#jobs.keys()) if (!known.has(app)) this.#jobs.delete(app);
    if (this.#ending.signal.aborted) return;
    clock.clearTimeout(this.#timer);
    this.#poll();
  }

  #poll(): void {
    const nowMs = this.#mesh.clock.now();
    let waitMs = LOOK_MS_MAX;
    for (const job of this.#jobs.values()) {
      this.#runIfDue(job, nowMs);
      const next = nextRunMs(job.schedule, Math.max(job.lastMs, nowMs)) ?? Infinity;
      waitMs = Math.min(waitMs, next - nowMs);
    }
    this.#timer = this.#mesh.clock.setTimeout(() => this.#poll(), Math.max(1, waitMs));
  }

  /** The newest time that is due, if it is not too late; the others were missed. */
  #runIfDue(job: Job, nowMs: number): void {
    const { count, dueMs } = timesOf(job.schedule, job.lastMs, nowMs);
    if (count === 0) return;
    job.lastMs = dueMs;
    const isLate = nowMs - dueMs > LATE_MS_MAX;
    this.#runDue(job, dueMs, count - 1, isLate).catch((error: unknown) =>
      this.#warn(`running ${job.plan.app}`, error),
    );
  }

  async #runDue(job: Job, dueMs: number, missedHere: number, isLate: boolean): Promise<void> {
    const { plan, schedule, overlap, runsWithoutQuorum } = job;
    const { app } = plan;
    const instance = nameOneOff(this.#mesh.ports, this.#oneOff(job));
    let missed = missedHere;
    let running = 0;
    if (this.#others !== undefined) {
      const time = { app, instance, dueMs, untilMs: dueMs + LATE_MS_MAX, runsWithoutQuorum };
      const claim = await this.#others.claim(time, this.#ending.signal);
      if (claim === undefined) return;
      const { before } = claim;
      const sinceMs = before && Math.max(before.dueMs, plan.publishedAtMs);
      if (sinceMs !== undefined) missed = timesOf(schedule, sinceMs, dueMs - 1).count;
      if (!overlap) for (const one of await this.#others.elsewhere(app)) running += one.running;
      // It may have been stopped meanwhile.
      if (this.#jobs.get(app) !== job || this.#ending.signal.aborted) return;
    }
    const due = timeOf(dueMs);
    if (isLate || (running + job.running > 0 && !overlap))
      await this.#record(app, { ...NOT_RUN, instance, due, missed: missed + 1 });
    else {
      const one = { ...this.#oneOff(job), env: { MESH_JOB_DUE: due } };
      await this.#execute(job, one, { instance, due, missed });
    }
  }

  #oneOff({ plan: { app, digest, restart, version } }: Job): OneOff {
    const [node = ''] = this.#mesh.nodes;
    return { app, digest, restart, version, node, kind: 'job' };
  }

  async #execute(
    job: Job,
    one: OneOff,
    begun: Pick<JobRun, 'instance' | 'due' | 'missed'>,
    signal?: AbortSignal,
  ): Promise<JobRun> {
    const { ports, clock } = this.#mesh;
    const started = { ...NOT_RUN, ...begun, startedAt: timeOf(clock.now()) };
    job.running++;
    try {
      await this.#record(one.app, started);
      const end = AbortSignal.any([this.#ending.signal, ...(signal ? [signal] : [])]);
      const { exitCode, signal: endedBy } = await runOnce(ports, one, begun.instance, end);
      const run = { ...started, exitCode, signal: endedBy, endedAt: timeOf(clock.now()) };
      await this.#record(one.app, run);
      return run;
    } catch (error) {
      const failure = errorMessage(error);
      await this.#record(one.app, { ...started, failure, endedAt: timeOf(clock.now()) });
      throw error;
    } finally {
      job.running--;
    }
  }

  readonly #pathOf = (app: string): string => join(this.#mesh.paths.jobs, `${app}.json`);

  /** Newest first. */
  #runsOf(app: string): readonly JobRun[] {
    try {
      return JSON.parse(readFileSync(this.#pathOf(app), 'utf8')) as readonly JobRun[];
    } catch (error) {
      if (codeOf(error) === 'ENOENT') return [];
      throw error;
    }
  }

  /** Adds it, or replaces what was said of it. */
  #record(app: string, run: JobRun): Promise<void> {
    const write = async (): Promise<void> => {
      const others = this.#runsOf(app).filter(({ instance }) => instance !== run.instance);
      const runs = [run, ...others].slice(0, RUNS_KEPT);
      mkdirSync(this.#mesh.paths.jobs, { recursive: true, mode: 0o700 });
      await writeFileAtomic(this.#pathOf(app), JSON.stringify(runs), {
        mode: 0o600,
      });
    };
    const written = this.#writing.then(write);
    // The caller of the one before hears of its failure.
    this.#writing = written.catch(() => undefined);
    return written;
  }

  #warn(about: string, error: unknown): void {
    if (!this.#ending.signal.aborted) this.#mesh.ports.warn(about, error);
  }
}

/** How many times there are after `sinceMs` and up to `untilMs`, and the last of them. */
function timesOf(schedule: Schedule, sinceMs: number, untilMs: number) {
  let [count, dueMs] = [0, sinceMs];
  for (; count <= MISSED_MAX; count++) {
    const next = nextRunMs(schedule, dueMs);
    if (next === null || next > untilMs) break;
    dueMs = next;
  }
  return { count, dueMs };
}

const timeOf = (ms: number): string => new Date(ms).toISOString();
const NOT_RUN = { startedAt: null, endedAt: null, exitCode: null, signal: null, failure: null };
