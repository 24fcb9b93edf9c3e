/**
 * One run of the built-in Coordinator. It is a complete Coordinator on a free loopback port that
 * writes nothing to disk.
 */
import {
  X509Certificate,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  type KeyObject,
} from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { COORDINATOR_ID } from '../../../actors/coordinator/paths.ts';
import { SEED_BYTES } from '../../../actors/coordinator/ports/keys.ts';
import { Secret } from '../../../actors/coordinator/secret.ts';
import { setManifest } from '../../../actors/coordinator/set-manifest.ts';
import type { StateCell } from '../../../actors/coordinator/state-cell.ts';
import { keepChild } from '../../../actors/workload/keep-child.ts';
import { ROOT } from '../../../actors/workload/paths.ts';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import type { Supervision } from '../../../actors/workload/ports/supervision.ts';
import { appraise } from '../../../machines/coordinator/appraisal.ts';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import type { ChildSpec, Logger } from '../../../supervisor/index.ts';
import { keyId, type KeyFile } from '../../workload/spore/signing.ts';
import { appIdentity } from '../app-identity.ts';
import { claimsOf, type ProcessFacts } from '../attest/process-evidence.ts';
import { toCertificateError } from '../client/ask-coordinator.ts';
import type { TrustState } from '../client/certifier.ts';
import type { IssuedIdentity } from '../client/identity-files.ts';
import { composeWith, type CoordinatorStores } from '../compose-coordinator.ts';
import { BUILT_IN_NAME, type CoordinatorView } from '../coordinator-view.ts';
import { createMemoryHistory, createMemoryMinimum } from '../history/memory-history.ts';
import { manifestOf, manifestText } from '../manifest-template.ts';
import { rootsOf } from '../read-view.ts';
import { createSeedEngine } from '../seed-engine.ts';
import { authoritiesAt } from '../x509/certificate-authority.ts';
import { withoutSecrets, type StoredRoots } from './roots.fs.ts';

export interface MemoryCoordinatorOptions {
  readonly home: string;
  /** The mesh's supervision tree, which has `BuiltInCoordinator.spec` under its root. */
  readonly tree: Supervision;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: Warn;
}

export interface MemoryCoordinator {
  readonly roots: StoredRoots;
  /**
   * Issues a certificate after checking the facts against the manifest. No evidence is created,
   * because the signer and the verifier would be the same process. Throws the same errors as
   * `askCoordinator`.
   */
  issue(facts: ProcessFacts, key: KeyObject, actors?: readonly string[]): IssuedIdentity;
  /** Sets a manifest with these apps and their signers, unless it is already current. */
  name(apps: ReadonlyMap<string, readonly string[]>): Promise<void>;
  /** Whether the current manifest lists the app with this signer. */
  allows(app: string, signer: string): boolean;
  trust(): TrustState;
  /** Returns false once this Coordinator should be replaced. */
  isUsable(): boolean;
  view(): Promise<CoordinatorView>;
  stop(): Promise<void>;
}

const PATH = `${ROOT}/${COORDINATOR_ID}`;
const TRUST_DOMAIN = 'mesh.local';
/** Limits the history, which is kept in memory. */
const GENERATIONS_MAX = 64;
/** The minimum remaining lifetime of the mesh CA certificate, which is valid for years. */
const LEFT_MS_MIN = 365 * 24 * 3_600_000;
/** The state guard normally sees a change within a few event loop turns. */
const STATUS_TIMEOUT_MS = 5_000;
const KEY_BYTES = 32;

/** Creates an ephemeral key that is never written to a file. */
function ephemeralKey(name: string): KeyFile {
  const { d = '', x = '' } = generateKeyPairSync('ed25519').privateKey.export({ format: 'jwk' });
  const publicKey = Buffer.from(x, 'base64url');
  const secretKey = Buffer.concat([Buffer.from(d, 'base64url'), publicKey]);
  return { name, id: keyId(publicKey), publicKey, secretKey };
}

const hexOf = ({ publicKey }: KeyFile): string => Buffer.from(publicKey).toString('hex');

const memoryStores = (): CoordinatorStores => ({
  key: ephemeralKey('coordinator'),
  name: BUILT_IN_NAME,
  history: createMemoryHistory(),
  minimum: createMemoryMinimum(),
  peers: {
    peers: async () => [],
    list: async () => [],
    announce: async () => undefined,
    withdraw: async () => undefined,
    addressOf: (name) => {
      throw new Error(`The built-in Coordinator has no peer ${name}.`);
    },
  },
});

function engineOf({ roots }: StoredRoots, id: string) {
  const bytes = Buffer.from((roots.find((one) => one.id === id) ?? roots[0])?.secret ?? '', 'hex');
  const [seed, salt] = [bytes.subarray(0, SEED_BYTES), bytes.subarray(SEED_BYTES)];
  return createSeedEngine(new Secret(seed), new Secret(salt));
}

interface ManifestEntries {
  readonly apps: ReadonlyMap<string, readonly string[]>;
  readonly coordinatorKey: string;
  readonly nodeKey: string;
  /**
   * A random owner key. No one else has it, and it cannot match the encoding of any client's key.
   */
  readonly owner: Uint8Array;
}

function manifestFor(stored: StoredRoots, entries: ManifestEntries): MeshManifest {
  const { apps, coordinatorKey, nodeKey } = entries;
  const { policies, ...rest } = manifestOf({
    trustDomain: TRUST_DOMAIN,
    coordinatorKeys: [coordinatorKey],
    nodeKeys: [nodeKey],
    workloads: [...apps.keys()].toSorted().map((app) => ({ app, digest: appIdentity(app) })),
    workloadOwner: entries.owner,
  });
  // Omit workload secrets, because they would be derived from a seed that is lost when this process
  // exits.
  const signed = Object.entries(policies).map(([identity, whole]) => {
    const { workloadSecretId: _, ...policy } = whole;
    const signers = policy.role === 'workload' ? apps.get(policy.name) : undefined;
    // This name resolves to loopback, so any HTTPS client can use it to call the app.
    const san = [...policy.san, `${policy.name}.localhost`];
    return [identity, { ...policy, ...(signers && { signers, san }) }];
  });
  return {
    ...rest,
    policies: Object.fromEntries(signed),
    roots: withoutSecrets(stored),
    revoked: stored.revoked,
  };
}

/**
 * Waits until the state guard reflects the state in memory. After a timeout it also resolves, and
 * the next request reports the problem.
 */
async function waitForGuard(cell: StateCell, clock: Clock, closing: AbortSignal): Promise<void> {
  const aborter = new AbortController();
  const check = (): void => {
    const { status, held: current } = cell.published;
    const isReady = status === 'ready' && current?.generation === cell.current?.generation;
    if (cell.current === null ? status === 'empty' : isReady) aborter.abort();
  };
  const stop = cell.onStatus(check);
  const waited = pause(clock, STATUS_TIMEOUT_MS, AbortSignal.any([aborter.signal, closing]));
  check();
  await waited;
  stop();
}

/**
 * Resolves once the Coordinator is listening. It issues certificates only after `name` has been
 * called.
 */
export async function startMemoryCoordinator(
  { home, tree, clock, random, warn }: MemoryCoordinatorOptions,
  stored: StoredRoots,
  closing: AbortSignal,
): Promise<MemoryCoordinator> {
  const logger: Logger = ({ level, message }) => {
    if (level === 'warn' || level === 'error') warn('the built-in Coordinator', message);
  };
  const parts = composeWith(
    memoryStores(),
    { folder: home, collateral: 'files', clock, random, logger },
    { supervision: tree, path: PATH, engineOfRoot: (id) => engineOf(stored, id) },
  );

  let hasFailed = false;
  const onError = (error: unknown): void => {
    hasFailed = true;
    warn('restarting the built-in Coordinator', error);
  };

  await using stack = new AsyncDisposableStack();
  stack.defer(() => parts.close());
  for (const spec of parts.spec.children as readonly ChildSpec[]) {
    // The history starts from scratch on each run, so an earlier run's snapshot would be wrong.
    const child = keepChild(tree, PATH, { ...spec, resume: 'fresh' }, onError);
    stack.defer(() => child.remove());
    const started = await child.started;
    if (!started.ok)
      throw certificateError(
        'MESH_ERR_CERTIFICATE_UNAVAILABLE',
        `The built-in Coordinator could not start ${spec.id}: ${started.reason}.`,
        { cause: started.cause },
      );
  }
  const opened = stack.move();

  const { cell } = parts.ports;
  const keys = { coordinatorKey: parts.nodeKey, nodeKey: hexOf(ephemeralKey('node')) };
  const owner = randomBytes(KEY_BYTES);
  let entries: ManifestEntries['apps'] | undefined;

  return {
    roots: stored,
    name: async (wanted) => {
      if (isDeepStrictEqual(wanted, entries)) return;
      const apps = new Map(wanted);
      const manifest = Buffer.from(manifestText(manifestFor(stored, { ...keys, apps, owner })));
      await waitForGuard(cell, clock, closing);
      await setManifest(parts.ports, {
        manifest,
        policies: [],
        previous: cell.current?.record.transition ?? null,
        idempotencyKey: randomBytes(KEY_BYTES).toString('hex'),
        callerKey: owner,
      });
      await waitForGuard(cell, clock, closing);
      entries = apps;
    },
    allows: (app, signer) => entries?.get(app)?.includes(signer) === true,
    issue: (facts, key, actors = []) => {
      const issuedAtMs = clock.now();
      const claims = claimsOf({ ...facts, nodeKey: keys.nodeKey, issuedAtMs });
      const publicKey = createPublicKey(key).export({ type: 'spki', format: 'der' });
      try {
        return parts.flows.issueInProcess(facts.instance, actors, () => {
          const state = cell.take();
          const { referenceValues } = state.manifest;
          const proven = appraise({ kind: 'process', claims }, referenceValues, issuedAtMs);
          return parts.issue(state, proven, publicKey);
        });
      } catch (error) {
        throw toCertificateError(error, 'the built-in Coordinator', true);
      }
    },
    trust: () => ({
      trustDomain: TRUST_DOMAIN,
      roots: rootsOf(cell.take(), clock.now()),
    }),
    isUsable: () => {
      const { current } = cell;
      if (hasFailed || current === null || current.generation >= GENERATIONS_MAX) return false;
      // Also check the start of validity, because the clock may have been set back.
      const [issuing = current.authority] = authoritiesAt(current, clock.now());
      const { validFromDate, validToDate } = new X509Certificate(issuing.meshCertificate);
      const nowMs = clock.now();
      return validFromDate.getTime() <= nowMs && nowMs + LEFT_MS_MIN < validToDate.getTime();
    },
    view: () => parts.view(),
    stop: () => opened.disposeAsync(),
  };
}
