/** The owner's functions against a real Coordinator whose state differs from the owner's files. */
import { hash } from 'node:crypto';
import { appendFileSync, cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import {
  withWorkload,
  manifestOf,
  manifestText,
} from '../../../../runtime/coordinator/manifest-template.ts';
import { run as verifyCommand } from '../../../../runtime/cli/commands/coordinator/verify.ts';
import { allowChange, amendActive } from '../../../../runtime/deploy/coordinator/amend.ts';
import {
  getManifest,
  initCoordinator,
  openCoordinator,
  recoverCoordinator,
  setManifest,
  startCoordinator,
  verifyCoordinator,
} from '../../../../runtime/index.ts';
import { flowRecords } from '../../../../runtime/library/flows/flow-log.ts';
import { scratch } from '../../../support/scratch.ts';

const allow = (digit) => (manifest) =>
  withWorkload(manifest, { digest: digit.repeat(64), app: `app-${digit}` });

describe('several Coordinators', { tags: ['slow'] }, () => {
  it('join without a failed recovery, and serve the owner while the first is down', async () => {
    using root = scratch();
    const shared = { home: root.file('home'), port: 0, logger: () => {} };
    // The Coordinator with the first name is the one that may use the seed share at once.
    const { folder } = await initCoordinator({ home: shared.home, port: 0, name: 'z' });
    await using first = await openCoordinator(shared);
    await using second = await openCoordinator({ ...shared, folder: root.file('2'), join: folder });
    await using third = await openCoordinator({ ...shared, folder: root.file('3'), join: folder });
    const titles = flowRecords([second.tree, third.tree]).map(({ title }) => title);
    expect(titles).toContain(`Recover ${second.name} from z`);
    expect(titles.join()).not.toContain('seed share');
    expect(
      flowRecords([second.tree, third.tree]).map((flow) => flow.summary().outcome),
    ).not.toContain('failed');

    // A killed Coordinator leaves its announcement behind.
    const path = join(folder, 'history/peers/z.json');
    const announcement = readFileSync(path);
    await Promise.all([first.stop(), second.stop()]);
    writeFileSync(path, announcement);
    expect(await amendActive({ folder }, allow('1'))).toMatchObject({ generation: 4 });

    rmSync(path);
    const notes: string[] = [];
    const out = { data: () => {}, note: (line) => notes.push(line) };
    await verifyCommand({ home: shared.home, options: {}, out } as never);
    expect(notes.join()).toContain(`Using ${third.name} instead.,Verified`);
    const fourth = await initCoordinator({
      home: shared.home,
      folder: root.file('4'),
      join: folder,
    });
    expect(fourth.isNamed).toBe(true);
    await expect(getManifest({ folder, address: first })).rejects.toMatchObject({
      code: 'MESH_ERR_TRANSPORT_CONNECT',
    });
  });
});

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

  it('may set the first manifest again only while that exact manifest is active', async () => {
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

describe("the owner's manifest file", { tags: ['slow'] }, () => {
  let root, coordinator, folder, path;
  const isVerified = async () => (await verifyCoordinator({ folder })).ok;
  const active = () => getManifest({ folder });

  beforeAll(async () => {
    root = scratch();
    coordinator = await openCoordinator({ home: root.file('home'), port: 0 });
    ({ folder } = coordinator);
    path = join(folder, 'manifest.json');
    return async () => {
      await coordinator.stop();
      root[Symbol.dispose]();
    };
  });

  it('cannot be opened by a second Coordinator', async () => {
    await expect(openCoordinator({ home: root.file('home'), port: 0 })).rejects.toMatchObject({
      code: 'MESH_ERR_CONTROL_ALREADY_RUNNING',
      message: expect.stringContaining('A Coordinator is already running'),
      hint: expect.not.stringContaining('connectMesh'),
    });
  });

  it('stays equal to the active manifest when changes and verifications overlap', async () => {
    const calls = ['1', '2', '3', '4'].flatMap((digit) => [
      amendActive({ folder }, allow(digit)),
      isVerified(),
    ]);
    expect((await Promise.all(calls)).every(Boolean)).toBe(true);
    expect(await active()).toMatchObject({ generation: 5, text: readFileSync(path, 'utf8') });
    // The copy of the history was extended one manifest at a time.
    expect(readFileSync(join(folder, 'verified/manifest-2.json'), 'utf8')).toContain('app-');
  });

  it('is updated when a manifest is set as an object, and the old text is backed up', async () => {
    const { manifest, transition: previous } = await active();
    appendFileSync(path, '\n');
    const before = readFileSync(path, 'utf8');
    await setManifest({ folder, manifest: allow('5')(manifest), previous });
    expect(await isVerified()).toBe(true);
    expect(readFileSync(`${path}.old`, 'utf8')).toBe(before);
  });

  it('is completed after a change that was killed before it wrote the file', async () => {
    const before = readFileSync(path);
    await amendActive({ folder }, allow('6'));
    writeFileSync(`${path}.next`, readFileSync(path));
    writeFileSync(path, before);
    expect(await isVerified()).toBe(true);
    expect(readFileSync(path, 'utf8')).toBe((await active()).text);
  });

  it('is repaired by the next change if it lists the same builds in another order', async () => {
    const { manifest } = await active();
    const policies = Object.fromEntries(Object.entries(manifest.policies).toReversed());
    writeFileSync(path, manifestText({ ...manifest, policies }));
    expect(await isVerified()).toBe(false);
    await amendActive({ folder }, allow('6'));
    expect(await isVerified()).toBe(true);
  });

  it('never adopts the change of another owner, so that verify still reports it', async () => {
    const other = root.file('other');
    cpSync(folder, other, { recursive: true });
    await Promise.all([
      amendActive({ folder: other, address: coordinator }, allow('7')),
      amendActive({ folder }, allow('8')),
    ]);
    expect((await active()).text).toMatch(/app-7[^]*app-8|app-8[^]*app-7/);
    expect(readFileSync(path, 'utf8')).not.toContain('app-7');
    expect(await isVerified()).toBe(false);
  });
});

describe('allowChange', () => {
  const digestOf = (number) => hash('sha256', String(number));
  const empty = manifestOf({
    trustDomain: 'mesh.local',
    coordinatorKeys: ['1'.repeat(64)],
    nodeKeys: ['2'.repeat(64)],
    workloads: [{ app: 'blog', digest: digestOf('blog') }],
    workloadOwner: Buffer.of(1),
  });
  const buildsOf = ({ policies }, app) =>
    Object.keys(policies).filter((digest) => policies[digest].name === app);

  function release(manifest, number, keep, events = []) {
    const options = { keep, onProgress: (event) => events.push(event) };
    const { change, reportRemoved } = allowChange(
      { app: 'shop', digest: digestOf(number) },
      options,
    );
    const next = change(manifest);
    reportRemoved();
    return next ?? manifest;
  }

  it('keeps the newest builds of that app, and always the one that is allowed', () => {
    const five = [1, 2, 3, 4, 5].reduce((manifest, number) => release(manifest, number), empty);
    expect(buildsOf(release(five, 6, 3), 'shop')).toEqual([4, 5, 6].map(digestOf));
    const rolledBack = release(five, 2, 2);
    expect(buildsOf(rolledBack, 'shop')).toEqual([5, 2].map(digestOf));
    expect(buildsOf(release(release(five, 1), 6, 2), 'shop')).toEqual([1, 6].map(digestOf));
    expect(buildsOf(rolledBack, 'blog')).toHaveLength(1);
    expect(() => release(five, 6, '2')).toThrow("got '2'");
    expect(() => release(five, 6, 0)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CLI_USAGE' }),
    );
  });

  it('removes the oldest builds of a full manifest, with a warning', () => {
    const [[, policy]] = Object.entries(release(empty, 0).policies).slice(-1);
    const builds = Array.from({ length: 770 }, (_, number) => [digestOf(number), policy]);
    let manifest = { ...empty, policies: { ...empty.policies, ...Object.fromEntries(builds) } };
    const events = [];
    let number = 770;
    while (events.length === 0 && number < 1_100)
      manifest = release(manifest, number++, undefined, events);
    expect(events).toMatchObject([{ type: 'warning' }]);
    expect(Buffer.byteLength(manifestText(manifest))).toBeLessThanOrEqual(256 * 1024);
    const kept = buildsOf(manifest, 'shop');
    expect(kept).toEqual(Array.from(kept, (_, at) => digestOf(number - kept.length + at)));
    expect([kept.length > 600, buildsOf(manifest, 'blog').length]).toEqual([true, 1]);
  });
});

describe('openCoordinator', { tags: ['slow'] }, () => {
  it('completes a first run that was interrupted before it saved the history', async () => {
    using root = scratch();
    const home = root.file('home');
    const { folder } = await initCoordinator({ home, port: 0 });
    // A file in place of the folder causes a warning at that step, and the warning ends the call.
    const verified = join(folder, 'verified');
    writeFileSync(verified, '');
    const onProgress = ({ message }) => {
      if (message.startsWith('Cannot save the history')) throw new Error('Interrupted.');
    };
    await expect(openCoordinator({ home, onProgress })).rejects.toThrow('Interrupted.');
    rmSync(verified);

    await using coordinator = await openCoordinator({ home });
    expect(await coordinator.view()).toMatchObject({ state: 'ready', generation: 1 });
    expect(existsSync(join(verified, 'transitions'))).toBe(true);
  });
});
