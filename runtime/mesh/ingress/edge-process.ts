/**
 * The entry point of an additional edge process. `edge-group.ts` starts it and sends it all the
 * state it needs.
 */
import type { TimerId } from '../../../machines/kernel/clock.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import type { AccessLog, EdgeCounters, EdgeFailure } from '../../edge/telemetry.ts';
import { createEdge, type Edge, type EdgeOptions } from '../../edge/edge.ts';
import { addressList } from '../../edge/origin.ts';
import { RoutingTable, type RouteFollower } from '../../edge/routing-table.ts';
import { Certificates, type CertificateChange } from '../../edge/tls/certificates.ts';
import { systemClock } from '../../system/clock.system.ts';
import { callsOver } from '../../system/process-calls.ts';
import { createListenerCheck } from '../../workload/process/listener-check.ts';
import { relayedBy, type Relay } from './edge-relay.ts';

type Copied = 'hstsSeconds' | 'limits' | 'pagesFolder' | 'port' | 'proxyProtocol' | 'spoolFolder';

export interface EdgeProcessOptions extends Pick<
  EdgeOptions,
  Copied | 'refusesForwarded' | 'sockets'
> {
  readonly allowedHosts: readonly string[];
  readonly trustedProxies: readonly string[];
  /** Null if the edge does not serve TLS. */
  readonly ticketKeys: Buffer | null;
  readonly hasAccessLog: boolean;
  /** Null if all instances are local and none uses TLS. */
  readonly relay: Relay | null;
}

/** The calls from the runtime to an edge process. */
export interface EdgeProcess extends RouteFollower, Pick<Edge, 'close' | 'leave'> {
  /** Must be called first. */
  open(options: EdgeProcessOptions): void;
  certificateChanged(change: CertificateChange): void;
  /** Resolves when the process accepts connections. */
  listen(): Promise<unknown>;
  /** Marks a server as unreachable, so that its instances are tried last. */
  setSilent(server: string, isUnreachable: boolean): void;
  setDrained(isDrained: boolean): void;
  closeWebSockets(): void;
  counters(): EdgeCounters;
}

/** The calls from an edge process to the runtime. */
export interface EdgeRuntime extends Pick<RouteFollower, 'spent'> {
  /** `lines` is separated by newlines. */
  log(app: string | null, lines: string): void;
  failed(failure: EdgeFailure): void;
  warn(message: string): void;
  processOf(app: string, instance: string): Promise<ProcessIdentity | undefined>;
}

/** How long access log lines are batched. */
const LOG_MS = 100;

let edge: Edge;
let routes: RoutingTable;
let certificates: Certificates | undefined;
const unreachable = new Set<string>();

const logged = new Map<string | null, string[]>();
let logTimer: TimerId;

const accessLog: AccessLog = {
  write(app, line) {
    const lines = logged.get(app);
    if (lines) lines.push(line);
    else logged.set(app, [line]);
    logTimer ??= systemClock.setTimeout(flushLog, LOG_MS);
  },
};

function flushLog(): void {
  systemClock.clearTimeout(logTimer);
  logTimer = undefined;
  for (const [app, lines] of logged) void runtime.log(app, lines.join('\n'));
  logged.clear();
}

const own: EdgeProcess = {
  open({ allowedHosts, trustedProxies, ticketKeys, hasAccessLog, relay, ...options }) {
    routes = new RoutingTable({ allowedHosts, isUnreachable: (server) => unreachable.has(server) });
    routes.follower = {
      publish() {},
      setAvailable() {},
      drain: async () => ({ cancelled: 0 }),
      spent: (app, client) => void runtime.spent(app, client),
    };
    if (ticketKeys) certificates = new Certificates(Buffer.from(ticketKeys));
    edge = createEdge({
      ...options,
      routes,
      clock: systemClock,
      trustedProxies: addressList(trustedProxies),
      isListening: createListenerCheck({ processOf: runtime.processOf }),
      onFailure: (failure) => void runtime.failed(failure),
      warn: (_, message) => void runtime.warn(message),
      ...(hasAccessLog && { accessLog }),
      ...(certificates && { certificates }),
      ...(relay && relayedBy(relay)),
    });
  },
  listen: () => edge.listen(),
  publish: (app, targets, settings) => routes.publish(app, targets, settings),
  setAvailable: (instance, isAvailable) => routes.setAvailable(instance, isAvailable),
  drain: (instance, deadlineMs) => routes.drain(instance, { deadlineMs, clock: systemClock }),
  spent: (app, client) => void routes.routeOf(app)?.rates.spend(client, systemClock.monotonicNow()),
  certificateChanged: (change) => certificates?.apply(change),
  setSilent: (server, isUnreachable) =>
    void (isUnreachable ? unreachable.add(server) : unreachable.delete(server)),
  setDrained: (isDrained) => routes.setDrained(isDrained),
  counters: () => edge.counters(),
  closeWebSockets: () => edge.closeWebSockets(),
  leave: (idleMs) => edge.leave(idleMs),
  async close(deadlineMs, idleMs) {
    const closed = await edge.close(deadlineMs, idleMs);
    flushLog();
    return closed;
  },
};

const runtime = callsOver<EdgeRuntime, EdgeProcess>(process, own);
process.once('disconnect', () => process.exit());
// A terminal sends these signals to the whole process group, but the runtime decides when this
// process exits.
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => undefined);
