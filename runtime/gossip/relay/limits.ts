/** The limits of a relay. Times are in milliseconds and sizes in bytes. */
export interface RelayLimits {
  /** Concurrent connections. Further ones are closed immediately. */
  readonly connectionsMax: number;
  /** Time allowed for receiving a request's headers. */
  readonly headTimeoutMs: number;
  /** Time allowed for receiving a whole request. */
  readonly requestTimeoutMs: number;
  /** An idle connection is closed after this long. */
  readonly idleTimeoutMs: number;
  /** Size of one request body: enough for two full deliveries. */
  readonly bodyBytesMax: number;
  /** Total size of the request bodies being processed at once. */
  readonly bodiesBytesMax: number;
  /** How long a request waits for room under `bodiesBytesMax`. Clients wait three times as long. */
  readonly bodyWaitMs: number;
  /** Envelopes per request. */
  readonly batchMax: number;
  /** Messages per lease, and their total size. The first message is always included. */
  readonly leaseMax: number;
  readonly leaseBytesMax: number;
  /**
   * Total size of inbox responses that clients have not read yet. The last response may exceed it.
   */
  readonly answersBytesMax: number;
  /** How long a leased message is withheld from other readers. */
  readonly leaseMs: number;
  /** The longest long poll on an empty inbox. */
  readonly waitMaxMs: number;
  /** Concurrent long polls. */
  readonly waitersMax: number;
  /** Acknowledgements per request. */
  readonly acksMax: number;
  /** How far a request's timestamp may be behind or ahead of the relay's clock. */
  readonly behindMs: number;
  readonly aheadMs: number;
  /** Size of the nonce cache. When it is full, the accepted time window shrinks. */
  readonly noncesMax: number;
  /** Per-peer rate limits for requests and envelopes: the sustained rate and the burst size. */
  readonly requestsPerSecond: number;
  readonly requestsBurst: number;
  readonly envelopesPerSecond: number;
  readonly envelopesBurst: number;
  /** Peers tracked by the rate limiter. The least recently seen is evicted first. */
  readonly ratedPeersMax: number;
  /** Quotas for one inbox, in total and per sender. Public posts may fill only half of each. */
  readonly inboxItemsMax: number;
  readonly inboxBytesMax: number;
  readonly inboxItemsOfSenderMax: number;
  /** Quotas for one sender, across all inboxes. Public posts may fill only half of each. */
  readonly senderItemsMax: number;
  readonly senderBytesMax: number;
  /** Wake-up sockets per peer, and in total. */
  readonly wakesOfPeerMax: number;
  readonly wakesMax: number;
  /** A wake-up socket that does not answer a ping within this time is closed. */
  readonly pingIntervalMs: number;
  /** How often expired messages are removed, and how many per batch. */
  readonly pruneIntervalMs: number;
  readonly pruneBatchMax: number;
  /** Time allowed for in-flight requests to finish on shutdown. */
  readonly drainMs: number;
}

export const RELAY_LIMITS: RelayLimits = {
  connectionsMax: 1024,
  headTimeoutMs: 10_000,
  requestTimeoutMs: 30_000,
  idleTimeoutMs: 65_000,
  bodyBytesMax: 2 * 1024 * 1024,
  bodiesBytesMax: 16 * 1024 * 1024,
  bodyWaitMs: 5_000,
  batchMax: 64,
  leaseMax: 256,
  leaseBytesMax: 1024 * 1024,
  answersBytesMax: 64 * 1024 * 1024,
  leaseMs: 60_000,
  waitMaxMs: 25_000,
  waitersMax: 256,
  acksMax: 1024,
  behindMs: 60_000,
  aheadMs: 10_000,
  noncesMax: 131_072,
  requestsPerSecond: 100,
  requestsBurst: 400,
  envelopesPerSecond: 500,
  envelopesBurst: 4000,
  ratedPeersMax: 16_384,
  inboxItemsMax: 8192,
  inboxBytesMax: 128 * 1024 * 1024,
  inboxItemsOfSenderMax: 2048,
  senderItemsMax: 16_384,
  senderBytesMax: 256 * 1024 * 1024,
  wakesOfPeerMax: 4,
  wakesMax: 512,
  pingIntervalMs: 30_000,
  pruneIntervalMs: 10_000,
  pruneBatchMax: 1000,
  drainMs: 2_000,
};
