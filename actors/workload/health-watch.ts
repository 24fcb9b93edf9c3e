/** The two health effects of an instance: eager until it is up, steady afterwards. */
import { fromCallback } from 'xstate';
import { pause } from '../../machines/kernel/clock.ts';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import {
  DEFAULT_SETTINGS,
  type HealthWatch,
  type InstanceFact,
} from '../../machines/workload/instance-rules.ts';
import type { WorkloadPorts } from './ports/instance.ts';
import type { Address, ProbeRequest, ProbeResult } from './ports/process.ts';
import { runOnce } from './app-process.ts';
import { createPortSearch, settleAt } from './own-port.ts';

/** First and longest wait between two probes of a starting instance, doubling in between. */
const START_PROBE_MIN_MS = 1;
const START_PROBE_MAX_MS = 50;
/** Between two commands that say whether a starting instance is healthy, at most. */
const COMMAND_PAUSE_MS = 1_000;
/** A health path that takes longer than this does not answer. */
const PROBE_TIMEOUT_MS = 2_000;
/** After ports could not be forwarded to an instance. */
const FOLLOW_AGAIN_MS = 600_000;
/** How long one probe waits for a listener, before it is looked for elsewhere. */
const CONNECT_WITHIN_MS = 300;
/** Between two probes of an instance that gets no requests, at most. */
const IDLE_INTERVALS_MAX = 15;

interface Sight {
  readonly fact: InstanceFact;
  readonly isLast: boolean;
}

/** What a probe asks for, and whose certificate it wants to see. */
const askedOf = ({
  owner,
  settings,
}: HealthWatch): Pick<ProbeRequest, 'socket' | 'path' | 'tlsApp' | 'headers'> => ({
  ...(settings.socket !== undefined && { socket: settings.socket }),
  ...(settings.healthHeaders && { headers: settings.healthHeaders }),
  path: settings.type === 'tcp' || settings.protocol === 'h2c' ? null : settings.healthPath,
  ...(settings.tls === 'mesh' && { tlsApp: owner.app }),
});

/**
 * What the runtime lacks to ask with is no fault of a service. Without a Coordinator certificates expire,
 * and no probe gets through: another instance could not be started either. One that does not take up its
 * renewal is at fault.
 */
async function saysNothing(
  { certificates, paused }: WorkloadPorts,
  { owner }: HealthWatch,
  { fault }: Extract<ProbeResult, { ok: false }>,
): Promise<boolean> {
  if (paused?.has(owner.app) === true) return true;
  if (fault === undefined) return false;
  if (fault === 'own_identity' || fault === 'runtime') return true;
  return (await certificates?.read({ kind: 'instance', ...owner })) === null;
}

/** Where an instance is asked; that may turn out to be another place than it was told. */
interface Place {
  address: Address;
  /** What a probe asks for; by default there. */
  request(timeoutMs: number, at?: Address): ProbeRequest;
  /** Looks whether it is one of IPv6. */
  findHost(): Promise<void>;
  /** Asks the other places at which it listens, and moves to the first that is healthy. Undefined where none answers. */
  move(timeoutMs: number, onlyTold: boolean, signal: AbortSignal): Promise<ProbeResult | undefined>;
  /** The rest of a sentence on why nobody answers, where it listens elsewhere. */
  refusal(): string;
}

function createPlace(
  ports: WorkloadPorts,
  watch: HealthWatch,
  notify: (fact: InstanceFact) => void,
) {
  const { owner, process, settings } = watch;
  const search = createPortSearch(ports, watch);
  const place: Place = {
    address: { host: '127.0.0.1', port: watch.port ?? 0 },
    request: (timeoutMs, at = place.address) => ({
      ...askedOf(watch),
      ...(at.host === '::1' && { host: at.host }),
      port: settings.healthPort ?? at.port,
      timeoutMs,
    }),
    async findHost() {
      const { port } = place.address;
      const host = process && (await ports.ownPorts?.hostOf(process, port));
      place.address = { host: host ?? '127.0.0.1', port };
    },
    refusal() {
      const others = search.seen();
      const wanted =
        settings.socket === undefined
          ? `and PORT is ${watch.toldPort ?? watch.port}`
          : `not at ${settings.socket}`;
      return others.length === 0 ? '' : `: it listens on port ${others.join(', ')}, ${wanted}`;
    },
    async move(timeoutMs, onlyTold, signal) {
      let first: ProbeResult | undefined;
      for await (const found of search.look(onlyTold)) {
        const { host, port } = found.address;
        if (host === place.address.host && port === place.address.port) break;
        const seen = await ports.health.probe(place.request(timeoutMs, found.address), signal);
        if (!seen.ok) {
          if (seen.status !== null)
            first ??= { ...seen, message: `${seen.message} at port ${found.own ?? port}` };
          continue;
        }
        await settleAt(ports, owner, found, signal);
        place.address = { host, port };
        if (!signal.aborted) notify({ type: 'port.found', port });
        return seen;
      }
      return first;
    },
  };
  return place;
}

/**
 * One look at a starting instance. An answer counts only if this very process group listens on the
 * port: whoever else holds the port could answer, too.
 */
async function lookAtStart(
  ports: WorkloadPorts,
  { watch, place }: { readonly watch: HealthWatch; readonly place: Place },
  isPatient: boolean,
  signal: AbortSignal,
): Promise<Sight> {
  const { process, settings } = watch;
  const failed = (message: string): Sight => ({
    fact: { type: 'health.failed', message },
    isLast: false,
  });
  if (process === null || watch.port === null)
    return { ...failed('There is no process.'), isLast: true };
  if (settings.type === 'worker') return commanded(ports, watch, signal);
  const timeoutMs = Math.min(PROBE_TIMEOUT_MS, settings.startTimeoutMs);
  // One that was adopted is where it was.
  if (watch.toldPort === null) await place.findHost();
  const connectWithinMs = isPatient ? Math.min(timeoutMs, CONNECT_WITHIN_MS) : 0;
  const here = await ports.health.probe({ ...place.request(timeoutMs), connectWithinMs }, signal);
  const isSilent = !here.ok && here.status === null && isPatient;
  const seen = (isSilent && (await place.move(timeoutMs, false, signal))) || here;
  if (!seen.ok) return failed(seen.message + (seen.isRefused ? place.refusal() : ''));
  const { host, port } = place.address;
  // Nobody else can listen in the folder of a socket.
  const own = settings.socket === undefined ? [port, settings.healthPort ?? port] : [];
  for (const one of new Set(own)) {
    const owner = await ports.processes.listenerOf(process, one, host);
    if (owner === 'foreign') return { fact: { type: 'port.hijacked' }, isLast: true };
    if (owner === 'none') return failed(`Nobody listens on port ${one}.`);
  }
  const isReady = await ready(ports, watch, place.request(timeoutMs), signal);
  return isReady.ok
    ? commanded(ports, { ...watch, port }, signal)
    : failed(`not ready: ${isReady.message}`);
}

/** What the command of the app says, where it has one. */
async function commanded(
  ports: WorkloadPorts,
  watch: HealthWatch,
  signal: AbortSignal,
): Promise<Sight> {
  const seen = watch.settings.healthCommand && (await probeByCommand(ports, watch, signal));
  return seen?.ok === false
    ? { fact: { type: 'health.failed', message: seen.message }, isLast: false }
    : { fact: { type: 'health.passed' }, isLast: true };
}

/** Whether it may get requests, where it says that apart from whether it lives. */
async function ready(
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
 * Probes early and often; tells each new finding once, and ends with the first certainty. After the
 * first look, which may well find nobody, the probe itself waits for the listener and meets it sooner.
 */
export const createStartWatch = (ports: WorkloadPorts) =>
  fromCallback<InstanceFact, HealthWatch>(({ input, sendBack }) => {
    const ending = new AbortController();
    let waitMs = START_PROBE_MIN_MS;
    let lastMessage: string | null = null;
    let timer: unknown;
    const place = createPlace(ports, input, sendBack);
    const look = async (): Promise<void> => {
      const { fact, isLast } = await lookAtStart(
        ports,
        { watch: input, place },
        lastMessage !== null,
        ending.signal,
      );
      if (ending.signal.aborted) return;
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
      look().catch((error: unknown) => {
        if (ending.signal.aborted) return;
        // A probe never rejects: it is the runtime that could not look, and it may next time.
        ports.warn(`looking at ${input.owner.instance}`, error);
        timer = ports.clock.setTimeout(run, START_PROBE_MAX_MS);
      });
    };
    run();
    return () => {
      ending.abort();
      ports.clock.clearTimeout(timer);
      ports.processes.starts?.leave(input.owner.instance);
    };
  });

/**
 * Of a TCP service that runs. A connection would be a line in the log of many a database each time, and say no more: the
 * kernel accepts it.
 */
async function listens(
  { processes }: WorkloadPorts,
  { process }: HealthWatch,
  port: number,
): Promise<ProbeResult> {
  const owner = process === null ? 'none' : await processes.listenerOf(process, port);
  if (owner === 'own') return { ok: true, status: null };
  return { ok: false, status: null, message: `It does not listen on port ${port}.` };
}

/** What an instance that runs is asked; a worker is healthy while it does. */
async function ask(
  ports: WorkloadPorts,
  watch: HealthWatch,
  request: ProbeRequest,
  signal: AbortSignal,
): Promise<ProbeResult> {
  if (watch.settings.type === 'worker') return { ok: true, status: null };
  if (watch.settings.type === 'tcp') return listens(ports, watch, request.port);
  return ports.health.probe(request, signal);
}

/**
 * Many programs log each request. So the pause doubles while an instance is healthy and nobody else asks it; its next request
 * has it probed in time again. An interval that is not the default is kept, as is that of a path for readiness.
 */
function createPace({ requests }: WorkloadPorts, { owner, settings }: HealthWatch) {
  const { type = 'web', intervalMs, readyPath } = settings;
  const mayRest =
    type === 'web' && intervalMs === DEFAULT_SETTINGS.intervalMs && readyPath === undefined;
  let [rest, waited, begun] = [1, 0, 0];
  return {
    /** Asked once in each interval. */
    isDue(): boolean {
      const before = begun;
      begun = requests.begun?.(owner.instance) ?? before + 1;
      return !mayRest || ++waited >= rest || begun !== before;
    },
    note(isHealthy: boolean): void {
      rest = isHealthy ? Math.min(IDLE_INTERVALS_MAX, rest * 2) : 1;
      waited = 0;
    },
  };
}

/** What an instance with a port of its own needs in each interval. */
function createPortCare(
  ports: WorkloadPorts,
  { owner, process, settings }: HealthWatch,
  place: Place,
) {
  const { ownPorts, clock } = ports;
  const startsUntilMs = clock.monotonicNow() + settings.startTimeoutMs;
  let followsFromMs = 0;
  return async (signal: AbortSignal): Promise<void> => {
    if (ownPorts === undefined || process === null) return;
    // It may only have opened another port before PORT.
    if (
      clock.monotonicNow() < startsUntilMs &&
      settings.port === undefined &&
      ownPorts.of(owner.instance) !== null
    )
      await place.move(PROBE_TIMEOUT_MS, true, signal);
    if (clock.monotonicNow() < followsFromMs) return;
    followsFromMs = clock.monotonicNow() + FOLLOW_AGAIN_MS;
    followsFromMs = (await ownPorts.follow(owner.instance, process)) ? 0 : Infinity;
  };
}

/** Probes at its pace, never two at a time. */
export const createHealthWatch = (ports: WorkloadPorts) =>
  fromCallback<InstanceFact, HealthWatch>(({ input, sendBack }) => {
    const { settings } = input;
    // It is healthy for as long as it runs.
    if (settings.type === 'worker' && !settings.healthCommand) return undefined;
    const ending = new AbortController();
    const pace = createPace(ports, input);
    const place = createPlace(ports, input, sendBack);
    const care = createPortCare(ports, input, place);
    const warn = (error: unknown): void => {
      if (!ending.signal.aborted) ports.warn(`looking at ${input.owner.instance}`, error);
    };
    let isFound = false;
    const look = async (): Promise<void> => {
      if (input.port === null || !pace.isDue()) return;
      if (!isFound) await place.findHost();
      const request = place.request(Math.min(PROBE_TIMEOUT_MS, settings.intervalMs));
      const answer = await ask(ports, input, request, ending.signal);
      isFound ||= answer.ok;
      const seen =
        answer.ok && settings.healthCommand
          ? await probeByCommand(ports, input, ending.signal)
          : answer;
      if (!seen.ok && (await saysNothing(ports, input, seen))) return;
      if (ending.signal.aborted) return;
      pace.note(seen.ok);
      sendBack(
        seen.ok ? { type: 'health.passed' } : { type: 'health.failed', message: seen.message },
      );
      if (!seen.ok || settings.readyPath === undefined) return;
      const { ok } = await ready(ports, input, request, ending.signal);
      if (!ending.signal.aborted) ports.requests.setAvailable(input.owner.instance, ok);
    };
    const run = async (): Promise<void> => {
      for (;;) {
        await pause(ports.clock, settings.intervalMs, ending.signal);
        if (ending.signal.aborted) return;
        await look().catch(warn);
        await care(ending.signal).catch(warn);
      }
    };
    void run();
    return () => ending.abort();
  });

// Health that a command finds out, such as `pg_isready`: run as `mesh exec` runs it, healthy is exit code 0.

/** As long as Docker waits by default. */
const COMMAND_TIMEOUT_MS = 30_000;

/** Resolves when nothing of the command is left; `signal` ends it. Never rejects. */
async function probeByCommand(
  ports: WorkloadPorts,
  { owner, port, settings: { healthCommand: command = [] } }: HealthWatch,
  signal: AbortSignal,
): Promise<ProbeResult> {
  const instance = `${owner.instance}-health`;
  const failed = (how: string): ProbeResult => ({
    ok: false,
    status: null,
    message: `${command.join(' ')} ${how}`,
  });
  const late = new AbortController();
  const timer = ports.clock.setTimeout(() => late.abort(), COMMAND_TIMEOUT_MS);
  try {
    const one = { ...owner, kind: 'health', command, port } as const;
    const { exitCode } = await runOnce(
      ports,
      one,
      instance,
      AbortSignal.any([signal, late.signal]),
    );
    if (late.signal.aborted) return failed(`took longer than ${COMMAND_TIMEOUT_MS} ms`);
    if (exitCode === 0) return { ok: true, status: null };
    const [said = 'without a word'] = await ports.logs.tail(owner.app, instance, 1);
    return failed(`exited with code ${exitCode}: ${said}`);
  } catch (error) {
    return failed(`failed: ${errorMessage(error)}`);
  } finally {
    ports.clock.clearTimeout(timer);
  }
}
