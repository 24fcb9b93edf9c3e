/**
 * The Coordinator that is built into every `mesh up`. Its history is in memory and starts from
 * scratch each time, so it needs no recovery. Its manifest lists each app that an agent starts,
 * with the key that signed the app. Each server runs its own, under shared roots. The
 * implementation is loaded on first use.
 */
import { isDeepStrictEqual } from 'node:util';
import { COORDINATOR_ID } from '../../../actors/coordinator/paths.ts';
import { replaced, type Replacement, type Root } from '../../../machines/coordinator/roots.ts';
import { pause, withTimeout } from '../../../machines/kernel/clock.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import type { SupervisorSpec } from '../../../supervisor/index.ts';
import type { Certifier, TrustState } from '../client/certifier.ts';
import type { CoordinatorView } from '../coordinator-view.ts';
import type { MemoryCoordinator, MemoryCoordinatorOptions } from './memory-coordinator.ts';
import { changeRoots, newRoot, readRoots, withoutSecrets, type StoredRoots } from './roots.fs.ts';

export interface BuiltInOptions extends MemoryCoordinatorOptions {
  /** Synchronizes the roots with the other servers. Absent on a single server. */
  readonly share?: (() => Promise<void>) | undefined;
  /** Returns the apps that should run, each with its signing key. Never rejects. */
  readonly planned?: () => Promise<readonly (readonly [app: string, signer: string])[]>;
}

/**
 * The Coordinator starts this long after the mesh, so that serving comes first. It starts earlier
 * if an instance needs it.
 */
const START_AFTER_MS = 5_000;
/**
 * The limits of a manifest. The least recently requested entries are evicted, and are added again
 * on their next request.
 */
const APPS_MAX = 256;
const SIGNERS_MAX = 4;
/** How long the trust state is cached, because every certificate checks whether it is outdated. */
const TRUST_CACHE_MS = 5_000;
/** How long startup waits for the other servers, and for packages that may come from them. */
const SHARE_WAIT_MS = 1_000;
/**
 * Higher than the actors can reach with their backoff, so that their failures never restart the
 * edge or the agents.
 */
const INTENSITY = 100;

export class BuiltInCoordinator implements Certifier {
  readonly isBuiltIn = true;
  /** The Coordinator's supervisor in the mesh's tree. Its actors are added on first use. */
  readonly spec: SupervisorSpec = { id: COORDINATOR_ID, type: 'supervisor', intensity: INTENSITY };
  readonly #options: BuiltInOptions;
  /** The ids of the keys that have signed each app. */
  readonly #apps = new Map<string, readonly string[]>();
  readonly #needed = new AbortController();
  readonly #due: Promise<unknown>;
  #running: MemoryCoordinator | undefined;
  #planned: Promise<void> | undefined;
  readonly #enqueue = serialize();
  #cache: { readonly atMs: number; readonly trust: Promise<TrustState | undefined> } | undefined;
  readonly #closing = new AbortController();

  constructor(options: BuiltInOptions) {
    this.#options = options;
    this.#due = pause(options.clock, START_AFTER_MS, this.#needed.signal);
  }

  readonly ask: Certifier['ask'] = async (facts, key, signal, actors) => {
    const { app, signer } = facts;
    if (app !== undefined && signer !== undefined) {
      await (this.#planned ??= this.#admitPlanned());
      this.#admit(app, signer);
    }
    await this.#due;
    const isNamed = (running: MemoryCoordinator): boolean =>
      app === undefined || signer === undefined || running.allows(app, signer);
    return this.#use((running) => running.issue(facts, key, actors), isNamed, signal);
  };

  readonly trust: Certifier['trust'] = async () => {
    await this.#due;
    const atMs = this.#options.clock.now();
    if (this.#cache === undefined || Math.abs(atMs - this.#cache.atMs) >= TRUST_CACHE_MS) {
      // `ask` reports why the Coordinator is unavailable.
      const trust = this.#use((running) => running.trust()).catch(() => undefined);
      this.#cache = { atMs, trust };
    }
    return this.#cache.trust;
  };

  async view(): Promise<CoordinatorView | undefined> {
    this.#needed.abort();
    // `ask` reports the error. The dashboard works without this view.
    return this.#use((running) => running.view()).catch(() => undefined);
  }

  /**
   * Replaces the root and resolves once the change is shared with the other servers. Rejects with
   * MESH_ERR_CERTIFICATE_IO, MESH_ERR_CERTIFICATE_FAILED, or MESH_ERR_FABRIC_UNAVAILABLE if there
   * is no quorum.
   */
  async replaceRoot(replacement: Replacement): Promise<readonly Root[]> {
    const { home, clock, share } = this.#options;
    await share?.();
    const before = await this.#roots();
    const next = newRoot();
    await changeRoots(home, (now = before) => ({
      ...now,
      ...replaced(now, next, replacement, clock.now()),
    }));
    await share?.();
    // Synchronize again to detect a write that lost a race with another server.
    await share?.();
    this.#cache = undefined;
    const roots = withoutSecrets(await this.#roots());
    if (roots.some(({ id }) => id === next.id)) return roots;
    throw certificateError(
      'MESH_ERR_CERTIFICATE_FAILED',
      'The root was not replaced, because another server changed it at the same time.',
      { hint: 'Run the command again.' },
    );
  }

  /** Idempotent. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#needed.abort();
    await this.#enqueue.idle();
    await this.#running?.stop();
    this.#running = undefined;
  }

  /**
   * Admits all planned apps at startup in one manifest, because each manifest costs as much as
   * several certificates.
   */
  async #admitPlanned(): Promise<void> {
    const { clock, planned } = this.#options;
    const apps = planned && (await withTimeout(clock, SHARE_WAIT_MS, planned()));
    for (const [app, signer] of apps?.slice(0, APPS_MAX) ?? []) this.#admit(app, signer);
  }

  #admit(app: string, signer: string): void {
    this.#needed.abort();
    const known = this.#apps.get(app) ?? [];
    this.#apps.delete(app);
    this.#apps.set(app, known.includes(signer) ? known : [...known, signer].slice(-SIGNERS_MAX));
    const [oldest = ''] = this.#apps.keys();
    if (this.#apps.size > APPS_MAX) this.#apps.delete(oldest);
  }

  /**
   * Runs `work` with exclusive access. `isNamed` checks whether the current manifest already covers
   * the request.
   */
  async #use<Value>(
    work: (running: MemoryCoordinator) => Value | Promise<Value>,
    isNamed: (running: MemoryCoordinator) => boolean = () => false,
    signal?: AbortSignal,
  ): Promise<Value> {
    return this.#enqueue(async () => {
      signal?.throwIfAborted();
      return work(await this.#current(isNamed));
    });
  }

  /**
   * Returns a running Coordinator with the current roots. A new manifest includes all waiting apps.
   */
  async #current(isNamed: (running: MemoryCoordinator) => boolean): Promise<MemoryCoordinator> {
    if (this.#closing.signal.aborted)
      throw certificateError('MESH_ERR_CERTIFICATE_UNAVAILABLE', 'The mesh is shutting down.');
    if (this.#running === undefined) await this.#tryToShare();
    const stored = await this.#roots();
    let running = this.#running;
    if (running?.isUsable() !== true || !isDeepStrictEqual(running.roots, stored)) {
      this.#running = undefined;
      await running?.stop();
      const { startMemoryCoordinator } = await import('./memory-coordinator.ts');
      running = this.#running = await startMemoryCoordinator(
        this.#options,
        stored,
        this.#closing.signal,
      );
    } else if (isNamed(running)) return running;
    await running.name(this.#apps);
    return running;
  }

  async #roots(): Promise<StoredRoots> {
    const { home } = this.#options;
    const found = await readRoots(home);
    if (found !== undefined) return found;
    const first: StoredRoots = { version: 1, roots: [newRoot()], revoked: [] };
    const made = await changeRoots(home, (now) => now ?? first);
    await this.#tryToShare();
    return (await readRoots(home)) ?? made;
  }

  /**
   * Instances must start even if the other servers are unreachable. Sharing continues, and
   * certificates are updated later.
   */
  async #tryToShare(): Promise<void> {
    const { clock, share, warn } = this.#options;
    if (share === undefined) return;
    const shared = share().catch((error: unknown) => warn('sharing the root certificate', error));
    await withTimeout(clock, SHARE_WAIT_MS, shared);
  }
}
