/** The sample app of `mesh dev`: its signing key, two packages and two deployments. */
import { existsSync } from 'node:fs';
import { join, dirname } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { SporeManifestSource } from '../../../machines/workload/manifest.schema.ts';
import { waitForDeployment } from '../../deploy/deployment.ts';
import type { MeshControl } from '../../mesh/control/mesh-control.ts';
import { ensureHome, type HomePaths } from '../../system/home.ts';
import { packSpore } from '../../workload/spore/pack.ts';
import type { KeyFile } from '../../workload/spore/signing.ts';
import { ensureKey } from '../../workload/spore/keys.fs.ts';
import { createRepo } from '../../workload/spore/repo.fs.ts';
import { createTrustStore } from '../../workload/spore/trust.fs.ts';
import { cliError } from '../errors.ts';
import { eventPrinter } from '../output/deploy-events.ts';
import { shortDigest } from '../../library/commands/output/format.ts';
import type { Output } from '../../library/commands/output/output.ts';
import { withPool } from '../worker-pool.ts';

export interface Demo {
  /** Digests of versions 1.0.0 and 2.0.0. */
  readonly digests: readonly [Digest, Digest];
}

const APP = 'hello';
const KEY_NAME = 'dev';
/** Ample for two rollouts of an app that starts in under a second. */
const DEPLOY_TIMEOUT_MS = 60_000;
const POLL_MS = 100;

/** Creates whatever is missing: a trusted key, and both versions in the package repository. */
export async function prepareDemo(home: string, out: Output): Promise<Demo> {
  const paths = ensureHome(home);
  const key = await devKey(paths, out);
  const trust = createTrustStore(paths.trust);
  await trust.add(key.publicKey, { name: KEY_NAME });
  return withPool(async (pool) => {
    const repo = await createRepo(paths.repo, pool, { trust });
    const build = async (manifest: SporeManifestSource): Promise<Digest> => {
      const outPath = join(paths.keys, `${manifest.name}-${manifest.version}.spore`);
      const binaryPath = fileURLToPath(new URL('hello.mjs', import.meta.url));
      const createdAt = HELLO_CREATED_AT;
      await packSpore(pool, { manifest, binaryPath, key, outPath, createdAt });
      const digest = await repo.put(outPath);
      out.note(`Built, signed and published hello ${manifest.version}: ${shortDigest(digest)}`);
      return digest;
    };
    return { digests: [await build(HELLO_VERSIONS[0]), await build(HELLO_VERSIONS[1])] };
  });
}

async function devKey({ keys }: HomePaths, out: Output): Promise<KeyFile> {
  const path = join(keys, `${KEY_NAME}.key`);
  const isNew = !existsSync(path);
  const key = await ensureKey(KEY_NAME, keys);
  if (isNew) out.note(`Created a signing key: ${path}`);
  return key;
}

/**
 * Gets the second version serving. A new mesh deploys the first version beforehand. Nothing is
 * deployed if the second version is already running.
 */
export async function deployDemo(
  mesh: MeshControl,
  { digests }: Demo,
  out: Output,
  signal: AbortSignal,
): Promise<void> {
  const [first, second] = digests;
  const before = await existingPlan(mesh);
  if (before === null) await deploy(mesh, first, out, signal);
  if (before?.digest === second && before.intent === 'run')
    await waitUntilServing(mesh, out, signal);
  else await deploy(mesh, second, out, signal);
}

async function existingPlan(mesh: MeshControl) {
  try {
    return (await mesh.status(APP)).plan;
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') return null;
    throw error;
  }
}

async function deploy(
  mesh: MeshControl,
  digest: Digest,
  out: Output,
  signal: AbortSignal,
): Promise<void> {
  const { nodes } = await mesh.info();
  const plan = await mesh.run({ app: APP, digest, min: 1, max: nodes.length });
  using onProgress = eventPrinter(out);
  const wait = { onProgress, signal, timeoutMs: DEPLOY_TIMEOUT_MS };
  const { deployment, serving } = await waitForDeployment(mesh, plan, wait);
  out.note(`hello ${deployment.version} is serving on ${String(serving)} agents.`);
}

/** Waits for the instances of an earlier run to serve again. */
async function waitUntilServing(
  mesh: MeshControl,
  out: Output,
  signal: AbortSignal,
): Promise<void> {
  out.note('hello 2.0.0 is already deployed.');
  const deadlineMs = performance.now() + DEPLOY_TIMEOUT_MS;
  for (;;) {
    const { state, why } = await mesh.status(APP);
    if (state === 'running') return;
    if (performance.now() > deadlineMs)
      throw cliError('MESH_ERR_CLI_TIMED_OUT', `hello is not running: ${why ?? state}`);
    await pause(POLL_MS, undefined, { signal });
  }
}

/** Fixed, so that the same key produces the same digest at every start. */
const HELLO_CREATED_AT = '2026-01-01T00:00:00Z';

/** Returns the manifest of one version. Its PATH finds the same Node that runs the mesh. */
function hello(version: string, colour: string): SporeManifestSource {
  return {
    kind: 'Spore',
    name: 'hello',
    version,
    runtime: {
      command: 'node',
      args: ['{binary}'],
      env: {
        PATH: `${dirname(process.execPath)}:/usr/local/bin:/usr/bin:/bin`,
        VERSION: version,
        COLOUR: colour,
      },
    },
    health: { path: '/health', warmupMs: 100, stableMs: 500 },
    drainTimeoutMs: 5_000,
  };
}

const HELLO_VERSIONS: readonly [SporeManifestSource, SporeManifestSource] = [
  hello('1.0.0', 'steelblue'),
  hello('2.0.0', 'seagreen'),
];
