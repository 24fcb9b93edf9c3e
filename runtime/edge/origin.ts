/**
 * Identifies the client of a request, writes the forwarding headers, and limits connections per
 * address.
 */
import { randomBytes } from 'node:crypto';
import { BlockList, isIP } from 'node:net';
import { urlHost } from './listen-address.ts';
import { flatten, isHost } from './wire/fields.ts';
import type { RequestHead } from './wire/request-head.ts';

/** The prefix of IPv4-mapped addresses on a dual-stack socket. */
const MAPPED = /^::ffff:(?=\d+\.\d+\.\d+\.\d+$)/i;

export const plainAddress = (address: string): string => address.replace(MAPPED, '');

/** The loopback ranges. */
export const LOOPBACK: readonly string[] = ['127.0.0.0/8', '::1'];

/** Parses addresses and ranges such as `10.0.0.0/8`. Throws on an invalid entry. */
export function addressList(entries: readonly string[]): BlockList {
  const list = new BlockList();
  for (const entry of entries) {
    const [address = '', bits] = entry.split('/');
    const type = isIP(address) === 6 ? 'ipv6' : 'ipv4';
    if (bits === undefined) list.addAddress(address, type);
    else list.addSubnet(address, Number(bits), type);
  }
  return list;
}

export function isListed(list: BlockList, address: string): boolean {
  const version = isIP(address);
  return version !== 0 && list.check(address, version === 6 ? 'ipv6' : 'ipv4');
}

const IDS_AT_ONCE = 256;
const ID_BYTES = 16;
const ID_CHARS = 2 * ID_BYTES;

let ids = '';
let idsUsed = 0;

/**
 * Returns a request id of 128 random bits, so that ids do not reveal the request volume. Slicing a
 * pregenerated string is much cheaper than `randomUUID`, even when the cost of writing the id is
 * included.
 */
export function newRequestId(): string {
  if (idsUsed === ids.length) {
    ids = randomBytes(IDS_AT_ONCE * ID_BYTES).toString('hex');
    idsUsed = 0;
  }
  idsUsed += ID_CHARS;
  return ids.slice(idsUsed - ID_CHARS, idsUsed);
}

/** The parsed forwarding headers of a trusted proxy. */
interface ForwardedInfo {
  address: string;
  scheme: string;
  /** Null unless another app has called a service address. */
  host: string | null;
  prefix: string;
  /** Whether the proxy sent `Forwarded`. If so, the instance receives that header too. */
  hasForwarded: boolean;
  /** Other `X-Forwarded-*` lines, such as the user that the proxy authenticated. */
  others: string;
}

/** Cached forwarding headers and the inputs that they were built from. */
interface CachedLines extends Pick<RequestHead, 'fields' | 'host'> {
  readonly prefix: string;
  readonly text: string;
}

const REQUEST_ID = /^[\w.:+/=@-]{1,128}$/;
const PREFIX = /^(?:\/[\w.~-]+)+$/;
/** Frameworks build URLs from these too, and a proxy passes on the ones that its client sent. */
const RESTATES_URL = /^x-forwarded-(?:host|server|port|scheme|protocol|ssl)$/;
const first = (list: string): string => list.split(',', 1)[0]?.trim() ?? '';

/** The remote end of a client connection: its address, and whether it is a trusted proxy. */
export class Origin {
  readonly address: string;
  /** Set if the client connected to a per-app listener. That app receives all its requests. */
  readonly app: string | undefined;
  readonly #scheme: 'http' | 'https';
  /** The trusted proxies, or null if there are none. */
  readonly #trusted: BlockList | null;
  readonly #lines: string;
  #isTrusted: boolean | null = null;
  #lastRead: { readonly lines: string; readonly info: ForwardedInfo } | null = null;
  /**
   * Cached from the last request, because requests on one connection usually have the same headers.
   */
  #cachedLines: CachedLines | null = null;

  constructor(address: string, scheme: 'http' | 'https', trusted: BlockList | null, app?: string) {
    this.address = address;
    this.app = app;
    this.#scheme = scheme;
    this.#trusted = trusted;
    this.#lines = `X-Forwarded-For: ${address}\r\nX-Forwarded-Proto: ${scheme}\r\n`;
  }

  get isTrusted(): boolean {
    this.#isTrusted ??= this.#trusted !== null && isListed(this.#trusted, this.address);
    return this.#isTrusted;
  }

  /**
   * Returns the client's address, taken from the forwarding headers if the peer is a trusted proxy.
   */
  clientOf({ fields }: RequestHead): string {
    return fields.forwarded === '' || !this.isTrusted
      ? this.address
      : this.#read(fields.forwarded).address;
  }

  /** Returns the path prefix that a trusted proxy stripped, or ''. */
  prefixOf({ fields }: RequestHead): string {
    return fields.forwarded === '' || !this.isTrusted ? '' : this.#read(fields.forwarded).prefix;
  }

  /** Whether the connection itself is encrypted. */
  get isSecureItself(): boolean {
    return this.#scheme === 'https';
  }

  /** Whether the original client uses HTTPS. */
  isSecure({ fields }: RequestHead): boolean {
    const isPlain = fields.forwarded === '' || !this.isTrusted;
    return (isPlain ? this.#scheme : this.#read(fields.forwarded).scheme) === 'https';
  }

  /** Returns the request id for all logs: a trusted proxy's id if it sent one, or else a new id. */
  requestIdOf({ fields: { requestId } }: RequestHead): string {
    const isGiven = requestId !== '' && REQUEST_ID.test(requestId) && this.isTrusted;
    return isGiven ? requestId : newRequestId();
  }

  /**
   * Returns the forwarding headers for the instance. Values supplied by an untrusted client are
   * never included.
   */
  linesFor(head: RequestHead, prefix: string): string {
    const { fields, host } = head;
    const last = this.#cachedLines;
    if (last?.fields === fields && last.host === host && last.prefix === prefix) return last.text;
    const text = flatten(this.#write(head, prefix));
    this.#cachedLines = { fields, host, prefix, text };
    return text;
  }

  #write({ fields, host }: RequestHead, prefix: string): string {
    if (fields.forwarded === '' || !this.isTrusted) {
      const hostLine = host === null ? '' : `X-Forwarded-Host: ${host}\r\n`;
      return `${this.#lines}${hostLine}${prefix === '' ? '' : `X-Forwarded-Prefix: ${prefix}\r\n`}`;
    }
    const info = this.#read(fields.forwarded);
    const outerHost = info.host ?? host;
    const outerPrefix = info.prefix + prefix;
    // RFC 7239 §6.
    const node = urlHost(info.address);
    const forwarded = `for="${node}";proto=${info.scheme};host="${outerHost ?? ''}"`;
    return (
      `X-Forwarded-For: ${info.address}\r\nX-Forwarded-Proto: ${info.scheme}\r\n` +
      (outerHost === null ? '' : `X-Forwarded-Host: ${outerHost}\r\n`) +
      (outerPrefix === '' ? '' : `X-Forwarded-Prefix: ${outerPrefix}\r\n`) +
      (info.hasForwarded ? `Forwarded: ${forwarded}\r\n` : '') +
      info.others
    );
  }

  /**
   * Parses with a one-entry cache, because requests on one connection usually have the same
   * headers.
   */
  #read(lines: string): ForwardedInfo {
    if (this.#lastRead?.lines !== lines) this.#lastRead = { lines, info: this.#parse(lines) };
    return this.#lastRead.info;
  }

  #parse(lines: string): ForwardedInfo {
    const info: ForwardedInfo = {
      address: this.address,
      scheme: this.#scheme,
      host: null,
      prefix: '',
      hasForwarded: false,
      others: '',
    };
    const chain: string[] = [];
    let realIp = '';
    let scheme: string | undefined;
    for (const line of lines.split('\r\n')) {
      const colon = line.indexOf(':');
      const value = line.slice(colon + 2);
      const name = line.slice(0, colon);
      if (name === 'x-forwarded-for') chain.push(...value.split(','));
      else if (name === 'x-forwarded-proto') scheme = first(value);
      // The Host of a service address says nothing about the site that the calling app serves.
      else if (name === 'x-forwarded-host' && this.app !== undefined) {
        if (isHost(first(value))) info.host = first(value);
      } else if (name === 'x-forwarded-prefix') {
        if (PREFIX.test(value)) info.prefix = value;
      } else if (name === 'x-real-ip') realIp = value;
      else if (name === 'forwarded') info.hasForwarded = true;
      else if (name !== '' && !RESTATES_URL.test(name)) info.others += `${line}\r\n`;
    }
    if (info.hasForwarded) readForwarded(lines, info, chain);
    if (scheme !== undefined) takeScheme(info, scheme);
    if (chain.length === 0) chain.push(realIp);
    info.address = this.#clientIn(chain);
    return info;
  }

  /**
   * Returns the last address that is not a trusted proxy. That client could have forged every
   * earlier entry.
   */
  #clientIn(chain: readonly string[]): string {
    let client = this.address;
    for (const entry of chain.toReversed()) {
      const address = addressIn(entry);
      if (address === null) return client;
      client = address;
      if (this.#trusted === null || !isListed(this.#trusted, address)) return client;
    }
    return client;
  }
}

/** Parses `1.2.3.4`, `1.2.3.4:5`, `::1` or `[::1]:5`, which `Forwarded` may put in quotes. */
function addressIn(entry: string): string | null {
  const text = entry.trim().replace(/^"(.*)"$/, '$1');
  const bare = /^\[([^\]]+)\](?::\d+)?$/.exec(text)?.[1] ?? text.replace(/^([\d.]+):\d+$/, '$1');
  return isIP(bare) === 0 ? null : plainAddress(bare);
}

function takeScheme(info: ForwardedInfo, value: string): void {
  const scheme = value.toLowerCase();
  if (scheme === 'https' || scheme === 'wss') info.scheme = 'https';
  else if (scheme === 'http' || scheme === 'ws') info.scheme = 'http';
}

/** Parses `Forwarded` (RFC 7239 §4). The `X-Forwarded-*` headers take precedence. */
function readForwarded(lines: string, info: ForwardedInfo, chain: string[]): void {
  const values = [...lines.matchAll(/^forwarded: (.*)$/gm)].map(([, value = '']) => value);
  const hops = values.join(',').split(',');
  const hasChain = chain.length > 0;
  for (const [at, hop] of hops.entries())
    for (const pair of hop.split(';')) {
      const equals = pair.indexOf('=');
      const name = pair.slice(0, equals).trim().toLowerCase();
      const value = pair
        .slice(equals + 1)
        .trim()
        .replace(/^"(.*)"$/, '$1');
      if (name === 'for' && !hasChain) chain.push(value);
      else if (name === 'proto' && at === 0) takeScheme(info, value);
    }
}

/**
 * Returns the key for per-client limits. For IPv6 this is the /64, because one client controls the
 * whole prefix.
 */
export function networkOf(address: string): string {
  if (!address.includes(':')) return address;
  const [left = [], right = []] = address.split('::').map((part) => part.split(':'));
  const zeros = Array.from({ length: Math.max(0, 8 - left.length - right.length) }, () => '0');
  return [...left, ...zeros, ...right].slice(0, 4).join(':');
}

/** The share of all connections that one address may hold. Trusted proxies are exempt. */
const ADDRESS_SHARE = 0.5;

/**
 * Limits concurrent connections and HTTP/2 requests, each of which may need a connection to an
 * instance.
 */
export class Admission {
  readonly #max: number;
  readonly #trusted: BlockList | null;
  /** Counts per IPv4 address or IPv6 network. */
  readonly #counts = new Map<string, number>();
  #count = 0;

  constructor(max: number, trusted: BlockList | null) {
    this.#max = max;
    this.#trusted = trusted;
  }

  get count(): number {
    return this.#count;
  }

  /**
   * Takes a slot for the address and returns a function that releases it, or null if a limit is
   * reached.
   */
  enter(address: string): (() => void) | null {
    const network = networkOf(address);
    const count = this.#counts.get(network) ?? 0;
    const isOver = count >= this.#max * ADDRESS_SHARE;
    if (this.#count >= this.#max) return null;
    if (isOver && !(this.#trusted && isListed(this.#trusted, address))) return null;
    this.#count++;
    this.#counts.set(network, count + 1);
    return () => this.#leave(network);
  }

  #leave(network: string): void {
    this.#count--;
    const left = (this.#counts.get(network) ?? 1) - 1;
    if (left > 0) this.#counts.set(network, left);
    else this.#counts.delete(network);
  }
}
