/**
 * Bridges TLS at an app's address when only one side uses it. The mesh acts for the other side, with a certificate
 * of that app whose key is only in memory. It then reconnects to the same address with the app's protocol.
 *
 *     caller    app      the mesh
 *     TLS       TLS      relays the bytes
 *     plain     TLS      identifies the calling app and presents its certificate
 *     TLS       plain    presents the app's certificate and requires the caller's
 *     plain     plain    relays the bytes
 */
import { once } from 'node:events';
import { connect as connectTcp, type Socket } from 'node:net';
import {
  connect as connectTls,
  createSecureContext,
  createServer,
  type SecureContext,
  type Server,
} from 'node:tls';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import {
  OBTAIN_TIMEOUT_MS,
  failureOf,
  renewAtMs,
  type CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import { joinSockets } from '../../system/join-sockets.ts';
import { createCallerFinder, type CallerOptions } from './caller.ts';
import type { MeshCertificates } from './coordinator-certificates.ts';
import { identityPem } from './identity-files.ts';
import { spiffeIdIn, spiffeIdOfApp } from './spiffe-id.ts';

export interface AddressTlsOptions extends CallerOptions {
  readonly certificates: Pick<MeshCertificates, 'borrow' | 'isOutdated'>;
  readonly fabric: Pick<Fabric, 'apps' | 'plan' | 'instances'>;
  readonly clock: Clock;
  readonly warn: Warn;
}

/** The app address that a connection arrived at. */
export interface AppAddress {
  readonly app: string;
  readonly port: number;
  readonly speaksTls: boolean;
}

/** The certificate that the mesh presents on behalf of an app. */
interface AppCertificate {
  readonly info: CertificateInfo;
  readonly context: SecureContext;
  /** This server does not listen. Connections are handed to it. */
  readonly server: Server;
}

/** The content type of a TLS handshake (RFC 8446 §5.1). No HTTP request starts with this byte. */
const HANDSHAKE = 0x16;
const FIRST_BYTE_TIMEOUT_MS = 60_000;
const HANDSHAKE_TIMEOUT_MS = 10_000;
const POLL_MS = 50;
/** Longer than the 30 s that the app's address waits for an instance. */
const CONNECT_TIMEOUT_MS = 40_000;
/** How often a certificate in use is checked for age and changed roots. */
const CHECK_MS = 10_000;
/** The minimum interval between logged failures. */
const WARN_MS = 60_000;

export class AddressTls {
  readonly #options: AddressTlsOptions;
  readonly #callerOf: ReturnType<typeof createCallerFinder>;
  readonly #byApp = new Map<string, { loading: Promise<AppCertificate>; checkedAtMs: number }>();
  readonly #idleClients = new Set<Socket>();
  /** Maps a caller's source port to the app port that it connected to. */
  readonly #arrivals = new Map<number | undefined, number>();
  #warnAtMs = 0;

  constructor(options: AddressTlsOptions) {
    this.#options = options;
    this.#callerOf = createCallerFinder(options);
  }

  /**
   * Handles a paused connection. If neither side needs translation, calls `pass` with the
   * connection paused again.
   */
  accept(client: Socket, address: AppAddress, pass: () => void): void {
    const { clock } = this.#options;
    const timer = clock.setTimeout(() => client.destroy(), FIRST_BYTE_TIMEOUT_MS);
    const stopWaiting = (): void => {
      clock.clearTimeout(timer);
      this.#idleClients.delete(client);
    };
    this.#idleClients.add(client);
    client.once('close', stopWaiting).once('data', (first: Buffer) => {
      stopWaiting();
      client.pause().unshift(first);
      if ((first[0] === HANDSHAKE) === address.speaksTls) return pass();
      const work = address.speaksTls
        ? this.#originateTls(client, address)
        : this.#terminateTls(client, address);
      return void work.catch((error: unknown) => this.#refuse(client, address, error));
    });
    client.resume();
  }

  /**
   * Closes the connections that send nothing within `idleMs`. The others close together with their
   * upstream connections.
   */
  async close(idleMs: number): Promise<void> {
    for (let waitedMs = 0; waitedMs < idleMs && this.#idleClients.size > 0; waitedMs += POLL_MS)
      await pause(this.#options.clock, POLL_MS);
    for (const client of this.#idleClients) client.destroy();
  }

  /** Originates TLS for a plain-text caller. */
  async #originateTls(client: Socket, { app, port }: AppAddress): Promise<void> {
    client.allowHalfOpen = true;
    const caller = await this.#callerOf(client);
    if (caller === undefined)
      throw certificateError(
        'MESH_ERR_CERTIFICATE_NO_CALLER',
        `${app} accepts only mutual TLS, and the caller is not an app in this mesh.`,
      );
    const { info, context } = await this.#certificateFor(caller);
    const due = spiffeIdOfApp(info.spiffeId, app);
    const upstream = connectTls({
      host: '127.0.0.1',
      port,
      secureContext: context,
      checkServerIdentity: (_, certificate) => {
        const found = spiffeIdIn(certificate);
        if (found === due) return undefined;
        const shown = `Cannot connect to ${app}: the server presented ${found ?? 'no SPIFFE ID'}.`;
        return certificateError('MESH_ERR_CERTIFICATE_OTHER_APP', shown);
      },
    });
    // `close` follows and closes the other side.
    upstream.setNoDelay(true).on('error', () => undefined);
    try {
      await once(upstream, 'secureConnect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) });
    } catch (error) {
      upstream.destroy();
      throw error;
    }
    joinSockets(client, upstream);
  }

  /** Terminates TLS for a plain-text app. */
  async #terminateTls(client: Socket, { app, port }: AppAddress): Promise<void> {
    const { server } = await this.#certificateFor(app);
    if (client.destroyed) return;
    const { remotePort } = client;
    this.#arrivals.set(remotePort, port);
    client.once('close', () => this.#arrivals.delete(remotePort));
    server.emit('connection', client);
  }

  /**
   * Never returns an expired certificate. One that is due for renewal is used until it is replaced.
   */
  #certificateFor(app: string): Promise<AppCertificate> {
    const { clock, certificates, warn } = this.#options;
    const nowMs = clock.now();
    const known = this.#byApp.get(app);
    if (known && Math.abs(nowMs - known.checkedAtMs) < CHECK_MS) return known.loading;
    const check = async (): Promise<AppCertificate> => {
      // The earlier caller already received this error.
      const last = await known?.loading.catch(() => undefined);
      if (last === undefined || nowMs + CHECK_MS >= last.info.notAfterMs) return this.#obtain(app);
      const isDue = nowMs >= renewAtMs(last.info) || nowMs < last.info.issuedAtMs;
      if (!isDue && !(await certificates.isOutdated(last.info))) return last;
      return this.#obtain(app).catch((error: unknown) => {
        warn(`renewing the certificate for the address of ${app}`, error);
        return last;
      });
    };
    const loading = check();
    this.#byApp.set(app, { loading, checkedAtMs: nowMs });
    loading.catch(() => this.#byApp.delete(app));
    return loading;
  }

  async #obtain(app: string): Promise<AppCertificate> {
    const { fabric, certificates, commands } = this.#options;
    const apps = await fabric.apps();
    for (const known of this.#byApp.keys()) if (!apps.includes(known)) this.#byApp.delete(known);
    const { digest = '' } =
      (await fabric.plan(app)) ?? commands.running.find((one) => one.app === app) ?? {};
    const signal = AbortSignal.timeout(OBTAIN_TIMEOUT_MS);
    const { info, issued, key } = await certificates.borrow(
      { app, digest, use: 'address' },
      signal,
    );
    const pem = identityPem(issued, key);
    const own = { key: pem.key, cert: pem.certificates, ca: pem.authorities };
    const server = createServer({
      ...own,
      requestCert: true,
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      ALPNProtocols: ['http/1.1'],
    });
    server.on('secureConnection', (secure) => {
      const port = this.#arrivals.get(secure.remotePort);
      if (port === undefined) secure.destroy();
      else joinSockets(secure, connectTcp({ host: '127.0.0.1', port, noDelay: true }));
    });
    return { info, server, context: createSecureContext(own) };
  }

  /** A plain-text caller most likely uses HTTP, so it gets the reason as an HTTP response. */
  #refuse(client: Socket, { app, speaksTls }: AppAddress, error: unknown): void {
    const { clock, warn } = this.#options;
    const { code, message } = failureOf(error);
    if (clock.monotonicNow() >= this.#warnAtMs) {
      this.#warnAtMs = clock.monotonicNow() + WARN_MS;
      warn(`TLS at the address of ${app}`, `${code}: ${message}`);
    }
    if (!speaksTls) return void client.destroy();
    const isForbidden = code.endsWith('_NO_CALLER') || code.endsWith('_REFUSED');
    const status = isForbidden ? '403 Forbidden' : '502 Bad Gateway';
    const body = `${code}: ${message}\n`;
    const head = `content-type: text/plain\r\ncontent-length: ${Buffer.byteLength(body)}`;
    client.setTimeout(HANDSHAKE_TIMEOUT_MS, () => client.destroy());
    client.resume().end(`HTTP/1.1 ${status}\r\n${head}\r\nconnection: close\r\n\r\n${body}`);
  }
}
