/**
 * Converts between HTTP/2 header blocks and the HTTP/1.1 heads that the edge works with (RFC 9113
 * §8).
 */
import type { Field, FieldEncoder } from './hpack.ts';

/** Alternating names and values, like Node's raw headers. */
export type FieldList = readonly string[];

/**
 * Converts a request to an HTTP/1.1 head, or returns null if it is invalid in HTTP/2 (RFC 9113
 * §8.3). The HTTP/1.1 parser does the remaining validation. `hasBody` is true if the stream is
 * still open.
 */
export function requestText(fields: readonly Field[], hasBody: boolean): string | null {
  const pseudo: Record<string, string> = {};
  let lines = '';
  let cookies = '';
  let host: string | undefined;
  let length = '';
  let hasRegularField = false;
  for (const { name, value, line, isValid } of fields) {
    if (!isValid) return null;
    if (name.charCodeAt(0) === COLON) {
      if (hasRegularField || !PSEUDO_FIELDS.has(name) || pseudo[name] !== undefined) return null;
      pseudo[name] = value;
      continue;
    }
    hasRegularField = true;
    // Clients split cookies for better compression, but apps expect one header (RFC 9113 §8.2.3).
    if (name === 'cookie') cookies += cookies === '' ? value : `; ${value}`;
    else if (name === 'host') host = value;
    else {
      if (name === 'content-length') length = value;
      lines += line;
    }
  }
  const { ':method': method, ':path': path, ':scheme': scheme, ':protocol': protocol } = pseudo;
  if (method === undefined || !path || scheme === undefined) return null;
  if (!hasBody && Number(length) > 0) return null;
  // WebSocket is the only extended CONNECT protocol (RFC 8441 §4) that the edge supports.
  const isSwitch = method === 'CONNECT' && protocol === 'websocket';
  const authority = pseudo[':authority'] ?? host;
  return (
    `${isSwitch ? 'GET' : method} ${path} HTTP/1.1\r\n` +
    (authority === undefined ? '' : `host: ${authority}\r\n`) +
    // Conflicting hosts become two Host headers, which the parser rejects.
    (host === undefined || host === authority ? '' : `host: ${host}\r\n`) +
    (isSwitch ? WEBSOCKET_LINES : 'connection: keep-alive\r\n') +
    (hasBody && length === '' && !isSwitch ? 'transfer-encoding: chunked\r\n' : '') +
    (cookies === '' ? '' : `cookie: ${cookies}\r\n`) +
    `${lines}\r\n`
  );
}

const PSEUDO_FIELDS = new Set([':method', ':path', ':scheme', ':authority', ':protocol']);
const COLON = 0x3a;
/**
 * The key can be fixed. It only confirms the upgrade (RFC 6455 §1.3), and HTTP/2 does not forward
 * the reply to it.
 */
const WEBSOCKET_LINES =
  'connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-key: bXljZWxpdW0tbWVzaC1lZA==\r\n';

/** Connection-specific headers, which HTTP/2 forbids (RFC 9113 §8.2.2). */
const CONNECTION_FIELDS = new Set([
  'connection',
  'transfer-encoding',
  'keep-alive',
  'upgrade',
  'proxy-connection',
  'http2-settings',
  'sec-websocket-accept',
]);

/** A response head encoded for HTTP/2. */
interface ResponseBlock {
  readonly status: number;
  readonly block: string;
  /** The body length, or -1 if unknown. */
  readonly length: number;
  readonly isChunked: boolean;
}

/**
 * Encodes the head at the start of `text`, which the edge wrote. `end` is the offset of the final
 * CR LF CR LF.
 */
export function responseBlock(text: string, end: number, encoder: FieldEncoder): ResponseBlock {
  const code = text.slice(STATUS_START, STATUS_START + 3);
  let block =
    encoder.start() +
    encoder.status(
      // Clients treat a status above 599 as a server error (RFC 9110 §15).
      code > '599' ? '500' : code === '101' ? '200' : code,
    );
  let length = -1;
  let isChunked = false;
  for (let next = text.indexOf(LINE_END); next < end;) {
    const start = next + 2;
    next = text.indexOf(LINE_END, start);
    const line = text.slice(start, next);
    const known = encoder.known(line);
    if (known !== '') {
      block += known;
      continue;
    }
    const colon = line.indexOf(':');
    const name = line.slice(0, colon).toLowerCase();
    const value = line.slice(colon + 2);
    if (name === 'content-length') length = Number(value);
    if (name === 'transfer-encoding') isChunked = true;
    if (!CONNECTION_FIELDS.has(name)) block += encoder.field(name, value, line);
  }
  return { status: Number(code), block, length, isChunked };
}

/** Encodes trailers. */
export function trailerBlock(fields: FieldList, encoder: FieldEncoder): string {
  let block = encoder.start();
  for (let at = 0; at < fields.length; at += 2) {
    const [name = '', value = ''] = fields.slice(at, at + 2);
    const line = `${name}: ${value}`;
    block += encoder.known(line) || encoder.field(name, value, line);
  }
  return block;
}

/** The length of `HTTP/1.1 `. */
const STATUS_START = 9;
const LINE_END = '\r\n';

export const GRPC = /^content-type: *application\/grpc/im;

interface RequestToInstance {
  readonly fields: string[];
  /** The body length, or -1 if unknown. */
  readonly length: number;
  readonly isChunked: boolean;
}

/** Converts a request head that the edge wrote, without its final empty line, to HTTP/2 fields. */
export function requestFields(text: string): RequestToInstance {
  const [firstLine = '', ...lines] = text.split(LINE_END);
  const [method = '', path = ''] = firstLine.split(' ');
  const fields = [':method', method, ':path', path, ':scheme', 'http'];
  let length = -1;
  for (const line of lines) {
    const colon = line.indexOf(':');
    const name = line.slice(0, colon).toLowerCase();
    const value = line.slice(colon + 2);
    if (name === 'content-length') length = Number(value);
    if (name === 'host') fields.push(':authority', value);
    else if (!CONNECTION_FIELDS.has(name)) fields.push(name, value);
  }
  // Without this header, a gRPC server assumes that the client cannot read the call's status.
  if (GRPC.test(text)) fields.push('te', 'trailers');
  return { fields, length, isChunked: /^transfer-encoding:/im.test(text) };
}

/**
 * Converts an instance's response fields to an HTTP/1.1 head. `isWhole` is true if no body follows.
 */
export function responseText(fields: FieldList, isWhole: boolean): string {
  let status = '';
  let lines = '';
  let hasLength = false;
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at] as string;
    if (name === ':status') status = fields[at + 1] as string;
    else {
      hasLength ||= name === 'content-length';
      lines += `${name}: ${fields[at + 1] as string}\r\n`;
    }
  }
  const framing = hasLength
    ? ''
    : isWhole
      ? 'content-length: 0\r\n'
      : 'transfer-encoding: chunked\r\n';
  return `HTTP/1.1 ${status} \r\n${lines}${Number(status) < 200 ? '' : framing}\r\n`;
}

const CRLF = Buffer.from('\r\n');
export const LAST_CHUNK = Buffer.from('0\r\n\r\n');

/** Wraps part of a body in chunked encoding (RFC 9112 §7.1). */
export const chunkOf = (piece: Uint8Array): Buffer =>
  Buffer.concat([Buffer.from(`${piece.length.toString(16)}\r\n`), piece, CRLF]);
