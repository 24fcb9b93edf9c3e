/** Who sent a request, what an instance is told of that, and how many connections one address may have. */
import { randomBytes } from 'node:crypto';
import { BlockList, isIP } from 'node:net';
import { inOnePiece, isHost } from './wire/fields.ts';
import type { RequestHead } from './wire/request-head.ts';

/** IPv4 addresses look like this on a socket that takes both kinds. */
const MAPPED = /^::ffff:(?=\d+\.\d+\.\d+\.\d+$)/i;

export const plainAddress = (address: string): string => address.replace(MAPPED, '');

/** This machine. */
export const LOOPBACK: readonly string[] = ['127.0.0.0/8', '::1'];

/** Addresses and ranges such as `10.0.0.0/8`. Throws where one is none. */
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

function isListed(list: BlockList, address: string): boolean {
  const version = isIP(address);
  return version !== 0 && list.check(address, version === 6 ? 'ipv6' : 'ipv4');
}

const IDS_AT_ONCE = 256;
const ID_BYTES = 16;
const ID_CHARS = 2 * ID_BYTES;

let ids = '';
let idsUsed = 0;

/**
 * A name for a request, of 128 random bits: nobody learns from his own how many others there are. A part
 * of a longer text costs a fraction of `randomUUID`, also where it is written.
 */
export function newRequestId(): string {
  if (idsUsed === ids.length) {
    ids = randomBytes(IDS_AT_ONCE * ID_BYTES).toString('hex');
    idsUsed = 0;
  }
  idsUsed += ID_CHARS;
  return ids.slice(idsUsed - ID_CHARS, idsUsed);
}

/** What a proxy in front says. */
interface Said {
  address: string;
  scheme: string;
  host: string | null;
  prefix: string;
  /** `Forwarded`, which is continued where it was used. */
  hasForwarded: boolean;
  /** Other `X-Forwarded-*` lines, such as the user that a proxy has signed in. */
  others: string;
}

/** The lines for an instance, and all that they follow from. */
interface Written extends Pick<RequestHead, 'fields' | 'host'> {
  readonly prefix: string;
  readonly text: string;
}

const REQUEST_ID = /^[\w.:+/=@-]{1,128}$/;
const PREFIX = /^(?:\/[\w.~-]+)+$/;
const first = (list: string): string => list.split(',', 1)[0]?.trim() ?? '';

/** One end of a connection from a client: its own address, and whether it may speak for others. */
export class Origin {
  readonly address: string;
  /** It came by the address of that app, which gets all its requests. */
  readonly app: string | undefined;
  readonly #scheme: 'http' | 'https';
  /** Null: nobody is believed. */
  readonly #trusted: BlockList | null;
  readonly #lines: string;
  #isTrusted: boolean | null = null;
  #lastRead: { readonly lines: string; readonly said: Said } | null = null;
  /** Of the last request: most of one connection say the same. */
  #written: Written | null = null;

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

  /** Who asks, for whoever may be behind a trusted proxy. */
  clientOf({ fields }: RequestHead): string {
    return fields.forwarded === '' || !this.isTrusted
      ? this.address
      : this.#read(fields.forwarded).address;
  }

  /** What a trusted proxy took off the path; '' for nothing. */
  prefixOf({ fields }: RequestHead): string {
    return fields.forwarded === '' || !this.isTrusted ? '' : this.#read(fields.forwarded).prefix;
  }

  /** Whether the connection itself is encrypted. */
  get isSecureItself(): boolean {
    return this.#scheme === 'https';
  }

  /** Whether whoever asks does so by HTTPS. */
  isSecure({ fields }: RequestHead): boolean {
    const isPlain = fields.forwarded === '' || !this.isTrusted;
    return (isPlain ? this.#scheme : this.#read(fields.forwarded).scheme) === 'https';
  }

  /** The name of a request in all logs: a trusted proxy may have given it one. */
  requestIdOf({ fields: { requestId } }: RequestHead): string {
    const isGiven = requestId !== '' && REQUEST_ID.test(requestId) && this.isTrusted;
    return isGiven ? requestId : newRequestId();
  }

  /** Field lines for the instance; what the client said of itself is in none of them. */
  linesFor(head: RequestHead, prefix: string): string {
    const { fields, host } = head;
    const last = this.#written;
    if (last?.fields === fields && last.host === host && last.prefix === prefix) return last.text;
    const text = inOnePiece(this.#write(head, prefix));
    this.#written = { fields, host, prefix, text };
    return text;
  }

  #write({ fields, host }: RequestHead, prefix: string): string {
    if (fields.forwarded === '' || !this.isTrusted) {
      const hostLine = host === null ? '' : `X-Forwarded-Host: ${host}\r\n`;
      return `${this.#lines}${hostLine}${prefix === '' ? '' : `X-Forwarded-Prefix: ${prefix}\r\n`}`;
    }
    const said = this.#read(fields.forwarded);
    const outerHost = said.host ?? host;
    const outerPrefix = said.prefix + prefix;
    // RFC 7239 §6.
    const node = said.address.includes(':') ? `[${said.address}]` : said.address;
    const forwarded = `for="${node}";proto=${said.scheme};host="${outerHost ?? ''}"`;
    return (
      `X-Forwarded-For: ${said.address}\r\nX-Forwarded-Proto: ${said.scheme}\r\n` +
      (outerHost === null ? '' : `X-Forwarded-Host: ${outerHost}\r\n`) +
      (outerPrefix === '' ? '' : `X-Forwarded-Prefix: ${outerPrefix}\r\n`) +
      (said.hasForwarded ? `Forwarded: ${forwarded}\r\n` : '') +
      said.others
    );
  }

  /** Requests of one connection tend to say the same. */
  #read(lines: string): Said {
    if (this.#lastRead?.lines !== lines) this.#lastRead = { lines, said: this.#parse(lines) };
    return this.#lastRead.said;
  }

  #parse(lines: string): Said {
    const said: Said = {
      address: this.address,
      scheme: this.#scheme,
      host: null,
      prefix: '',
      hasForwarded: false,
      others: '',
    };
    const chain: string[] = [];
    let realIp = '';
    for (const line of lines.split('\r\n')) {
      const colon = line.indexOf(':');
      const value = line.slice(colon + 2);
      const name = line.slice(0, colon);
      if (name === 'x-forwarded-for') chain.push(...value.split(','));
      else if (name === 'x-forwarded-proto') takeScheme(said, first(value));
      else if (name === 'x-forwarded-host') takeHost(said, first(value));
      else if (name === 'x-forwarded-prefix') {
        if (PREFIX.test(value)) said.prefix = value;
      } else if (name === 'x-real-ip') realIp = value;
      else if (name === 'forwarded') said.hasForwarded = true;
      else if (name !== '') said.others += `${line}\r\n`;
    }
    if (said.hasForwarded) readForwarded(lines, said, chain);
    if (chain.length === 0) chain.push(realIp);
    said.address = this.#clientIn(chain);
    return said;
  }

  /** The last address that no trusted proxy has: all before it is what that one says of itself. */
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

/** `1.2.3.4`, `1.2.3.4:5`, `::1`, `[::1]:5` or, in `Forwarded`, one of these in quotes. */
function addressIn(entry: string): string | null {
  const text = entry.trim().replace(/^"(.*)"$/, '$1');
  const bare = /^\[([^\]]+)\](?::\d+)?$/.exec(text)?.[1] ?? text.replace(/^([\d.]+):\d+$/, '$1');
  return isIP(bare) === 0 ? null : plainAddress(bare);
}

function takeScheme(said: Said, value: string): void {
  const scheme = value.toLowerCase();
  if (scheme === 'https' || scheme === 'wss') said.scheme = 'https';
  else if (scheme === 'http' || scheme === 'ws') said.scheme = 'http';
}

function takeHost(said: Said, value: string): void {
  if (isHost(value)) said.host = value;
}

/** RFC 7239 §4; `X-Forwarded-For` counts where both are there. */
function readForwarded(lines: string, said: Said, chain: string[]): void {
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
      else if (name === 'proto' && at === 0) takeScheme(said, value);
      else if (name === 'host' && at === 0) takeHost(said, value);
    }
}

/** An IPv6 client has a whole /64 of addresses. */
export function networkOf(address: string): string {
  if (!address.includes(':')) return address;
  const [left = [], right = []] = address.split('::').map((part) => part.split(':'));
  const zeros = Array.from({ length: Math.max(0, 8 - left.length - right.length) }, () => '0');
  return [...left, ...zeros, ...right].slice(0, 4).join(':');
}

/** Of all, what one address may have; trusted proxies may have all. */
const ADDRESS_SHARE = 0.5;

/** How many connections, and requests of HTTP/2, there may be at once: each may need one to an instance. */
export class Admission {
  readonly #max: number;
  readonly #trusted: BlockList | null;
  /** By IPv4 address or IPv6 network. */
  readonly #counts = new Map<string, number>();
  #count = 0;

  constructor(max: number, trusted: BlockList | null) {
    this.#max = max;
    this.#trusted = trusted;
  }

  get count(): number {
    return this.#count;
  }

  /** Counts one more from that address; null if there are too many. Else the result ends it. */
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
