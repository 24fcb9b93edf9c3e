/**
 * An instance's two health check effects: frequent probes during start-up, and periodic probes
 * afterwards.
 */
import { fromCallback } from 'xstate';
import { pause } from '../../machines/kernel/clock.ts';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { probeText } from '../../machines/workload/diagnosis.ts';
import {
  DEFAULT_SETTINGS,
  type HealthWatch,
  type InstanceFact,
} from '../../machines/workload/instance-rules.ts';
import type { WorkloadPorts } from './ports/instance.ts';
import type { Address, ProbeRequest, ProbeResult } from './ports/process.ts';
import { runOneOff } from './app-process.ts';
import { createPortSearch, mustClose, recordAddress } from './own-port.ts';

/** Initial and maximum delay between start-up probes. The delay doubles each time. */
const START_PROBE_MIN_MS = 1;
const START_PROBE_MAX_MS = 50;
/** Maximum delay between health commands during start-up. */
const COMMAND_PAUSE_MS = 1_000;
/** A health check that takes longer than this fails. */
const PROBE_TIMEOUT_MS = 2_000;
/** Retry delay after port forwarding into an instance's network failed. */
const FORWARD_RETRY_MS = 600_000;
/** How long a probe waits for a listener before other ports are searched. */
const CONNECT_WITHIN_MS = 300;
/** The longest gap between probes of an idle instance, in intervals. */
const IDLE_INTERVALS_MAX = 15;

interface StartProbe {
  readonly fact: InstanceFact;
  readonly isLast: boolean;
}

/** The target, path and expected certificate of a probe. */
const probeTargetOf = ({
  owner,
  settings,
}: HealthWatch): Pick<ProbeRequest, 'socket' | 'path' | 'tlsApp' | 'headers'> => ({
  ...(settings.socket !== undefined && { socket: settings.socket }),
  ...(settings.healthHeaders && { headers: settings.healthHeaders }),
  path: settings.type === 'tcp' || settings.protocol === 'h2c' ? null : settings.healthPath,
  ...(settings.tls === 'mesh' && { tlsApp: owner.app }),
});

/**
 * Whether to ignore a failed probe because the instance is not to blame: the app is paused, the
 * runtime lacked resources, or a certificate expired while the Coordinator was down. In the last
 * case a replacement could not start either. An instance that failed to load its renewed
 * certificate is to blame.
 */
async function isInconclusive(
  { certificates, paused }: WorkloadPorts,
  { owner }: HealthWatch,
  { fault }: Extract<ProbeResult, { ok: false }>,
): Promise<boolean> {
  if (paused?.has(owner.app) === true) return true;
  if (fault === undefined) return false;
  if (fault === 'own_identity' || fault === 'runtime') return true;
  return (await certificates?.read({ kind: 'instance', ...owner })) === null;
}

/** The address at which an instance is probed, which may differ from its assigned port. */
interface ProbeAddress {
  address: Address;
  /** Builds a probe request, by default for the current address. */
  request(timeoutMs: number, at?: Address): ProbeRequest;
  /** Detects whether the instance listens on IPv4 or IPv6. */
  findHost(): Promise<void>;
  /**
   * Probes the instance's other listening addresses and switches to the first healthy one. Returns
   * undefined if none responds.
   */
  move(
    timeoutMs: number,
    onlyAssigned: boolean,
    signal: AbortSignal,
  ): Promise<ProbeResult | undefined>;
  /** Explains a refused connection, if the instance listens on other ports. */
  refusal(): string | undefined;
}

function createProbeAddress(
  ports: WorkloadPorts,
  watch: HealthWatch,
  notify: (fact: InstanceFact) => void,
) {
  const { owner, process, settings } = watch;
  const search = createPortSearch(ports, watch);
  const probed: ProbeAddress = {
    address: { host: '127.0.0.1', port: watch.port ?? 0 },
    request: (timeoutMs, at = probed.address) => ({
      ...probeTargetOf(watch),
      ...(at.host === '::1' && { host: at.host }),
      port: settings.healthPort ?? at.port,
      timeoutMs,
    }),
    async findHost() {
      const { port } = probed.address;
      const host = process && (await ports.ownPorts?.hostOf(process, port));
      probed.address = { host: host ?? '127.0.0.1', port };
    },
    refusal() {
      const others = search.seen();
      const wanted =
        settings.socket === undefined
          ? `but PORT is ${watch.toldPort ?? watch.port}`
          : `not at ${settings.socket}`;
      return others.length === 0
        ? undefined
        : `${probeText('other_port', others.join(', '))}, ${wanted}`;
    },
    async move(timeoutMs, onlyAssigned, signal) {
      let first: ProbeResult | undefined;
      for await (const found of search.candidates(onlyAssigned)) {
        const { host, port } = found.address;
        if (host === probed.address.host && port === probed.address.port) break;
        const seen = await ports.health.probe(probed.request(timeoutMs, found.address), signal);
        if (!seen.ok) {
          if (seen.status !== null)
            first ??= { ...seen, message: `${seen.message} at port ${found.own ?? port}` };
          continue;
        }
        await recordAddress(ports, owner, found, signal);
        probed.address = { host, port };
        if (!signal.aborted) notify({ type: 'port.found', port });
        return seen;
      }
      return first;
    },
  };
  return probed;
}

/**
 * Probes a starting instance once. A response counts only if the instance's process group owns the
 * port, because another process could be answering.
 */
async function probeStarting(
  ports: WorkloadPorts,
  { watch, probed }: { readonly watch: HealthWatch; readonly probed: ProbeAddress },
  waitsForListener: boolean,
  signal: AbortSignal,
): Promise<StartProbe> {
  const { process, settings } = watch;
  const failed = (message: string): StartProbe => ({
    fact: { type: 'health.failed', message },
    isLast: false,
  });
  if (process === null || watch.port === null)
    return { ...failed('There is no process.'), isLast: true };
  if (settings.type === 'worker') return checkHealthCommand(ports, watch, signal);
  const timeoutMs = Math.min(PROBE_TIMEOUT_MS, settings.startTimeoutMs);
  // An adopted instance keeps its port, but its host address must be detected.
  if (watch.toldPort === null) await probed.findHost();
  const connectWithinMs = waitsForListener ? Math.min(timeoutMs, CONNECT_WITHIN_MS) : 0;
  const direct = await ports.health.probe(
    { ...probed.request(timeoutMs), connectWithinMs },
    signal,
  );
  const isUnreachable = !direct.ok && direct.status === null && waitsForListener;
  const seen = (isUnreachable && (await probed.move(timeoutMs, false, signal))) || direct;
  if (!seen.ok) return failed((seen.isRefused && probed.refusal()) || seen.message);
  const { host, port } = probed.address;
  // No ownership check is needed for a socket, because its directory is private.
  const own = settings.socket === undefined ? [port, settings.healthPort ?? port] : [];
  for (const one of new Set(own)) {
    const owner = await ports.processes.listenerOf(process, one, host);
    if (owner === 'foreign') return { fact: { type: 'port.hijacked' }, isLast: true };
    if (owner === 'none') return failed(`Nothing is listening on port ${one}.`);
  }
  if (await mustClose(ports, watch, port)) return { fact: { type: 'port.exposed' }, isLast: true };

  const isReady = await checkReadiness(ports, watch, probed.request(timeoutMs), signal);
  return isReady.ok
    ? checkHealthCommand(ports, { ...watch, port }, signal)
    : failed(`not ready: ${isReady.message}`);
}

/** Waits for the release check of the app's keyed actors, and runs its health command, if any. */
async function checkHealthCommand(
  ports: WorkloadPorts,
  watch: HealthWatch,
  signal: AbortSignal,
): Promise<StartProbe> {
  await ports.files.checkTrial?.(watch.owner);
  const report = await ports.actorFiles?.report(watch.owner.instance);
  if (report?.isChecking || report?.refusal !== undefined)
    return { fact: { type: 'health.failed', message: 'checking its release' }, isLast: false };
  const seen = watch.settings.healthCommand && (await probeByCommand(ports, watch, signal));
  return seen?.ok === false
    ? { fact: { type: 'health.failed', message: seen.message }, isLast: false }
    : { fact: { type: 'health.passed' }, isLast: true };
}

/** Runs the readiness check, if the app has one. */
async function checkReadiness(
  { health }: WorkloadPorts,
  watch: HealthWatch,
  request: ProbeRequest,
  signal: AbortSignal,
): Promise<ProbeResult> {
  const { readyPath: path } = watch.settings;
  if (path === undefined) return { ok: true, status: null };
  return health.probe({ ...request, path }, signal);
}

/**
 * Probes a starting instance frequently until there is a final result, reporting each new failure
 * message once. After the first probe, each probe waits for the listener, which detects it sooner.
 */
export const createStartWatch = (ports: WorkloadPorts) =>
  fromCallback<InstanceFact, HealthWatch>(({ input, sendBack }) => {
    const controller = new AbortController();
    let waitMs = START_PROBE_MIN_MS;
    let lastMessage: string | null = null;
    let timer: unknown;
    const probed = createProbeAddress(ports, input, sendBack);
    const poll = async (): Promise<void> => {
      const { fact, isLast } = await probeStarting(
        ports,
        { watch: input, probed },
        lastMessage !== null,
        controller.signal,
      );
      if (controller.signal.aborted) return;
      const message = fact.type === 'health.failed' ? fact.message : '';
      if (isLast || message !== lastMessage) sendBack(fact);
      lastMessage = message;
      if (isLast) return;
      const { healthCommand, intervalMs } = input.settings;
      timer = ports.clock.setTimeout(
        run,
        healthCommand ? Math.min(intervalMs, COMMAND_PAUSE_MS) : waitMs,
      );
      waitMs = Math.min(START_PROBE_MAX_MS, waitMs * 2);
    };
    const run = (): void => {
      poll().catch((error: unknown) => {
        if (controller.signal.aborted) return;
        // Probes never reject, so this is a runtime failure that may not recur.
        ports.warn(`checking the health of ${input.owner.instance}`, error);
        timer = ports.clock.setTimeout(run, START_PROBE_MAX_MS);
      });
    };
    run();
    return () => {
      controller.abort();
      ports.clock.clearTimeout(timer);
      ports.processes.starts?.leave(input.owner.instance);
    };
  });

/**
 * Checks a running TCP service by looking for its listener. Connecting would prove no more, because
 * the kernel accepts the connection, and many databases would log each one.
 */
async function checkListener(
  { processes }: WorkloadPorts,
  { process }: HealthWatch,
  port: number,
): Promise<ProbeResult> {
  const owner = process === null ? 'none' : await processes.listenerOf(process, port);
  if (owner === 'own') return { ok: true, status: null };
  return { ok: false, status: null, message: `The instance is not listening on port ${port}.` };
}

/** Checks a running instance. A worker is healthy for as long as it runs. */
async function checkRunning(
  ports: WorkloadPorts,
  watch: HealthWatch,
  request: ProbeRequest,
  signal: AbortSignal,
): Promise<ProbeResult> {
  if (watch.settings.type === 'worker') return { ok: true, status: null };
  if (watch.settings.type === 'tcp') return checkListener(ports, watch, request.port);
  return ports.health.probe(request, signal);
}

/**
 * Many programs log every request, so the probe interval doubles while an instance is healthy and
 * idle. The next real request triggers a probe within one normal interval. A custom interval or a
 * readiness path disables this.
 */
function createProbeSchedule({ requests }: WorkloadPorts, { owner, settings }: HealthWatch) {
  const { type = 'web', intervalMs, readyPath } = settings;
  const mayBackOff =
    type === 'web' && intervalMs === DEFAULT_SETTINGS.intervalMs && readyPath === undefined;
  let [rest, waited, requestCount] = [1, 0, 0];
  return {
    /** Called once per interval. */
    isDue(): boolean {
      const before = requestCount;
      requestCount = requests.requestCount?.(owner.instance) ?? before + 1;
      return !mayBackOff || ++waited >= rest || requestCount !== before;
    },
    note(isHealthy: boolean): void {
      rest = isHealthy ? Math.min(IDLE_INTERVALS_MAX, rest * 2) : 1;
      waited = 0;
    },
  };
}

/** Per-interval upkeep for an instance that chose its own port. */
function createPortUpkeep(
  ports: WorkloadPorts,
  { owner, process, settings }: HealthWatch,
  probed: ProbeAddress,
) {
  const { ownPorts, clock } = ports;
  const startsUntilMs = clock.monotonicNow() + settings.startTimeoutMs;
  let followsFromMs = 0;
  return async (signal: AbortSignal): Promise<void> => {
    if (ownPorts === undefined || process === null) return;
    // The program may simply have opened another port before it opened PORT.
    if (
      clock.monotonicNow() < startsUntilMs &&
      settings.port === undefined &&
      ownPorts.of(owner.instance) !== null
    )
      await probed.move(PROBE_TIMEOUT_MS, true, signal);
    if (clock.monotonicNow() < followsFromMs) return;
    followsFromMs = clock.monotonicNow() + FORWARD_RETRY_MS;
    followsFromMs = (await ownPorts.follow(owner.instance, process)) ? 0 : Infinity;
  };
}

/** Probes a running instance periodically. Probes never overlap. */
export const createHealthWatch = (ports: WorkloadPorts) =>
  fromCallback<InstanceFact, HealthWatch>(({ input, sendBack }) => {
    const { settings } = input;
    // A worker without a health command is healthy for as long as it runs.
    if (settings.type === 'worker' && !settings.healthCommand) return undefined;
    const controller = new AbortController();
    const schedule = createProbeSchedule(ports, input);
    const probed = createProbeAddress(ports, input, sendBack);
    const upkeep = createPortUpkeep(ports, input, probed);
    const warn = (error: unknown): void => {
      if (!controller.signal.aborted)
        ports.warn(`checking the health of ${input.owner.instance}`, error);
    };
    let isFound = false;
    const poll = async (): Promise<void> => {
      if (input.port === null || !schedule.isDue()) return;
      if (!isFound) await probed.findHost();
      const request = probed.request(Math.min(PROBE_TIMEOUT_MS, settings.intervalMs));
      const result = await checkRunning(ports, input, request, controller.signal);
      isFound ||= result.ok;
      const seen =
        result.ok && settings.healthCommand
          ? await probeByCommand(ports, input, controller.signal)
          : result;
      if (!seen.ok && (await isInconclusive(ports, input, seen))) return;
      if (controller.signal.aborted) return;
      schedule.note(seen.ok);
      sendBack(
        seen.ok ? { type: 'health.passed' } : { type: 'health.failed', message: seen.message },
      );
      if (!seen.ok || settings.readyPath === undefined) return;
      const { ok } = await checkReadiness(ports, input, request, controller.signal);
      if (!controller.signal.aborted) ports.requests.setAvailable(input.owner.instance, ok);
    };
    const run = async (): Promise<void> => {
      for (;;) {
        await pause(ports.clock, settings.intervalMs, controller.signal);
        if (controller.signal.aborted) return;
        await poll().catch(warn);
        await upkeep(controller.signal).catch(warn);
      }
    };
    void run();
    return () => controller.abort();
  });

// Health commands such as `pg_isready`. They run like `mesh exec`, and exit code 0 means healthy.

/** Docker's default health check timeout. */
const COMMAND_TIMEOUT_MS = 30_000;

/**
 * Resolves after the command has exited and been cleaned up. Aborting `signal` stops it. Never
 * rejects.
 */
async function probeByCommand(
  ports: WorkloadPorts,
  { owner, port: outerPort, settings }: HealthWatch,
  signal: AbortSignal,
): Promise<ProbeResult> {
  const { healthCommand: command = [], isImage } = settings;
  // An image's command runs in its network namespace, where the server's port does not exist.
  const port = (isImage && (ports.ownPorts?.of(owner.instance) ?? settings.port)) || outerPort;
  const instance = `${owner.instance}-health`;
  const failed = (how: string): ProbeResult => ({
    ok: false,
    status: null,
    // The arguments may contain a password, and this message ends up in recordings and alerts.
    message: `${command[0]} ${how}`,
  });
  const late = new AbortController();
  const timer = ports.clock.setTimeout(() => late.abort(), COMMAND_TIMEOUT_MS);
  try {
    const one = { ...owner, kind: 'health', command, port } as const;
    const { exitCode } = await runOneOff(
      ports,
      one,
      instance,
      AbortSignal.any([signal, late.signal]),
    );
    if (late.signal.aborted) return failed(`took longer than ${COMMAND_TIMEOUT_MS} ms`);
    if (exitCode === 0) return { ok: true, status: null };
    const [output = 'no output'] = await ports.logs.tail(owner.app, instance, 1);
    return failed(`exited with code ${exitCode}: ${output}`);
  } catch (error) {
    return failed(`failed: ${errorMessage(error)}`);
  } finally {
    ports.clock.clearTimeout(timer);
  }
}
