/** Two attesting ends over real TLS, and clients that misbehave. */
import { connect as connectTcp, type Socket } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import nacl from 'tweetnacl';
import type { Issuer, Validator } from '../../../actors/coordinator/ports/attestation.ts';
import { createProcessIssuer } from '../../../runtime/coordinator/attest/process-evidence.ts';
import { createValidator } from '../../../runtime/coordinator/attest/validator.ts';
import {
  listenTls,
  type AcceptedConnection,
  type ListenOptions,
} from '../../../runtime/coordinator/attested-tls/listener.ts';
import { attestedConnect } from '../../../runtime/coordinator/attested-tls/connect.ts';
import type { AttestedPeer } from '../../../runtime/coordinator/attested-tls/exchange.ts';
import { ATTESTED_PROTOCOL } from '../../../runtime/coordinator/attested-tls/limits.ts';
import {
  createTlsIdentity,
  tlsOptionsOf,
} from '../../../runtime/coordinator/attested-tls/tls-identity.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { until } from '../until.ts';

export const nodeKey = nacl.sign.keyPair();
export const SERVER_SPORE = 'aa'.repeat(32);
export const CLIENT_SPORE = 'bb'.repeat(32);

export const issuerOf = (spore: string): Issuer =>
  createProcessIssuer(nodeKey, { spore, binary: 'cc'.repeat(32), instance: 'i' }, systemClock);
export const validator: Validator = createValidator(
  {
    hardware: 'optional',
    process: { nodeKeys: [Buffer.from(nodeKey.publicKey).toString('hex')] },
  },
  { clock: systemClock },
);
export const clientIdentity = createTlsIdentity(Date.now());

export async function attestedWorld(
  options: Partial<ListenOptions> & { readonly validator?: Validator } = {},
) {
  const outcomes: (AttestedPeer | Error)[] = [];
  const sockets = new Set<Socket>();
  const note = (error: unknown): void => void outcomes.push(error as Error);
  const listener = await listenTls({
    host: '127.0.0.1',
    port: 0,
    identity: createTlsIdentity(Date.now()),
    issuer: issuerOf(SERVER_SPORE),
    clock: systemClock,
    onConnection: (connection: AcceptedConnection) => {
      connection.attest(options.validator ?? validator).then((peer) => outcomes.push(peer), note);
    },
    onRefused: note,
    ...options,
  });
  const { host, port } = listener;
  const keep = <One extends Socket>(socket: One): One => {
    sockets.add(socket);
    return socket.on('error', () => undefined);
  };
  return {
    listener,
    /** What the server's side came to, in order: a peer or an error. */
    outcomes,
    connect: async (own = {}) => {
      const connection = await attestedConnect({
        host,
        port,
        identity: clientIdentity,
        issuer: issuerOf(CLIENT_SPORE),
        validator,
        clock: systemClock,
        ...own,
      });
      keep(connection.socket);
      return connection;
    },
    /** A bare TLS client of the attested protocol. */
    tls: (own = {}) => {
      const { promise, resolve, reject } = Promise.withResolvers<TLSSocket>();
      const socket = connectTls({
        ...tlsOptionsOf(clientIdentity),
        host,
        port,
        rejectUnauthorized: false,
        ALPNProtocols: [ATTESTED_PROTOCOL],
        ...own,
      });
      keep(socket).once('secureConnect', () => resolve(socket));
      socket.once('error', reject);
      return promise;
    },
    tcp: () => {
      const { promise, resolve, reject } = Promise.withResolvers<Socket>();
      const socket = keep(connectTcp({ host, port }, () => resolve(socket)));
      socket.once('error', reject);
      return promise;
    },
    /** The next outcome of the server's side. */
    outcome: async () => {
      await until(() => outcomes.length > 0);
      return outcomes.shift() as AttestedPeer | Error;
    },
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      await listener.close();
    },
  };
}
