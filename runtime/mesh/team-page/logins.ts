/**
 * Who is logged in to the page of a team, and by what he can log in again: links, sessions and passkeys, in one file.
 * Of links and sessions only hashes are kept. The thread of the page has it; whatever changes is on the disk before
 * anybody is told.
 */
import { hash, randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import * as z from 'zod';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { inspectError } from '../../inspector/errors.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { type Person } from '../access/rights.ts';

/** Long enough to send it to somebody who sits at his desk. */
const LINK_MS = 15 * 60_000;
export const SESSION_MS = 7 * 24 * 3_600_000;
/** The oldest give way. */
const LINKS_MAX = 1_000;
const SESSIONS_MAX = 10_000;
const PASSKEYS_OF_ONE_MAX = 20;

/** Whose login it is. */
const ownerSchema = z.object({
  /** As the history names him. */
  name: z.string(),
  /** Whether he may do everything, and is none of the people of `mesh access`. */
  isOperator: z.boolean(),
  /** Since when he is one of them: somebody else may have his name later. */
  since: z.string().optional(),
});
export type Owner = z.output<typeof ownerSchema>;

const timed = ownerSchema.extend({ hash: z.string(), untilMs: z.number() });
const passkeySchema = ownerSchema.extend({
  /** Base64url, as are the next one and what browsers send. */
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
type Kept = z.output<typeof fileSchema>;

const NOTHING: Kept = { format: 1, links: [], sessions: [], passkeys: [] };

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

export class Logins {
  readonly #path: string;
  readonly #now: () => number;
  #kept: Kept;
  #people: readonly Person[] = [];
  readonly #inTurn = serialize();

  private constructor(path: string, kept: Kept, now: () => number) {
    this.#path = path;
    this.#kept = kept;
    this.#now = now;
  }

  /** Of a file that need not be there. MESH_ERR_INSPECT_LOGIN for one that was damaged, or is newer. */
  static async open(path: string, now = Date.now): Promise<Logins> {
    let text: string;
    try {
      text = await readFile(path, 'utf8');
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
      return new Logins(path, NOTHING, now);
    }
    try {
      return new Logins(path, fileSchema.parse(JSON.parse(text)), now);
    } catch (cause) {
      throw inspectError('MESH_ERR_INSPECT_LOGIN', `The logins in ${path} cannot be read.`, {
        cause,
        hint: 'Remove the file: everybody then logs in anew, by a link.',
      });
    }
  }

  /**
   * Those that have access now. Whoever has none any more is logged out, and his passkeys are forgotten. Null: it is not
   * known; nobody of them is let in, and nothing forgotten.
   */
  async setPeople(people: readonly Person[] | null): Promise<void> {
    this.#people = people ?? [];
    if (people !== null) await this.#keepOnly((one) => this.personOf(one) !== undefined);
  }

  /** The rights of whoever logged in; null: all. Undefined: he has none any more. */
  personOf({ name, isOperator, since }: Owner): Person | null | undefined {
    if (isOperator) return null;
    return this.#people.find((one) => one.name === name && one.since === since);
  }

  /** A secret that logs in once. */
  async invite(owner: Owner): Promise<Secret> {
    const [link, entry] = this.#issue(owner, LINK_MS);
    await this.#change(({ links, ...rest }) => ({
      ...rest,
      links: [...links, entry].slice(-LINKS_MAX),
    }));
    return link;
  }

  /** A session for the first who brings a link in time; undefined for all others. */
  async redeem(link: string): Promise<{ owner: Owner; session: Secret } | undefined> {
    const digest = hashOf(link);
    const found = this.#kept.links.find(({ hash: one }) => one === digest);
    // Taken out at once: two requests may come together.
    this.#kept = { ...this.#kept, links: this.#kept.links.filter((one) => one !== found) };
    if (found === undefined || found.untilMs < this.#now()) return undefined;
    if (this.personOf(found) === undefined) return undefined;
    const owner = ownerOf(found);
    try {
      return { owner, session: await this.begin(owner) };
    } catch (error) {
      // He can use it again once the disk takes something.
      this.#kept = { ...this.#kept, links: [...this.#kept.links, found] };
      throw error;
    }
  }

  async begin(owner: Owner): Promise<Secret> {
    const [session, entry] = this.#issue(owner, SESSION_MS);
    await this.#change(({ sessions, ...rest }) => ({
      ...rest,
      sessions: [...sessions, entry].slice(-SESSIONS_MAX),
    }));
    return session;
  }

  /** Whose session it is, while it lasts. `id` names it without opening it. */
  ownerOf(session: string): (Owner & { readonly id: string }) | undefined {
    const digest = hashOf(session);
    const found = this.#kept.sessions.find(({ hash: one }) => one === digest);
    if (found === undefined || !this.isOpen(found.hash)) return undefined;
    return { ...ownerOf(found), id: found.hash };
  }

  isOpen(id: string): boolean {
    const found = this.#kept.sessions.find(({ hash: one }) => one === id);
    return found !== undefined && found.untilMs > this.#now() && this.personOf(found) !== undefined;
  }

  end(id: string): Promise<void> {
    return this.#change(({ sessions, ...rest }) => ({
      ...rest,
      sessions: sessions.filter(({ hash: one }) => one !== id),
    }));
  }

  /** Ends all that leads in by that name. Resolves with how many sessions and passkeys that were. */
  async forget(owner: Owner): Promise<number> {
    const { sessions, passkeys } = this.#kept;
    const count = [...sessions, ...passkeys].filter((one) => isSame(one, owner)).length;
    await this.#keepOnly((one) => !isSame(one, owner));
    return count;
  }

  passkeysOf(owner: Owner): readonly Passkey[] {
    return this.#kept.passkeys.filter((one) => isSame(one, owner));
  }

  /** Whether there is one with that id, whosoever it is. */
  hasPasskey(id: string): boolean {
    return this.#kept.passkeys.some((one) => one.id === id);
  }

  /** Undefined also for one of somebody who has no access any more. */
  passkey(id: string): Passkey | undefined {
    const found = this.#kept.passkeys.find((one) => one.id === id);
    return found !== undefined && this.personOf(found) !== undefined ? found : undefined;
  }

  /** Adds it, or puts it in the place of the one with the same id. */
  putPasskey(passkey: Passkey): Promise<void> {
    return this.#change(({ passkeys, ...rest }) => {
      const others = passkeys.filter(({ id }) => id !== passkey.id);
      const own = [...others.filter((one) => isSame(one, passkey)), passkey];
      const strangers = others.filter((one) => !isSame(one, passkey));
      return { ...rest, passkeys: [...strangers, ...own.slice(-PASSKEYS_OF_ONE_MAX)] };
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
    const { links, sessions, passkeys } = this.#kept;
    if ([...links, ...sessions, ...passkeys].every(isKept)) return;
    await this.#change((kept) => ({
      ...kept,
      links: kept.links.filter(isKept),
      sessions: kept.sessions.filter(isKept),
      passkeys: kept.passkeys.filter(isKept),
    }));
  }

  /** It holds at once; whoever waits knows that it is on the disk, too. MESH_ERR_INSPECT_FAILED where it is not. */
  async #change(change: (kept: Kept) => Kept): Promise<void> {
    const nowMs = this.#now();
    const { links, sessions, ...rest } = change(this.#kept);
    const isOpen = ({ untilMs }: { readonly untilMs: number }): boolean => untilMs > nowMs;
    this.#kept = { ...rest, links: links.filter(isOpen), sessions: sessions.filter(isOpen) };
    const write = async (): Promise<void> => {
      const text = `${JSON.stringify(this.#kept, undefined, 2)}\n`;
      await writeFileAtomic(this.#path, text, { mode: 0o600 });
    };
    try {
      // After a failure the next one writes all.
      await this.#inTurn(write);
    } catch (error) {
      // Where the file is, is for the log of the mesh: strangers are told of a login that fails.
      process.emitWarning(error instanceof Error ? error : String(error));
      const why = codeOf(error) === 'MESH_ERR_FILE_NO_SPACE' ? 'has no room' : 'failed';
      throw inspectError('MESH_ERR_INSPECT_FAILED', `The login was not kept: the disk ${why}.`);
    }
  }
}
