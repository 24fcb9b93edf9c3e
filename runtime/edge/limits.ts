import { closeSync, openSync, readFileSync } from 'node:fs';
import { codeOf } from '../../machines/kernel/coded-error.ts';

/**
 * Limits that can be set for the whole edge and overridden per app. Times are in milliseconds and
 * sizes in bytes.
 */
export interface AppLimits {
  /** The maximum size of the start line and headers of a request or response. */
  readonly headBytesMax: number;
  /** The maximum number of headers in a request or response. */
  readonly fieldsMax: number;
  /** The maximum payload size of a request body. */
  readonly bodyBytesMax: number;
  /** The timeout from the end of the request to the response head. */
  readonly responseTimeoutMs: number;
  /** The timeout between two reads of a request body. */
  readonly bodyIdleTimeoutMs: number;
}

/** All limits of the edge. */
export interface EdgeLimits extends AppLimits {
  /**
   * The maximum number of concurrent client connections. Further clients get a 503 and are
   * disconnected.
   */
  readonly connectionsMax: number;
  /** The total memory for buffering the requests and responses of slow clients. */
  readonly spoolMemoryBytesMax: number;
  /** The total disk space for buffering the bodies of slow clients. 0 disables disk buffering. */
  readonly spoolDiskBytesMax: number;
  /** The amount of pipelined requests at which the edge stops reading from a client. */
  readonly pipelinedBytesMax: number;
  /** The maximum number of interim (1xx) responses before the final response. */
  readonly interimResponsesMax: number;
  /** The maximum number of idle connections per instance. */
  readonly idleUpstreamsMax: number;
  /** The timeout from the first to the last byte of a request head (RFC 9110 §15.5.9). */
  readonly headTimeoutMs: number;
  /** The idle timeout between requests, and before the first request of a connection. */
  readonly keepAliveTimeoutMs: number;
  /** The timeout for connecting to an instance. */
  readonly connectTimeoutMs: number;
  /**
   * The idle timeout of a response body or WebSocket. The default is longer than any reasonable
   * heartbeat interval.
   */
  readonly streamIdleTimeoutMs: number;
  /**
   * The idle timeout of a pooled connection to an instance. Node's servers close idle connections
   * after 5 s.
   */
  readonly upstreamIdleTimeoutMs: number;
  /**
   * How long a client may stay idle, after the edge has closed its side, before it is disconnected.
   */
  readonly lingerTimeoutMs: number;
  /** How long a WebSocket peer may take to answer a close frame. */
  readonly closeGraceMs: number;
}

export const DEFAULT_LIMITS: EdgeLimits = {
  connectionsMax: 10_000,
  headBytesMax: 64 * 1024,
  fieldsMax: 1_000,
  bodyBytesMax: Infinity,
  spoolMemoryBytesMax: 64 * 1024 * 1024,
  spoolDiskBytesMax: 1024 * 1024 * 1024,
  pipelinedBytesMax: 64 * 1024,
  interimResponsesMax: 16,
  idleUpstreamsMax: 256,
  headTimeoutMs: 10_000,
  keepAliveTimeoutMs: 65_000,
  bodyIdleTimeoutMs: 60_000,
  connectTimeoutMs: 2_000,
  responseTimeoutMs: 60_000,
  streamIdleTimeoutMs: 600_000,
  upstreamIdleTimeoutMs: 4_000,
  lingerTimeoutMs: 1_000,
  closeGraceMs: 1_000,
};

/**
 * The range of the interval at which deadlines are checked. A deadline fires at most one tick late.
 */
const TICK_MS_MIN = 5;
const TICK_MS_MAX = 250;

/** Returns a check interval at which the shortest timeout fires at most an eighth late. */
export function tickMs(limits: EdgeLimits): number {
  const shortest = Math.min(
    limits.headTimeoutMs,
    limits.keepAliveTimeoutMs,
    limits.bodyIdleTimeoutMs,
    limits.connectTimeoutMs,
    limits.responseTimeoutMs,
    limits.streamIdleTimeoutMs,
    limits.upstreamIdleTimeoutMs,
    limits.lingerTimeoutMs,
    limits.closeGraceMs,
  );
  return Math.min(TICK_MS_MAX, Math.max(TICK_MS_MIN, shortest / 8));
}

/**
 * File descriptors reserved for the rest of the process: health checks, SQLite, the control socket
 * and starting instances.
 */
const RESERVE_MAX = 256;
/** The maximum number of refused clients that are given time to read the error response. */
const REFUSED_MAX = 256;

const RAISE_OPEN_FILES = "raise `ulimit -Hn` or the service's `LimitNOFILE`";

/** The number of connections that the edge can hold without running out of file descriptors. */
export interface ConnectionBounds {
  /** The maximum number of clients served. Each may also need a connection to an instance. */
  readonly clientsMax: number;
  /**
   * The maximum number of refused clients that get a 503. Further clients are disconnected without
   * a response.
   */
  readonly refusedMax: number;
}

/** Returns the soft RLIMIT_NOFILE, which Node raises to the hard limit at startup. */
export function openFilesMax(pid: number | 'self' = 'self'): number {
  let text = '';
  try {
    text = readFileSync(`/proc/${pid}/limits`, 'latin1');
  } catch {
    // Not Linux, so only the configured limit applies.
  }
  return Number(/^Max open files\s+(\d+)/m.exec(text)?.[1] ?? Infinity);
}

/**
 * Returns a warning if file descriptors have run out. In that state libuv silently closes every new
 * connection. Other parts of this process, or other processes, may be holding the descriptors.
 */
export function shortageText(): string | null {
  try {
    closeSync(openSync('/dev/null', 'r'));
    return null;
  } catch (error) {
    const code = codeOf(error);
    if (code !== 'EMFILE' && code !== 'ENFILE') return null;
    return code === 'EMFILE'
      ? `Clients are being refused because the mesh reached its open file limit: ${RAISE_OPEN_FILES}.`
      : 'Clients are being refused because the server reached its system-wide open file limit: raise `fs.file-max`.';
  }
}

/**
 * Returns the warning for an edge process that refused a client while `open` clients were
 * connected.
 */
export function overloadText(open: number, connectionsMax: number, openFiles: number): string {
  const { clientsMax } = connectionBounds(connectionsMax, openFiles);
  const bound =
    clientsMax < connectionsMax
      ? `the limit of ${openFiles} open files allows only ${clientsMax} connections, although ` +
        `\`connections_max\` is ${connectionsMax}: ${RAISE_OPEN_FILES}`
      : `\`connections_max\` allows only ${clientsMax} connections: raise it`;
  return open < clientsMax
    ? `One address holds half of the allowed connections and was refused more. If it is a proxy, add it to \`trusted_proxies\`. Otherwise, ${bound}.`
    : `Clients were refused because ${bound}.`;
}

export function connectionBounds(connectionsMax: number, openFiles: number): ConnectionBounds {
  const available = openFiles - Math.min(RESERVE_MAX, openFiles / 4);
  // Each served client needs two descriptors, plus an eighth of one for the refused clients.
  const affordable = Math.floor(available / 2.125);
  const clientsMax = Math.max(1, Math.min(connectionsMax, affordable));
  return { clientsMax, refusedMax: Math.min(REFUSED_MAX, Math.ceil(clientsMax / 8)) };
}
