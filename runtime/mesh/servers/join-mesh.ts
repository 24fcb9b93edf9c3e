/**
 * Makes a server part of a multi-server mesh, either by founding one or by joining with an
 * invitation.
 */
import { createPrivateKey, createPublicKey, randomBytes, X509Certificate } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { request as httpsRequest } from 'node:https';
import { createServer, isIP } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import { dirname } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { certifyServer, createServerAuthority, keyHashOf } from './ca.ts';
import { serverError } from './errors.ts';
import { NO_JOINS, readInvitation, type Invitation } from './invitation.ts';
import {
  SERVER_PORT,
  ServerIdentity,
  createServerKey,
  type GivenStore,
} from './server-identity.ts';
import { listenAt } from './server-listener.ts';

const CONNECT_TIMEOUT_MS = 5_000;
const JOIN_TIMEOUT_MS = 20_000;

/** The request of a joining server. */
export interface JoinRequest {
  readonly id: string;
  readonly secret: string;
  readonly name: string;
  readonly address: string;
  /** The server's public key, in PEM. */
  readonly publicKey: string;
}

/** The response to a successful join. */
export interface JoinResponse {
  readonly mesh: string;
  readonly ca: string;
  readonly certificate: string;
  readonly voters: readonly string[];
  /** The key that encrypts app secrets, in base64. */
  readonly secrets: string;
  /** Set if the mesh uses an external etcd. */
  readonly store?: GivenStore;
}

/** The settings of a server that is founding or joining a mesh. */
export interface NewServer {
  readonly home: string;
  /** The path of the key that encrypts app secrets. */
  readonly secrets: string;
  readonly name: string | undefined;
  /** The address at which other servers reach it. Default: its own address. */
  readonly advertise?: string | undefined;
  /** Returns the names of its agents. */
  readonly agentsOf: (server: string) => readonly string[];
}

/**
 * The given name, or the first label of the hostname. Throws MESH_ERR_MACHINE_JOIN if it is
 * invalid.
 */
function nameOf(given: string | undefined): string {
  const name = given ?? hostname().toLowerCase().split('.')[0] ?? '';
  if (isName(name) && name !== 'local') return name;
  throw serverError(
    'MESH_ERR_MACHINE_JOIN',
    `"${name}" is not a valid server name: use lower-case letters, digits and inner hyphens, and not "local".`,
    { hint: 'Set a name with --name NAME.' },
  );
}

/**
 * Throws MESH_ERR_MACHINE_ADDRESS unless the address belongs to this server. An address on an
 * unplugged interface is accepted.
 */
export async function checkAddress(address: string, hint?: string): Promise<void> {
  const listener = createServer();
  const isOwn =
    isUnicast(address) &&
    (await new Promise<boolean>((resolve) => {
      listener.once('error', () => resolve(false)).listen(0, address, () => resolve(true));
    }));
  listener.close();
  if (isOwn) return;
  const own = Object.values(networkInterfaces()).flatMap((rows) =>
    (rows ?? []).map((row) => row.address),
  );
  throw serverError(
    'MESH_ERR_MACHINE_ADDRESS',
    `${address} is not an IP address of this server, which has ${own.join(', ')}.`,
    {
      hint:
        hint ??
        'Choose one of these with --address. Behind NAT, also set --advertise to the address that other servers can reach.',
    },
  );
}

const isUnicast = (address: string): boolean => isIP(address) !== 0 && !/^[0.:]+$/.test(address);

/** The address settings of a server that listens on `own`. Throws MESH_ERR_MACHINE_ADDRESS. */
export function addressesOf(own: string, advertise = own) {
  if (!isUnicast(advertise))
    throw serverError(
      'MESH_ERR_MACHINE_ADDRESS',
      `--advertise ${advertise} is not an IP address.`,
      {
        hint: 'Specify the IP address at which the other servers reach this one.',
      },
    );
  return { address: advertise, ...(advertise !== own && { listen: own }) };
}

/** Creates a mesh that other servers can join. */
export async function foundMesh(
  server: NewServer,
  own: string,
  store?: GivenStore,
): Promise<ServerIdentity> {
  await checkAddress(own);
  const host = addressesOf(own, server.advertise);
  const name = nameOf(server.name);
  const mesh = `mesh-${randomBytes(8).toString('hex')}`;
  const nowMs = Date.now();
  const authority = createServerAuthority(mesh, nowMs);
  const key = createServerKey();
  const publicKey = createPublicKey(createPrivateKey(key));
  const settings = { mesh, name, ...host, nodes: server.agentsOf(name), voters: [host.address] };
  return ServerIdentity.create(server.home, settings, {
    ca: authority.certificate,
    authorityKey: authority.key,
    key,
    store,
    certificate: certifyServer(authority, { mesh, name, ...host, publicKey }, nowMs),
  });
}

/** Joins the mesh of an invitation. Rejects with MESH_ERR_MACHINE_JOIN. */
export async function joinMesh(
  server: NewServer,
  token: string,
  givenAddress: string | undefined,
): Promise<ServerIdentity> {
  const invitation = readInvitation(token);
  const name = nameOf(server.name);
  if (givenAddress !== undefined) await checkAddress(givenAddress);
  for (let { addresses } = invitation; ;) {
    const connection = await connectToMesh({ ...invitation, addresses });
    addresses = addresses.slice(addresses.indexOf(connection.host) + 1);
    try {
      return await joinThrough(connection, invitation, { ...server, name }, givenAddress);
    } catch (error) {
      // A server may have left the quorum since the invitation was created.
      if (errorMessage(error) !== NO_JOINS || addresses.length === 0) throw error;
    }
  }
}

async function joinThrough(
  { socket, ca }: Connection,
  invitation: Invitation,
  server: NewServer & { readonly name: string },
  givenAddress: string | undefined,
): Promise<ServerIdentity> {
  const { name } = server;
  const own = givenAddress ?? socket.localAddress?.replace(/^::ffff:/, '') ?? '';
  const key = createServerKey();
  const publicKey = createPublicKey(createPrivateKey(key)).export({ type: 'spki', format: 'pem' });
  mkdirSync(dirname(server.secrets), { recursive: true, mode: 0o700 });
  // The mesh probes this port to check that this server is reachable, and other servers may connect
  // too. Destroy those connections: with unread data, `end()` would never close them or the
  // listener.
  const probe = createServer((caller) => caller.destroy());
  try {
    const host = addressesOf(own, server.advertise);
    await listenAt(probe, own);
    const { id, secret } = invitation;
    const joined = await requestJoin(socket, {
      id,
      secret,
      name,
      address: host.address,
      publicKey,
    });
    if (joined.ca !== ca) throw refusal('the response names a different certificate authority');
    const { mesh, voters, certificate, secrets, store } = joined;
    const sealing = Buffer.from(secrets, 'base64');
    await writeFileAtomic(server.secrets, sealing, { mode: 0o600 });
    const settings = { mesh, name, ...host, nodes: server.agentsOf(name), voters };
    return await ServerIdentity.create(server.home, settings, { ca, key, certificate, store });
  } finally {
    socket.destroy();
    await new Promise((resolve) => {
      probe.close(resolve);
    });
  }
}

const refusal = (found: string, cause?: unknown): Error =>
  serverError('MESH_ERR_MACHINE_JOIN', `Joining the mesh failed: ${found}.`, { cause });

interface Connection {
  readonly host: string;
  readonly socket: TLSSocket;
  readonly ca: string;
}

/** Connects to the first server that presents a certificate from the CA named in the invitation. */
async function connectToMesh(invitation: Invitation): Promise<Connection> {
  const tried: string[] = [];
  for (const host of invitation.addresses)
    try {
      const socket = await connectTo(host);
      const ca = authorityOf(socket);
      if (ca !== undefined && keyHashOf(ca) === invitation.authorityHash)
        return { host, socket, ca: ca.toString() };
      socket.destroy();
      tried.push(`${host}:${SERVER_PORT} belongs to another mesh`);
    } catch (error) {
      tried.push(`${host}:${SERVER_PORT}: ${errorMessage(error)}`);
    }
  throw refusal(`none of its servers responded (${tried.join('; ')})`);
}

function connectTo(host: string): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    // The peer is authenticated solely by the CA key hash in the invitation.
    const socket = connect({ host, port: SERVER_PORT, rejectUnauthorized: false });
    const timer = setTimeout(
      () => socket.destroy(new Error(`no response within ${CONNECT_TIMEOUT_MS / 1_000} s`)),
      CONNECT_TIMEOUT_MS,
    );
    socket.once('secureConnect', () => {
      clearTimeout(timer);
      resolve(socket);
    });
    socket.on('error', (error) => {
      clearTimeout(timer);
      reject(error);
    });
  });
}

/**
 * The CA certificate that signed the peer's certificate, or undefined if the peer presented none
 * that did.
 */
function authorityOf(socket: TLSSocket): X509Certificate | undefined {
  const presented = socket.getPeerCertificate(true);
  const raw = presented.issuerCertificate?.raw as Buffer | undefined;
  if (raw === undefined) return undefined;
  const ca = new X509Certificate(raw);
  return new X509Certificate(presented.raw).verify(ca.publicKey) ? ca : undefined;
}

async function requestJoin(socket: TLSSocket, request: JoinRequest): Promise<JoinResponse> {
  const signal = AbortSignal.timeout(JOIN_TIMEOUT_MS);
  const { status, text } = await new Promise<{ status: number; text: string }>(
    (resolve, reject) => {
      const sent = httpsRequest(
        { path: '/join', method: 'POST', createConnection: () => socket, signal },
        (response) => {
          let text = '';
          response
            .setEncoding('utf8')
            .on('data', (chunk: string) => (text += chunk))
            .on('end', () => resolve({ status: response.statusCode ?? 0, text }));
        },
      );
      sent.on('error', (cause) => reject(refusal(cause.message, cause)));
      sent.end(JSON.stringify(request));
    },
  );
  const body = JSON.parse(text) as JoinResponse & { message?: string; hint?: string };
  if (status === 200) return body;
  throw serverError(
    'MESH_ERR_MACHINE_JOIN',
    body.message ?? `The mesh responded with status ${status}.`,
    {
      ...(body.hint !== undefined && { hint: body.hint }),
    },
  );
}

/** Probes a server's port. Resolves to undefined if it is reachable, or to the reason why not. */
export async function whyUnreachable(host: string): Promise<string | undefined> {
  const { connect: connectTcp } = await import('node:net');
  if (isIP(host) === 0) return `"${host}" is not an IP address`;
  return new Promise((resolve) => {
    const socket = connectTcp({ host, port: SERVER_PORT });
    const end = (found?: string): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(found);
    };
    const timer = setTimeout(
      () => end(`no response within ${CONNECT_TIMEOUT_MS / 1_000} s`),
      CONNECT_TIMEOUT_MS,
    );
    socket.once('connect', () => end()).on('error', (error) => end(error.message));
  });
}
