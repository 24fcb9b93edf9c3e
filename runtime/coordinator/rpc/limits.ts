/** Limits for calls and connections. */
export interface RpcLimits {
  /** The maximum size of a response in bytes, and of a request whose method has no lower limit. */
  readonly messageBytesMax: number;
  /** The maximum total size in bytes of all requests being read. */
  readonly readingBytesMax: number;
  /** The maximum duration of a call in milliseconds, regardless of the client's deadline. */
  readonly callTimeoutMs: number;
  /** The maximum number of concurrent calls per connection. */
  readonly concurrentCallsMax: number;
  /** The time in milliseconds after which an idle connection is closed. */
  readonly idleTimeoutMs: number;
  /** The maximum number of unattested connections. One more closes the oldest idle one. */
  readonly plainConnectionsMax: number;
}

/**
 * The message limit allows for GetManifests, which returns up to 256 manifests of typically a few
 * KiB each.
 */
export const RPC_LIMITS: RpcLimits = {
  messageBytesMax: 16 * 1024 * 1024,
  readingBytesMax: 32 * 1024 * 1024,
  callTimeoutMs: 30_000,
  concurrentCallsMax: 16,
  idleTimeoutMs: 60_000,
  plainConnectionsMax: 256,
};

/** The maximum size and number of a request's headers. */
export const HEADER_BYTES_MAX = 8 * 1024;
export const HEADER_FIELDS_MAX = 64;

/** The limits that a request must meet before it is decoded. */
export interface RequestLimits {
  readonly bytesMax: number;
  readonly fieldsMax: number;
}

/** Enough for a seed, a key or a nonce. The limit is low because callers are unauthenticated. */
const SMALL: RequestLimits = { bytesMax: 4 * 1024, fieldsMax: 16 };

/** Limits by service and method. The default is `SMALL`. */
const REQUEST_LIMITS: Readonly<Record<string, RequestLimits>> = {
  // A 256 KiB manifest and some policy documents.
  'userapi.UserAPI/SetManifest': { bytesMax: 2 * 1024 * 1024, fieldsMax: 64 },
  // As many manifests as one GetManifests call returns.
  'userapi.UserAPI/RestoreHistory': { bytesMax: 3 * 1024 * 1024, fieldsMax: 300 },
};

/** Returns the limits for a method name such as `userapi.UserAPI/SetManifest`. */
export const requestLimitsOf = (method: string): RequestLimits => REQUEST_LIMITS[method] ?? SMALL;
