/**
 * Lets a `mesh` command reach a running program whose SQLite journal is locked. The command puts a
 * request file next to the journal, and the program replaces it with a response file. The program
 * opens no port, and answers only files that belong to its own user.
 */
import { randomUUID } from 'node:crypto';
import { constants, unwatchFile, watchFile, type Stats } from 'node:fs';
import * as fs from 'node:fs/promises';
import { pause } from '../../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../../machines/kernel/coded-error.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { once } from '../../../../supervisor/keyed/loop.ts';
import type { ClusterStore } from '../../../../supervisor/keyed/store.ts';
import type { Cluster } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';

export type ClusterClient = Omit<Cluster, 'node' | 'logicOf' | 'revOf'> &
  Pick<ClusterStore, 'releases'>;

/** The requests of one command. Each channel has its own request file. */
export interface Channel<Client> {
  readonly command: string;
  readonly suffix: string;
  readonly methods: readonly (keyof Client & string)[];
  /** The advice if the program does not answer. */
  readonly hint: string;
}

const CLUSTER_METHODS: Record<keyof ClusterClient, true> = {
  overview: true,
  find: true,
  count: true,
  list: true,
  get: true,
  history: true,
  events: true,
  deadLetters: true,
  releases: true,
  pause: true,
  resume: true,
  retry: true,
  delete: true,
  repair: true,
  replay: true,
};

const CLUSTER: Channel<ClusterClient> = {
  command: 'mesh cluster',
  suffix: '-request',
  methods: Object.keys(CLUSTER_METHODS) as (keyof ClusterClient)[],
  hint: 'Check that the program is responsive, runs keyed actors, and uses this release of the library.',
};
/** How often the program looks for a request, and shows that it is still working on one. */
const WATCH_MS = 500;
const POLL_MS = 25;
/** How long a command waits for a sign of life. An older request is discarded. */
const UNRESPONSIVE_MS = 10_000;
const PRIVATE = { flag: 'wx', mode: 0o600 };

interface Request<Client> {
  readonly id: string;
  readonly method: keyof Client & string;
  readonly args: readonly unknown[];
}

const responseFile = (journal: string, id: string): string => `${journal}-response-${id}`;

/** Returns undefined if the file is missing or belongs to another user. */
async function readOwned(path: string, uid: number): Promise<string | undefined> {
  try {
    const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = constants;
    await using file = await fs.open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    const stats = await file.stat();
    return stats.isFile() && stats.uid === uid ? await file.readFile('utf8') : undefined;
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Answers requests until the returned function is called. `journal` is the file's real path. */
export function serveChannel<Client>(
  { command, suffix, methods }: Channel<Client>,
  journal: string,
  served: Client,
  onError: (error: unknown) => void,
): () => void {
  const path = journal + suffix;
  async function respond({ mtimeMs }: Stats): Promise<void> {
    const text = await readOwned(path, process.getuid?.() ?? 0);
    if (text === undefined) return;
    // This fails if the command has given up and withdrawn the request.
    await fs.unlink(path);
    const { id, method, args } = JSON.parse(text) as Request<Client>;
    const isValid = /^[\da-f-]{36}$/.test(id) && methods.includes(method);
    if (!isValid || Date.now() - mtimeMs > 2 * UNRESPONSIVE_MS) return;
    const partial = `${responseFile(journal, id)}.tmp`;
    await using file = await fs.open(partial, PRIVATE.flag, PRIVATE.mode);
    const touch = () => void file.utimes(new Date(), new Date()).catch(onError);
    const timer = setInterval(touch, WATCH_MS).unref();
    const call = served[method] as (...all: readonly unknown[]) => Promise<unknown>;
    const response = await once(`Answering \`${command}\``, () => call(...args)).then(
      (result) => ({ result }),
      (error: unknown) => ({ error }),
    );
    clearInterval(timer);
    await file.writeFile(JSON.stringify(response));
    await fs.rename(partial, responseFile(journal, id));
  }
  const onChange = (stats: Stats): void => {
    if (stats.isFile()) respond(stats).catch(onError);
  };
  watchFile(path, { interval: WATCH_MS, persistent: false }, onChange);
  // A request may have been placed while the program was starting.
  fs.stat(path).then(onChange, () => undefined);
  return () => unwatchFile(path, onChange);
}

/** Returns a client for the program that has locked this journal. */
export function channelClient<Client>(channel: Channel<Client>, journal: string): Client {
  const calls = channel.methods.map((method) => [
    method,
    (...args: unknown[]) =>
      once(`Sending a request to the program that uses ${journal}`, async () =>
        send(channel, await fs.realpath(journal), { id: randomUUID(), method, args }),
      ),
  ]);
  return Object.fromEntries(calls) as Client;
}

export const serveRequests = (
  journal: string,
  cluster: ClusterClient,
  onError: (error: unknown) => void,
): (() => void) => serveChannel(CLUSTER, journal, cluster, onError);

/** Its `overview` rejects with MESH_ERR_CLUSTER_SETUP if the program's library is older than 0.6.0. */
export function requestClient(journal: string): ClusterClient {
  const client = channelClient(CLUSTER, journal);
  return {
    ...client,
    async overview() {
      const overview = await client.overview();
      // No response names the library's version, but 0.6.0 added this field.
      if (Object.hasOwn(overview, 'failing')) return overview;
      throw clusterError(
        'MESH_ERR_CLUSTER_SETUP',
        `The program that has locked ${journal} uses a library older than 0.6.0.`,
        { hint: 'Upgrade the library in that program first, or stop the program.' },
      );
    },
  };
}

async function send<Client>(
  { suffix, hint }: Channel<Client>,
  journal: string,
  request: Request<Client>,
): Promise<unknown> {
  const { uid, gid } = await fs.stat(journal);
  const path = journal + suffix;
  const draft = `${path}-${request.id}`;
  const response = responseFile(journal, request.id);
  // The file is missing until the program takes the request, and again once it has answered.
  const statOf = (file: string) => fs.stat(file).catch(() => undefined);
  try {
    await using file = await fs.open(draft, PRIVATE.flag, PRIVATE.mode);
    await file.writeFile(JSON.stringify(request));
    // The program's user can replace the path with a symlink, so root must use the descriptor.
    if (process.geteuid?.() === 0) await file.chown(uid, gid);
    let isPlaced = false;
    for (let aliveMs = Date.now(); Date.now() - aliveMs < UNRESPONSIVE_MS;) {
      // A link appears with its whole content, and never replaces the request of another command.
      isPlaced ||= await fs.link(draft, path).then(
        () => true,
        (error: unknown) => (codeOf(error) === 'EEXIST' ? false : Promise.reject(error as Error)),
      );
      await pause(systemClock, POLL_MS);
      aliveMs = Math.max(aliveMs, (await statOf(`${response}.tmp`))?.mtimeMs ?? 0);
      const text = await readOwned(response, uid);
      if (text === undefined) continue;
      const { result, error } = JSON.parse(text) as { result?: unknown; error?: unknown };
      if (error) throw CodedError.fromJSON(error);
      return result;
    }
    const isWaiting = (await statOf(path))?.ino === (await file.stat()).ino;
    const isUnread =
      !isPlaced ||
      (isWaiting &&
        (await fs.unlink(path).then(
          () => true,
          () => false,
        )));
    throw clusterError(
      'MESH_ERR_CLUSTER_UNAVAILABLE',
      `The program that has locked ${journal} did not answer for ${UNRESPONSIVE_MS} ms. ` +
        (isUnread ? 'Nothing was changed.' : 'It may have applied the command.'),
      { hint },
    );
  } finally {
    for (const file of [draft, response, `${response}.tmp`]) await fs.rm(file, { force: true });
  }
}
