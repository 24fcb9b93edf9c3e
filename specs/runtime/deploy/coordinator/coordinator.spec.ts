/** The owner's functions against a real Coordinator whose state differs from the owner's files. */
import { appendFileSync, cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { allowing, manifestText } from '../../../../runtime/coordinator/manifest-template.ts';
import { amendActive } from '../../../../runtime/deploy/coordinator/amend.ts';
import {
  getManifest,
  initCoordinator,
  recoverCoordinator,
  setManifest,
  startCoordinator,
  verifyCoordinator,
} from '../../../../runtime/index.ts';
import { scratch } from '../../../support/scratch.ts';

const allow = (digit) => (manifest) =>
  allowing(manifest, { digest: digit.repeat(64), app: `app-${digit}` });

describe('the owner of a Coordinator', { tags: ['slow'] }, () => {
  let root, home, folder, options, coordinator, first;
  let copies = 0;

  beforeAll(async () => {
    root = scratch();
    home = root.file('home');
    ({ folder, options } = await initCoordinator({ home, port: 0 }));
    coordinator = await startCoordinator({ ...options, logger: () => {} });
    await setManifest({ folder });
    first = (await getManifest({ folder })).manifest;
    return async () => {
      await coordinator[Symbol.asyncDispose]();
      root[Symbol.dispose]();
    };
  });

  /** Copies the owner's files, with `manifest` as the expected manifest. */
  function ownerWith(manifest) {
    const copy = root.file(`owner-${++copies}`);
    cpSync(folder, copy, { recursive: true });
    writeFileSync(join(copy, 'manifest.json'), manifestText(manifest));
    return { folder: copy, address: { host: coordinator.host, port: coordinator.port } };
  }

  async function replace(owner, change) {
    const { manifest, transition: previous } = await getManifest(owner);
    await setManifest({ ...owner, manifest: change(manifest), previous });
    return getManifest(owner);
  }

  const addCoordinator = (owner) =>
    initCoordinator({ home, folder: `${owner.folder}-peer`, join: owner.folder, port: 0 });

  it.each([
    ['sets a manifest', (owner, previous) => setManifest({ ...owner, previous })],
    ['allows a package', (owner) => amendActive(owner, allow('1'))],
    ['sends a seed share', (owner) => recoverCoordinator(owner)],
    ['adds a Coordinator', addCoordinator],
  ])('never %s if the expected manifest gives its key no Coordinator role', async (_, call) => {
    const [identity, policy] = Object.entries(first.policies).find(
      ([, { role }]) => role === 'coordinator',
    );
    const others = first.referenceValues.process.nodeKeys.filter(
      (key) => !policy.nodeKeys.includes(key),
    );
    const policies = { ...first.policies, [identity]: { ...policy, nodeKeys: others } };
    const { transition } = await getManifest({ folder });
    await expect(call(ownerWith({ ...first, policies }), transition)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    });
    expect(await getManifest({ folder })).toMatchObject({ transition });
  });

  it('repeats the first manifest only while exactly that manifest is active', async () => {
    const conflict = { code: 'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT' };
    const owner = ownerWith(first);
    expect(await setManifest(owner)).toMatchObject({ generation: 1, shares: [] });
    await expect(setManifest(ownerWith(allow('2')(first)))).rejects.toMatchObject(conflict);
    await replace({ folder }, allow('2'));
    await expect(setManifest(owner)).rejects.toMatchObject(conflict);
  });

  it('adds entries without mixing the active manifest with unpublished edits', async () => {
    await replace({ folder }, allow('3'));
    const owner = ownerWith(allow('4')(first));
    await amendActive(owner, allow('5'));
    await addCoordinator(owner);
    const appsIn = (text) => [3, 4, 5].filter((digit) => text.includes(`app-${digit}`));
    expect(appsIn((await getManifest(owner)).text)).toEqual([3, 5]);
    expect(appsIn(readFileSync(join(owner.folder, 'manifest.json'), 'utf8'))).toEqual([4, 5]);
  });

  it('saves nothing if the manifest is outdated, or a saved transition is missing', async () => {
    const { manifest } = await replace({ folder }, allow('6'));
    const failedIn = ({ checks }) => checks.filter(({ ok }) => !ok).map(({ name }) => name);
    const out = root.file('out');
    expect(failedIn(await verifyCoordinator({ folder, manifest: first, out }))).toEqual([
      'manifest',
    ]);
    expect(existsSync(out)).toBe(false);
    const owner = ownerWith(manifest);
    appendFileSync(join(owner.folder, 'verified/transitions'), `${'f'.repeat(64)}\n`);
    expect(failedIn(await verifyCoordinator(owner))).toEqual(['history']);
  });

  it('recovers a history that is older than the saved copy only with force', async () => {
    const { manifest, transition } = await getManifest({ folder });
    await coordinator[Symbol.asyncDispose]();
    coordinator = await startCoordinator({ ...options, logger: () => {} });
    const owner = ownerWith(manifest);
    appendFileSync(join(owner.folder, 'verified/transitions'), `${'f'.repeat(64)}\n`);
    await expect(recoverCoordinator(owner)).rejects.toMatchObject({
      code: 'MESH_ERR_HISTORY_ROLLED_BACK',
    });
    expect(await recoverCoordinator({ ...owner, force: true })).toMatchObject({ transition });
  });
});
