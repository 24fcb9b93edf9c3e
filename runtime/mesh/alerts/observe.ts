/** Detects problems by inspecting the current state of the mesh. */
import { readdirSync, statSync, type StatsFs } from 'node:fs';
import { realpath, stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { stripVTControlCharacters } from 'node:util';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { JOBS } from '../../../actors/workload/paths.ts';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { secretMask, withoutPasswords } from '../../../machines/kernel/secrets.ts';
import { BY_RENEWAL } from '../../../machines/workload/certificate-rules.ts';
import { formatDeployer, formatCommit } from '../../../machines/workload/changes.ts';
import {
  secureHosts,
  type Deployment,
  type Origin,
  type Plan,
  type Reason,
  type SlotReport,
} from '../../../machines/workload/plan.ts';
import type { Https } from '../../edge/tls/https.ts';
import { exitsOf, phraseOf } from '../../dashboard/views/workloads-view.ts';
import type { ActorsProblem } from '../actors/actors-control.ts';
import { isReachable } from '../apps/mesh-view.ts';
import { blockerOf } from '../apps/blockers.ts';
import { certificateRows, certificateWarnings } from '../certificates/certificate-view.ts';
import type { MeshParts } from '../compose.ts';
import type { JobRun } from '../control/mesh-control.ts';
import { formatLastGood, readBackupSettings, readSharedBackups } from '../data/backup-settings.ts';
import { LOST, failureOf, readHistory, wasInterrupted } from '../jobs/job-history.ts';
import { isTooOld } from '../../system/oldest-release.ts';
import { SERVER_CERTIFICATE_MS } from '../servers/ca.ts';
import { formatTooOld } from '../servers/server-problems.ts';
import { PublicPorts } from './public-ports.ts';
import { checkBlockedRun } from './blocked-runs.ts';
import { linkIncidents } from './link-incidents.ts';
import { checkLostRun, lostRunKey, type LostRun } from './lost-runs.ts';
import { oneLine, formatDuration } from './message.ts';
import type { Contact } from './shared-channels.ts';
import type { Observation, Problem } from './incidents.ts';

/** A failed deployment that has gone unfixed for this long is no longer reported. */
const DEPLOYMENT_AGE_MS = 7 * 86_400_000;
/** How long a successful deployment is reported. */
const DEPLOYED_AGE_MS = 60_000;
/** Alert this long before a certificate expires, which leaves time to renew it manually. */
const CERTIFICATE_LEFT_MS = 14 * 86_400_000;
/**
 * For a short-lived certificate, alert at this fraction of its lifetime instead. ACME clients renew
 * with a third or more left.
 */
const CERTIFICATE_LEFT = 0.2;
/** The grace period for an app with no running instance, which often recovers by itself. */
const DOWN_MS = 60_000;
/** The same as the grace period of an unreachable server, so that both arrive in one message. */
const STRANDED_MS = 30_000;
/** The slot states in which an instance is starting or serving. */
const STARTED = ['launching', 'candidate_ready', 'serving'] as const;
/** The window in which crashes are counted. */
const CRASHES_MS = 10 * 60_000;
/** Journals are read once a minute, and a problem that can end by itself must be seen twice. */
const ACTORS_MS = 75_000;
const LOG_LINES = 20;
/** Yield to the event loop after this many apps, so that requests are not delayed. */
const APPS_PER_TURN = 50;

const GIB = 1024 ** 3;
/**
 * A disk is low when its free space is below both limits: 10 % lasts hours on a small disk but
 * weeks on a large one. It recovers at 1.5 times the limit, so that the alert does not flap.
 */
const DISK_LOW = { share: 0.1, bytes: 5 * GIB } as const;
const DISK_FULL = { share: 0.02, bytes: GIB / 4 } as const;
const DISK_RECOVERY_FACTOR = 1.5;
const DISK_TIMEOUT_MS = 2_000;

/** The results of the checks. */
interface Findings {
  readonly problems: Problem[];
  readonly unsure: Set<string>;
  readonly ends: Map<string, string | null>;
}

/** The keys of the open incidents. */
type OpenKeys = ReadonlySet<string>;

/** Cached between polls, so that an app's history is read only once per deployment. */
interface KnownApp {
  readonly generation: number;
  readonly newest: Deployment | undefined;
}

/** The last problems that this server found with the keyed actors of each app. */
export type ActorsProblems = ReadonlyMap<string, readonly ActorsProblem[]>;

export class Observer {
  readonly #actors: ActorsProblems;
  readonly #parts: MeshParts;
  readonly #apps = new Map<string, KnownApp>();
  #plans: readonly Plan[] = [];
  /**
   * The files in the history directory and the runs of each job, cached until the directory's
   * `stamp` changes.
   */
  #jobs = { stamp: '', files: new Set<string>(), runs: new Map<string, readonly JobRun[]>() };
  /** Cached failure texts, by run ID. */
  readonly #jobTexts = new Map<string, string>();
  /** The last warning logged for each failing check. */
  readonly #warned = new Map<string, string>();
  /** Directories whose free space query has not returned yet. */
  readonly #pendingQueries = new Set<string>();
  readonly #publicPorts = new PublicPorts();
  readonly #unwatch: () => void;

  constructor(parts: MeshParts, actors: ActorsProblems = new Map()) {
    this.#actors = actors;
    this.#parts = parts;
    this.#unwatch = parts.fabric.watchPlans((plans) => (this.#plans = plans));
  }

  stop(): void {
    this.#unwatch();
  }

  /** Runs all checks. */
  async check(open: OpenKeys, contact: Contact, withDeployed = false): Promise<Observation> {
    const found: Findings = { problems: [], unsure: new Set(), ends: new Map() };
    const sources = {
      crash: () => this.#checkApps(found, open),
      deployment: async () =>
        void found.problems.push(...(await this.#publicPorts.check(this.#parts))),
      job: () => this.#checkJobs(found).then(() => this.#checkLostRuns(found, open)),
      certificate: () => this.#checkCertificates(found, contact),
      disk: () => this.#checkDisks(found, open),
      backup: async () => this.#checkBackup(found),
      machine: async () => this.#checkServers(found, contact),
    } as const;
    for (const [kind, check] of Object.entries(sources))
      await this.#isolate(kind, check, () => {
        found.unsure.add(kind);
        if (kind === 'crash') found.unsure.add('deployment').add('deployed');
      });
    const problems = found.problems.filter(({ kind }) => withDeployed || kind !== 'deployed');
    return { ...found, problems };
  }

  /** Runs one check. If it fails, its incidents stay as they are, and the other checks still run. */
  async #isolate(name: string, check: () => Promise<void>, markUnsure: () => void): Promise<void> {
    try {
      await check();
      this.#warned.delete(name);
    } catch (error) {
      if (this.#warned.get(name) !== String(error))
        this.#parts.ports.warn(`checking for incidents (${name})`, error);
      this.#warned.set(name, String(error));
      markUnsure();
    }
  }

  async #checkApps(found: Findings, open: OpenKeys): Promise<void> {
    const plans = this.#plans;
    const names = new Set(plans.map(({ app }) => app));
    for (const app of this.#apps.keys()) if (!names.has(app)) this.#apps.delete(app);
    for (const [at, plan] of plans.entries()) {
      if (at % APPS_PER_TURN === APPS_PER_TURN - 1) await turn();
      const { app } = plan;
      await this.#isolate(
        `app ${app}`,
        () => this.#checkApp(found, plan, open),
        () => {
          for (const kind of ['crash', 'down', 'deployment', 'deployed'])
            found.unsure.add(`${kind} ${app}`);
        },
      );
    }
  }

  async #checkApp(found: Findings, plan: Plan, open: OpenKeys): Promise<void> {
    const { fabric } = this.#parts;
    const { app, generation } = plan;
    for (const { kind, text, command } of this.#actors.get(app) ?? []) {
      const about = { key: `actors ${kind} ${app}`, kind: 'crash', app, isShared: false } as const;
      const graceMs = kind === 'suspended' ? 0 : ACTORS_MS;
      found.problems.push({ ...about, text: `${app}: ${text}`, command, graceMs });
    }
    const known = this.#apps.get(app);
    const isCurrent = known?.generation === generation && known.newest?.outcome !== 'pending';
    const newest = isCurrent ? known.newest : (await fabric.history(app))[0];
    this.#apps.set(app, { generation, newest });
    await this.#checkDeployment(found, plan, newest);
    const reports = (await fabric.slotReports(app)).filter((one) => isReachable(this.#parts, one));
    if (await this.#checkStranded(found, plan, reports)) return;
    // A deployment in progress reports its own outcome.
    if (newest?.outcome === 'pending') found.unsure.add(`crash ${app}`).add(`down ${app}`);
    else await this.#checkSlots(found, plan, reports, open);
  }

  /** Resolves to true if the app is down because it has no server to run on. */
  async #checkStranded(
    { problems, unsure }: Findings,
    plan: Plan,
    reports: readonly SlotReport[],
  ): Promise<boolean> {
    const { app, max } = plan;
    if (max === 0 || reports.some(({ state }) => state !== 'stopped')) return false;
    const blocker = await blockerOf(this.#parts, plan);
    if (blocker === undefined || blocker.isPlanned) return false;
    unsure.add(`crash ${app}`);
    problems.push({
      key: `down ${app}`,
      kind: 'crash',
      app,
      cause: blocker.cause,
      text: `${app} is down: ${blocker.cause}`,
      command: `mesh status ${app}`,
      isShared: true,
      graceMs: STRANDED_MS,
    });
    return true;
  }

  async #checkDeployment(
    { problems, unsure, ends }: Findings,
    plan: Plan,
    newest: Deployment | undefined,
  ): Promise<void> {
    const { app, intent } = plan;
    const key = `deployment ${app}`;
    if (newest === undefined) return;
    const { outcome, version, reason, generation, endedAtMs, origin } = newest;
    ends.set(`deployed ${app}`, null);
    if (outcome === 'pending') return void unsure.add(key);
    if (
      outcome === 'succeeded' &&
      origin?.by !== BY_RENEWAL &&
      (endedAtMs ?? 0) > this.#parts.clock.now() - DEPLOYED_AGE_MS &&
      intent !== 'stop'
    )
      problems.push({
        key: `deployed ${app}`,
        kind: 'deployed',
        app,
        occurrence: `${generation} ${endedAtMs}`,
        text: `${app} ${version} was deployed.${formatOrigin(origin)}`,
        command: `mesh history ${app}`,
        isShared: true,
      });
    const isFailed = outcome === 'reverted' || outcome === 'failed';
    const isOld = (endedAtMs ?? 0) < this.#parts.clock.now() - DEPLOYMENT_AGE_MS;
    const isAbandoned = outcome !== 'failed' && intent === 'stop';
    if (!isFailed || isOld || isAbandoned) {
      ends.set(key, outcome === 'succeeded' ? `${app} ${version} was deployed` : null);
      return;
    }
    const why = reason === null ? '' : `: ${await this.#reasonOf(app, reason)}`;
    const isRunning = outcome === 'reverted' && (await blockerOf(this.#parts, plan)) === undefined;
    const rest = isRunning
      ? 'The previous version is still running.'
      : outcome === 'reverted'
        ? 'It was rolled back.'
        : `${app} is not running.`;
    problems.push({
      key,
      kind: 'deployment',
      app,
      occurrence: String(generation),
      text: `${app} ${version} was not deployed${why}. ${rest}${formatOrigin(origin)}`,
      command: `mesh status ${app}`,
      isShared: true,
    });
  }

  async #checkSlots(
    { problems, unsure, ends }: Findings,
    { app, intent, max }: Plan,
    reports: readonly SlotReport[],
    open: OpenKeys,
  ): Promise<void> {
    const looping = reports.find(({ state }) => state === 'crash_looping');
    const [crash, down] = [`crash ${app}`, `down ${app}`];
    const states = new Set(reports.map(({ state }) => state));
    const isStopped = intent === 'stop' || max === 0;
    const isServing = states.size === 1 && states.has('serving');
    for (const key of [crash, down])
      if (isStopped) ends.set(key, `${app} was stopped`);
      else if (isServing) ends.set(key, `${app} is healthy again`);
      // Between two starts, an app is neither failing nor healthy.
      else unsure.add(key);
    if (isStopped || isServing) return;
    if (looping === undefined) {
      if (open.has(crash)) return;
      const waiting = reports.find(({ state }) => state === 'backing_off' || state === 'pending');
      if (waiting === undefined || STARTED.some((state) => states.has(state))) return;
      const why = waiting.reason && (await this.#reasonOf(app, waiting.reason));
      problems.push({
        key: down,
        kind: 'crash',
        app,
        text: `${app} is not running${why === null ? '' : `: ${why}`}`,
        command: `mesh status ${app}`,
        isShared: true,
        graceMs: DOWN_MS,
      });
      return;
    }
    // The crash incident replaces the "down" incident, with more detail.
    unsure.delete(down);
    ends.set(down, null);
    const { clock, instanceEvents } = this.#parts;
    const crashes = exitsOf(instanceEvents.of(app)).filter(
      ({ atMs }) => atMs > clock.now() - CRASHES_MS,
    );
    const [first, last] = [crashes[0], crashes.at(-1)];
    const often =
      first && last && crashes.length > 1
        ? `, ${crashes.length} times in ${formatDuration(last.atMs - first.atMs)}`
        : ' repeatedly';
    const reason = last?.reason ?? looping.reason ?? { message: 'The process exited.' };
    problems.push({
      key: crash,
      kind: 'crash',
      app,
      text: `${app} keeps crashing: ${await this.#reasonOf(app, reason, often)}`,
      command: `mesh logs ${app}`,
      isShared: true,
    });
  }

  /**
   * Formats a failure reason with the app's secrets redacted, because the program may have logged
   * them.
   */
  async #reasonOf(
    app: string,
    reason: Pick<Reason, 'message' | 'logTail'>,
    often?: string,
  ): Promise<string> {
    const { fabric, secrets } = this.#parts;
    const { secrets: sealed = {} } = (await fabric.configuration(app)) ?? {};
    try {
      const values = Object.values(sealed).map((one) => secrets.open(one));
      return formatReason(reason, values, often);
    } catch {
      // Without the key, secrets cannot be redacted, so omit the program's output.
      return formatReason({ message: reason.message }, [], often);
    }
  }

  /** Checks the jobs on this server. Histories are reread only if their directory has changed. */
  async #checkJobs(found: Findings): Promise<void> {
    const { paths, tree } = this.#parts;
    const folder = statSync(paths.jobs, { throwIfNoEntry: false });
    const stamp = `${folder?.mtimeMs} ${folder?.ctimeMs}`;
    if (this.#jobs.stamp !== stamp)
      this.#jobs = { stamp, files: new Set(folder && readdirSync(paths.jobs)), runs: new Map() };
    const children = new Map(tree.whichChildren(JOBS).map(({ id, status }) => [id, status]));
    for (const { app } of this.#plans) {
      const key = `job ${app}`;
      if (children.get(app) === 'restarting')
        found.problems.push({
          key,
          kind: 'job',
          app,
          text: `The job ${app} cannot be scheduled`,
          command: `mesh status ${app}`,
          isShared: false,
          graceMs: DOWN_MS,
        });
      else if (this.#jobs.files.has(`${app}.json`))
        await this.#isolate(
          key,
          () => this.#checkJob(found, app),
          () => found.unsure.add(key),
        );
    }
  }

  async #checkLostRuns({ problems, unsure, ends }: Findings, open: OpenKeys): Promise<void> {
    let isUnknown = false;
    for (const { app, intent, max } of this.#plans) {
      const key = lostRunKey(app);
      if (intent !== 'run' || max > 0) continue;
      // If etcd did not respond for one job, the others do not wait for it again.
      const found: LostRun = isUnknown
        ? undefined
        : await checkLostRun(this.#parts, app, open.has(key));
      if (found === undefined) {
        isUnknown = true;
        unsure.add(key);
      } else if ('problem' in found) problems.push(found.problem);
      else if (open.has(key)) ends.set(key, found.end);
    }
  }

  async #checkJob({ problems, unsure, ends }: Findings, app: string): Promise<void> {
    const { paths, ports } = this.#parts;
    const { runs } = this.#jobs;
    const isConclusive = (run: JobRun): boolean =>
      run.startedAt !== null && (run.failure === LOST.failure || !wasInterrupted(run));
    const history = runs.get(app) ?? readHistory(paths.jobs, app);
    runs.set(app, history);
    const run = history.find(isConclusive);
    const key = `job ${app}`;
    const message = run === undefined || run.endedAt === null ? null : failureOf(run);
    const blocked = message === null ? await checkBlockedRun(this.#parts, app, history) : null;
    if (blocked) return void problems.push({ ...blocked, key });
    if (blocked === undefined || run?.endedAt === null) return void unsure.add(key);
    if (run === undefined || message === null) return void ends.set(key, `${app} ran successfully`);
    let text = this.#jobTexts.get(run.instance);
    if (text === undefined) {
      const logTail = await ports.logs.tail(app, run.instance, LOG_LINES);
      text = await this.#reasonOf(app, { message, logTail });
      this.#jobTexts.clear();
      this.#jobTexts.set(run.instance, text);
    }
    problems.push({
      key,
      kind: 'job',
      app,
      text: `The job ${app} failed: ${text}`,
      command: `mesh logs ${app}`,
      isShared: false,
    });
  }

  async #checkCertificates(found: Findings, { sender }: Contact): Promise<void> {
    const { https, pageHost, servers, server, clock } = this.#parts;
    const { problems } = found;
    const common = { kind: 'certificate', isShared: false } as const;
    if (https !== undefined) {
      if (pageHost !== undefined) this.#checkHost(found, https, sender, pageHost, null);
      for (const { app, hosts = [], intent } of this.#plans)
        for (const host of intent === 'run' ? secureHosts(hosts) : [])
          this.#checkHost(found, https, sender, host, app);
    }
    const leftMs = Date.parse(servers?.identity.certificate.validTo ?? '') - clock.now();
    if (leftMs < SERVER_CERTIFICATE_MS / 4)
      problems.push({
        ...common,
        key: 'machine-certificate',
        app: null,
        text: `The certificate of the server ${server} ${formatExpiry(leftMs)} and was not renewed: other servers reject an expired certificate`,
        command: 'mesh node ls',
      });
    const rows = await certificateRows(this.#parts);
    for (const one of certificateWarnings(rows, clock.now())) problems.push({ ...common, ...one });
    for (const { app, state, notAfter, failure } of rows) {
      const isLost = state === 'expired' || state === 'refused';
      if (failure === null && !isLost) continue;
      const owner = app ?? 'the edge';
      const key = `mesh-certificate ${owner}`;
      if (problems.some((one) => one.key === key)) continue;
      const until =
        notAfter === null
          ? 'No certificate has been issued.'
          : `The current one expires at ${notAfter}.`;
      problems.push({
        ...common,
        key,
        app,
        text: `The mesh certificate of ${owner} was not renewed: ${failure ?? state}. ${until}`,
        command: app === null ? 'mesh coordinator status' : `mesh status ${app}`,
      });
    }
  }

  #checkHost(
    { problems, unsure, ends }: Findings,
    https: Https,
    sender: string | null,
    host: string,
    app: string | null,
  ) {
    const key = `certificate ${host}`;
    const { problem, validUntil } = https.certificateOf(host);
    const why = problem === null ? '' : `: ${problem}`;
    const command = app === null ? 'mesh doctor' : `mesh status ${app}`;
    // Servers share certificate requests and so fail together. If the sending server sees the same
    // failure, alert only once.
    const alike = https.orders?.serversSharing(host) ?? [];
    const isShared = alike.some((other) => sender === other || sender === this.#parts.server);
    const about = { key, kind: 'certificate', app, command, isShared } as const;
    if (validUntil === null) {
      // The first request is still under way.
      if (problem === null) unsure.add(key);
      else problems.push({ ...about, text: `There is no certificate for ${host}${why}` });
      return;
    }
    const leftMs = Date.parse(validUntil) - this.#parts.clock.now();
    const lifeMs = https.certificates.lifetimeOf(host) ?? Infinity;
    const isSoon = leftMs < Math.min(CERTIFICATE_LEFT_MS, lifeMs * CERTIFICATE_LEFT);
    if (problem === null && !isSoon)
      return void ends.set(key, `${host} has a certificate valid until ${validUntil.slice(0, 10)}`);
    problems.push({
      ...about,
      // Alert again when the expiry is near.
      occurrence: isSoon ? 'soon' : 'renewal',
      text: `The certificate of ${host} ${formatExpiry(leftMs)} and was not renewed${why}`,
    });
  }

  async #checkDisks({ problems, unsure, ends }: Findings, open: OpenKeys): Promise<void> {
    const { home, data, instances, logs } = this.#parts.paths;
    const seen = new Set<string>();
    for (const folder of [home, data, instances, logs]) {
      const found = await this.#freeSpaceAt(folder);
      // The directory's file system is unknown, so leave all disk incidents unchanged.
      if (found === 'late') unsure.add('disk');
      if (found === undefined || found === 'late' || seen.has(found.path)) continue;
      const { path, room } = found;
      seen.add(path);
      const key = `disk ${path}`;
      const { blocks, bfree, bavail, bsize, files, ffree } = room;
      // Blocks reserved for root are not available to most apps.
      const totalBytes = (blocks - bfree + bavail) * bsize;
      const freeBytes = bavail * bsize;
      const isBelow = (
        { share, bytes }: typeof DISK_LOW | typeof DISK_FULL,
        times: number,
      ): boolean =>
        freeBytes < Math.min(totalBytes * share, bytes) * times ||
        // Some file systems report no inode count.
        (files > 0 && ffree < files * share * times);
      const [full, recovered] = [`${key} full`, `The disk at ${path} has free space again`];
      const isFull = isBelow(DISK_FULL, open.has(full) ? DISK_RECOVERY_FACTOR : 1);
      const isLow = isBelow(DISK_LOW, open.has(key) || open.has(full) ? DISK_RECOVERY_FACTOR : 1);
      // Only one of the two incidents announces the recovery.
      ends.set(full, isLow || open.has(key) ? null : recovered);
      if (isFull) unsure.add(key);
      else ends.set(key, recovered);
      if (!isLow) continue;
      const isOfFiles = files > 0 && ffree / files < freeBytes / totalBytes;
      const left = isOfFiles
        ? `${ffree} inodes are free`
        : `${formatBytes(freeBytes)} of ${formatBytes(totalBytes)} free`;
      problems.push({
        key: isFull ? full : key,
        kind: 'disk',
        app: null,
        text: `The disk at ${path} ${isFull ? 'is full' : 'is almost full'}: ${left}`,
        command: `df -h ${shellWord(path)}`,
        isShared: false,
      });
    }
  }

  /**
   * Queries free space with a timeout. A network file system may hang, so it is not queried again
   * until the last query returns.
   */
  async #freeSpaceAt(folder: string): Promise<FreeSpace | undefined | 'late'> {
    if (this.#pendingQueries.has(folder)) return 'late';
    this.#pendingQueries.add(folder);
    const query = freeSpaceAt(folder).finally(() => this.#pendingQueries.delete(folder));
    const found = await withTimeout(
      this.#parts.clock,
      DISK_TIMEOUT_MS,
      query.then((room) => ({ room })),
    );
    return found ? found.room : 'late';
  }

  #checkBackup({ problems, ends }: Findings): void {
    const { paths, server } = this.#parts;
    const failing = readSharedBackups(paths.home).filter(
      (one) => one.machine !== server && one.settings.failure,
    );
    const own = readBackupSettings(paths.home);
    const settings = own?.failure
      ? own
      : failing.find(({ standIn }) => standIn === server)?.settings;
    // A server that has returned reports the failure of its stand-in itself.
    const end = own === undefined && failing.length > 0 ? null : 'Backups need no more attention';
    if (!settings?.failure && !own?.isRestored) return void ends.set('backup', end);
    const [text, command] = settings?.failure
      ? [
          `The backup failed: ${settings.failure.message} ${formatLastGood(settings)}`,
          'mesh backup',
        ]
      : [
          'Scheduled backups have been off since the restore. Set a schedule, or "off"',
          'mesh backup --schedule "0 3 * * *"',
        ];
    problems.push({
      key: 'backup',
      kind: 'backup',
      app: null,
      text,
      command,
      isShared: false,
    });
  }

  #checkServers({ problems, unsure, ends }: Findings, { hasQuorum, unreachable }: Contact): void {
    const { servers, server: here } = this.#parts;
    if (servers === undefined) return;
    const about = { kind: 'machine', app: null, command: 'mesh node ls', isShared: true } as const;
    const links = linkIncidents(servers.view());
    problems.push(...links.problems);
    for (const key of links.unsure) unsure.add(key);
    for (const [key, text] of links.ends) ends.set(key, text);
    ends.set('majority', 'The etcd quorum is restored');
    if (!hasQuorum)
      problems.push({
        ...about,
        key: 'majority',
        text: 'Deployments are blocked: etcd has lost its quorum. Running apps are not affected',
      });
    for (const { name, version } of servers.view()) {
      const versionKey = `version ${name}`;
      ends.set(versionKey, `${name} no longer runs a version that is too old`);
      if (version && isTooOld(version))
        problems.push({
          ...about,
          key: versionKey,
          text: formatTooOld(name, version).slice(0, -1),
        });

      const key = `machine ${name}`;
      ends.set(key, `${name} is reachable again`);
      if (name !== here && unreachable.includes(name))
        problems.push({
          ...about,
          key,
          text: `${name} is unreachable: it does not respond to ${here}`,
        });
    }
  }
}

interface FreeSpace {
  /** The mount point, by which users know the file system. */
  readonly path: string;
  readonly room: StatsFs;
}

/** Returns the mount point and free space of a directory, or undefined if it does not exist. */
async function freeSpaceAt(folder: string): Promise<FreeSpace | undefined> {
  try {
    const { dev } = await stat(folder);
    let path = await realpath(folder);
    while (path !== dirname(path) && (await stat(dirname(path))).dev === dev) path = dirname(path);
    return { path, room: await statfs(path) };
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Formats an origin, for example ` By alice: 3f2a1bc Fix the cart.` */
function formatOrigin(origin: Origin | undefined): string {
  const [by, commit] = [formatDeployer(origin), formatCommit(origin)];
  if (by === undefined && commit === undefined) return '';
  return by === undefined
    ? ` Commit: ${commit}.`
    : ` By ${by}${commit === undefined ? '' : `: ${commit}`}.`;
}

const formatExpiry = (leftMs: number): string =>
  leftMs > 0 ? `expires in ${formatDuration(leftMs)}` : 'has expired';

const formatBytes = (bytes: number): string =>
  bytes >= GIB ? `${(bytes / GIB).toFixed(1)} GiB` : `${Math.round(bytes / 1024 ** 2)} MiB`;

const REASON_CHARS_MAX = 150;
/** An alert leaves the server, so it hides shorter values than a log does. */
const SECRET_CHARS_MIN = 4;

/** Matches the start of an error line in most runtimes and frameworks. */
const ERROR =
  /^(?:uncaught |unhandled |caused by: )?(?:[\w$.]*(?:error|exception)\b|panic\b|fatal\b|thread '.*' panicked|segmentation fault)/i;
/** Matches stack frames and other lines that are useless without the source code. */
const NOISE =
  /^(?:at |File "|\^+$|[{}\])]+;?$|Node\.js v|Traceback |goroutine |exit status |note: run with)/;

/**
 * Picks the log line that best explains a failure, with `secrets` redacted. Returns null if there
 * is none.
 */
export function errorLineOf(
  logTail: readonly string[] = [],
  secrets: readonly string[] = [],
): string | null {
  const lines = logTail
    .map((line) => stripVTControlCharacters(line).trim())
    .filter((line) => line !== '' && !NOISE.test(line));
  const found = lines.findLast((line) => ERROR.test(line)) ?? lines.at(-1);
  if (found === undefined) return null;
  const mask = secretMask(secrets, { charsMin: SECRET_CHARS_MIN });
  return oneLine(withoutPasswords(mask(found)), REASON_CHARS_MAX);
}

/**
 * Explains why a program exited, in one line that is safe to send off the server: `its process
 * exited with code 1 (Error: no database)`.
 */
export function formatReason(
  { message, logTail }: Pick<Reason, 'message' | 'logTail'>,
  secrets: readonly string[],
  often = '',
): string {
  const phrase = phraseOf(message);
  const isOfProcess = phrase !== message.replace(/\.$/, '');
  const what = isOfProcess
    ? `its process ${phrase}`
    : phrase.charAt(0).toLowerCase() + phrase.slice(1);
  const line = errorLineOf(logTail, secrets);
  return withoutPasswords(`${what}${often}${line === null ? '' : ` (${line})`}`);
}
