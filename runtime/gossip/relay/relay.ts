/**
 * A relay stores and forwards messages for peers that are offline or cannot reach each other. Peers
 * do not trust it: it sees headers, and may lose, repeat or delay messages.
 *
 *     relay          one_for_one
 *     ├─ listener    watches the HTTP port
 *     └─ pruner      removes expired messages
 */
import { hostname, networkInterfaces } from 'node:os';
import { fromPromise } from 'xstate';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { childSpec, type Logger, type Tree, type TreeNode } from '../../../supervisor/index.ts';
import { systemClock } from '../../system/clock.system.ts';
import { startSystemTree } from '../../library/system-tree.ts';
import { Admission } from './admission.ts';
import { RelayCounters } from './counters.ts';
import { RELAY_LIMITS, type RelayLimits } from './limits.ts';
import { openRelayStore, type RelayStoreCounts } from './relay-store.sqlite.ts';
import { listenRelay, Wakes, type RelayAppOptions, type RelayListener } from './server.ts';

/** Options for `startRelay`. Only `path` is required. */
export interface RelayOptions {
  /** The database file, created if missing. Its directory must exist. */
  readonly path: string;
  /**
   * The address to listen on. Default: 127.0.0.1, for use behind a proxy that terminates TLS. With
   * 0.0.0.0 or ::, clients may use any of this server's addresses or its host name.
   */
  readonly host?: string;
  /** Default: 0, which picks a free port. */
  readonly port?: number;
  /**
   * Additional URLs by which clients reach this relay, such as `https://relay.example/mesh`,
   * without a trailing slash. They must be listed because request signatures cover the URL. A proxy
   * may keep or strip the base path. Default: none.
   */
  readonly publicUrls?: readonly string[];
  /** Accept only envelopes of this mesh. Default: any mesh. */
  readonly meshId?: string;
  readonly limits?: Partial<RelayLimits>;
  /** Size limit of the database, in bytes. Default: 8 GiB. */
  readonly bytesMax?: number;
  readonly clock?: Clock;
  /** Receives log lines. Default: they are discarded. */
  readonly logger?: Logger;
  /** Called when a corrupt database was renamed and replaced. Default: emit a process warning. */
  readonly onCorrupt?: (error: CodedError) => void;
}

/** A running relay. */
export interface Relay extends AsyncDisposable {
  /** The URL for clients: `http://HOST:PORT`. */
  readonly url: string;
  readonly port: number;
  counts(): RelayStoreCounts;
  /** Refusals so far, by code. */
  refusals(): Readonly<Record<string, number>>;
  /** Prometheus text exposition format, as at `/metrics`. */
  metrics(): Promise<string>;
  readonly tree: Tree;
  describe(): TreeNode;
  /** Resolves with the exit reason when the relay has stopped, whether or not `stop` was called. */
  readonly ended: Promise<unknown>;
  /** Stops the relay after a short wait for in-flight requests. Idempotent. */
  stop(): Promise<void>;
}

/** Restarts allowed per minute: enough to ride out a temporarily full disk. */
const INTENSITY = 30;
const PERIOD_MS = 60_000;
const BACKOFF = { minMs: 100, maxMs: 10_000, factor: 2, jitter: 0.5, resetAfterMs: 60_000 };

/**
 * Opens the store and starts listening. Rejects with MESH_ERR_RELAY_LISTEN or the errors of
 * `openRelayStore`.
 *
 * @example
 * const relay = await startRelay({ path: 'relay.sqlite', port: 7070 });
 * await relay.stop();
 */
export async function startRelay(options: RelayOptions): Promise<Relay> {
  const { clock = systemClock, host = '127.0.0.1' } = options;
  const { meshId, logger, publicUrls = [] } = options;
  const limits = { ...RELAY_LIMITS, ...options.limits };
  const store = openRelayStore({ ...options, clock });

  let listener: RelayListener | undefined;
  let port = options.port ?? 0;
  const hosts = ownHosts(host, clock);
  const names = (): string[] => [...hosts().map((name) => `http://${name}:${port}`), ...publicUrls];
  const admission = new Admission(limits, clock, names);
  const wakes = new Wakes(limits, clock);
  const counters = new RelayCounters({
    store: () => store.counts(),
    connections: () => listener?.connections() ?? 0,
    watchers: () => wakes.watchers,
    nonces: () => admission.nonces,
  });
  const app = { admission, meshId, store, wakes, counters, limits, clock };

  const listen = async (): Promise<RelayListener> =>
    (listener ??= await listenRelay(app, { host, port, prefixes: prefixesOf(publicUrls) }));
  // Crashes if the port closes, so that the restart reopens it.
  const listening = fromPromise<void>(async ({ signal }) => {
    const { closed } = await listen();
    await Promise.race([closed, aborted(signal)]);
    if (signal.aborted) return;
    listener = undefined;
    throw new Error(`The port ${port} was closed.`);
  });
  const close = async (): Promise<void> => {
    await listener?.close();
    store.close();
  };

  try {
    ({ port } = await listen());
    const tree = await startSystemTree(
      {
        id: 'relay',
        type: 'supervisor',
        intensity: INTENSITY,
        periodMs: PERIOD_MS,
        children: [
          childSpec({ id: 'listener', logic: listening, backoff: BACKOFF }),
          childSpec({ id: 'pruner', logic: pruning(app), backoff: BACKOFF }),
        ],
      },
      { clock, ...(logger === undefined ? {} : { logger }) },
    );

    let stopped: Promise<void> | undefined;
    const stop = (): Promise<void> => (stopped ??= tree.stop().then(close));
    // If the tree gives up, close the port too, so that it is not left unsupervised.
    const ended = tree.ended.then(async (reason) => {
      await stop();
      return reason;
    });

    return {
      url: `http://${hostsOf(host)[0] ?? host}:${port}`,
      port,
      counts: () => store.counts(),
      refusals: () => counters.refusals,
      metrics: () => counters.text(),
      describe: () => tree.describe(),
      tree,
      ended,
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/** The base paths of the public URLs. */
const prefixesOf = (urls: readonly string[]): string[] =>
  urls.flatMap((url) => {
    const path = URL.canParse(url) ? new URL(url).pathname.replace(/(?<!\/)\/+$/, '') : '';
    return path === '' ? [] : [path];
  });

const LOOPBACK = ['127.0.0.1', 'localhost', '[::1]'];
const EVERY_ADDRESS = ['0.0.0.0', '[::]'];
/** Limited because a request's signature is tried against each host. */
const HOSTS_MAX = 16;

const inUrl = (host: string): string => (host.includes(':') ? `[${host}]` : host);

/**
 * The URL hosts by which clients may reach a listener on `host`, most widely reachable first. For
 * 0.0.0.0 and ::, that is one of this server's network addresses.
 */
export function hostsOf(host: string): readonly string[] {
  const own = inUrl(host);
  if (LOOPBACK.includes(own)) return [own, ...LOOPBACK.filter((name) => name !== own)];
  if (!EVERY_ADDRESS.includes(own)) return [own];
  const rows = Object.values(networkInterfaces()).flatMap((found) => found ?? []);
  const outside = rows
    .filter(({ internal, address }) => !internal && !address.startsWith('fe80:'))
    .toSorted((a, b) => a.family.localeCompare(b.family))
    .map(({ address }) => inUrl(address));
  const name = hostname().toLowerCase();
  return [...outside.slice(0, HOSTS_MAX - LOOPBACK.length - 1), ...LOOPBACK, name];
}

/** Cache time for the server's addresses, which can change while the relay runs. */
const HOSTS_CACHE_MS = 10_000;

function ownHosts(host: string, clock: Clock): () => readonly string[] {
  let hosts = hostsOf(host);
  let readAtMs = clock.monotonicNow();
  return () => {
    if (clock.monotonicNow() - readAtMs < HOSTS_CACHE_MS) return hosts;
    readAtMs = clock.monotonicNow();
    return (hosts = hostsOf(host));
  };
}

/** Removes expired messages in batches, so that requests are not blocked for long. */
const pruning = ({ store, limits, clock }: RelayAppOptions) =>
  fromPromise<void>(async ({ signal }) => {
    while (!signal.aborted) {
      const removed = await store.prune(clock.now(), limits.pruneBatchMax);
      if (removed < limits.pruneBatchMax) await pause(clock, limits.pruneIntervalMs, signal);
    }
  });

function aborted(signal: AbortSignal): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  if (signal.aborted) resolve();
  else signal.addEventListener('abort', () => resolve(), { once: true });
  return promise;
}
