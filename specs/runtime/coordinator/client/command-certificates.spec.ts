import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { OUTDATED_MS } from '../../../../actors/workload/certificate.actor.ts';
import { certificateError } from '../../../../machines/workload/certificate-errors.ts';
import { CommandCertificates } from '../../../../runtime/coordinator/client/command-certificates.ts';
import { createMeshAuthority, newKey } from '../../../support/certificates/authority.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const going = new AbortController().signal;
const LIFE_MS = 10 * OUTDATED_MS;

function world() {
  const folder = scratch();
  const clock = new VirtualClock();
  const authority = createMeshAuthority();
  const state = { asked: 0, root: 'first', refusal: undefined, warnings: [] };
  const certificates = {
    folderOf: ({ instance }) => folder.file(instance),
    isOutdated: async ({ roots }) => roots[0] !== state.root,
    borrow: async ({ app, key = newKey() }) => {
      state.asked++;
      if (state.refusal) throw certificateError(state.refusal, 'No.');
      const info = {
        issuedAtMs: clock.now(),
        notAfterMs: clock.now() + LIFE_MS,
        roots: [state.root],
      };
      return { ...authority.issue(`workload/${app}`, key), info };
    },
  };
  const warn = (what) => state.warnings.push(what);
  const commands = new CommandCertificates({ certificates, clock, warn });
  const lend = async (instance, digest = 'one') => {
    const env = await commands.provide(
      { app: 'shop', digest, instance, node: '', token: '' },
      going,
    );
    return () => ({
      cert: readFileSync(env.MESH_CERT_FILE, 'utf8'),
      key: readFileSync(env.MESH_KEY_FILE, 'utf8'),
    });
  };
  return { clock, state, commands, lend, [Symbol.dispose]: () => folder[Symbol.dispose]() };
}

describe('CommandCertificates', () => {
  it('requests one certificate for all commands of a version', async () => {
    using one = world();
    const [a, b, other] = await Promise.all([one.lend('a'), one.lend('b'), one.lend('c', 'two')]);
    expect(a()).toEqual(b());
    expect(other().key).not.toBe(a().key);
    expect(one.state.asked).toBe(2);
  });

  it('renews the files of a long-running command, and changes the key only if the roots change', async () => {
    using one = world();
    const files = await one.lend('a');
    const renewed = async (ms) => {
      const { cert } = files();
      await until(async () => (await one.clock.advance(ms), files().cert !== cert), 'a renewal');
      return files().key;
    };
    const { key } = files();
    expect(await renewed(OUTDATED_MS)).toBe(key);
    one.state.root = 'second';
    expect(await renewed(OUTDATED_MS)).not.toBe(key);
    await one.commands.release('a');
    expect([one.clock.pending, one.commands.running]).toEqual([0, []]);
  });

  it('reuses the last certificate if renewal fails, unless it has expired', async () => {
    using one = world();
    const before = (await one.lend('a'))();
    await one.commands.release('a');
    one.state.refusal = 'MESH_ERR_CERTIFICATE_REFUSED';
    await one.clock.advance(LIFE_MS / 2);
    expect((await one.lend('b'))()).toEqual(before);
    expect(one.state.warnings).toEqual(['renewing the certificate for commands of shop']);
    await one.commands.release('b');
    await one.clock.advance(LIFE_MS / 2);
    await expect(one.lend('c')).rejects.toMatchObject({ code: one.state.refusal });
    one.state.refusal = undefined;
    expect((await one.lend('d'))().cert).not.toBe(before.cert);
  });
});
