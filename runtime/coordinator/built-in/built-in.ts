/**
 * The Coordinator that each `mesh up` has. Its history is in memory and begins anew with each start, so there is
 * nothing to recover; its manifest names each app that an agent starts, with the key that signed it. Each machine
 * runs its own, under the roots that all share. This file is small: the rest is loaded when it is first needed.
 */
import { isDeepStrictEqual } from 'node:util';
import { COORDINATOR_ID } from '../../../actors/coordinator/paths.ts';
import { replaced, type Replacement, type Root } from '../../../machines/coordinator/roots.ts';
import { pause, withTimeout } from '../../../machines/kernel/clock.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import type { SupervisorSpec } from '../../../supervisor/index.ts';
import type { Certifier, Standing } from '../client/certifier.ts';
import type { CoordinatorView } from '../coordinator-view.ts';
import type { MemoryCoordinator, MemoryCoordinatorOptions } from './memory-coordinator.ts';
import { changeRoots, newRoot, readRoots, withoutSecrets, type KeptRoots } from './roots.fs.ts';

export interface BuiltInOptions extends MemoryCoordinatorOptions {
  /** Brings the roots here to the other machines, and the reverse. Absent on one machine. */
  readonly share?: (() => Promise<void>) | undefined;
  /** The apps that are to run, each with the key that has signed it. Never rejects. */
  readonly planned?: () => Promise<readonly (readonly [app: string, signer: string])[]>;
}

/** It starts this long after the mesh, unless an instance needs it before: the mesh serves first. */
const START_AFTER_MS = 5_000;
/** What fits into a manifest. Those that asked longest ago make room, and are named again when they ask. */
const APPS_MAX = 256;
const SIGNERS_MAX = 4;
/** Each certificate asks whether it is outdated: one answer does for many. */
const STANDING_KEPT_MS = 5_000;
/** How long a start waits for the other machines, and for packages that may come from them. */
const SHARE_WAIT_MS = 1_000;
/** More restarts than its actors can reach with their backoff, so that they never restart the edge and the agents. */
const INTENSITY = 100;

export class BuiltInCoordinator implements Certifier {
  readonly isBuiltIn = true;
  /** Its place in the mesh's tree. The actors are added when the Coordinator is first needed. */
  readonly spec: SupervisorSpec = { id: COORDINATOR_ID, type: 'supervisor', intensity: INTENSITY };
  readonly #options: BuiltInOptions;
  /** Ids of the keys that have signed each app. */
  readonly #apps = new Map<string, readonly string[]>();
  readonly #needed = new AbortController();
  readonly #due: Promise<unknown>;
  #running: MemoryCoordinator | undefined;
  #planned: Promise<void> | undefined;
  readonly #inTurn = serialize();
  #seen: { readonly atMs: number; readonly standing: Promise<Standing | undefined> } | undefined;
  readonly #closing = new AbortController();

  constructor(options: BuiltInOptions) {
    this.#options = options;
    this.#due = pause(options.clock, START_AFTER_MS, this.#needed.signal);
  }

  readonly ask: Certifier['ask'] = async (facts, key, signal) => {
    const { app, signer } = facts;
    if (app !== undefined && signer !== undefined) {
      await (this.#planned ??= this.#admitPlanned());
      this.#admit(app, signer);
    }
    await this.#due;
    const isNamed = (running: MemoryCoordinator): boolean =>
      app === undefined || signer === undefined || running.allows(app, signer);
    return this.#use((running) => running.issue(facts, key), isNamed, signal);
  };

  readonly standing: Certifier['standing'] = async () => {
    await this.#due;
    const atMs = this.#options.clock.now();
    if (this.#seen === undefined || Math.abs(atMs - this.#seen.atMs) >= STANDING_KEPT_MS) {
      // Whoever asks for a certificate is told why there is no Coordinator.
      const standing = this.#use((running) => running.standing()).catch(() => undefined);
      this.#seen = { atMs, standing };
    }
    return this.#seen.standing;
  };

  async view(): Promise<CoordinatorView | undefined> {
    this.#needed.abort();
    // As above; a page that shows the mesh goes on without it.
    return this.#use((running) => running.view()).catch(() => undefined);
  }

  /**
   * Resolves when the other machines can know it. MESH_ERR_CERTIFICATE_IO, MESH_ERR_CERTIFICATE_FAILED, and
   * MESH_ERR_FABRIC_UNAVAILABLE without a majority.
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
    // A write that lost against another machine's is found out by the next look.
    await share?.();
    this.#seen = undefined;
    const roots = withoutSecrets(await this.#roots());
    if (roots.some(({ id }) => id === next.id)) return roots;
    throw certificateError(
      'MESH_ERR_CERTIFICATE_FAILED',
      'Replacing the root: another machine has changed it at the same time.',
      { hint: 'Repeat the command.' },
    );
  }

  /** Idempotent. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#needed.abort();
    await this.#inTurn.idle();
    await this.#running?.stop();
    this.#running = undefined;
  }

  /** A manifest costs as much as several certificates: after a start, one names all apps. */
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

  /** One at a time. `isNamed`: whether the manifest in force does for this one. */
  async #use<Value>(
    work: (running: MemoryCoordinator) => Value | Promise<Value>,
    isNamed: (running: MemoryCoordinator) => boolean = () => false,
    signal?: AbortSignal,
  ): Promise<Value> {
    return this.#inTurn(async () => {
      signal?.throwIfAborted();
      return work(await this.#current(isNamed));
    });
  }

  /** Running, with the roots of this moment. A new manifest names all apps that wait. */
  async #current(isNamed: (running: MemoryCoordinator) => boolean): Promise<MemoryCoordinator> {
    if (this.#closing.signal.aborted)
      throw certificateError('MESH_ERR_CERTIFICATE_UNAVAILABLE', 'The mesh is ending.');
    if (this.#running === undefined) await this.#tryToShare();
    const kept = await this.#roots();
    let running = this.#running;
    if (running?.isUsable() !== true || !isDeepStrictEqual(running.kept, kept)) {
      this.#running = undefined;
      await running?.stop();
      const { startMemoryCoordinator } = await import('./memory-coordinator.ts');
      running = this.#running = await startMemoryCoordinator(
        this.#options,
        kept,
        this.#closing.signal,
      );
    } else if (isNamed(running)) return running;
    await running.name(this.#apps);
    return running;
  }

  async #roots(): Promise<KeptRoots> {
    const { home } = this.#options;
    const found = await readRoots(home);
    if (found !== undefined) return found;
    const first: KeptRoots = { version: 1, roots: [newRoot()], revoked: [] };
    const made = await changeRoots(home, (now) => now ?? first);
    await this.#tryToShare();
    return (await readRoots(home)) ?? made;
  }

  /** Instances start without the other machines, too: these go on sharing, and certificates follow. */
  async #tryToShare(): Promise<void> {
    const { clock, share, warn } = this.#options;
    if (share === undefined) return;
    const shared = share().catch((error: unknown) => warn('sharing the root certificate', error));
    await withTimeout(clock, SHARE_WAIT_MS, shared);
  }
}
