/** Selects the certificate for each host, and holds the responses to ACME challenges. */
import { randomBytes } from 'node:crypto';
import { Socket } from 'node:net';
import { DEFAULT_CIPHERS, TLSSocket, createSecureContext, type SecureContext } from 'node:tls';
import type { CertifiedKey } from './certified-key.ts';

const TICKET_KEYS_BYTES = 48;

/** The ALPN protocols (RFC 7301), in order of preference. */
export const PROTOCOLS = ['h2', 'http/1.1'];
/** The ALPN protocol of TLS-ALPN-01 challenges (RFC 8737 §3). */
export const ACME_PROTOCOL = 'acme-tls/1';

/** A response to an ACME challenge. A null value removes the response. */
export type Challenge =
  /** The answer to an HTTP-01 challenge. */
  | { readonly token: string; readonly answer: string | null }
  /** The certificate that answers a TLS-ALPN-01 challenge. */
  | { readonly host: string; readonly proof: Pick<CertifiedKey, 'cert' | 'key'> | null };

/** A change that every TLS-terminating process must apply. A null value removes the entry. */
export type CertificateChange =
  | { readonly source: string; readonly certified: CertifiedKey | null }
  | Challenge;

interface LoadedCertificate extends CertifiedKey {
  readonly context: SecureContext;
}

/**
 * The TLS options of every handshake. Node prefers P-384 by default, which costs most clients an
 * extra round trip. AES-128 is the first choice of browsers, and its SHA-256 is
 * hardware-accelerated.
 */
export const HANDSHAKE = {
  minVersion: 'TLSv1.2',
  ciphers: [...new Set(['TLS_AES_128_GCM_SHA256', ...DEFAULT_CIPHERS.split(':')])].join(':'),
  ecdhCurve: 'X25519MLKEM768:X25519:P-256:P-384:P-521',
} as const;

/** Creates a TLS context for one certificate that can negotiate the given ALPN protocols. */
function contextOf(
  { cert, key }: Pick<CertifiedKey, 'cert' | 'key'>,
  protocols: string[],
): SecureContext {
  const context = createSecureContext({ ...HANDSHAKE, cert, key });
  // Node enables ALPN on a context only when its first socket is created. Without this dummy
  // socket, a client whose handshake takes two round trips would be offered no protocol.
  new TLSSocket(new Socket(), {
    isServer: true,
    secureContext: context,
    ALPNProtocols: protocols,
  }).destroy();
  return context;
}

function put<Value>(map: Map<string, Value>, key: string, value: Value | null): void {
  if (value === null) map.delete(key);
  else map.set(key, value);
}

const parentOf = (name: string): string => `*.${name.slice(name.indexOf('.') + 1)}`;

export class Certificates {
  /** Certificates by source: a file, or the host that the certificate was ordered for. */
  readonly #loaded = new Map<string, LoadedCertificate>();
  #byName: ReadonlyMap<string, LoadedCertificate> = new Map();
  /** Responses to HTTP-01 challenges, by token (RFC 8555 §8.3). */
  readonly httpChallenges = new Map<string, string>();
  /** Certificates that answer TLS-ALPN-01 challenges, by host (RFC 8737 §3). */
  readonly alpnChallenges = new Map<string, SecureContext>();
  /** Processes that share these keys can resume each other's TLS sessions. */
  readonly ticketKeys: Buffer;
  /** Called after each change. */
  onChange: ((change: CertificateChange) => void) | null = null;

  constructor(ticketKeys: Buffer = randomBytes(TICKET_KEYS_BYTES)) {
    this.ticketKeys = ticketKeys;
  }

  /** Replaces the certificate from the same source. Open connections are not affected. */
  use(source: string, certified: CertifiedKey): void {
    this.apply({ source, certified });
  }

  drop(source: string): void {
    this.apply({ source, certified: null });
  }

  apply(change: CertificateChange): void {
    if ('token' in change) put(this.httpChallenges, change.token, change.answer);
    else if ('host' in change) {
      const { host, proof } = change;
      put(this.alpnChallenges, host, proof && contextOf(proof, [ACME_PROTOCOL]));
    } else {
      const { source, certified } = change;
      const loaded = certified && { ...certified, context: contextOf(certified, PROTOCOLS) };
      put(this.#loaded, source, loaded);
      this.#changed();
    }
    this.onChange?.(change);
  }

  /**
   * Returns all certificates, to initialize a new process. Pending challenges are left to the other
   * processes.
   */
  all(): readonly CertificateChange[] {
    return [...this.#loaded].map(([source, { cert, key, names, notBeforeMs, notAfterMs }]) => ({
      source,
      certified: { cert, key, names, notBeforeMs, notAfterMs },
    }));
  }

  /** Returns when the host's certificate expires, in milliseconds since the epoch. */
  expiryOf(host: string): number | undefined {
    return this.#find(host)?.notAfterMs;
  }

  /** Returns the total lifetime of the host's certificate, in milliseconds. */
  lifetimeOf(host: string): number | undefined {
    const loaded = this.#find(host);
    return loaded && loaded.notAfterMs - loaded.notBeforeMs;
  }

  contextFor(host: string): SecureContext | undefined {
    return this.#find(host)?.context;
  }

  get count(): number {
    return this.#loaded.size;
  }

  /** The default certificate, for clients that send no SNI. */
  get first(): CertifiedKey | undefined {
    return this.#loaded.values().next().value;
  }

  #find(host: string): LoadedCertificate | undefined {
    return this.#byName.get(host) ?? this.#byName.get(parentOf(host));
  }

  /**
   * Rebuilds the index. If several certificates cover a name, the one that expires last is used.
   */
  #changed(): void {
    const byName = new Map<string, LoadedCertificate>();
    for (const loaded of this.#loaded.values())
      for (const name of loaded.names)
        if ((byName.get(name)?.notAfterMs ?? 0) < loaded.notAfterMs) byName.set(name, loaded);
    this.#byName = byName;
  }
}
