/** HTTP/2 frames (RFC 9113 §4, §6, §7). */

/** The client connection preface (RFC 9113 §3.4). */
export const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

export const FRAME = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goaway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

export const END_STREAM = 1;
/** A flag of SETTINGS and PING frames. */
export const ACK = 1;
export const END_HEADERS = 4;
export const PADDED = 8;
export const PRIORITY = 32;

export const SETTING = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
  enableConnectProtocol: 8,
} as const;

export const ERROR = {
  none: 0,
  protocol: 1,
  internal: 2,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refusedStream: 7,
  cancel: 8,
  compression: 9,
  enhanceYourCalm: 11,
} as const;

export const FRAME_HEAD_BYTES = 9;
/** The largest flow-control window. */
export const WINDOW_MAX = 2 ** 31 - 1;
/** The largest payload that every peer must accept. */
export const FRAME_BYTES_MAX = 16_384;

/**
 * The number of buffered pieces at which they are merged. Each piece has overhead, and may hold
 * only one byte.
 */
export const PIECES_MAX = 64;

/** Encodes a 32-bit integer as latin1, like all other output. */
export const uint32 = (value: number): string =>
  String.fromCharCode(value >>> 24, (value >> 16) & 255, (value >> 8) & 255, value & 255);

export const frameHead = (length: number, type: number, flags: number, id: number): string =>
  uint32((length << 8) | type) + String.fromCharCode(flags) + uint32(id);

export const setting = (name: number, value: number): string =>
  `\0${String.fromCharCode(name)}${uint32(value)}`;

/** Validates a peer's setting and returns an error code, or `ERROR.none` (RFC 9113 §6.5.2). */
export function settingError(name: number, value: number): number {
  if (name === SETTING.initialWindowSize && value > WINDOW_MAX) return ERROR.flowControl;
  const isFrameSize = value >= FRAME_BYTES_MAX && value < 2 ** 24;
  const isWrong =
    (name === SETTING.enablePush && value > 1) || (name === SETTING.maxFrameSize && !isFrameSize);
  return isWrong ? ERROR.protocol : ERROR.none;
}
