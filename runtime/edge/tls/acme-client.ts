/**
 * Talks to an ACME certificate authority (CA): certificate orders (RFC 8555) and renewal
 * information (RFC 9773).
 */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { join } from 'node:path';
import type { Client, axios } from 'acme-client';
import { causeOf, codeOf } from '../../../machines/kernel/coded-error.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { readSavedText, trimmed } from '../../system/saved-text.ts';
import type { Challenge } from './certificates.ts';

export interface AcmeSettings {
  /** The contact address for expiry notices. */
  readonly email: string;
  readonly directoryUrl: string;
  /**
   * The external account binding, if the CA requires one (RFC 8555 §7.3.4). The file contains the
   * HMAC key.
   */
  readonly binding?: { readonly keyId: string; readonly keyFile: string };
}

interface OrderRequest {
  readonly host: string;
  /** Whether HTTP-01 is preferred to TLS-ALPN-01. */
  readonly byHttp: boolean;
  /** The id from `renewalOf` of the certificate being renewed. */
  readonly replaces: string | undefined;
  /**
   * Publishes a challenge response. Resolves once every server that the CA might contact has it.
   */
  readonly publishChallenge: (challenge: Challenge) => Promise<void>;
}

/** The CA's suggested renewal window for a certificate. */
export interface RenewalWindow {
  readonly id: string;
  readonly startMs: number;
  readonly endMs: number;
  /** How long to wait before asking again, or 0 if the CA does not say. */
  readonly retryAfterMs: number;
}

interface Directory {
  readonly renewalInfo?: string;
  readonly meta?: { readonly externalAccountRequired?: boolean };
}

const REQUEST_TIMEOUT_MS = 30_000;
const RESPONSE_CHARACTERS_MAX = 64 * 1024;
/**
 * A CA usually answers within seconds, but some validate from several locations first. Each order
 * polls twice.
 */
const STATUS_POLLS = { backoffAttempts: 12, backoffMin: 1_000, backoffMax: 10_000 };
/** Caps `Retry-After`. No CA has a rate limit window longer than a week. */
const BUSY_MS_MAX = 7 * 86_400_000;

/** Matches the message, because acme-client keeps only the text of a problem document. */
const NO_ACCOUNT = /\baccount\b.*(?:not found|does not exist)/i;

export class AcmeClient {
  readonly #settings: AcmeSettings;
  readonly #accountFile: string;
  #client: Promise<Client> | null = null;
  /** The certificate that each pending order replaces, by host. */
  readonly #replaces = new Map<string, string | undefined>();

  constructor(settings: AcmeSettings, folder: string) {
    this.#settings = settings;
    this.#accountFile = join(folder, 'account.key');
  }

  /** Returns the account key, or null if there is none yet. */
  accountKey(): string | null {
    try {
      return readFileSync(this.#accountFile, 'latin1');
    } catch (error) {
      if (codeOf(error) === 'ENOENT') return null;
      throw error;
    }
  }

  async keepAccountKey(key: string): Promise<void> {
    await writeFileAtomic(this.#accountFile, key, { mode: 0o600 });
  }

  /** Orders a certificate. Returns PEM: a new key, followed by the certificate and its chain. */
  async obtain(wanted: OrderRequest, isAgain = false): Promise<string> {
    const { directoryUrl, binding } = this.#settings;
    // Fetch the directory first, because acme-client's error for an unreachable CA is unhelpful.
    const { meta } = (await fetchJson<Directory>(directoryUrl)).body;
    this.#replaces.set(wanted.host, wanted.replaces);
    const wasRegistered = this.#client !== null;
    let client: Client | undefined;
    try {
      client = await (this.#client ??= this.#connect());
      return await this.#order(client, wanted);
    } catch (cause) {
      // Register again with the next order, in case the CA has lost the account.
      this.#client = null;
      if (wasRegistered && !isAgain && NO_ACCOUNT.test(causeOf(cause).message))
        return await this.obtain(wanted, true);
      const isUnbound = client !== undefined && !hasAccount(client);
      if (meta?.externalAccountRequired !== true || !isUnbound || cause instanceof BusyError)
        throw cause;
      const hint =
        binding === undefined
          ? 'The CA requires an external account binding: set `acme_eab_kid` and `acme_eab_key_file`'
          : 'The CA did not create an account: check `acme_eab_kid` and `acme_eab_key_file`';
      throw new Error(`${hint}. The CA responded: ${causeOf(cause).message}`, { cause });
    } finally {
      this.#replaces.delete(wanted.host);
    }
  }

  /** Fetches the suggested renewal window, or returns null if the CA offers none. */
  async renewalOf(cert: string): Promise<RenewalWindow | null> {
    const { renewalInfo } = (await fetchJson<Directory>(this.#settings.directoryUrl)).body;
    const id = renewalIdOf(new X509Certificate(cert));
    if (renewalInfo === undefined || id === null) return null;
    const url = `${renewalInfo.replace(/\/$/, '')}/${id}`;
    const { body, headers } = await fetchJson<{ suggestedWindow?: { start: string; end: string } }>(
      url,
    );
    const startMs = Date.parse(body.suggestedWindow?.start ?? '');
    const endMs = Date.parse(body.suggestedWindow?.end ?? '');
    if (!(startMs < endMs)) throw new Error(`${url} returned no valid renewal window`);
    return { id, startMs, endMs, retryAfterMs: retryAfterIn(headers) };
  }

  async #order(client: Client, { host, byHttp, publishChallenge }: OrderRequest): Promise<string> {
    const { crypto } = await import('acme-client');
    const privateKey = await crypto.createPrivateEcdsaKey();
    const [key, csr] = await crypto.createCsr({ altNames: [host] }, privateKey);
    const kinds = ['http-01', 'tls-alpn-01'];
    const cert = await client.auto({
      csr,
      email: this.#settings.email,
      termsOfServiceAgreed: true,
      skipChallengeVerification: true,
      challengePriority: byHttp ? kinds : kinds.toReversed(),
      challengeCreateFn: async (authorization, challenge, text) => {
        const { token, type }: { readonly token: string; readonly type: string } = challenge;
        if (type === 'http-01') return publishChallenge({ token, answer: text });
        if (type !== 'tls-alpn-01')
          throw new Error(`The CA offers only the unsupported challenge type ${type}.`);
        const [proofKey, proof] = await crypto.createAlpnCertificate(authorization, text);
        return publishChallenge({ host, proof: { key: String(proofKey), cert: String(proof) } });
      },
      challengeRemoveFn: (_, { token, type }) =>
        publishChallenge(type === 'http-01' ? { token, answer: null } : { host, proof: null }),
    });
    return `${key.toString().trimEnd()}\n${cert.trimEnd()}\n`;
  }

  /** Creates the client. The key identifies the account, so it is saved before the CA sees it. */
  async #connect(): Promise<Client> {
    const { directoryUrl, binding } = this.#settings;
    const acme = await import('acme-client');
    const bound = binding && {
      externalAccountBinding: { kid: binding.keyId, hmacKey: readBindingKey(binding.keyFile) },
    };
    let accountKey = this.accountKey();
    if (accountKey === null) {
      accountKey = (await acme.crypto.createPrivateEcdsaKey()).toString();
      await this.keepAccountKey(accountKey);
    }
    limitWaits(acme.axios);
    const client = new acme.Client({ directoryUrl, accountKey, ...bound, ...STATUS_POLLS });
    const create = client.createOrder.bind(client);
    // acme-client does not support `replaces` (RFC 9773 §5).
    client.createOrder = async (order) => {
      const replaces = this.#replaces.get(order.identifiers[0]?.value ?? '');
      if (replaces === undefined) return create(order);
      try {
        return await create(Object.assign({ replaces }, order));
      } catch (error) {
        if (error instanceof BusyError) throw error;
        // The certificate may already be replaced, or belong to another account.
        return create(order);
      }
    };
    return client;
  }
}

function hasAccount(client: Client): boolean {
  try {
    return client.getAccountUrl() !== '';
  } catch {
    // `getAccountUrl` throws if there is no account.
    return false;
  }
}

/** Reads the HMAC key. The error never includes the file's contents. */
function readBindingKey(file: string): string {
  const key = trimmed(readSavedText(file));
  if (/^[\w+/-]{16,}={0,2}$/.test(key)) return key;
  throw new Error(`${file} must contain only the HMAC key, in base64url as provided by the CA.`);
}

/** The DER of OID 2.5.29.35, which starts the authority key identifier extension. */
const AUTHORITY_KEY_ID = Buffer.from('0603551d23', 'hex');

/**
 * Builds the renewal id from the issuer's key id and the DER serial number (RFC 9773 §4.1). Returns
 * null if there is no key id.
 */
export function renewalIdOf({ raw, serialNumber }: X509Certificate): string | null {
  const found = raw.indexOf(AUTHORITY_KEY_ID);
  if (found === -1) return null;
  let at = found + AUTHORITY_KEY_ID.length;
  // Descend into the OCTET STRING, the SEQUENCE and its field [0].
  for (const tag of [0x04, 0x30, 0x80]) {
    if (raw[at] !== tag) return null;
    const length = raw[at + 1] ?? 0;
    at += 2 + (length < 0x80 ? 0 : length - 0x80);
  }
  const keyId = raw.subarray(at, at + (raw[at - 1] ?? 0));
  const digits = serialNumber.length % 2 === 0 ? serialNumber : `0${serialNumber}`;
  const serial = Buffer.from(/^[0-7]/.test(digits) ? digits : `00${digits}`, 'hex');
  return `${keyId.toString('base64url')}.${serial.toString('base64url')}`;
}

interface AuthorityResponse {
  readonly status: number;
  readonly data?: { readonly detail?: string };
  readonly headers: Readonly<Record<string, unknown>>;
}

function retryAfterIn(headers: AuthorityResponse['headers']): number {
  const after = String(headers['retry-after']);
  const requestedMs = /^\d+$/.test(after) ? Number(after) * 1_000 : Date.parse(after) - Date.now();
  return Math.min(BUSY_MS_MAX, requestedMs || 0);
}

/** The CA is rate limiting or overloaded, and may have said when to retry (RFC 8555 §6.6). */
export class BusyError extends Error {
  readonly retryAfterMs: number;

  constructor({ status, data, headers }: AuthorityResponse) {
    super(data?.detail ?? `The CA returned status ${status}.`);
    this.retryAfterMs = retryAfterIn(headers);
  }
}

/**
 * Sets a timeout and disables retries. Otherwise acme-client silently waits for as long as the CA
 * asks.
 */
function limitWaits({ defaults, interceptors }: typeof axios): void {
  if (defaults.timeout === REQUEST_TIMEOUT_MS) return;
  Object.assign(defaults, {
    timeout: REQUEST_TIMEOUT_MS,
    acmeSettings: { retryMaxAttempts: 0 },
  });
  interceptors.response.use((response) => {
    if (response.status === 429 || response.status === 503) throw new BusyError(response);
    return response;
  });
}

/** Fetches JSON from an ACME endpoint that needs no account. */
async function fetchJson<Body>(
  url: string,
): Promise<{ body: Body } & Pick<IncomingMessage, 'headers'>> {
  const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  let response: IncomingMessage;
  let text = '';
  try {
    response = await new Promise((resolve, reject) => {
      // RFC 8555 §6.1 requires a User-Agent.
      get(url, { signal, headers: { 'user-agent': 'mycelium-mesh' } }, resolve).on('error', reject);
    });
    for await (const chunk of response.setEncoding('utf8'))
      if ((text += chunk).length > RESPONSE_CHARACTERS_MAX) break;
  } catch (cause) {
    const found = signal.aborted
      ? 'did not respond'
      : `cannot be reached: ${causeOf(cause).message}`;
    throw new Error(`${url} ${found}`, { cause });
  }
  if (response.statusCode !== 200) throw new Error(`${url} returned status ${response.statusCode}`);
  try {
    return { body: { ...(JSON.parse(text) as Body) }, headers: response.headers };
  } catch (cause) {
    throw new Error(`${url} did not return a valid ACME response`, { cause });
  }
}
