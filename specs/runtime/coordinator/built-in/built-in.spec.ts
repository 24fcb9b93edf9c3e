import { X509Certificate } from 'node:crypto';
import { cpSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { OVERLAP_MS_MIN } from '../../../../machines/coordinator/roots.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { BuiltInCoordinator } from '../../../../runtime/coordinator/built-in/built-in.ts';
import { rootsFile } from '../../../../runtime/coordinator/built-in/roots.fs.ts';
import { askCoordinator } from '../../../../runtime/coordinator/client/ask-coordinator.ts';
import { nodeKeyOf } from '../../../../runtime/coordinator/client/coordinator-link.ts';
import { checkIssued, newKey } from '../../../../runtime/coordinator/client/identity-files.ts';
import { endWarnings } from '../../../../runtime/coordinator/read-view.ts';
import { verifyLeaf } from '../../../../runtime/coordinator/x509/certificate-profile.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../../runtime/system/random.system.ts';
import { createTreeReference } from '../../../../runtime/system/tree-reference.ts';
import { createTree } from '../../../../supervisor/index.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';
import { isAccepted } from '../../../support/thrown-code.ts';

const going = new AbortController().signal;
const DAY_MS = 86_400_000;
const factsOf = (app: string, instance = `${app}-1`) => ({
  spore: 'ab'.repeat(32),
  binary: 'cd'.repeat(32),
  signer: 'ef'.repeat(32),
  app,
  instance,
});

function builtIn(home: string, more = {}) {
  const time = { aheadMs: 0 };
  const clock = { ...systemClock, now: () => Date.now() + time.aheadMs };
  const { fill, supervision, tree } = createTreeReference();
  const coordinator = new BuiltInCoordinator({
    home,
    tree: supervision,
    clock,
    random: systemRandom,
    warn: () => {},
    ...more,
  });
  const spec = { id: 'mesh', type: 'supervisor', children: [coordinator.spec] } as const;
  fill(createTree(spec, { clock, random: systemRandom }));
  void tree().start();
  const ask = async (app: string, instance?: string) => {
    const key = await newKey();
    const issued = await coordinator.ask(factsOf(app, instance), key, going);
    return { ...issued, info: checkIssued(issued, key, clock.now()) };
  };
  /** Whether who was given `by` accepts that chain. */
  const accepts = (by, chain): boolean =>
    [by.root, ...by.otherRoots].some((certificate) =>
      isAccepted(
        () => verifyLeaf(chain, { certificate, kind: 'root' }, clock.now()),
        'MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED',
      ),
    );
  return {
    coordinator,
    tree: tree(),
    time,
    ask,
    accepts,
    [Symbol.asyncDispose]: () => coordinator.close(),
  };
}

describe('BuiltInCoordinator', { tags: ['slow'] }, () => {
  it('lists all planned apps in its first manifest', async () => {
    using home = scratch();
    const apps = ['shop', 'wiki', 'chat'];
    const planned = async () => apps.map((app) => [app, factsOf(app).signer]);
    await using at = builtIn(home.path, { planned });
    for (const app of apps) await at.ask(app);
    expect(await at.coordinator.view()).toMatchObject({ generation: 1 });
    await at.ask('new');
    expect(await at.coordinator.view()).toMatchObject({ generation: 2 });
  });

  it('runs its actors in the given tree, and keeps its state when their supervisor crashes', async () => {
    using home = scratch();
    await using at = builtIn(home.path);
    const actors = () => at.tree.whichChildren('mesh/coordinator').map(({ id }) => id);
    expect(actors()).toEqual([]);
    await at.ask('shop');
    await at.tree.kill('mesh/coordinator');
    await until(() => actors().length === 4);
    expect(actors()).toEqual(['stateguard', 'history-watch', 'recovery', 'front']);
    await at.ask('wiki');
    expect(await at.coordinator.view()).toMatchObject({ state: 'ready', generation: 2 });
    await at.coordinator.close();
    expect(actors()).toEqual([]);
  });

  it('issues certificates to apps of any name, but not to an agent that connects to its port', async () => {
    using home = scratch();
    await using at = builtIn(home.path);
    const apps = ['shop', 'edge', 'localhost', '2048'];
    const issued = await Promise.all(apps.map((app) => at.ask(app)));
    for (const [index, { chain, info }] of issued.entries()) {
      expect(info.spiffeId).toBe(`spiffe://mesh.local/workload/${apps[index]}`);
      expect(new X509Certificate(chain[0]).checkHost(`${apps[index]}.localhost`)).toBeDefined();
    }
    const { address, connections } = await at.coordinator.view();
    expect(connections).toMatchObject({ issued: apps.length, refused: 0 });

    const nodeKey = await nodeKeyOf(home.path);
    const keys = [Buffer.from(nodeKey.publicKey).toString('hex')];
    const asking = { addresses: async () => [address], keys, nodeKey, clock: systemClock };
    await expect(askCoordinator(asking, factsOf('shop'), await newKey(), going)).rejects.toThrow(
      'MESH_ERR_ATTEST_UNKNOWN_KEY',
    );
    const unsigned = { ...factsOf('shop'), signer: undefined };
    await expect(at.coordinator.ask(unsigned, await newKey(), going)).rejects.toThrow(
      'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    );
  });

  it('needs only one private file to keep its root CA, even in another state directory', async () => {
    using home = scratch();
    using other = scratch();
    await using first = builtIn(home.path);
    const before = await first.ask('shop');
    expect(readdirSync(home.path, { recursive: true })).toEqual(['keys', 'keys/roots.json']);
    expect(statSync(rootsFile(home.path)).mode & 0o777).toBe(0o600);
    cpSync(join(home.path, 'keys'), join(other.path, 'keys'), { recursive: true });
    await using second = builtIn(other.path);
    expect(second.accepts(await second.ask('prices'), before.chain)).toBe(true);

    writeFileSync(rootsFile(home.path), '{');
    await expect(first.ask('shop')).rejects.toMatchObject({
      code: 'MESH_ERR_CERTIFICATE_IO',
      message: expect.stringContaining('roots.json'),
    });
  });

  it('rotates its root in overlapping steps, and finally rejects a revoked certificate', async () => {
    using home = scratch();
    await using at = builtIn(home.path);
    const stolen = await at.ask('shop');
    await at.coordinator.replaceRoot({ overlapMs: OVERLAP_MS_MIN, revoked: ['shop-1'] });
    expect(await at.ask('shop').catch(codeOf)).toBe('MESH_ERR_CERTIFICATE_REFUSED');
    let last = stolen;
    for (const share of [0, 0.5, 1]) {
      at.time.aheadMs = share * OVERLAP_MS_MIN;
      const { roots } = await at.coordinator.trust();
      const next = await at.ask('shop', 'shop-2');
      expect(next.info.roots).toEqual(roots.map(({ serialNumber }) => serialNumber));
      expect([at.accepts(last, next.chain), at.accepts(next, last.chain)]).toEqual([true, true]);
      last = next;
    }
    expect(last.otherRoots).toEqual([]);
    expect(at.accepts(last, stolen.chain)).toBe(false);
    expect(at.accepts(last, [stolen.chain[0], last.chain[1]])).toBe(false);
  });

  it('issues valid certificates after the clock jumps back or years ahead', async () => {
    using home = scratch();
    await using at = builtIn(home.path);
    await at.ask('shop');
    const { authority } = await at.coordinator.view();
    const endMs = Date.parse(authority.mesh.notAfter);
    expect(endWarnings(authority, endMs - 60 * DAY_MS)).toEqual([]);
    expect(endWarnings(authority, endMs - 50 * DAY_MS)).toEqual([
      expect.stringMatching(/\d{4}-\d\d-\d\d.*mesh cert rotate/),
    ]);
    for (const days of [-2, 3_700]) {
      at.time.aheadMs = days * DAY_MS;
      await expect(at.ask('shop')).resolves.toBeDefined();
    }
  });
});
