/**
 * The mesh's TLS client for its instances. It presents the edge's certificate, and accepts only a
 * certificate that the same mesh issued to the requested app.
 */
import { X509Certificate } from 'node:crypto';
import {
  createSecureContext,
  connect,
  type PeerCertificate,
  type SecureContext,
  type TLSSocket,
} from 'node:tls';
import type { OnReadOpts, Socket } from 'node:net';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { edgeError } from '../../edge/errors.ts';
import type { Target } from '../../edge/routing-table.ts';
import type { UpstreamTls } from '../../edge/upstream-tls.ts';
import type { IdentityPem } from './identity-files.ts';
import { spiffeIdIn, spiffeIdOfApp } from './spiffe-id.ts';

interface Identity {
  readonly notAfterMs: number;
  readonly context: SecureContext;
  readonly spiffeId: string;
  /** Resumable sessions by target. Each new certificate starts with none. */
  readonly sessions: WeakMap<Target, Session>;
}

/**
 * Resumption skips verification, so a session must not outlive the certificates that it was
 * verified with.
 */
interface Session {
  readonly ticket: Buffer;
  readonly notAfterMs: number;
}

/** The certificate that a server presents. */
export interface ServedCertificate {
  /** Lower-case hex. */
  readonly serialNumber: string;
  readonly notAfterMs: number;
}

const INSPECT_TIMEOUT_MS = 5_000;

export class MeshTls implements UpstreamTls {
  readonly #clock: Pick<Clock, 'now'>;
  /** For each socket, when the first of the two certificates expires. */
  readonly #expiries = new WeakMap<Socket, number>();
  #identity: Identity | undefined;

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  /** Switches to a new certificate. Open connections keep the old one. */
  setIdentity({ key, certificates, authorities }: IdentityPem, spiffeId: string): void {
    const context = createSecureContext({
      key,
      cert: certificates,
      ca: authorities,
      minVersion: 'TLSv1.3',
    });
    const notAfterMs = new X509Certificate(certificates).validToDate.getTime();
    this.#identity = { context, spiffeId, notAfterMs, sessions: new WeakMap() };
  }

  connect(target: Target, onread?: OnReadOpts): TLSSocket | undefined {
    const identity = this.#identity;
    // A server rejects an expired certificate only after the handshake, and gives no reason.
    if (identity === undefined || this.#clock.now() > identity.notAfterMs) return undefined;
    const { context, sessions } = identity;
    const due = spiffeIdOfApp(identity.spiffeId, target.app);
    const known = sessions.get(target);
    const resumed = known && known.notAfterMs > this.#clock.now() ? known : undefined;
    const socket = connect({
      host: target.host,
      port: target.port,
      secureContext: context,
      ALPNProtocols: ['http/1.1'],
      // The session belongs to this exact target, so a server that can resume it was verified
      // before.
      ...(resumed && { session: resumed.ticket }),
      ...(onread && { onread }),
      checkServerIdentity: (_, certificate) => identityFault(target, certificate, due),
    });
    socket.setNoDelay(true);
    const notAfterMs = (): number =>
      Math.min(
        identity.notAfterMs,
        resumed?.notAfterMs ?? Date.parse(socket.getPeerCertificate().valid_to),
      );
    return socket
      .once('secureConnect', () => this.#expiries.set(socket, notAfterMs()))
      .on('session', (ticket) => sessions.set(target, { ticket, notAfterMs: notAfterMs() }));
  }

  /** Returns the unverified certificate served on a local port, or undefined if there is none. */
  inspect(port: number): Promise<ServedCertificate | undefined> {
    const secureContext = this.#identity?.context;
    const socket = connect({
      host: '127.0.0.1',
      port,
      // This is safe because nothing is sent, and the purpose is to find expired certificates.
      rejectUnauthorized: false,
      ...(secureContext && { secureContext }),
    });
    return new Promise((resolve) => {
      socket.setTimeout(INSPECT_TIMEOUT_MS, () => socket.destroy());
      socket.on('error', () => resolve(undefined)).on('close', () => resolve(undefined));
      socket.once('secureConnect', () => {
        const shown = socket.getPeerX509Certificate();
        resolve(
          shown && {
            serialNumber: shown.serialNumber.toLowerCase(),
            notAfterMs: shown.validToDate.getTime(),
          },
        );
        socket.resume().end();
      });
    });
  }

  canReuse(socket: Socket): boolean {
    return this.#clock.now() < (this.#expiries.get(socket) ?? 0);
  }
}

function identityFault(
  { instance }: Target,
  certificate: PeerCertificate,
  due: string,
): Error | undefined {
  const found = spiffeIdIn(certificate);
  if (found === due) return undefined;
  return edgeError(
    'MESH_ERR_EDGE_UPSTREAM_IDENTITY',
    `Cannot connect to ${instance}: expected ${due}, but it presented ${found ?? 'no single SPIFFE ID'}.`,
  );
}
