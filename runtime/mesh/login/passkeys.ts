/** Passkey registration and authentication (WebAuthn level 2). */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { AuthenticationResponseJSON, RegistrationResponseJSON } from '@simplewebauthn/server';
import { type Logins, type Owner, ownerOf } from './logins.ts';

/** The dashboard as a WebAuthn relying party. */
export interface Site {
  readonly host: string;
  /** The origin as browsers send it, such as `https://mesh.example.com`. */
  readonly origin: string;
}

/** Allows time to find a security key. */
const CHALLENGE_MS = 5 * 60_000;
const TIME_BYTES = 6;
const NONCE_BYTES = 16;

/**
 * Stateless challenges, so that requesting many cannot exhaust memory. Each carries its expiry and
 * an HMAC under a per-process key.
 */
class Challenges {
  readonly #key = randomBytes(32);
  /** Used challenges, kept until they expire to prevent replay. */
  readonly #used = new Map<string, number>();

  next(): Buffer {
    const body = Buffer.alloc(TIME_BYTES + NONCE_BYTES);
    body.writeUIntBE(Date.now() + CHALLENGE_MS, 0, TIME_BYTES);
    randomBytes(NONCE_BYTES).copy(body, TIME_BYTES);
    return Buffer.concat([body, this.#sealOf(body)]);
  }

  /** Returns true only for the first use of a valid challenge. */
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

/**
 * EdDSA, ES256 and RS256 (IANA COSE algorithms). The library's default list triggers an
 * experimental-feature warning in Node.
 */
const ALGORITHMS = [-8, -7, -257];

/** Imported lazily, on the first use of a passkey. */
const library = () => import('@simplewebauthn/server');

export class Passkeys {
  readonly #logins: Logins;
  readonly #challenges = new Challenges();

  constructor(logins: Logins) {
    this.#logins = logins;
  }

  /** The options that a browser needs to create a passkey. */
  async optionsToAdd(owner: Owner, { host }: Site) {
    const { generateRegistrationOptions } = await library();
    return generateRegistrationOptions({
      rpName: host,
      rpID: host,
      userName: owner.name,
      userDisplayName: owner.name,
      // A stable user ID, so that a device keeps only one passkey per login.
      userID: new Uint8Array(
        createHmac('sha256', host).update(`${owner.isOperator} ${owner.name}`).digest(),
      ),
      challenge: new Uint8Array(this.#challenges.next()),
      excludeCredentials: this.#logins.passkeysOf(owner).map(({ id }) => ({ id })),
      supportedAlgorithmIDs: ALGORITHMS,
      authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
    });
  }

  /**
   * Registers a passkey. Resolves to false if the response does not verify for this site or the
   * passkey already exists.
   */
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

  /** The options for a passkey login. The browser finds this host's passkey by itself. */
  async optionsToLogIn({ host }: Site) {
    const { generateAuthenticationOptions } = await library();
    return generateAuthenticationOptions({
      rpID: host,
      challenge: new Uint8Array(this.#challenges.next()),
      userVerification: 'required',
    });
  }

  /**
   * Verifies a passkey login and returns its owner. Undefined if the passkey is unknown or does not
   * verify.
   */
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
