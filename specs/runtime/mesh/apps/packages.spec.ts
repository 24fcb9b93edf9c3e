import { mkdirSync, readdirSync, utimesSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { Packages } from '../../../../runtime/mesh/apps/packages.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { createFabric } from '../../../../runtime/workload/fabric/fabric.sqlite.ts';
import { HISTORY_PER_APP_MAX } from '../../../../runtime/workload/fabric/limits.ts';
import { LOCAL_CRC_OFFSET, MANIFEST_OFFSET } from '../../../../runtime/workload/spore/layout.ts';
import { storePacked } from '../../../../runtime/workload/spore/repo.fs.ts';
import { scratch } from '../../../support/scratch.ts';

const digestOf = (nth) => String(nth).padStart(64, '0');

async function world() {
  const dir = scratch();
  const folder = dir.file('repo');
  mkdirSync(folder);
  const fabric = createFabric({ path: dir.file('fabric.sqlite'), clock: systemClock });
  await fabric.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
  const [read, warnings, logged] = [[], [], []];
  const packages = new Packages({
    folder,
    logger: ({ message }) => logged.push(message),
    warn: (_, error) => warnings.push(error),
    fabric: {
      watchPlans: (listener) => fabric.watchPlans(listener),
      instances: () => fabric.instances(),
      history: (app) => (read.push(app), fabric.history(app)),
    },
  });
  packages.watch();
  await packages.sweep();
  const publish = (app, nth) =>
    fabric.publishPlan({
      app,
      digest: digestOf(nth),
      version: '1.0.0',
      min: 1,
      max: 1,
      strategy: 'blue_green',
      nutrients: { cpuMilli: 0, memoryMb: 0 },
    });
  /** As `mesh run` does before it asks the mesh. */
  const store = (nth) =>
    storePacked(folder, async (path) => (writeFileSync(path, ''), { digest: digestOf(nth) }));
  return {
    packages,
    folder,
    read,
    logged,
    store,
    publish,
    async deploy(app, nth) {
      await store(nth);
      const { generation } = await packages.whileStarting(digestOf(nth), () => publish(app, nth));
      await fabric.endDeployment(app, generation, 'succeeded', null);
      await packages.versions();
    },
    async remove(app, withData) {
      await fabric.stopApp(app);
      await fabric.removeApp(app);
      await packages.forget(app, withData);
    },
    age(days) {
      const then = new Date(Date.now() - days * 86_400_000);
      for (const name of readdirSync(folder)) utimesSync(`${folder}/${name}`, then, then);
    },
    stored: () =>
      readdirSync(folder).flatMap((name) => (name.endsWith('.spore') ? parseInt(name) : [])),
    async [Symbol.asyncDispose]() {
      await packages.close();
      await fabric.close();
      dir[Symbol.dispose]();
      expect(warnings).toEqual([]);
    },
  };
}

describe('Packages', () => {
  it(
    "removes a package that drops out of an app's history, without reading other histories",
    { tags: ['slow'] },
    async () => {
      await using at = await world();
      await at.deploy('blog', 2);
      at.read.length = 0;
      for (let nth = 1; nth <= HISTORY_PER_APP_MAX + 3; nth++) await at.deploy('shop', nth);
      expect(at.stored().slice(0, 2)).toEqual([2, 4]);
      expect(at.stored()).toHaveLength(HISTORY_PER_APP_MAX + 1);
      expect(at.read).toEqual(Array(HISTORY_PER_APP_MAX + 3).fill('shop'));
    },
  );

  it("removes a removed app's unshared packages, and its last package only with its data", async () => {
    await using at = await world();
    for (const nth of [1, 2, 3, 3]) await at.deploy('shop', nth);
    await at.deploy('blog', 2);
    at.age(40);
    await at.remove('shop', false);
    await at.packages.sweep();
    expect(at.stored()).toEqual([2, 3]);
    await at.packages.forget('shop', true);
    expect(at.stored()).toEqual([2]);
  });

  it('keeps five images and every other package, also if a manifest was unreadable at first', async () => {
    await using at = await world();
    const writeManifest = (nth, manifest) => {
      const [header, text] = [Buffer.alloc(MANIFEST_OFFSET), Buffer.from(JSON.stringify(manifest))];
      header.writeUInt32LE(text.length, LOCAL_CRC_OFFSET + 8);
      writeFileSync(`${at.folder}/${digestOf(nth)}.spore`, Buffer.concat([header, text]));
    };
    for (let nth = 1; nth <= 8; nth++) await at.deploy('shop', nth);
    expect(at.stored()).toHaveLength(8);

    writeManifest(1, {});
    for (let nth = 2; nth <= 8; nth++) writeManifest(nth, { image: {} });
    for (const nth of [8, 8]) await at.deploy('shop', nth);
    expect(at.stored()).toEqual([1, 4, 5, 6, 7, 8]);
  });

  it('removes the other old packages if one cannot be removed', async () => {
    await using at = await world();
    for (const nth of [1, 2, 3]) await at.store(nth);
    // A folder in place of its marker file makes the removal of a package fail.
    const marker = `${at.folder}/.${digestOf(1)}.wanted`;
    mkdirSync(marker);
    at.age(31);
    await expect(at.packages.sweep()).rejects.toThrow(marker);
    expect(at.stored()).toEqual([]);
  });

  it('retains a package that loses its last reference while it is being started', async () => {
    await using at = await world();
    for (const nth of [1, 2]) await at.deploy('shop', nth);
    const isRemoved = Promise.withResolvers();
    const start = at.packages.whileStarting(digestOf(1), async () => {
      await isRemoved.promise;
      return at.publish('blog', 1);
    });
    await at.remove('shop', true);
    expect(at.stored()).toEqual([1]);
    isRemoved.resolve();
    await start;
    await at.packages.sweep();
    expect(at.stored()).toEqual([1]);
  });

  it('retains a package for an hour after a command found it already stored', async () => {
    await using at = await world();
    await at.deploy('shop', 1);
    await at.store(1);
    await at.remove('shop', true);
    expect(at.stored()).toEqual([1]);
    at.age(2 / 24);
    await at.packages.sweep();
    expect(at.stored()).toEqual([]);
  });

  it.each([
    ['is published', (at) => at.publish('blog', 1), [1]],
    ['is refused', async () => undefined, []],
  ])('retains a package that is being started until its plan %s', async (_, end, left) => {
    await using at = await world();
    await at.deploy('shop', 1);
    await at.packages.whileStarting(digestOf(1), async () => {
      await at.remove('shop', true);
      expect(at.stored()).toEqual([1]);
      await end(at);
    });
    await at.packages.sweep();
    expect(at.stored()).toEqual(left);
  });

  it('logs the removal of an unused package', async () => {
    await using at = await world();
    await at.store(1);
    at.age(31);
    await at.packages.sweep();
    expect([at.stored(), at.logged]).toEqual([[], [expect.stringContaining(digestOf(1))]]);
  });

  it('retains an undeployed package for 30 days, and a referenced package indefinitely', async () => {
    await using at = await world();
    await at.deploy('shop', 1);
    await at.store(2);
    for (const [days, left] of [
      [29, [1, 2]],
      [31, [1]],
    ]) {
      at.age(days);
      await at.packages.sweep();
      expect(at.stored()).toEqual(left);
    }
  });
});
