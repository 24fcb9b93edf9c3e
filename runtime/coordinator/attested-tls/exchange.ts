/**
 * The exchange that attests both sides of a TLS 1.3 session before any application data is sent:
 *
 *     client → hello
 *     client ← hello
 *     client → evidence            the server validates it before issuing its own
 *     client ← accepted, evidence
 *     client → accepted
 *
 * A side that refuses sends an error code and closes. `reportDataOf` binds evidence to the session,
 * so both sides reject a relay that terminates TLS.
 */
import { randomBytes, createHash, createPublicKey } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type {
  Issuer,
  ProvenIdentity,
  Validator,
} from '../../../actors/coordinator/ports/attestation.ts';
import type { Evidence } from '../../../machines/coordinator/evidence.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { transportError } from './errors.ts';
import { NONCE_BYTES, OID_BYTES_MAX, CODE_BYTES_MAX, FRAME_BYTES_MAX } from './limits.ts';

const VERSION = 1;
const OID = /^[0-9]+(\.[0-9]+)+$/;

/** One side's means of issuing and validating evidence. */
export interface Attestor {
  readonly issuer: Issuer;
  /** Decides whether the peer's evidence is accepted. */
  readonly validator: Validator;
}

/** An attested peer. */
export interface AttestedPeer extends ProvenIdentity {
  /** The DER SubjectPublicKeyInfo of the peer's TLS key. */
  readonly publicKey: Uint8Array;
}

/**
 * Attests both sides. On failure, sends the peer an error code and closes the socket. Rejects with
 * MESH_ERR_TRANSPORT_CERTIFICATE, _FRAME, _NONCE, _CLOSED, _PEER_REFUSED, MESH_ERR_ATTEST_* or the
 * signal's reason.
 */
export async function exchangeEvidence(
  socket: TLSSocket,
  role: 'client' | 'server',
  ownPublicKey: Uint8Array,
  { issuer, validator }: Attestor,
  signal: AbortSignal,
): Promise<AttestedPeer> {
  try {
    const peerPublicKey = peerPublicKeyOf(socket);
    const ownNonce = randomBytes(NONCE_BYTES);
    const ownHello = Buffer.concat([Buffer.of(VERSION), ownNonce]);
    socket.write(encodeFrame('hello', ownHello));
    const hello = await readFrame(socket, 'hello', signal);
    if (hello.length !== 1 + NONCE_BYTES || hello[0] !== VERSION)
      throw transportError('MESH_ERR_TRANSPORT_FRAME', "The peer's hello has an unknown version.");
    const peerNonce = hello.subarray(1);
    if (peerNonce.equals(ownNonce))
      throw transportError(
        'MESH_ERR_TRANSPORT_NONCE',
        "The peer's hello repeats this side's nonce.",
      );
    const exported = exportedKeysOf(socket);
    const bound = (
      of: typeof role,
      ownNonce: Buffer,
      peerNonce: Buffer,
      ownPublicKey: Uint8Array,
    ) => reportDataOf(exported, { role: of, ownNonce, peerNonce, ownPublicKey });
    const ownEvidence = async (): Promise<Buffer> => {
      const reportData = bound(role, ownNonce, peerNonce, ownPublicKey);
      // Both sides use the same manifest, so the peer accepts the same evidence types as this side.
      const { type, bytes } = await issuer.issue(reportData, signal, validator.accepts);
      const oid = Buffer.from(type, 'latin1');
      return encodeFrame('evidence', Buffer.concat([Buffer.of(oid.length), oid, bytes]));
    };

    if (role === 'client') {
      socket.write(await ownEvidence());
      await readFrame(socket, 'accepted', signal);
    }
    const evidence = decodeEvidence(await readFrame(socket, 'evidence', signal));
    const peerRole = role === 'client' ? 'server' : 'client';
    const expected = bound(peerRole, peerNonce, ownNonce, peerPublicKey);
    const proven = await validator.validate(evidence, expected, signal);
    signal.throwIfAborted();
    const accepted = encodeFrame('accepted');
    if (role === 'client') await writeLastFrame(socket, accepted, signal);
    else {
      const reply = Buffer.concat([accepted, await ownEvidence()]);
      await Promise.all([
        writeLastFrame(socket, reply, signal),
        readFrame(socket, 'accepted', signal),
      ]);
    }
    return { ...proven, publicKey: peerPublicKey };
  } catch (error) {
    refuse(socket, error);
    throw error;
  }
}

function decodeEvidence(payload: Buffer): Evidence {
  const length = payload[0] ?? 0;
  const type = payload.subarray(1, 1 + length).toString('latin1');
  if (length > OID_BYTES_MAX || type.length !== length || !OID.test(type))
    throw transportError('MESH_ERR_TRANSPORT_FRAME', 'The evidence type is not a valid OID.');
  return { type, bytes: payload.subarray(1 + length) };
}

/** Sends the error code to the peer if possible, and closes the socket. Idempotent. */
export function refuse(socket: TLSSocket, error: unknown): void {
  // An earlier refusal is still being sent, and destroying the socket would lose it.
  if (socket.writableEnded) return;
  const code = codeOf(error);
  if (socket.writable && code?.startsWith('MESH_ERR_'))
    socket.end(encodeFrame('refused', Buffer.from(code, 'latin1')), () => socket.destroySoon());
  else socket.destroy();
}

/* Evidence is bound to the TLS session, the sender's role, both nonces and the sender's key. */

/** `answerer` is a server that attests to a client that does not attest itself. */
export type Role = 'client' | 'server' | 'answerer';

/** A domain separator, so that no other SHA-512 in this program can be confused with this one. */
const DOMAIN = 'mycelium-mesh/attested-tls/v1\0';
const ROLE_BYTES: Readonly<Record<Role, string>> = { client: 'c', server: 's', answerer: 'a' };

/** RFC 9266 §2: the unique channel binding of TLS 1.3. */
const CHANNEL_BINDING_LABEL = 'EXPORTER-Channel-Binding';
/**
 * One exporter label per role (RFC 8446 §7.5), so that one role's evidence is not valid for
 * another.
 */
const ROLE_LABELS: Readonly<Record<Role, string>> = {
  client: 'EXPORTER-mycelium-mesh-evidence-client',
  server: 'EXPORTER-mycelium-mesh-evidence-server',
  answerer: 'EXPORTER-mycelium-mesh-evidence-answerer',
};
const EXPORTER_BYTES = 32;

/** The side that the evidence is bound to. */
export interface BoundEnd<OwnRole extends Role = 'client' | 'server'> {
  readonly role: OwnRole;
  readonly ownNonce: Uint8Array;
  readonly peerNonce: Uint8Array;
  /** The SubjectPublicKeyInfo of that side's TLS key. */
  readonly ownPublicKey: Uint8Array;
}

/** Per-role secrets that only the two sides of a TLS session can derive. */
export type ExportedKeys<Roles extends Role = 'client' | 'server'> = Readonly<
  Record<'channelBinding' | Roles, Buffer>
>;

function exportKeys<Roles extends Role>(
  socket: TLSSocket,
  roles: readonly Roles[],
): ExportedKeys<Roles> {
  const secretOf = (label: string): Buffer =>
    socket.exportKeyingMaterial(EXPORTER_BYTES, label, Buffer.alloc(0));
  return {
    channelBinding: secretOf(CHANNEL_BINDING_LABEL),
    ...Object.fromEntries(roles.map((role) => [role, secretOf(ROLE_LABELS[role])])),
  } as ExportedKeys<Roles>;
}

/** Derives the secrets for both the client's and the server's evidence. */
export const exportedKeysOf = (socket: TLSSocket): ExportedKeys =>
  exportKeys(socket, ['client', 'server']);

/** Derives the secrets for the `answerer` role. Call this before HTTP/2 takes over the socket. */
export const answererKeysOf = (socket: TLSSocket): ExportedKeys<'answerer'> =>
  exportKeys(socket, ['answerer']);

/**
 * Returns SHA-512(domain ‖ role ‖ exporter(channel binding) ‖ exporter(role) ‖ own nonce ‖ peer
 * nonce ‖ SHA-256(own SPKI)). The input is unambiguous, because the domain is zero-terminated and
 * all other parts have a fixed length.
 */
export function reportDataOf<OwnRole extends Role>(
  exported: ExportedKeys<OwnRole>,
  end: BoundEnd<OwnRole>,
): Buffer {
  return createHash('sha512')
    .update(DOMAIN)
    .update(ROLE_BYTES[end.role])
    .update(exported.channelBinding)
    .update(exported[end.role])
    .update(end.ownNonce)
    .update(end.peerNonce)
    .update(createHash('sha256').update(end.ownPublicKey).digest())
    .digest();
}

/*
 * Frames between the TLS handshake and the first byte of HTTP/2:
 *
 *     type 1 ‖ length 4, big-endian ‖ payload
 *
 *     1 hello      version 1 (1) ‖ nonce 32
 *     2 evidence   length of the OID 1 ‖ OID, dotted ASCII ‖ evidence
 *     3 accepted   nothing
 *     4 refused    error code, ASCII
 *
 * Sizes are in bytes. A `refused` frame may replace any other. Bytes after the last frame stay in the
 * socket for the next reader.
 */

const TYPES = { hello: 1, evidence: 2, accepted: 3, refused: 4 } as const;
export type FrameType = keyof typeof TYPES;

const HEADER_BYTES = 5;
const PAYLOAD_BYTES_MAX: Readonly<Record<number, number>> = {
  [TYPES.hello]: 1 + NONCE_BYTES,
  [TYPES.evidence]: FRAME_BYTES_MAX,
  [TYPES.accepted]: 0,
  [TYPES.refused]: CODE_BYTES_MAX,
};
const CODE = /^[A-Z][A-Z0-9_]{2,63}$/;
const EVENTS = ['readable', 'end', 'close', 'error'] as const;

/** Encodes one frame. */
export function encodeFrame(type: FrameType, payload: Uint8Array = Buffer.alloc(0)): Buffer {
  const frame = Buffer.allocUnsafe(HEADER_BYTES + payload.length);
  frame.writeUInt8(TYPES[type]);
  frame.writeUInt32BE(payload.length, 1);
  frame.set(payload, HEADER_BYTES);
  return frame;
}

/**
 * Writes a frame and resolves when the write has completed. Await this before handing the socket to
 * HTTP/2, which takes over the native handle. A write that completes after that aborts the process.
 */
async function writeLastFrame(
  socket: TLSSocket,
  frame: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const abort = (): void => reject(signal.reason as Error);
  signal.addEventListener('abort', abort, { once: true });
  socket.write(frame, (cause) => {
    if (cause) reject(closedError(cause));
    else resolve();
  });
  try {
    signal.throwIfAborted();
    await promise;
  } finally {
    signal.removeEventListener('abort', abort);
  }
}

/**
 * Reads the next frame's payload. It never reads past the frame, or allocates more than the frame
 * type allows. Rejects with MESH_ERR_TRANSPORT_FRAME, _CLOSED, _PEER_REFUSED or the signal's
 * reason.
 */
async function readFrame(socket: TLSSocket, type: FrameType, signal: AbortSignal): Promise<Buffer> {
  const header = await readBytes(socket, HEADER_BYTES, signal);
  const found = header.readUInt8();
  const length = header.readUInt32BE(1);
  if (found !== TYPES[type] && found !== TYPES.refused)
    throw frameError(`expected type ${type}, found ${found}`);
  if (length > (PAYLOAD_BYTES_MAX[found] ?? 0))
    throw frameError(`${length} bytes is too long for a frame of type ${found}`);
  const payload = length === 0 ? Buffer.alloc(0) : await readBytes(socket, length, signal);
  if (found !== TYPES.refused) return payload;
  const code = payload.toString('latin1');
  throw transportError(
    'MESH_ERR_TRANSPORT_PEER_REFUSED',
    `The peer refused the attestation with ${CODE.test(code) ? code : 'no error code'}.`,
    { details: { code: CODE.test(code) ? code : null } },
  );
}

/** Reads exactly `count` bytes in paused mode, and leaves the rest in the socket. */
async function readBytes(socket: TLSSocket, count: number, signal: AbortSignal): Promise<Buffer> {
  for (;;) {
    signal.throwIfAborted();
    const bytes = socket.read(count) as Buffer | null;
    if (bytes?.length === count) return bytes;
    // A stream that has ended returns whatever is left, even if it is less than requested.
    if (bytes !== null || socket.readableEnded || socket.destroyed) throw closedError();
    await readable(socket, signal);
  }
}

/** Resolves when the socket may have more data, or has closed. */
async function readable(socket: TLSSocket, signal: AbortSignal): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const wake = (): void => resolve();
  for (const event of EVENTS) socket.on(event, wake);
  signal.addEventListener('abort', wake, { once: true });
  try {
    await promise;
  } finally {
    for (const event of EVENTS) socket.off(event, wake);
    signal.removeEventListener('abort', wake);
  }
}

const frameError = (found: string): Error =>
  transportError('MESH_ERR_TRANSPORT_FRAME', `Invalid attestation frame: ${found}.`);

function closedError(cause?: Error): Error {
  const found = 'The peer closed the connection during attestation.';
  return transportError('MESH_ERR_TRANSPORT_CLOSED', found, { cause });
}

/*
 * Extracts the peer's TLS key as SubjectPublicKeyInfo, at a fraction of the cost of a full parse.
 */

/**
 * The SubjectPublicKeyInfo prefixes of the key types that leaves may have (RFC 5480 §2.1, RFC 8410
 * §4). A prefix determines the algorithm, the curve and the point format.
 */
const KINDS = [
  { start: '3059301306072a8648ce3d020106082a8648ce3d03010703420004', bytes: 91 },
  { start: '3076301006072a8648ce3d020106052b8104002203620004', bytes: 120 },
  { start: '302a300506032b6570032100', bytes: 44 },
].map(({ start, bytes }) => ({ start: Buffer.from(start, 'hex'), bytes }));

/** Fields of TBSCertificate before the key: version, serial, algorithm, issuer, validity, subject. */
const FIELDS_BEFORE_KEY = 6;

const certificates = new WeakMap<TLSSocket, Buffer>();

/**
 * Returns the peer's DER certificate, or `undefined` if it presented none. Always use this function
 * instead of the socket, whose getters return nothing after the first getPeerX509Certificate().
 */
export function peerCertificateOf(socket: TLSSocket): Buffer | undefined {
  const known = certificates.get(socket);
  if (known !== undefined) return known;
  const raw = socket.getPeerX509Certificate()?.raw;
  if (raw !== undefined) certificates.set(socket, raw);
  return raw;
}

/**
 * Returns the DER SubjectPublicKeyInfo of the key that the peer proved it holds. Throws
 * MESH_ERR_TRANSPORT_CERTIFICATE if there is no certificate or the key type is unsupported.
 */
export function peerPublicKeyOf(socket: TLSSocket): Buffer {
  const certificate = peerCertificateOf(socket);
  if (certificate === undefined) throw certificateError('presented no certificate');
  const key = publicKeyIn(certificate);
  const isKnown = KINDS.some(
    ({ start, bytes }) => key.length === bytes && key.subarray(0, start.length).equals(start),
  );
  if (isKnown) return key;
  throw certificateError('presented a key that is not P-256, P-384 or Ed25519');
}

/**
 * The allowed RSA key sizes. Smaller keys are weak, and larger ones are slow enough for a denial of
 * service.
 */
const RSA_BITS = { least: 2048, most: 8192 };

/**
 * Returns the key of an unattested client, or `undefined` if it presented no certificate. RSA keys
 * of 2048 to 8192 bits are also allowed, because seed share owners use them. Throws
 * MESH_ERR_TRANSPORT_CERTIFICATE.
 */
export function clientPublicKeyOf(socket: TLSSocket): Buffer | undefined {
  const certificate = peerCertificateOf(socket);
  if (certificate === undefined) return undefined;
  const key = publicKeyIn(certificate);
  return isRsaKey(key) ? key : peerPublicKeyOf(socket);
}

/** SEQUENCE { SEQUENCE { OID rsaEncryption (RFC 8017 §A.1) … */
const RSA_OID = Buffer.from('06092a864886f70d010101', 'hex');

function isRsaKey(spki: Buffer): boolean {
  if (!spki.subarray(0, 32).includes(RSA_OID)) return false;
  const key = createPublicKey({ key: spki, type: 'spki', format: 'der' });
  const bits = key.asymmetricKeyDetails?.modulusLength ?? 0;
  // Require the canonical encoding, because a manifest identifies a key by its bytes.
  return (
    bits >= RSA_BITS.least &&
    bits <= RSA_BITS.most &&
    key.export({ type: 'spki', format: 'der' }).equals(spki)
  );
}

/**
 * Locates the key in a certificate. OpenSSL has already parsed the certificate, so it is valid DER.
 */
function publicKeyIn(certificate: Buffer): Buffer {
  const body = contentAt(certificate, contentAt(certificate, 0).from);
  let { from } = body;
  for (let field = 0; field < FIELDS_BEFORE_KEY; field++) from = contentAt(certificate, from).to;
  return certificate.subarray(from, contentAt(certificate, from).to);
}

/** Returns the start and end of the content of the element at an offset (X.690 §8.1.3). */
function contentAt(der: Buffer, at: number): { readonly from: number; readonly to: number } {
  const first = der[at + 1] ?? 0;
  if (first < 0x80) return { from: at + 2, to: at + 2 + first };
  const octets = first & 0x7f;
  if (octets === 0 || octets > 4 || at + 2 + octets > der.length)
    throw certificateError('presented a malformed certificate');
  const from = at + 2 + octets;
  return { from, to: from + der.readUIntBE(at + 2, octets) };
}

const certificateError = (found: string): Error =>
  transportError(
    'MESH_ERR_TRANSPORT_CERTIFICATE',
    `Cannot attest the connection: the peer ${found}.`,
  );
