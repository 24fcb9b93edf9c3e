/** The root of a Coordinator of one's own is replaced by its owner. */
import { X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { askCoordinator } from '../../../runtime/coordinator/client/ask-coordinator.ts';
import { sourceOf } from '../../../runtime/coordinator/client/coordinator-link.ts';
import { checkIssued, newKey } from '../../../runtime/coordinator/client/identity-files.ts';
import { startCoordinator } from '../../../runtime/coordinator/start-coordinator.ts';
import { EDGE_IDENTITY } from '../../../machines/coordinator/identities.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

it('mesh cert rotate replaces the root certificate, and its owner still verifies it', async () => {
  using folder = scratch();
  const home = join(folder.path, '.mesh');
  const call = async (...args: string[]) => {
    const { exitCode, stdout, stderr } = await mesh([...args, '--json'], { cwd: folder.path });
    expect(exitCode, stdout + stderr).toBe(0);
    return JSON.parse(stdout);
  };
  const made = await call('coordinator', 'init');
  let aheadMs = 0;
  const clock = { ...systemClock, now: () => Date.now() + aheadMs };
  const lines: string[] = [];
  const logger = ({ message }) => lines.push(message);
  await using coordinator = await startCoordinator({ folder: made.folder, clock, logger });
  const address = `${coordinator.host}:${coordinator.port}`;
  const at = ['--address', address];
  await call('coordinator', 'set-manifest', made.manifest, ...at);
  const source = await sourceOf({ addresses: [address], keys: [made.nodeKey] }, home);
  const ask = async () => {
    const key = await newKey();
    const facts = { spore: EDGE_IDENTITY, binary: EDGE_IDENTITY, instance: 'edge' };
    const issued = await askCoordinator({ ...source, clock }, facts, key, AbortSignal.any([]));
    return { ...checkIssued(issued, key, clock.now()), chain: issued.chain };
  };
  const before = await ask();
  expect(lines).toContainEqual(
    expect.stringMatching(`issued certificate ${before.serialNumber} to spiffe:.*instance edge`),
  );

  await call('cert', 'rotate', '--overlap', '40m', ...at);
  const during = await ask();
  const [old, next] = during.roots;
  expect([old]).toEqual(before.roots);
  aheadMs = 21 * 60_000;
  expect((await ask()).roots).toEqual([next, old]);
  aheadMs = 41 * 60_000;
  const after = await ask();
  expect(after.roots).toEqual([next]);
  const intermediate = new X509Certificate(after.chain[1]);
  expect(new X509Certificate(during.chain[0]).verify(intermediate.publicKey)).toBe(false);
  expect(await call('coordinator', 'verify', ...at)).toMatchObject({ ok: true });
});
