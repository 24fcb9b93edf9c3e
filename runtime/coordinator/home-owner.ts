/**
 * Acts as the owner of a single-server mesh. All keys are in the Coordinator's directory, so the
 * mesh sets its own manifest and recovers with its own seed share after each restart. This is only
 * as secure as that directory. A mesh with external owners does not use it.
 */
import { randomBytes, type KeyObject } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { recoverByUser } from '../../actors/coordinator/recover-state.ts';
import {
  confirmShares,
  setManifest,
  type SetManifestRequest,
} from '../../actors/coordinator/set-manifest.ts';
import type { CoordinatorPorts } from '../../actors/coordinator/ports/services.ts';
import {
  parseMeshManifest,
  type MeshManifest,
} from '../../machines/coordinator/mesh-manifest.schema.ts';
import {
  FIRST_ROOTS,
  replaced,
  type Replacement,
  type Root,
} from '../../machines/coordinator/roots.ts';
import type { GuardStatus } from '../../machines/coordinator/stateguard.machine.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { writeFileAtomic } from '../system/durable.ts';
import { generateIfMissing } from '../workload/spore/keys.fs.ts';
import { appIdentity } from './app-identity.ts';
import { newRootId } from './built-in/roots.fs.ts';
import { coordinatorPaths, ensureNodeKey } from './coordinator-identity.ts';
import { amend, manifestOf, manifestText, type ManifestTemplate } from './manifest-template.ts';
import { openShare } from './keyring.ts';
import {
  generateOwnerKey,
  ownerKeyPath,
  publicBytesOf,
  readOwnerKey,
  type Owner,
} from './owner-keys.ts';

/** The entries of the manifest, other than the owner and the Coordinator. */
export interface HomeOwnerOptions extends Pick<
  ManifestTemplate,
  'trustDomain' | 'nodeKeys' | 'workloads'
> {
  /** The Coordinator's directory. */
  readonly folder: string;
}

/** A spore that needs certificates, and the app that it runs as. */
export type Workload = ManifestTemplate['workloads'][number];

/**
 * Identifies a workload by app. The owner trusts its own agents, so a new version needs no new
 * manifest.
 */
const ofAnyVersion = ({ app }: Workload): Workload => ({ digest: appIdentity(app), app });

const SHARE_FILE = 'seed-share';
const FIRST_SET_FILE = 'first-set.json';
const IDEMPOTENCY_BYTES = 32;
/** The state guard must read the history once before it reports a status. */
const STATUS_TIMEOUT_MS = 2_000;

/**
 * Creates the owner and any missing keys. Rejects with MESH_ERR_KEY_* or
 * MESH_ERR_COORDINATOR_MANIFEST_INVALID.
 */
export async function createHomeOwner({ folder, ...named }: HomeOwnerOptions): Promise<HomeOwner> {
  const { keys } = coordinatorPaths(folder);
  const { publicKey } = await ensureNodeKey(keys);
  const [workloadOwner, seedShareOwner] = await ensureOwnerKeys(keys);
  const template: ManifestTemplate = {
    ...named,
    workloads: named.workloads.map(ofAnyVersion),
    coordinatorKeys: [Buffer.from(publicKey).toString('hex')],
    workloadOwner: publicBytesOf(workloadOwner),
    seedShareOwner: publicBytesOf(seedShareOwner),
  };
  return new HomeOwner(folder, template, seedShareOwner);
}

/** Brings a Coordinator to `ready`, and keeps its manifest in sync with the local apps. */
class HomeOwner {
  readonly #folder: string;
  readonly #template: ManifestTemplate;
  readonly #seedShareOwner: KeyObject;
  /** Serializes changes, so that each builds on the previous one. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(folder: string, template: ManifestTemplate, seedShareOwner: KeyObject) {
    this.#folder = folder;
    this.#template = template;
    this.#seedShareOwner = seedShareOwner;
  }

  /** Sets the first manifest or recovers, as needed, and then adds any missing entries. */
  async bootstrap(ports: CoordinatorPorts): Promise<void> {
    let status = await statusOf(ports, (now) => now !== 'storeUnavailable');
    // If the seed shares of the first manifest were never saved, repeating the request returns them
    // again.
    if (status === 'empty' || (status !== 'ready' && !existsSync(this.#share)))
      await this.#setFirstManifest(ports);
    status = await statusOf(ports, (now) => now !== 'empty');
    if (status === 'recovering' || status === 'stale') await this.#recover(ports);
    await statusOf(ports, (now) => now === 'ready');
    await this.#amend(ports, this.#template.workloads);
  }

  /** Adds a workload to the manifest if it is missing. Rejects with the errors of `setManifest`. */
  admit(ports: CoordinatorPorts, workload: Workload): Promise<void> {
    return this.#enqueue(() => this.#amend(ports, [ofAnyVersion(workload)]));
  }

  /** Resolves with the roots, oldest first. Rejects with the errors of `setManifest`. */
  replaceRoot(ports: CoordinatorPorts, replacement: Replacement): Promise<readonly Root[]> {
    return this.#enqueue(async () => {
      const { record, manifest } = ports.cell.take();
      const before = { roots: FIRST_ROOTS, ...manifest };
      const after = replaced(before, { id: newRootId() }, replacement, ports.clock.now());
      await this.#setNext(ports, parseMeshManifest({ ...manifest, ...after }), record.transition);
      return after.roots;
    });
  }

  #enqueue<Value>(change: () => Promise<Value>): Promise<Value> {
    const mine = this.#last.then(change);
    // The caller receives any error, and the next change still runs.
    this.#last = mine.catch(() => undefined);
    return mine;
  }

  get #share(): string {
    return join(this.#folder, SHARE_FILE);
  }

  #set(ports: CoordinatorPorts, request: FirstSet, previous: Digest | null) {
    const { workloadOwner: callerKey } = this.#template;
    return setManifest(ports, { ...request, policies: [], previous, callerKey });
  }

  async #setFirstManifest(ports: CoordinatorPorts): Promise<void> {
    const request = await firstSet(this.#folder, bytesOf(manifestOf(this.#template)));
    const { shares } = await this.#set(ports, request, null);
    const [own] = shares;
    if (own === undefined) return;
    const ciphertext = Buffer.from(own.ciphertext, 'base64');
    await writeFileAtomic(this.#share, ciphertext, { mode: 0o600 });
    await confirmShares(ports, request);
  }

  async #recover(ports: CoordinatorPorts): Promise<void> {
    const { seed, salt } = openShare(await readFile(this.#share), this.#seedShareOwner);
    const callerKey = publicBytesOf(this.#seedShareOwner);
    const { signal } = new AbortController();
    await recoverByUser(ports, { seed, salt, callerKey, isForced: true }, signal);
  }

  /** Keeps all other entries, because a user may have set a manifest by hand. */
  async #amend(ports: CoordinatorPorts, workloads: readonly Workload[]): Promise<void> {
    const { record, manifest } = ports.cell.take();
    const next = amend(manifest, { ...this.#template, workloads });
    if (next !== undefined) await this.#setNext(ports, next, record.transition);
  }

  async #setNext(ports: CoordinatorPorts, next: MeshManifest, previous: Digest): Promise<void> {
    await this.#set(ports, { manifest: bytesOf(next), idempotencyKey: newKey() }, previous);
    await statusOf(ports, (now) => now === 'ready');
  }
}

const bytesOf = (manifest: MeshManifest): Uint8Array =>
  new TextEncoder().encode(manifestText(manifest));

/**
 * Returns the keys of the workload owner and the seed share owner, and creates any that are
 * missing.
 */
export const ensureOwnerKeys = (keys: string) =>
  Promise.all([ensureOwnerKey(keys, 'workload-owner'), ensureOwnerKey(keys, 'seed-share-owner')]);

async function ensureOwnerKey(keys: string, owner: Owner) {
  const path = ownerKeyPath(keys, owner);
  await generateIfMissing(path, () => generateOwnerKey(keys, owner));
  return readOwnerKey(path, owner);
}

/** The fields that must be identical when the first SetManifest is repeated. */
type FirstSet = Pick<SetManifestRequest, 'manifest' | 'idempotencyKey'>;

const firstSetSchema = z.strictObject({ manifest: z.string(), idempotencyKey: z.string() });
const newKey = (): string => randomBytes(IDEMPOTENCY_BYTES).toString('hex');

/**
 * Saves the request before it is first sent, because only an identical request gets the same shares
 * again.
 */
async function firstSet(folder: string, bytes: Uint8Array): Promise<FirstSet> {
  const path = join(folder, FIRST_SET_FILE);
  if (!existsSync(path)) {
    const text = new TextDecoder().decode(bytes);
    const stored = JSON.stringify({ manifest: text, idempotencyKey: newKey() });
    await writeFileAtomic(path, stored, { mode: 0o600 });
  }
  const stored = firstSetSchema.parse(JSON.parse(await readFile(path, 'utf8')));
  return { ...stored, manifest: new TextEncoder().encode(stored.manifest) };
}

/**
 * Waits for a status that satisfies `isAwaited`, and returns the current status after a timeout.
 */
async function statusOf(
  { cell, clock }: CoordinatorPorts,
  isAwaited: (status: GuardStatus) => boolean,
): Promise<GuardStatus> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const check = (): void => {
    if (isAwaited(cell.published.status)) resolve();
  };
  const stop = cell.onStatus(check);
  const timer = clock.setTimeout(resolve, STATUS_TIMEOUT_MS);
  check();
  await promise;
  clock.clearTimeout(timer);
  stop();
  return cell.published.status;
}
