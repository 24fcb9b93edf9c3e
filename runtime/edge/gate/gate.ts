/** Admits requests to an app by their client's address and by basic authentication (RFC 7617). */
import { hash } from 'node:crypto';
import type { BlockList } from 'node:net';
import type { GateSettings } from '../../../machines/workload/gate.schema.ts';
import { addressList, isListed, networkOf } from '../origin.ts';
import { checkPassword, remember } from './password-checks.ts';

/** A client may try this many new passwords at once, and then one in each interval. */
const GUESSES_AT_ONCE = 10;
const GUESS_INTERVAL_MS = 2_000;
/** Allows for the longest user name and password of htpasswd, which have 255 bytes each. */
const CREDENTIALS = /^authorization: basic +([A-Za-z\d+/]{1,684})={0,2}$/im;

export const GATE_REFUSALS = {
  address: ['MESH_ERR_EDGE_ADDRESS_DENIED', 'This app does not accept requests from your address.'],
  password: ['MESH_ERR_EDGE_PASSWORD_REQUIRED', 'This app needs a valid user name and password.'],
  throttled: ['MESH_ERR_EDGE_RATE_LIMIT', 'Too many passwords were tried.'],
  unchecked: ['MESH_ERR_EDGE_NO_TARGET', 'The server could not check the password.'],
} as const;

export type Verdict = 'admitted' | keyof typeof GATE_REFUSALS;

function splitLogin(line: string): [user: string, secret: string] {
  const [user = '', ...rest] = line.split(':');
  return [user, rest.join(':')];
}

/** A token bucket for each key, stored as the monotonic time at which it is full again. */
class Guesses {
  readonly #fullAtMs = new Map<string, number>();

  hasOne(key: string, nowMs: number): boolean {
    return (this.#fullAtMs.get(key) ?? 0) <= nowMs + (GUESSES_AT_ONCE - 1) * GUESS_INTERVAL_MS;
  }

  /** Returns false if no guess was left. */
  spend(key: string, nowMs: number): boolean {
    if (!this.hasOne(key, nowMs)) return false;
    const fromMs = Math.max(nowMs, this.#fullAtMs.get(key) ?? 0);
    remember(this.#fullAtMs, key, fromMs + GUESS_INTERVAL_MS);
    return true;
  }

  refund(key: string): void {
    remember(this.#fullAtMs, key, (this.#fullAtMs.get(key) ?? 0) - GUESS_INTERVAL_MS);
  }
}

export class Gate {
  readonly #addresses: BlockList | undefined;
  readonly #hashes: ReadonlyMap<string, string> | undefined;
  /** The user of each valid password, by a digest of the credentials. */
  readonly #users = new Map<string, string>();
  /** Wrong and pending passwords, by client and digest. Repeating one is not a guess. */
  readonly #attempts = new Map<string, Verdict | Promise<Verdict>>();
  /** Limits the passwords that are hashed for a client. */
  readonly #ofClient = new Guesses();
  /** Limits the passwords that a client can compare with a user's entry in `#users`. */
  readonly #ofUser = new Guesses();

  constructor({ allowFrom, basicAuth }: GateSettings) {
    this.#addresses = allowFrom && addressList(allowFrom);
    this.#hashes = basicAuth && new Map(basicAuth.map(splitLogin));
  }

  /** Returns a promise only while the password is being hashed. It never rejects. */
  check(address: string, headerLines: string, nowMs: number): Verdict | Promise<Verdict> {
    if (this.#addresses && !isListed(this.#addresses, address)) return 'address';
    if (this.#hashes === undefined) return 'admitted';
    const [, credentials] = CREDENTIALS.exec(headerLines) ?? [];
    if (credentials === undefined) return 'password';

    // Users may share their address with a guesser, so only guesses at their own name stop them.
    // Those must, or a throttled client could still recognize the right password.
    const client = networkOf(address);
    const digest = hash('sha256', credentials);
    const known = this.#users.get(digest);
    if (known !== undefined)
      return this.#ofUser.hasOne(`${client} ${known}`, nowMs) ? 'admitted' : 'throttled';

    const attempt = `${client} ${digest}`;
    const repeated = this.#attempts.get(attempt);
    if (repeated !== undefined) return remember(this.#attempts, attempt, repeated);

    const [user, password] = splitLogin(Buffer.from(credentials, 'base64').toString());
    const own = this.#hashes.get(user);
    const account = `${client} ${user}`;
    if (own !== undefined) this.#ofUser.spend(account, nowMs);
    if (!this.#ofClient.spend(client, nowMs)) return 'throttled';

    // An unknown user takes as long as a known one.
    const stored = own ?? this.#hashes.values().next().value ?? '';
    const verdict = checkPassword(client, { password, stored }).then<Verdict>((outcome) => {
      this.#attempts.delete(attempt);
      if (outcome === 'throttled' || outcome === 'unchecked') return outcome;
      if (outcome === 'invalid' || own === undefined)
        return remember(this.#attempts, attempt, 'password');

      remember(this.#users, digest, user);
      this.#ofClient.refund(client);
      this.#ofUser.refund(account);
      return 'admitted';
    });
    return remember(this.#attempts, attempt, verdict);
  }
}
