/** A real mesh in a scratch folder, with a trusted key and spores of the sample service. */
import { copyFileSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { SporeManifestSource } from '../../../machines/workload/manifest.schema.ts';
import type { DeploymentProgress } from '../../../runtime/mesh/control/mesh-control.ts';
import { startMesh, type Mesh } from '../../../runtime/mesh/mesh.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { createWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { generateKey, readKey } from '../../../runtime/workload/spore/keys.fs.ts';
import { packSpore } from '../../../runtime/workload/spore/pack.ts';
import { createRepo } from '../../../runtime/workload/spore/repo.fs.ts';
import { createTrustStore } from '../../../runtime/workload/spore/trust.fs.ts';
import { startBundledMesh } from '../bundled.ts';
import { scratch } from '../scratch.ts';

export const SERVICE = fileURLToPath(
  new URL('../sample-services/http-service.mjs', import.meta.url),
);

export interface SampleSpore {
  readonly version: string;
  /** What the sample service should do wrong; see its head. */
  readonly mode?: string;
  readonly name?: string;
  readonly binary?: string;
  readonly manifest?: Partial<SporeManifestSource>;
}

export type MeshWorld = Awaited<ReturnType<typeof meshWorld>>;

const manifestOf = ({ name = 'hello', version, mode, manifest }: SampleSpore) => ({
  name,
  version,
  runtime: {
    command: 'node',
    args: ['{binary}'],
    env: {
      // The pinned Node, not whatever the machine has.
      PATH: `${dirname(process.execPath)}:/usr/local/bin:/usr/bin:/bin`,
      SAMPLE_VERSION: version,
      ...(mode === undefined ? {} : { SAMPLE_MODE: mode }),
    },
  },
  health: { warmupMs: 20, stableMs: 20 },
  drainTimeoutMs: 5_000,
  ...manifest,
});

/** A larger program would block the mesh, which shares this thread. */
const INLINE_BYTES_MAX = 100_000;

/** Runs every task on this thread. Starting a worker costs much more than packing and verifying a sample. */
function inlinePool() {
  const pool = createWorkerPool({ runsSmallTasksInline: true });
  const run = pool.run.bind(pool);
  pool.run = (task, ...rest) => run({ ...task, isSmall: true }, ...rest);
  return pool;
}

/** The end of a world waits for its mesh, so that no process outlives a spec. */
export async function meshWorld({ parent }: { parent?: string } = {}) {
  const folder = scratch(parent);
  const home = folder.file('home');
  const paths = homePaths(home);
  const { publicKey, keyPath } = await generateKey('dev', folder.path);
  const key = readKey(keyPath);
  const trust = createTrustStore(paths.trust);
  const inline = inlinePool();
  const threads = createWorkerPool();
  let running: Mesh | undefined;
  let built = 0;
  await import('node:fs/promises').then(({ mkdir }) => mkdir(home, { mode: 0o700 }));
  await trust.add(publicKey, { name: 'dev' });
  return {
    home,
    file: (name) => folder.file(name),
    /** Builds, signs and publishes; works with and without a running mesh. */
    async spore(sample) {
      const binaryPath = folder.file(`binary-${built}`);
      copyFileSync(sample.binary ?? SERVICE, binaryPath);
      const pool = statSync(binaryPath).size <= INLINE_BYTES_MAX ? inline : threads;
      const packed = await packSpore(pool, {
        manifest: manifestOf(sample),
        binaryPath,
        key,
        outPath: folder.file(`sample-${built++}.spore`),
        createdAt: '2026-01-01T00:00:00Z',
      });
      const repo = await createRepo(paths.repo, pool, { trust });
      return repo.put(packed.path);
    },
    /** Starts a mesh; stopped with the world unless it was stopped before. */
    async start(options = {}) {
      running = await (startBundledMesh ?? startMesh)({ home, port: 0, nodes: 3, ...options });
      return running;
    },
    async [Symbol.asyncDispose]() {
      await running?.stop();
      await Promise.all([inline.close(), threads.close()]);
      folder[Symbol.dispose]();
    },
  };
}

/** Follows a deployment to its end. */
export async function deploymentOf(
  mesh: Pick<Mesh, 'follow'>,
  app: string,
  generation: number,
): Promise<DeploymentProgress> {
  let last: DeploymentProgress | undefined;
  for await (const progress of mesh.follow(app, generation)) last = progress;
  if (last === undefined) throw new Error(`There is no deployment ${generation} of ${app}.`);
  return last;
}

/** Publishes a plan and waits for its end. */
export async function deploy(
  mesh: Mesh,
  digest: Digest,
  options: {
    app?: string;
    min?: number;
    max?: number;
    strategy?: 'blue_green' | 'stop_first';
  } = {},
): Promise<DeploymentProgress> {
  const { app = 'hello', min = 3, max = 3, strategy = 'blue_green' } = options;
  const plan = await mesh.run({ app, digest, min, max, strategy });
  return deploymentOf(mesh, app, plan.generation);
}
