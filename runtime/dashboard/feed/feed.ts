import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { z } from 'zod';
import type {
  CreateFeed,
  FeedInvitation,
  FeedPage,
  FeedSource,
} from '../../gossip/peer/peer-control.ts';
import type { FeedOptions, FeedServer } from './feed-server.ts';

/** Sessions older than this need a new URL. */
const SESSION_LIFETIME_MS = 7 * 86_400_000;

/** The port and session hashes that let open tabs reconnect after a restart. */
const savedSessionsSchema = z.strictObject({
  port: z.int().min(1).max(65_535),
  sessions: z.array(z.string().regex(/^[0-9a-f]{64}$/)).max(64),
});
type SavedSessions = z.output<typeof savedSessionsSchema>;

/** A peer's feed server. It starts on request, or at startup if a tab may still be open. */
class Feed implements FeedPage {
  readonly #source: FeedSource;
  readonly #file: string;
  #running: Promise<FeedServer> | undefined;

  constructor(source: FeedSource, file: string) {
    this.#source = source;
    this.#file = file;
  }

  /**
   * Returns a one-time URL. It starts the server if needed, and restarts it if another port is
   * requested.
   */
  async invite(options: Pick<FeedOptions, 'port'> = {}): Promise<FeedInvitation> {
    // If resuming failed because the previous port is taken, use another port.
    const running = await this.#running?.catch(() => undefined);
    if (running !== undefined && (options.port || running.port) !== running.port)
      await this.close();
    this.#running ??= this.#open(options);
    return { url: (await this.#running).invite() };
  }

  async resume(): Promise<void> {
    const saved = this.#readSessions();
    if (saved === undefined) return;
    this.#running ??= this.#open({ port: saved.port });
    await this.#running;
  }

  async close(): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    // A server that failed to start has nothing to close.
    await (await running?.catch(() => undefined))?.close();
  }

  async #open(options: Pick<FeedOptions, 'port'>): Promise<FeedServer> {
    // Imported lazily, because most peers never need a web server.
    const [{ serveFeed }, { Sessions }] = await Promise.all([
      import('./feed-server.ts'),
      import('../../library/inspector/server/sessions.ts'),
    ]);
    let port = 0;
    const sessions = new Sessions(this.#readSessions()?.sessions, (hashes) => {
      const saved: SavedSessions = { port, sessions: [...hashes] };
      writeFileSync(this.#file, JSON.stringify(saved), { mode: 0o600 });
    });
    try {
      const server = await serveFeed(this.#source, { ...options, sessions });
      ({ port } = server);
      return server;
    } catch (error) {
      this.#running = undefined;
      throw error;
    }
  }

  #readSessions(): SavedSessions | undefined {
    try {
      if (Date.now() - statSync(this.#file).mtimeMs > SESSION_LIFETIME_MS) return undefined;
      return savedSessionsSchema.parse(JSON.parse(readFileSync(this.#file, 'utf8')));
    } catch {
      // The file is missing or was truncated by a full disk, so open tabs need a new URL.
      return undefined;
    }
  }
}

export const createFeed: CreateFeed = (source, file) => new Feed(source, file);
