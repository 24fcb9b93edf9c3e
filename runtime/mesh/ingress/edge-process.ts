/** One more process of the edge: `edge-group.ts` starts it, and tells it all that it has to know. */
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

export interface EdgeProcessOptions extends Pick<EdgeOptions, Copied | 'sockets'> {
  readonly allowedHosts: readonly string[];
  readonly trustedProxies: readonly string[];
  /** Null: it speaks no TLS. */
  readonly ticketKeys: Buffer | null;
  readonly hasAccessLog: boolean;
  /** Null: all instances run on this machine, and without TLS. */
  readonly relay: Relay | null;
}

/** What the runtime asks of it. */
export interface EdgeProcess extends RouteFollower, Pick<Edge, 'close' | 'leave'> {
  /** To be called first. */
  open(options: EdgeProcessOptions): void;
  certificateChanged(change: CertificateChange): void;
  /** Resolves when it accepts connections. */
  listen(): Promise<unknown>;
  /** Whether a machine does not answer; its instances are asked last. */
  setSilent(machine: string, isSilent: boolean): void;
  closeWebSockets(): void;
  counters(): EdgeCounters;
}

/** What it asks of the runtime. */
export interface EdgeRuntime extends Pick<RouteFollower, 'spent'> {
  /** `lines` have line ends between them. */
  log(app: string | null, lines: string): void;
  failed(failure: EdgeFailure): void;
  warn(message: string): void;
  processOf(app: string, instance: string): Promise<ProcessIdentity | undefined>;
}

/** How long lines of the access log wait for others. */
const LOG_MS = 100;

let edge: Edge;
let routes: RoutingTable;
let certificates: Certificates | undefined;
const silent = new Set<string>();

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
    routes = new RoutingTable({ allowedHosts, isSilent: (machine) => silent.has(machine) });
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
  setSilent: (machine, isSilent) => void (isSilent ? silent.add(machine) : silent.delete(machine)),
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
// A terminal sends these to all processes, and the runtime says when to end.
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => undefined);
