/** Passwords and sessions. They have their own database, so the inspector never shows them. */
import { hash, randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { DatabaseSync } from 'node:sqlite';

export const SESSION_SECONDS = 7 * 86_400;
/** Each hash takes 16 MiB of memory. */
const SCRYPT_COST = { N: 2 ** 14, r: 8, p: 5 };

type StoredPassword = { salt: string; digest: Uint8Array };

const hashPassword = (password: string, salt: string) =>
  new Promise<Buffer>((resolve, reject) => {
    scrypt(password.normalize(), salt, 32, SCRYPT_COST, (error, digest) =>
      error ? reject(error) : resolve(digest),
    );
  });

export class Users {
  readonly #db: DatabaseSync;

  constructor(file: string) {
    this.#db = new DatabaseSync(file, { timeout: 5000 });
    this.#db.exec(`
      CREATE TABLE IF NOT EXISTS users (name TEXT PRIMARY KEY, salt TEXT, digest BLOB);
      CREATE TABLE IF NOT EXISTS sessions (digest TEXT PRIMARY KEY, name TEXT, expires INTEGER);
    `);
  }

  has(name: string): boolean {
    return this.#db.prepare('SELECT 1 FROM users WHERE name = ?').get(name) !== undefined;
  }

  /** Returns false if the name is taken. */
  async add(name: string, password: string): Promise<boolean> {
    const salt = randomBytes(16).toString('hex');
    const digest = await hashPassword(password, salt);

    const insert = this.#db.prepare('INSERT OR IGNORE INTO users VALUES (?, ?, ?)');
    return insert.run(name, salt, digest).changes === 1;
  }

  async verify(name: string, password: string): Promise<boolean> {
    const select = this.#db.prepare('SELECT salt, digest FROM users WHERE name = ?');
    const stored = select.get(name) as StoredPassword | undefined;

    // An unknown name takes as long as a wrong password.
    const digest = await hashPassword(password, stored?.salt ?? '');
    return stored !== undefined && timingSafeEqual(digest, stored.digest);
  }

  /** Returns the token. Only its hash is stored, so a copy of the database signs nobody in. */
  openSession(name: string): string {
    this.#db.prepare('DELETE FROM sessions WHERE expires <= ?').run(Date.now());

    const token = randomBytes(32).toString('base64url');
    const insert = this.#db.prepare('INSERT INTO sessions VALUES (?, ?, ?)');
    insert.run(hash('sha256', token), name, Date.now() + SESSION_SECONDS * 1000);
    return token;
  }

  findBySession(token: string): string | undefined {
    const select = this.#db.prepare('SELECT name FROM sessions WHERE digest = ? AND expires > ?');
    return select.get(hash('sha256', token), Date.now())?.name as string | undefined;
  }

  closeSession(token: string): void {
    this.#db.prepare('DELETE FROM sessions WHERE digest = ?').run(hash('sha256', token));
  }
}
