/** Runs a gossip peer and its announcer in the mesh's supervision tree. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { WorkerPool } from '../../actors/pool/ports.ts';
import { keepChild, type ManagedChild } from '../../actors/workload/keep-child.ts';
import { BACKGROUND_ID, ROOT } from '../../actors/workload/paths.ts';
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../actors/workload/ports/instance.ts';
import type { Clock } from '../../machines/kernel/clock.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { serialize } from '../../machines/kernel/serialize.ts';
import type { Tree } from '../../supervisor/index.ts';
import { announcerSpec } from '../gossip/announce/announcer.ts';
import { peerError } from '../gossip/errors.ts';
import type { SavedRelay } from '../gossip/peer/invitations.ts';
import { peerPaths, type PeerPaths } from '../gossip/peer/peer-home.ts';
import type { Peer } from '../gossip/peer/start-peer.ts';
import type { Relay, RelayOptions } from '../gossip/relay/relay.ts';
import type { HomePaths } from '../system/home.ts';
import type { MeshControl } from './control/mesh-control.ts';
import type { TroubleView } from './alerts/alert-control.ts';

/** The gossip settings of a mesh. */
export interface MeshPeerOptions {
  /** One or more relay URLs (`http://HOST:PORT`). Default: a relay in this process. */
  readonly relay?: string | readonly string[];
  /** The port of the in-process relay on 127.0.0.1. Default: any free port. */
  readonly relayPort?: number;
  /** The ID of the gossip network that messages belong to. Default: `mesh`. */
  readonly meshId?: string;
  /**
   * Announces deployments, crash loops, failed jobs and lost servers: with `true` as public messages,
   * and with `invited` as direct messages to the invited contacts, or in the local event log if there
   * are none. They contain names, versions and error codes, but no program output. Default: false.
   */
  readonly announce?: boolean | 'invited';
  /** Starts the peer and relay only once a contact has been invited. Default: false. */
  readonly isOnDemand?: boolean;
}

/** The parts of a mesh that its peer uses. */
interface Parts {
  readonly paths: Pick<HomePaths, 'home'>;
  readonly tree: Tree;
  readonly pool: WorkerPool;
  readonly clock: Clock;
  readonly fabric: Fabric;
  readonly ports: Pick<WorkloadPorts, 'random' | 'warn'>;
}

const RELAY_PORT = 7070;
const RELAY_PORTS_TRIED = 100;
/**
 * Limited because anyone who can reach a relay can store messages on it, and this one shares its
 * disk with apps.
 */
const OPEN_RELAY_BYTES_MAX = 256 * 1024 ** 2;

/** Imports the gossip code lazily, so that a mesh without a running peer never loads it. */
export class MeshPeer {
  peer: Peer | undefined;
  readonly #parts: Parts;
  readonly #options: MeshPeerOptions;
  readonly #paths: PeerPaths;
  #relay: Relay | undefined;
  #announcer: ManagedChild | undefined;
  /** Serializes starts and stops. */
  readonly #change = serialize();

  constructor(parts: Parts, options: MeshPeerOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#paths = peerPaths(parts.paths.home);
  }

  /**
   * Rejects with the errors of `startPeer` and `startRelay`, unless the peer runs only on demand
   * or its database is damaged. Such a peer stays down, so that the mesh still serves its apps.
   */
  async start(sinceMs: number, incidents: () => Promise<readonly TroubleView[]>): Promise<void> {
    const { tree, fabric, clock, ports } = this.#parts;
    const { isOnDemand } = this.#options;
    try {
      const stored =
        isOnDemand && !existsSync(this.#paths.invited) ? undefined : await this.#storedRelay();
      if (stored || !isOnDemand) await this.#open(stored);
    } catch (error) {
      if (!isOnDemand && codeOf(error) !== 'MESH_ERR_DATABASE_CORRUPT') throw error;
      ports.warn('starting the gossip peer', error);
    }
    try {
      if (this.#options.announce === true) writeFileSync(this.#paths.announcing, '');
      else rmSync(this.#paths.announcing, { force: true });
    } catch (error) {
      ports.warn('recording whether announcements are public', error);
    }
    if (!this.#options.announce) return;
    const spec = announcerSpec({
      fabric,
      clock,
      sinceMs,
      incidents,
      api: {
        post: ({ text }) =>
          this.#post(text).catch((error: unknown) => ports.warn('posting an announcement', error)),
      },
      store: {
        markSeen: async (marks) =>
          this.peer?.store.markSeen(marks) ?? marks.map(({ messageId }) => messageId),
      },
      warn: ports.warn,
    });
    this.#announcer = keepChild(tree, `${ROOT}/${BACKGROUND_ID}`, spec, (error) =>
      ports.warn('starting the announcer', error),
    );
    await this.#announcer.started;
  }

  async #post(text: string): Promise<void> {
    const { announce, meshId = 'mesh' } = this.#options;
    const { withPeerApi } = await import('../gossip/peer/control-socket.ts');
    await withPeerApi(this.#parts.paths.home, meshId, async (api) => {
      if (announce === true) return api.post({ text });
      // A public message would reach the contacts of each contact, and cannot be retracted.
      const guests = (await api.peers()).filter(({ isInvited }) => isInvited);
      const readers = guests.length > 0 ? guests : [await api.info()];
      return Promise.all(readers.map(({ peerId }) => api.send({ text, to: peerId })));
    });
  }

  async #storedRelay(): Promise<SavedRelay | undefined> {
    if (this.#options.relay !== undefined || !existsSync(this.#paths.relay)) return undefined;
    return (await import('../gossip/peer/invitations.ts')).readSavedRelay(this.#paths);
  }

  /** Starts the peer, and the in-process relay if there is no external one. */
  async #open(stored: SavedRelay | undefined): Promise<void> {
    const { paths, tree, pool, clock, ports } = this.#parts;
    const { meshId, relayPort, relay = stored?.own ? undefined : stored?.urls } = this.#options;
    const [{ startPeer }, { createFeed }] = await Promise.all([
      import('../gossip/peer/start-peer.ts'),
      import('../dashboard/feed/feed.ts'),
    ]);
    if (relay === undefined)
      this.#relay ??= await this.#listen(
        stored?.own ? { ...stored.own, publicUrls: stored.urls } : { port: relayPort ?? 0 },
      );
    try {
      this.peer = await startPeer({
        createFeed,
        home: paths.home,
        relay: relay ?? `http://127.0.0.1:${this.#relay?.port}`,
        host: { tree, path: ROOT, pool, restart: 'permanent' },
        clock,
        random: ports.random,
        ...(meshId !== undefined && { meshId }),
      });
    } catch (error) {
      await this.#close();
      throw error;
    }
  }

  async #listen(at: Pick<RelayOptions, 'host' | 'port' | 'publicUrls'>): Promise<Relay> {
    const { startRelay } = await import('../gossip/relay/relay.ts');
    const { meshId } = this.#options;
    return startRelay({
      ...at,
      path: join(this.#parts.paths.home, 'relay.sqlite'),
      ...(at.host !== undefined && { bytesMax: OPEN_RELAY_BYTES_MAX }),
      ...(meshId !== undefined && { meshId }),
    });
  }

  readonly openRelay: MeshControl['openRelay'] = ({ at } = {}) =>
    this.#change(async () => {
      const before = await this.#storedRelay();
      const others = this.#options.relay ?? (before?.own ? undefined : before?.urls);
      if (others !== undefined && at !== undefined)
        throw peerError(
          'MESH_ERR_PEER_RELAY',
          `This mesh uses the relay ${[others].flat().join(', ')}.`,
          {
            hint: 'Omit --at.',
          },
        );
      if (others !== undefined || (before && at === undefined)) {
        if (this.peer === undefined) await this.#open(before);
        return { urls: [others ?? before?.urls[0] ?? []].flat(), isOwn: others === undefined };
      }
      const wanted = await addressOf(at);
      const wasRunning = this.peer !== undefined;
      const port = wanted.port ?? before?.own?.port ?? this.#relay?.port;
      await this.#close();
      try {
        const stored = await this.#becomeRelay(wanted, port, before);
        await this.#open(stored);
        await (await import('../gossip/peer/invitations.ts')).saveRelay(this.#paths, stored);
        return { urls: stored.urls.slice(0, 1), isOwn: true };
      } catch (error) {
        await this.#close();
        if (wasRunning) await this.#open(before);
        throw error;
      }
    });

  /**
   * Starts a public relay, by default on 7070 or the next free port. If the port is unchanged,
   * earlier URLs remain valid for existing contacts.
   */
  async #becomeRelay(
    { name }: { readonly name: string },
    wanted: number | undefined,
    before: SavedRelay | undefined,
  ): Promise<SavedRelay> {
    for (let port = wanted ?? RELAY_PORT; ; port++) {
      const earlier = before?.own?.port === port ? before.urls.slice(0, 7) : [];
      const urls = [...new Set([`http://${name}:${port}`, ...earlier])];
      const hosts = urls.map((url) => new URL(url).hostname);
      const isLocal = hosts.every((host) => host === '127.0.0.1' || host === 'localhost');
      const everywhere = hosts.some((host) => host.startsWith('[')) ? '::' : '0.0.0.0';
      const own = { host: isLocal ? '127.0.0.1' : everywhere, port };
      try {
        this.#relay = await this.#listen({ ...own, publicUrls: urls });
        return { urls, own };
      } catch (error) {
        const isLast = wanted !== undefined || port >= RELAY_PORT + RELAY_PORTS_TRIED;
        if (isLast || codeOf(error) !== 'MESH_ERR_RELAY_LISTEN') throw error;
      }
    }
  }

  async #close(): Promise<void> {
    const [peer, relay] = [this.peer, this.#relay];
    [this.peer, this.#relay] = [undefined, undefined];
    await peer?.stop();
    await relay?.stop();
  }

  /** Idempotent. */
  async stop(): Promise<void> {
    await this.#announcer?.remove();
    await this.#change(() => this.#close());
  }
}

/** Parses `HOST` or `HOST:PORT`. Throws MESH_ERR_PEER_RELAY. */
async function addressOf(at: string | undefined): Promise<{ name: string; port?: number }> {
  const { hostsOf } = await import('../gossip/relay/relay.ts');
  if (at === undefined) return { name: hostsOf('0.0.0.0')[0] ?? '127.0.0.1' };
  const [, name, port] =
    /^([a-z\d.-]+|\[[\da-f:]+\])(?::([1-9]\d{0,4}))?$/.exec(at.toLowerCase()) ?? [];
  if (name === undefined || !URL.canParse(`http://${at}`))
    throw peerError('MESH_ERR_PEER_RELAY', `"${at}" is neither HOST nor HOST:PORT.`, {
      hint: 'Specify the host name or address at which contacts reach this server.',
    });
  return { name, ...(port !== undefined && { port: Number(port) }) };
}
