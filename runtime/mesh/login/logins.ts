/**
 * The team dashboard's login links, sessions and passkeys, stored in one file. Links and sessions
 * are stored only as hashes. The dashboard's thread owns the file, and every change is on disk
 * before it is acknowledged.
 */
import { hash, randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import * as z from 'zod';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { inspectError } from '../../library/inspector/errors.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { User } from '../access/permissions.ts';
import { dashboardError } from '../../dashboard/errors.ts';

/** Long enough to send the link to a colleague who is at their desk. */
const LINK_MS = 15 * 60_000;
export const SESSION_MS = 7 * 24 * 3_600_000;
/** Beyond these limits, the oldest entries are dropped. */
const LINKS_MAX = 1_000;
const SESSIONS_MAX = 10_000;
/** Per owner, so that one user cannot push out the entries of the others. */
const LINKS_PER_OWNER_MAX = 20;
const SESSIONS_PER_OWNER_MAX = 50;
const PASSKEYS_PER_OWNER_MAX = 20;

/** The owner of a login. */
const ownerSchema = z.object({
  /** The name shown in the deployment history. */
  name: z.string(),
  /** True for an unrestricted operator, as opposed to a user of `mesh access`. */
  isOperator: z.boolean(),
  /** When the user was added. Distinguishes them from a later user with the same name. */
  since: z.string().optional(),
});
export type Owner = z.output<typeof ownerSchema>;

const timed = ownerSchema.extend({ hash: z.string(), untilMs: z.number() });
const passkeySchema = ownerSchema.extend({
  /** The ID and the public key are base64url, as browsers send them. */
  id: z.string(),
  publicKey: z.string(),
  counter: z.number(),
  transports: z.array(z.string()),
  createdAtMs: z.number(),
});
export type Passkey = z.output<typeof passkeySchema>;

const fileSchema = z.object({
  format: z.literal(1),
  links: z.array(timed),
  sessions: z.array(timed),
  passkeys: z.array(passkeySchema),
});
type LoginState = z.output<typeof fileSchema>;

const EMPTY_STATE: LoginState = { format: 1, links: [], sessions: [], passkeys: [] };

export interface Secret {
  /** 32 random bytes in base64url. */
  readonly secret: string;
  readonly untilMs: number;
}

const isSame = (a: Owner, b: Owner): boolean => a.name === b.name && a.isOperator === b.isOperator;
export const ownerOf = ({ name, isOperator, since }: Owner): Owner => ({
  name,
  isOperator,
  ...(since !== undefined && { since }),
});
const hashOf = (secret: string): string => hash('sha256', secret);

/** Appends an entry, and drops its owner's oldest entries beyond `max`. */
function withEntry<Entry extends Owner>(all: readonly Entry[], entry: Entry, max: number): Entry[] {
  const dropped = new Set(all.filter((one) => isSame(one, entry)).slice(0, 1 - max));
  return [...all.filter((one) => !dropped.has(one)), entry];
}

export class Logins {
  readonly #path: string;
  readonly #now: () => number;
  #state: LoginState;
  #users: readonly User[] = [];
  readonly #inTurn = serialize();

  private constructor(path: string, state: LoginState, now: () => number) {
    this.#path = path;
    this.#state = state;
    this.#now = now;
  }

  /**
   * Loads the file, which need not exist. Rejects with MESH_ERR_INSPECT_LOGIN if it is damaged or
   * from a newer release.
   */
  static async open(path: string, now = Date.now): Promise<Logins> {
    let text: string;
    try {
      text = await readFile(path, 'utf8');
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
      return new Logins(path, EMPTY_STATE, now);
    }
    try {
      return new Logins(path, fileSchema.parse(JSON.parse(text)), now);
    } catch (cause) {
      throw dashboardError('MESH_ERR_INSPECT_LOGIN', `The logins in ${path} cannot be read.`, {
        cause,
        hint: 'Remove the file. All users must then log in again with a new link.',
      });
    }
  }

  /**
   * Sets the current users. Removed users are logged out and their passkeys are deleted. Null means
   * that the list is unknown: no user is admitted, and nothing is deleted.
   */
  async setUsers(users: readonly User[] | null): Promise<void> {
    this.#users = users ?? [];
    if (users !== null) await this.#keepOnly((one) => this.userOf(one) !== undefined);
  }

  /** The permissions of a login's owner: null if unrestricted, undefined if access was revoked. */
  userOf({ name, isOperator, since }: Owner): User | null | undefined {
    if (isOperator) return null;
    return this.#users.find((one) => one.name === name && one.since === since);
  }

  /** Creates a single-use login secret. */
  async invite(owner: Owner): Promise<Secret> {
    const [link, entry] = this.#issue(owner, LINK_MS);
    await this.#change(({ links, ...rest }) => ({
      ...rest,
      links: withEntry(links, entry, LINKS_PER_OWNER_MAX).slice(-LINKS_MAX),
    }));
    return link;
  }

  /**
   * Exchanges a login link for a session. Resolves to undefined if the link is unknown, used or
   * expired.
   */
  async redeem(link: string): Promise<{ owner: Owner; session: Secret } | undefined> {
    const digest = hashOf(link);
    const found = this.#state.links.find(({ hash: one }) => one === digest);
    // Remove the link synchronously, because two requests may race.
    this.#state = { ...this.#state, links: this.#state.links.filter((one) => one !== found) };
    if (found === undefined || found.untilMs < this.#now()) return undefined;
    if (this.userOf(found) === undefined) return undefined;
    const owner = ownerOf(found);
    try {
      return { owner, session: await this.startSession(owner) };
    } catch (error) {
      // Restore the link, so that it can be used once the disk is writable again.
      this.#state = { ...this.#state, links: [...this.#state.links, found] };
      throw error;
    }
  }

  async startSession(owner: Owner): Promise<Secret> {
    const [session, entry] = this.#issue(owner, SESSION_MS);
    await this.#change(({ sessions, ...rest }) => ({
      ...rest,
      sessions: withEntry(sessions, entry, SESSIONS_PER_OWNER_MAX).slice(-SESSIONS_MAX),
    }));
    return session;
  }

  /**
   * The owner of an unexpired session. `id` identifies the session but cannot be used to log in.
   */
  ownerOf(session: string): (Owner & { readonly id: string }) | undefined {
    const digest = hashOf(session);
    const found = this.#state.sessions.find(({ hash: one }) => one === digest);
    if (found === undefined || !this.isOpen(found.hash)) return undefined;
    return { ...ownerOf(found), id: found.hash };
  }

  isOpen(id: string): boolean {
    const found = this.#state.sessions.find(({ hash: one }) => one === id);
    return found !== undefined && found.untilMs > this.#now() && this.userOf(found) !== undefined;
  }

  /** Ends every session and login link. Passkeys are kept. */
  async endAll(): Promise<void> {
    if (this.#state !== EMPTY_STATE)
      await this.#change((state) => ({ ...state, links: [], sessions: [] }));
  }

  end(id: string): Promise<void> {
    return this.#change(({ sessions, ...rest }) => ({
      ...rest,
      sessions: sessions.filter(({ hash: one }) => one !== id),
    }));
  }

  /**
   * Deletes an owner's links, sessions and passkeys. Resolves to the number of sessions and
   * passkeys.
   */
  async forget(owner: Owner): Promise<number> {
    const { sessions, passkeys } = this.#state;
    const count = [...sessions, ...passkeys].filter((one) => isSame(one, owner)).length;
    await this.#keepOnly((one) => !isSame(one, owner));
    return count;
  }

  passkeysOf(owner: Owner): readonly Passkey[] {
    return this.#state.passkeys.filter((one) => isSame(one, owner));
  }

  /** Whether any owner has a passkey with this ID. */
  hasPasskey(id: string): boolean {
    return this.#state.passkeys.some((one) => one.id === id);
  }

  /** Returns undefined if the passkey is unknown or its owner's access was revoked. */
  passkey(id: string): Passkey | undefined {
    const found = this.#state.passkeys.find((one) => one.id === id);
    return found !== undefined && this.userOf(found) !== undefined ? found : undefined;
  }

  /** Adds a passkey, or replaces the one with the same ID. */
  putPasskey(passkey: Passkey): Promise<void> {
    return this.#change(({ passkeys, ...rest }) => {
      const others = passkeys.filter(({ id }) => id !== passkey.id);
      return { ...rest, passkeys: withEntry(others, passkey, PASSKEYS_PER_OWNER_MAX) };
    });
  }

  removePasskey(owner: Owner, id: string): Promise<void> {
    return this.#change(({ passkeys, ...rest }) => ({
      ...rest,
      passkeys: passkeys.filter((one) => one.id !== id || !isSame(one, owner)),
    }));
  }

  #issue(owner: Owner, forMs: number): [Secret, z.output<typeof timed>] {
    const secret = randomBytes(32).toString('base64url');
    const untilMs = this.#now() + forMs;
    return [
      { secret, untilMs },
      { ...ownerOf(owner), hash: hashOf(secret), untilMs },
    ];
  }

  async #keepOnly(isKept: (one: Owner) => boolean): Promise<void> {
    const { links, sessions, passkeys } = this.#state;
    if ([...links, ...sessions, ...passkeys].every(isKept)) return;
    await this.#change((state) => ({
      ...state,
      links: state.links.filter(isKept),
      sessions: state.sessions.filter(isKept),
      passkeys: state.passkeys.filter(isKept),
    }));
  }

  /**
   * Applies a change immediately, and resolves once it is on disk. Rejects with
   * MESH_ERR_INSPECT_FAILED if the write fails.
   */
  async #change(change: (state: LoginState) => LoginState): Promise<void> {
    const nowMs = this.#now();
    const { links, sessions, ...rest } = change(this.#state);
    const isOpen = ({ untilMs }: { readonly untilMs: number }): boolean => untilMs > nowMs;
    this.#state = { ...rest, links: links.filter(isOpen), sessions: sessions.filter(isOpen) };
    const write = async (): Promise<void> => {
      const text = `${JSON.stringify(this.#state, undefined, 2)}\n`;
      await writeFileAtomic(this.#path, text, { mode: 0o600 });
    };
    try {
      // After a failure, the next write saves everything.
      await this.#inTurn(write);
    } catch (error) {
      // The file path goes only to the mesh log, because unauthenticated visitors see the error
      // below.
      process.emitWarning(error instanceof Error ? error : String(error));
      const why = codeOf(error) === 'MESH_ERR_FILE_NO_SPACE' ? 'is full' : 'failed';
      throw inspectError(
        'MESH_ERR_INSPECT_FAILED',
        `The login could not be saved: the disk ${why}.`,
      );
    }
  }
}
