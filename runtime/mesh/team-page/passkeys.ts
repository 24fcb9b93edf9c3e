/** Passkeys (WebAuthn level 2): adding one to a login, and logging in by one. */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { AuthenticationResponseJSON, RegistrationResponseJSON } from '@simplewebauthn/server';
import { type Logins, type Owner, ownerOf } from './logins.ts';

/** The page at its own host. */
export interface Site {
  readonly host: string;
  /** As browsers name it: `https://mesh.example.com`. */
  readonly origin: string;
}

/** Time to find the security key. */
const CHALLENGE_MS = 5 * 60_000;
const TIME_BYTES = 6;
const NONCE_BYTES = 16;

/**
 * Challenges that need no memory until they have come back, so that nobody can use it up by asking for many: each says
 * until when it counts, and is sealed by a key of this process.
 */
class Challenges {
  readonly #key = randomBytes(32);
  /** Those that were used, until they would be over anyway. */
  readonly #used = new Map<string, number>();

  next(): Buffer {
    const body = Buffer.alloc(TIME_BYTES + NONCE_BYTES);
    body.writeUIntBE(Date.now() + CHALLENGE_MS, 0, TIME_BYTES);
    randomBytes(NONCE_BYTES).copy(body, TIME_BYTES);
    return Buffer.concat([body, this.#sealOf(body)]);
  }

  /** True once. */
  readonly use = (challenge: string): boolean => {
    const bytes = Buffer.from(challenge, 'base64url');
    const body = bytes.subarray(0, TIME_BYTES + NONCE_BYTES);
    const seal = bytes.subarray(body.length);
    const wanted = this.#sealOf(body);
    if (seal.length !== wanted.length || !timingSafeEqual(seal, wanted)) return false;
    const untilMs = body.readUIntBE(0, TIME_BYTES);
    const nowMs = Date.now();
    for (const [used, usedUntilMs] of this.#used) if (usedUntilMs < nowMs) this.#used.delete(used);
    const text = bytes.toString('base64url');
    if (untilMs < nowMs || this.#used.has(text)) return false;
    this.#used.set(text, untilMs);
    return true;
  };

  #sealOf(body: Buffer): Buffer {
    return createHmac('sha256', this.#key).update(body).digest();
  }
}

/** EdDSA, ES256 and RS256 (IANA COSE algorithms). The library's own list tries what Node warns of as experimental. */
const ALGORITHMS = [-8, -7, -257];

/** Loaded by the first who has a passkey. */
const library = () => import('@simplewebauthn/server');

export class Passkeys {
  readonly #logins: Logins;
  readonly #challenges = new Challenges();

  constructor(logins: Logins) {
    this.#logins = logins;
  }

  /** What a browser is asked to make one from. */
  async optionsToAdd(owner: Owner, { host }: Site) {
    const { generateRegistrationOptions } = await library();
    return generateRegistrationOptions({
      rpName: host,
      rpID: host,
      userName: owner.name,
      userDisplayName: owner.name,
      // The same each time, so that a device keeps one passkey for each login and not many.
      userID: new Uint8Array(
        createHmac('sha256', host).update(`${owner.isOperator} ${owner.name}`).digest(),
      ),
      challenge: new Uint8Array(this.#challenges.next()),
      excludeCredentials: this.#logins.passkeysOf(owner).map(({ id }) => ({ id })),
      supportedAlgorithmIDs: ALGORITHMS,
      authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
    });
  }

  /** False for what no browser has made for this page, or what is known already. */
  async add(
    owner: Owner,
    response: RegistrationResponseJSON,
    { host, origin }: Site,
  ): Promise<boolean> {
    const { verifyRegistrationResponse } = await library();
    const { registrationInfo } = await verifyRegistrationResponse({
      response,
      expectedChallenge: this.#challenges.use,
      expectedOrigin: origin,
      expectedRPID: host,
      supportedAlgorithmIDs: ALGORITHMS,
    });
    if (registrationInfo === undefined) return false;
    const { id, publicKey, counter, transports = [] } = registrationInfo.credential;
    if (this.#logins.hasPasskey(id)) return false;
    await this.#logins.putPasskey({
      ...ownerOf(owner),
      id,
      publicKey: Buffer.from(publicKey).toString('base64url'),
      counter,
      transports: [...transports],
      createdAtMs: Date.now(),
    });
    return true;
  }

  /** What a browser is asked to prove; it finds the passkey of this host by itself. */
  async optionsToLogIn({ host }: Site) {
    const { generateAuthenticationOptions } = await library();
    return generateAuthenticationOptions({
      rpID: host,
      challenge: new Uint8Array(this.#challenges.next()),
      userVerification: 'required',
    });
  }

  /** Whose passkey it is; undefined for one that is not known, or proves nothing. */
  async ownerOf(
    response: AuthenticationResponseJSON,
    { host, origin }: Site,
  ): Promise<Owner | undefined> {
    const passkey = this.#logins.passkey(response.id);
    if (passkey === undefined) return undefined;
    const { verifyAuthenticationResponse } = await library();
    const { id, publicKey, counter } = passkey;
    const { verified, authenticationInfo } = await verifyAuthenticationResponse({
      response,
      expectedChallenge: this.#challenges.use,
      expectedOrigin: origin,
      expectedRPID: host,
      credential: { id, publicKey: new Uint8Array(Buffer.from(publicKey, 'base64url')), counter },
    });
    if (!verified) return undefined;
    const { newCounter } = authenticationInfo;
    if (newCounter !== counter) await this.#logins.putPasskey({ ...passkey, counter: newCounter });
    return ownerOf(passkey);
  }
}
