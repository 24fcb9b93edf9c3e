/** Which certificate is shown to whom, and how hosts prove to an ACME server that they are here. */
import { randomBytes } from 'node:crypto';
import { Socket } from 'node:net';
import { DEFAULT_CIPHERS, TLSSocket, createSecureContext, type SecureContext } from 'node:tls';
import type { CertifiedKey } from './certified-key.ts';

const TICKET_KEYS_BYTES = 48;

/** What clients may choose (RFC 7301), the best first. */
export const PROTOCOLS = ['h2', 'http/1.1'];
/** By which an ACME server asks for the answer to its challenge (RFC 8737 §3). */
export const ACME_PROTOCOL = 'acme-tls/1';

/** What an authority is answered; null: no more. */
export type Challenge =
  /** The answer to an HTTP-01 challenge. */
  | { readonly token: string; readonly answer: string | null }
  /** The certificate that answers a TLS-ALPN-01 challenge. */
  | { readonly host: string; readonly proof: Pick<CertifiedKey, 'cert' | 'key'> | null };

/** What each process that does handshakes has to know; null: it is no more. */
export type CertificateChange =
  | { readonly source: string; readonly certified: CertifiedKey | null }
  | Challenge;

interface Held extends CertifiedKey {
  readonly context: SecureContext;
}

/**
 * How every handshake of the edge is done. Node's own choice of groups prefers P-384, for which most clients
 * must begin anew: a round trip more for each connection. AES-128 is what browsers ask for first; its SHA-256 is
 * computed by the processor itself.
 */
export const HANDSHAKE = {
  minVersion: 'TLSv1.2',
  ciphers: [...new Set(['TLS_AES_128_GCM_SHA256', ...DEFAULT_CIPHERS.split(':')])].join(':'),
  ecdhCurve: 'X25519MLKEM768:X25519:P-256:P-384:P-521',
} as const;

/** A context that is shown to clients of one host, and agrees with them on one of the protocols. */
function contextOf(
  { cert, key }: Pick<CertifiedKey, 'cert' | 'key'>,
  protocols: string[],
): SecureContext {
  const context = createSecureContext({ ...HANDSHAKE, cert, key });
  // Node makes a context able to agree on a protocol with its first socket. Without that a client whose
  // handshake takes two rounds would be offered none.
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
  /** By where they come from: a file, or the host that one was ordered for. */
  readonly #held = new Map<string, Held>();
  #byName: ReadonlyMap<string, Held> = new Map();
  /** Answers to HTTP-01 challenges by their token (RFC 8555 §8.3). */
  readonly httpAnswers = new Map<string, string>();
  /** Certificates that answer TLS-ALPN-01 challenges, by host (RFC 8737 §3). */
  readonly alpnAnswers = new Map<string, SecureContext>();
  /** Processes with the same keys resume the TLS sessions of each other. */
  readonly ticketKeys: Buffer;
  /** Told of each change. */
  onChange: ((change: CertificateChange) => void) | null = null;

  constructor(ticketKeys: Buffer = randomBytes(TICKET_KEYS_BYTES)) {
    this.ticketKeys = ticketKeys;
  }

  /** Replaces the one from the same source; connections that are open keep theirs. */
  use(source: string, certified: CertifiedKey): void {
    this.apply({ source, certified });
  }

  drop(source: string): void {
    this.apply({ source, certified: null });
  }

  apply(change: CertificateChange): void {
    if ('token' in change) put(this.httpAnswers, change.token, change.answer);
    else if ('host' in change) {
      const { host, proof } = change;
      put(this.alpnAnswers, host, proof && contextOf(proof, [ACME_PROTOCOL]));
    } else {
      const { source, certified } = change;
      const held = certified && { ...certified, context: contextOf(certified, PROTOCOLS) };
      put(this.#held, source, held);
      this.#changed();
    }
    this.onChange?.(change);
  }

  /** For a process that knows of none yet; challenges are answered by the others meanwhile. */
  all(): readonly CertificateChange[] {
    return [...this.#held].map(([source, { cert, key, names, notBeforeMs, notAfterMs }]) => ({
      source,
      certified: { cert, key, names, notBeforeMs, notAfterMs },
    }));
  }

  /** Whether clients of that host can be served by TLS. */
  covers(host: string): boolean {
    return this.#find(host) !== undefined;
  }

  /** When the certificate of that host ends, in milliseconds since the epoch. */
  endOf(host: string): number | undefined {
    return this.#find(host)?.notAfterMs;
  }

  /** For how long it is valid in all, in milliseconds. */
  lifeOf(host: string): number | undefined {
    const held = this.#find(host);
    return held && held.notAfterMs - held.notBeforeMs;
  }

  contextFor(host: string): SecureContext | undefined {
    return this.#find(host)?.context;
  }

  get count(): number {
    return this.#held.size;
  }

  /** For clients that name no host. */
  get first(): CertifiedKey | undefined {
    return this.#held.values().next().value;
  }

  #find(host: string): Held | undefined {
    return this.#byName.get(host) ?? this.#byName.get(parentOf(host));
  }

  /** Of several for one name the one that is valid longest is shown. */
  #changed(): void {
    const byName = new Map<string, Held>();
    for (const held of this.#held.values())
      for (const name of held.names)
        if ((byName.get(name)?.notAfterMs ?? 0) < held.notAfterMs) byName.set(name, held);
    this.#byName = byName;
  }
}
