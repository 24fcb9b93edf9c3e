/**
 * Request authentication for the relay. A peer signs each request in the header `authorization:
 * Mesh-Ed25519 …`. The signature covers the DSSE pre-authentication encoding of these lines:
 *
 *     http://127.0.0.1:7070     the relay's address, as the client knows it
 *     POST
 *     /envelopes                path and query, as sent
 *     e3b0c442…                 SHA-256 of the body, lower-case hex
 *     1800000000000             milliseconds since the epoch
 *     00112233…                 a 16-byte nonce, lower-case hex
 *
 * The address is signed so that a relay cannot replay its clients' requests at another relay.
 */
import { hash } from 'node:crypto';
import { relayError } from '../../../machines/gossip/relay-errors.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { preAuthEncoding } from '../../../machines/workload/dsse.ts';
import { verifyEd25519 } from '../../system/ed25519.ts';
import { isKeyOf, peerIdOf, type PeerKey } from '../envelope-crypto.ts';
import type { RelayLimits } from './limits.ts';

/** The DSSE payload type, which keeps a request signature from being valid for an envelope. */
const REQUEST_PAYLOAD_TYPE = 'application/vnd.mycelium-mesh.relay-request.v1';

/** The signed parts of a request. */
export interface RequestFacts {
  /** The relay's address, including any base path, without a trailing slash. */
  readonly relay: string;
  readonly method: string;
  /** Path and query, relative to the relay's base path. */
  readonly path: string;
  readonly bodyHash: string;
  readonly timeMs: number;
  readonly nonce: string;
}

/** A parsed, unverified `authorization` header. */
interface RequestProof extends Pick<RequestFacts, 'bodyHash' | 'timeMs' | 'nonce'> {
  /** Raw public key, lower-case hex. */
  readonly key: string;
  readonly signature: Uint8Array;
}

/** The response header that carries the relay's time, in milliseconds since the epoch. */
export const TIME_FIELD = 'mesh-time';

const EMPTY_BODY = hash('sha256', '');

/** SHA-256 of a body, lower-case hex. */
export const requestBodyHash = (body: Uint8Array | undefined): string =>
  body === undefined ? EMPTY_BODY : hash('sha256', body);

function signedBytes(facts: RequestFacts): Uint8Array {
  const { relay, method, path, bodyHash, timeMs, nonce } = facts;
  const lines = [relay, method, path, bodyHash, String(timeMs), nonce];
  return preAuthEncoding(REQUEST_PAYLOAD_TYPE, Buffer.from(lines.join('\n')));
}

/** Returns the value of the `authorization` header. */
export function signRequest(facts: RequestFacts, key: PeerKey): string {
  const signature = Buffer.from(key.sign(signedBytes(facts))).toString('base64');
  const publicKey = Buffer.from(key.publicKey).toString('hex');
  return (
    `Mesh-Ed25519 key=${publicKey},time=${facts.timeMs},nonce=${facts.nonce}` +
    `,body=${facts.bodyHash},signature=${signature}`
  );
}

const FIELD = new RegExp(
  '^Mesh-Ed25519 key=([0-9a-f]{64}),time=(0|[1-9][0-9]{0,15}),nonce=([0-9a-f]{32}),' +
    'body=([0-9a-f]{64}),signature=([A-Za-z0-9+/]{86}==)$',
);

/** Parses the `authorization` header. Throws MESH_ERR_RELAY_PROOF. */
function parseProof(field: string | undefined): RequestProof {
  const [, key, time, nonce, bodyHash, signature] = FIELD.exec(field ?? '') ?? [];
  if (!key || !time || !nonce || !bodyHash || !signature)
    throw relayError(
      'MESH_ERR_RELAY_PROOF',
      `Invalid request: ${field === undefined ? 'it is not signed' : 'its authorization header is malformed'}.`,
    );
  const octets = Buffer.from(signature, 'base64');
  return { key, timeMs: Number(time), nonce, bodyHash, signature: octets };
}

/**
 * Returns the ID of the peer that signed this request for one of the relay's addresses. Throws
 * MESH_ERR_RELAY_PROOF.
 */
function provePeer(
  proof: RequestProof,
  request: Pick<RequestFacts, 'method' | 'path'>,
  relays: readonly string[],
): string {
  const key = Buffer.from(proof.key, 'hex');
  const peer = peerIdOf(key);
  const isSigned =
    isKeyOf(key, peer) &&
    relays.some((relay) =>
      verifyEd25519(key, signedBytes({ ...proof, ...request, relay }), proof.signature),
    );
  if (isSigned) return peer;
  throw relayError(
    'MESH_ERR_RELAY_PROOF',
    `The signature of ${request.method} ${request.path} from ${peer} is not valid for this ` +
      `request to ${relays.join(' or ')}.`,
  );
}

/** A request whose body has not been read yet. */
export interface RequestHead {
  readonly method: string;
  /** Path and query, as sent. */
  readonly path: string;
  readonly authorization: string | undefined;
}

/** The authenticated peer and the body hash that it signed. */
export interface Admitted {
  readonly peer: string;
  /** Raw public key, lower-case hex. */
  readonly key: string;
  readonly bodyHash: string;
}

/**
 * Authenticates a request from its headers before any of the body is read, so that only
 * authenticated peers can send a body.
 */
export class Admission {
  readonly #clock: Clock;
  readonly #relays: () => readonly string[];
  readonly #replays: ReplayGuard;
  readonly #requests: Rates;
  readonly #envelopes: Rates;

  /** `relays` returns the addresses by which clients know this relay. */
  constructor(limits: RelayLimits, clock: Clock, relays: () => readonly string[]) {
    this.#clock = clock;
    this.#relays = relays;
    this.#replays = new ReplayGuard(limits, clock.now());
    const peersMax = limits.ratedPeersMax;
    const { requestsPerSecond, requestsBurst, envelopesPerSecond, envelopesBurst } = limits;
    this.#requests = new Rates({ perSecond: requestsPerSecond, burst: requestsBurst, peersMax });
    this.#envelopes = new Rates({ perSecond: envelopesPerSecond, burst: envelopesBurst, peersMax });
  }

  get nonces(): number {
    return this.#replays.size;
  }

  /** Throws MESH_ERR_RELAY_PROOF, _CLOCK, _REPLAYED or _RATE. */
  admit({ authorization, ...request }: RequestHead): Admitted {
    const proof = parseProof(authorization);
    this.#replays.checkTime(proof.timeMs, this.#clock.now());
    const peer = provePeer(proof, request, this.#relays());
    // The order matters: a replay must not use up its victim's rate limit, and a flood must not
    // fill the nonce cache.
    this.#replays.refuseReplayed(proof);
    this.#requests.take(peer, 1, this.#clock.monotonicNow());
    this.#replays.admit(proof);
    return { peer, key: proof.key, bodyHash: proof.bodyHash };
  }

  /** Throws MESH_ERR_RELAY_FORBIDDEN unless the inbox is the peer's own. */
  static own(admitted: Admitted, inbox: string): string {
    if (admitted.peer === inbox) return inbox;
    throw relayError(
      'MESH_ERR_RELAY_FORBIDDEN',
      `Cannot open the inbox of ${inbox}: the request was signed by ${admitted.peer}.`,
    );
  }

  /** Throws MESH_ERR_RELAY_RATE. */
  takeEnvelopes({ peer }: Admitted, count: number): void {
    this.#envelopes.take(peer, count, this.#clock.monotonicNow());
  }
}

type Stamp = Pick<RequestProof, 'key' | 'nonce' | 'timeMs'>;

/** Nonces are grouped by second, so that a whole second can be evicted at once. */
const BUCKET_MS = 1000;
const secondOf = (timeMs: number): number => Math.floor(timeMs / BUCKET_MS);

/**
 * Accepts each signed request only once. A request is valid while its time is inside the window,
 * and its nonce is remembered for as long. If the cache is full, the oldest second is evicted and
 * requests from that second are rejected. A flood therefore shortens the window but never allows a
 * replay.
 */
export class ReplayGuard {
  readonly #limits: Pick<RelayLimits, 'behindMs' | 'aheadMs' | 'noncesMax'>;
  readonly #buckets = new Map<number, Set<string>>();
  #size = 0;
  /** Requests before this time are refused. */
  #minimumMs = 0;

  /**
   * Requests signed before `startedAtMs` are rejected, because a previous process may have accepted
   * them.
   */
  constructor(
    limits: Pick<RelayLimits, 'behindMs' | 'aheadMs' | 'noncesMax'>,
    startedAtMs: number,
  ) {
    this.#limits = limits;
    this.#minimumMs = startedAtMs;
  }

  get size(): number {
    return this.#size;
  }

  /** Throws MESH_ERR_RELAY_CLOCK, with the relay's time, if `timeMs` is outside the window. */
  checkTime(timeMs: number, nowMs: number): void {
    const { behindMs, aheadMs } = this.#limits;
    this.#forgetBefore(nowMs - behindMs);
    if (timeMs >= this.#minimumMs && timeMs <= nowMs + aheadMs) return;
    throw relayError(
      'MESH_ERR_RELAY_CLOCK',
      `The request was signed ${nowMs - timeMs} ms ago, which is outside the accepted window. The relay's time is ${nowMs}.`,
      { details: { nowMs } },
    );
  }

  /** Throws MESH_ERR_RELAY_REPLAYED if the request was already seen. */
  refuseReplayed({ key, nonce, timeMs }: Stamp): void {
    if (this.#buckets.get(secondOf(timeMs))?.has(`${key}${nonce}`))
      throw relayError('MESH_ERR_RELAY_REPLAYED', `The request's nonce ${nonce} was already used.`);
  }

  /** Records an authenticated request. Throws MESH_ERR_RELAY_REPLAYED if it was already seen. */
  admit(stamp: Stamp): void {
    this.refuseReplayed(stamp);
    const second = secondOf(stamp.timeMs);
    const bucket = this.#buckets.get(second) ?? new Set<string>();
    bucket.add(`${stamp.key}${stamp.nonce}`);
    this.#buckets.set(second, bucket);
    this.#size++;
    while (this.#size > this.#limits.noncesMax) this.#forgetOldest();
  }

  #forgetOldest(): void {
    let oldest = Number.POSITIVE_INFINITY;
    for (const second of this.#buckets.keys()) oldest = Math.min(oldest, second);
    this.#forgetBefore((oldest + 1) * BUCKET_MS);
  }

  #forgetBefore(timeMs: number): void {
    if (timeMs <= this.#minimumMs) return;
    this.#minimumMs = timeMs;
    for (const [second, { size }] of this.#buckets) {
      if ((second + 1) * BUCKET_MS > timeMs) continue;
      this.#buckets.delete(second);
      this.#size -= size;
    }
  }
}

/** A per-peer rate limit. */
export interface Rate {
  readonly perSecond: number;
  readonly burst: number;
  /** The number of peers tracked. An evicted peer starts again with a full burst. */
  readonly peersMax: number;
}

interface Bucket {
  tokens: number;
  atMs: number;
}

/** Token buckets by peer. */
export class Rates {
  readonly #rate: Rate;
  readonly #buckets = new Map<string, Bucket>();

  constructor(rate: Rate) {
    this.#rate = rate;
  }

  /**
   * Takes tokens, or throws MESH_ERR_RELAY_RATE with the time to wait. `nowMs` must be monotonic.
   */
  take(peer: string, count: number, nowMs: number): void {
    const { perSecond, burst, peersMax } = this.#rate;
    const known = this.#buckets.get(peer);
    const refilled = known ? known.tokens + ((nowMs - known.atMs) * perSecond) / 1000 : burst;
    const tokens = Math.min(burst, refilled);
    const isAllowed = tokens >= Math.min(count, burst);
    // Reinsert, so that the map stays in least-recently-used order.
    this.#buckets.delete(peer);
    this.#buckets.set(peer, { tokens: isAllowed ? tokens - count : tokens, atMs: nowMs });
    const oldest = this.#buckets.keys().next();
    if (this.#buckets.size > peersMax && !oldest.done) this.#buckets.delete(oldest.value);
    if (isAllowed) return;
    const retryAfterMs = Math.ceil(((Math.min(count, burst) - tokens) * 1000) / perSecond);
    throw relayError(
      'MESH_ERR_RELAY_RATE',
      `${peer} exceeded its rate limit of ${perSecond} per second: it requested ${count} and has ${Math.floor(tokens)} left.`,
      { retryAfterMs },
    );
  }
}
