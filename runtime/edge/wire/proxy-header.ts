/**
 * Parses the PROXY header in which a load balancer reports its client's address (haproxy.org, "The
 * PROXY protocol").
 */
import { SocketAddress, isIP } from 'node:net';

const SIGNATURE = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
const TEXT_START = Buffer.from('PROXY ', 'latin1');
/** The maximum length of a version 1 header, including CR LF. */
const TEXT_BYTES_MAX = 107;
/** The maximum length of the addresses and extensions in a version 2 header. */
const REST_BYTES_MAX = 4_096;
const FIXED_BYTES = 16;

interface ProxyHeader {
  /** Null if the connection is the proxy's own, such as a health check. */
  readonly address: string | null;
  /** The length of the header in bytes. */
  readonly length: number;
}

const startsAs = (bytes: Buffer, start: Buffer): boolean =>
  bytes.subarray(0, start.length).equals(start.subarray(0, bytes.length));

/**
 * Parses version 1 or 2. Returns 'more' if the header is incomplete and 'none' if it is invalid.
 */
export function readProxyHeader(bytes: Buffer): ProxyHeader | 'more' | 'none' {
  if (startsAs(bytes, SIGNATURE)) return readBinary(bytes);
  return startsAs(bytes, TEXT_START) ? readText(bytes) : 'none';
}

function readText(bytes: Buffer): ProxyHeader | 'more' | 'none' {
  const end = bytes.subarray(0, TEXT_BYTES_MAX).indexOf('\r\n');
  if (end === -1) return bytes.length < TEXT_BYTES_MAX ? 'more' : 'none';
  const [, family, address = ''] = bytes.toString('latin1', 0, end).split(' ');
  const length = end + 2;
  if (family === 'UNKNOWN') return { address: null, length };
  const isKnown = (family === 'TCP4' || family === 'TCP6') && isIP(address) !== 0;
  return isKnown ? { address, length } : 'none';
}

function readBinary(bytes: Buffer): ProxyHeader | 'more' | 'none' {
  if (bytes.length < FIXED_BYTES) return 'more';
  const command = bytes.readUInt8(12);
  const rest = bytes.readUInt16BE(14);
  if (command >> 4 !== 2 || rest > REST_BYTES_MAX) return 'none';
  const length = FIXED_BYTES + rest;
  if (bytes.length < length) return 'more';
  const family = bytes.readUInt8(13) >> 4;
  if ((command & 15) === 0 || family === 0 || family === 3) return { address: null, length };
  const size = family === 1 ? 4 : 16;
  if (rest < size * 2 + 4) return 'none';
  const source = bytes.subarray(FIXED_BYTES, FIXED_BYTES + size);
  if (size === 4) return { address: source.join('.'), length };
  const groups = Array.from({ length: 8 }, (_, at) => source.readUInt16BE(at * 2).toString(16));
  // Normalize to the canonical form, such as `2001:db8::7` (RFC 5952).
  const { address } = new SocketAddress({ address: groups.join(':'), family: 'ipv6' });
  return { address, length };
}
