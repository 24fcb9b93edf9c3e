/** A mesh that is its own owner, over restarts and over steps that were lost in between. */
import { mkdirSync, rmSync, rmdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { readCoordinatorConfig } from '../../../runtime/coordinator/coordinator-config.ts';
import { publicBytesOf, readOwnerKey } from '../../../runtime/coordinator/owner-keys.ts';
import { setManifest } from '../../../actors/coordinator/set-manifest.ts';
import { composeMeshCoordinator } from '../../../runtime/coordinator/mesh-coordinator.ts';
import { createTreeReference } from '../../../runtime/system/tree-reference.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { createTree } from '../../../supervisor/index.ts';
import { scratch } from '../../support/scratch.ts';

const policyNamed = (name: string) => ({ name, role: 'workload', san: ['a'] });
const NODE_KEY = 'ab'.repeat(32);

type Parts = Awaited<ReturnType<typeof composeMeshCoordinator>>;

/** Starts it as part of a tree, does something with it, tells how it is, and ends it. */
async function stateAfterStart(
  folder: string,
  workloads: readonly string[] = [],
  use: (parts: Parts) => Promise<unknown> = async () => undefined,
) {
  const { fill, supervision } = createTreeReference();
  const warnings: string[] = [];
  const parts = await composeMeshCoordinator(
    {
      folder,
      logger: ({ level, message }) => void (level === 'warn' && warnings.push(message)),
      owner: {
        trustDomain: 'mesh.local',
        nodeKeys: [NODE_KEY],
        workloads: workloads.map((digest) => ({ digest, app: 'hello' })),
      },
    },
    supervision,
  );
  const tree = createTree(
    { id: 'mesh', type: 'supervisor', children: [parts.spec] },
    { clock: systemClock, random: systemRandom },
  );
  fill(tree);
  await tree.start();
  await use(parts);
  const { state, generation, authority } = await parts.view();
  await tree.stop();
  await parts.close();
  return { state, generation, root: authority?.root.fingerprint, warnings };
}

describe('createHomeOwner', () => {
  it('sets a manifest at the first start, recovers at later starts, and applies changes', async () => {
    using dir = scratch();
    const folder = dir.file('coordinator');
    const first = await stateAfterStart(folder);
    expect(first).toMatchObject({ state: 'ready', generation: 1, warnings: [] });
    expect(await stateAfterStart(folder)).toEqual(first);
    const more = await stateAfterStart(folder, ['cd'.repeat(32)]);
    expect(more).toEqual({ ...first, generation: 2 });
    // Another version of the same app changes nothing.
    expect(await stateAfterStart(folder, ['ef'.repeat(32)])).toEqual(more);
    for (const file of ['seed-share', 'first-set.json', 'keys/seed-share-owner.key'])
      expect(statSync(join(folder, file)).mode & 0o777).toBe(0o600);
  });

  it('allows a spore that is about to run, and preserves manual changes to the manifest', async () => {
    using dir = scratch();
    const folder = dir.file('coordinator');
    const [one, two] = ['01'.repeat(32), '02'.repeat(32)];
    const first = await stateAfterStart(folder, [one], async ({ admit }) => {
      await Promise.all([
        admit({ digest: two, app: 'other' }),
        admit({ digest: two, app: 'other' }),
        admit({ digest: one, app: 'hello' }),
      ]);
    });
    expect(first).toMatchObject({ state: 'ready', generation: 2, warnings: [] });
    // Nothing is missing any more, so nothing is set, also without naming it again.
    expect(await stateAfterStart(folder)).toMatchObject({ generation: 2 });
    const byHand = await stateAfterStart(folder, [], async ({ ports }) => {
      const { manifest, record } = ports.cell.take();
      const policies = { ...manifest.policies, [two]: { ...policyNamed('renamed') } };
      const owner = readOwnerKey(join(folder, 'keys', 'workload-owner.key'), 'workload-owner');
      await setManifest(ports, {
        manifest: new TextEncoder().encode(JSON.stringify({ ...manifest, policies })),
        policies: [],
        previous: record.transition,
        idempotencyKey: 'ab'.repeat(16),
        callerKey: publicBytesOf(owner),
      });
    });
    expect(byHand).toMatchObject({ generation: 3 });
    await stateAfterStart(folder, [one, two], async ({ ports }) => {
      expect(ports.cell.take().manifest.policies[two]?.name).toBe('renamed');
    });
  });

  it('reports why it cannot allow a spore, and keeps running', async () => {
    using dir = scratch();
    const after = await stateAfterStart(dir.file('coordinator'), [], ({ admit }) =>
      admit({ digest: 'cd'.repeat(32), app: 'No App' }),
    );
    expect(after).toMatchObject({ state: 'ready', generation: 1 });
    expect(after.warnings.join()).toContain('adding No App to the mesh manifest');
  });

  it('fetches its seed share again if it was lost before being stored', async () => {
    using dir = scratch();
    const folder = dir.file('coordinator');
    const share = join(folder, 'seed-share');
    // A folder in its place lets the write fail, as a full disk would.
    mkdirSync(share, { recursive: true });
    const first = await stateAfterStart(folder);
    expect(first).toMatchObject({ state: 'ready', generation: 1 });
    expect(first.warnings.join()).toContain('preparing the Coordinator');
    rmdirSync(share);
    expect(await stateAfterStart(folder)).toEqual({ ...first, warnings: [] });
  });

  it('reports the cause and serves nothing if its seed share is permanently lost', async () => {
    using dir = scratch();
    const folder = dir.file('coordinator');
    await stateAfterStart(folder);
    rmSync(join(folder, 'seed-share'));
    const lost = await stateAfterStart(folder);
    expect(lost).toMatchObject({ state: 'recovering', generation: null });
    expect(lost.warnings.join()).toContain('preparing the Coordinator');
  });
});

describe('readCoordinatorConfig', () => {
  it('reports that a folder contains no Coordinator', () => {
    using dir = scratch();
    expect(() => readCoordinatorConfig(dir.path)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_COORDINATOR_CONFIG' }),
    );
  });
});
