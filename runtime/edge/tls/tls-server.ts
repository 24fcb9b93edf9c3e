import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { ACME_PROTOCOL, HANDSHAKE, PROTOCOLS, type Certificates } from './certificates.ts';
import type { CertifiedKey } from './certified-key.ts';

const keyOf = ({ remoteAddress, remotePort }: Socket): string =>
  `${remoteAddress ?? ''} ${String(remotePort)}`;

/** Performs TLS handshakes on connections that were accepted elsewhere. */
export class TlsServer {
  readonly #certificates: Certificates;
  /**
   * Selects the certificate by SNI. With only one certificate, `#single` is used because it is
   * cheaper.
   */
  readonly #bySni: Server;
  readonly #single: Server;
  readonly #forChallenges: Server;
  /** Callbacks for pending handshakes, by remote address and port. */
  readonly #waiting = new Map<string, (socket: Socket) => void>();

  /** Options that let sessions resume after a certificate change, and in other processes. */
  readonly #shared;
  #defaultCertificate: CertifiedKey | undefined;

  constructor(certificates: Certificates, handshakeTimeoutMs: number) {
    this.#certificates = certificates;
    const { ticketKeys } = certificates;
    this.#shared = { ...HANDSHAKE, ticketKeys, sessionIdContext: 'mycelium' };
    const options = { ...this.#shared, handshakeTimeout: handshakeTimeoutMs };
    const secured = (socket: TLSSocket): void => this.#secured(socket);
    this.#single = createServer({ ...options, ALPNProtocols: PROTOCOLS }, secured);
    this.#bySni = createServer(
      {
        ...options,
        ALPNProtocols: PROTOCOLS,
        SNICallback: (name, callback) =>
          callback(null, certificates.contextFor(name.toLowerCase())),
      },
      secured,
    );
    this.#forChallenges = createServer({
      ...options,
      ALPNProtocols: [ACME_PROTOCOL],
      SNICallback: (name, callback) => callback(null, certificates.alpnChallenges.get(name)),
    });
    // The handshake has already told the client why it failed, so just close the socket.
    for (const server of [this.#single, this.#bySni, this.#forChallenges])
      server.on('tlsClientError', (_, socket) => socket.destroy());
  }

  /**
   * Calls `onSecure` when the handshake completes. If the handshake fails, the socket is closed.
   */
  secure(socket: Socket, onSecure: (socket: Socket) => void): void {
    const isChallenge = this.#certificates.alpnChallenges.size > 0 && isAcmeChallenge(socket);
    if (isChallenge) return void this.#forChallenges.emit('connection', socket);
    const key = keyOf(socket);
    this.#waiting.set(key, onSecure);
    socket.once('close', () => this.#waiting.delete(key));
    this.#useDefault();
    const server = this.#certificates.count === 1 ? this.#single : this.#bySni;
    server.emit('connection', socket);
    return undefined;
  }

  /** Updates the default certificate, which is served to clients that send no SNI. */
  #useDefault(): void {
    const { first } = this.#certificates;
    if (first === this.#defaultCertificate || first === undefined) return;
    this.#defaultCertificate = first;
    for (const server of [this.#single, this.#bySni])
      server.setSecureContext({ ...this.#shared, cert: first.cert, key: first.key });
  }

  #secured(socket: TLSSocket): void {
    const onSecure = this.#waiting.get(keyOf(socket));
    if (onSecure === undefined) socket.destroy();
    else onSecure(socket);
  }
}

/** Peeks at the unread ClientHello to see whether it requests the ACME protocol. */
function isAcmeChallenge(socket: Socket): boolean {
  const hello = socket.read() as Buffer | null;
  if (hello === null) return false;
  socket.unshift(hello);
  return hello.includes(ACME_PROTOCOL);
}
