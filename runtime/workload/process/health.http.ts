import { request as httpRequest, type IncomingMessage } from 'node:http';
import { Socket, connect } from 'node:net';
import type {
  HealthProbe,
  ProbeRequest,
  ProbeResult,
} from '../../../actors/workload/ports/process.ts';
import { probeText } from '../../../machines/workload/diagnosis.ts';
import { isIdentityFault, type UpstreamTls } from '../../edge/upstream-tls.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { viaAppSocket } from '../../system/socket/app-socket.ts';
import { TLS_ONLY, createTlsCheck } from './tls-only.ts';

/** A probe stops reading the response body after this many bytes. */
export const HEALTH_BODY_BYTES_MAX = 64 * 1024;
const HEALTH_HEADER_BYTES_MAX = 16 * 1024;
/** The delay before retrying a refused connection, as a fraction of the time waited so far. */
const CONNECT_PAUSE_SHARE = 0.02;
const CONNECT_PAUSE_MS_MAX = 10;
/**
 * The delay is multiplied by the number of waiting probes, up to this limit, because connection
 * attempts take CPU time from the starting apps.
 */
const TURNS_MAX = 8;

/** nginx, Apache, Go and Tomcat answer plain HTTP on a TLS port with status 400 and such a word. */
const MENTIONS_TLS = /\b(?:HTTPS|TLS|SSL)\b/;

const REFUSED = probeText('refused');
/**
 * Errors that mean this server or process ran out of a resource. They say nothing about the app's
 * health.
 */
const RESOURCE_ERRORS: ReadonlySet<string | undefined> = new Set([
  'EMFILE',
  'ENFILE',
  'ENOBUFS',
  'ENOMEM',
  'EADDRNOTAVAIL',
]);
const NO_IDENTITY = new Error('the edge has no valid mesh certificate');

const failed = (message: string, status: number | null = null): ProbeResult => ({
  ok: false,
  status,
  message,
});
const REFUSED_RESULT: ProbeResult = { ok: false, status: null, message: REFUSED, isRefused: true };
/** A result that is inconclusive about the app's health. */
const inconclusive = (
  message: string,
  fault: 'runtime' | 'own_identity' | 'identity',
): ProbeResult => ({
  ok: false,
  status: null,
  message,
  fault,
});

export interface HealthProbeOptions {
  readonly clock: Clock;
  /** Required for apps that use TLS. Without it, their probes fail. */
  readonly tls?: UpstreamTls | undefined;
}

/**
 * Probes over HTTP/1.1 on loopback. Each probe uses a new connection, so it cannot receive the
 * response to an earlier probe. A probe passes on any 2xx status, or any status below 500 for the
 * path `/`, once the body is complete or exceeds HEALTH_BODY_BYTES_MAX.
 */
export function createHealthProbe({ clock, tls }: HealthProbeOptions): HealthProbe {
  const waiting = new Set<Attempt>();
  const isTls = createTlsCheck(clock);
  return {
    probe: (request, signal) =>
      new Promise<ProbeResult>((resolve, reject) => {
        signal.throwIfAborted();
        const attempt = new Attempt(request, { clock, tls, waiting, isTls }, (result) => {
          signal.removeEventListener('abort', abort);
          resolve(result);
        });
        const abort = (): void => {
          attempt.abandon();
          reject(signal.reason as Error);
        };
        signal.addEventListener('abort', abort, { once: true });
      }),
  };
}

/** A dedicated health path must return 2xx. For `/`, any status below 500 is enough. */
const isHealthy = (path: string | null, status: number): boolean =>
  status >= 200 && status < (path === '/' ? 500 : 300);

interface AttemptOptions extends HealthProbeOptions {
  readonly waiting: Set<Attempt>;
  readonly isTls: ReturnType<typeof createTlsCheck>;
}

/**
 * A single probe. It retries refused connections for up to `connectWithinMs` and reports exactly
 * one result.
 */
class Attempt {
  readonly #probe: ProbeRequest;
  readonly #clock: Clock;
  readonly #tls: UpstreamTls | undefined;
  readonly #waiting: Set<Attempt>;
  readonly #isTls: AttemptOptions['isTls'];
  readonly #onResult: (result: ProbeResult) => void;
  readonly #startedAtMs: number;
  readonly #deadline: TimerId;
  #retry: TimerId = null;
  #socket: Socket;
  #status: number | null = null;
  /** True if no connection has been accepted since the last refusal. */
  #isRefused = false;
  #isOver = false;

  constructor(
    probe: ProbeRequest,
    { clock, tls, waiting, isTls }: AttemptOptions,
    onResult: (result: ProbeResult) => void,
  ) {
    this.#probe = probe;
    this.#tls = tls;
    this.#waiting = waiting;
    this.#isTls = isTls;
    this.#clock = clock;
    this.#onResult = onResult;
    this.#startedAtMs = clock.monotonicNow();
    this.#deadline = clock.setTimeout(() => this.#expire(), probe.timeoutMs);
    this.#socket = this.#connect();
  }

  abandon(): void {
    this.#isOver = true;
    this.#waiting.delete(this);
    this.#clock.clearTimeout(this.#deadline);
    this.#clock.clearTimeout(this.#retry);
    this.#socket.destroy();
  }

  #expire(): void {
    // "Connection refused" is more informative than a timeout.
    if (this.#isRefused) this.#conclude(REFUSED_RESULT);
    else this.#conclude(timeoutResult(this.#status, this.#probe.timeoutMs));
  }

  #conclude(result: ProbeResult): void {
    if (this.#isOver) return;
    this.abandon();
    this.#onResult(result);
  }

  /** The handshake has its own deadline, so that a port that ignores it keeps its result. */
  #concludeUnlessTls(result: ProbeResult): void {
    const { socket, tlsApp } = this.#probe;
    if (this.#isOver || socket !== undefined || tlsApp !== undefined) return this.#conclude(result);
    this.abandon();
    return void this.#isTls(this.#probe, result.ok).then((isTls) =>
      this.#onResult(isTls ? failed(TLS_ONLY, result.status) : result),
    );
  }

  /**
   * Opens a plain socket first, because most attempts are refused and a connect costs a tenth of a
   * request.
   */
  #connect(): Socket {
    const { host = '127.0.0.1', port, socket: path, tlsApp } = this.#probe;
    if (tlsApp !== undefined) return this.#connectTls(tlsApp);
    const socket =
      path === undefined ? connect({ host, port }) : viaAppSocket(path, (own) => connect(own));
    socket.once('error', (error) => this.#refused(error));
    socket.once('connect', () => {
      this.#isRefused = false;
      this.#send(socket);
    });
    return socket;
  }

  /**
   * Connects the same way as the edge, so that an instance that passes the probe can also receive
   * requests.
   */
  #connectTls(app: string): Socket {
    const { host = '127.0.0.1', port } = this.#probe;
    const target = { instance: app, app, host, port };
    const socket = this.#tls?.connect(target) ?? new Socket().destroy(NO_IDENTITY);
    socket.once('error', (error) => {
      if (error === NO_IDENTITY) this.#conclude(inconclusive(error.message, 'own_identity'));
      else if (isIdentityFault(socket, error))
        this.#conclude(inconclusive(connectionMessageOf(error), 'identity'));
      else if (codeOf(error) === 'ECONNRESET') this.#conclude(failed(probeText('tls_reset')));
      else this.#refused(error);
    });
    socket.once('connect', () => (this.#isRefused = false));
    socket.once('secureConnect', () => this.#send(socket));
    return socket;
  }

  #send(socket: Socket): void {
    const { port, socket: unix, path, headers } = this.#probe;
    if (path === null) return this.#closeGracefully(socket);
    const request = httpRequest({
      ...(unix === undefined ? { host: '127.0.0.1', port } : { host: 'localhost' }),
      path,
      // Do not set `agent`: with any agent, Node would ignore the existing connection.
      createConnection: () => socket,
      maxHeaderSize: HEALTH_HEADER_BYTES_MAX,
      headers: { accept: '*/*', 'user-agent': 'mesh-health', ...headers, connection: 'close' },
    });
    request.on('error', (error) => this.#concludeUnlessTls(failed(connectionMessageOf(error))));
    request.on('upgrade', () => this.#conclude(failed(probeText('http_status', 101), 101)));
    request.on('response', (response) => this.#onResponse(response));
    request.end();
  }

  /** Closes the connection gracefully, because many servers crash on a connection reset. */
  #closeGracefully(socket: Socket): void {
    this.#socket = new Socket();
    socket.resume().end();
    socket.setTimeout(this.#probe.timeoutMs, () => socket.destroy());
    this.#conclude({ ok: true, status: null });
  }

  #refused(error: Error): void {
    if (this.#isOver) return;
    const { connectWithinMs = 0 } = this.#probe;
    const code = codeOf(error);
    if (RESOURCE_ERRORS.has(code))
      return this.#conclude(
        inconclusive(`the health check could not be sent (${code})`, 'runtime'),
      );
    const waitedMs = this.#clock.monotonicNow() - this.#startedAtMs;
    // A Unix socket does not exist until its server listens, so ENOENT counts as a refusal.
    if (code !== 'ECONNREFUSED' && code !== 'ENOENT')
      return this.#concludeUnlessTls(failed(connectionMessageOf(error)));
    if (waitedMs >= connectWithinMs) return this.#conclude(REFUSED_RESULT);
    const pauseMs = Math.min(CONNECT_PAUSE_MS_MAX, Math.max(1, waitedMs * CONNECT_PAUSE_SHARE));
    this.#isRefused = true;
    const turns = Math.min(TURNS_MAX, this.#waiting.add(this).size);
    this.#retry = this.#clock.setTimeout(() => (this.#socket = this.#connect()), turns * pauseMs);
  }

  #onResponse(response: IncomingMessage): void {
    const { statusCode = 0 } = response;
    this.#status = statusCode;
    if (!isHealthy(this.#probe.path, statusCode)) {
      const result = failed(probeText('http_status', statusCode), statusCode);
      return statusCode === 400 ? this.#concludeUnlessTls(result) : this.#conclude(result);
    }

    let size = 0;
    response.on('data', (chunk: Buffer) => {
      if (statusCode === 400 && MENTIONS_TLS.test(chunk.toString('latin1')))
        this.#concludeUnlessTls({ ok: true, status: statusCode });
      size += chunk.length;
      if (size > HEALTH_BODY_BYTES_MAX) this.#conclude({ ok: true, status: statusCode });
    });
    response.on('end', () => this.#conclude({ ok: true, status: statusCode }));
    response.on('error', () =>
      this.#conclude(failed(`${probeText('http_status', 200)}, but the body was truncated`, 200)),
    );
  }
}

function timeoutResult(status: number | null, timeoutMs: number): ProbeResult {
  return status === null
    ? failed(`no response within ${timeoutMs} ms`)
    : failed(`${probeText('unfinished_body', status)} within ${timeoutMs} ms`, status);
}

function connectionMessageOf(error: Error): string {
  const code = codeOf(error);
  if (code === 'ECONNREFUSED') return REFUSED;
  if (code?.startsWith('MESH_ERR_')) return error.message;
  if (code === 'ECONNRESET') return probeText('reset');
  return code === undefined ? error.message : probeText('invalid_response', code);
}
