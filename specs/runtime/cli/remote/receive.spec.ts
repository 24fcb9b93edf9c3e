import { once } from 'node:events';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { Channel } from '../../../../runtime/cli/remote/channel.ts';
import { responseSchema, helloSchema } from '../../../../runtime/cli/remote/messages.ts';
import { digestOf, sendFile } from '../../../../runtime/cli/remote/transfer.ts';
import { asUser } from '../../../../runtime/mesh/access/current-user.ts';
import { changeUsers } from '../../../../runtime/mesh/access/users.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { createTrustStore } from '../../../../runtime/workload/spore/trust.fs.ts';
import { startMeshCommand } from '../../../support/mesh/command.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { BINARY, draftOf, keyOf, manifestFor, zipOf } from '../../../support/spore-kit.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

const ALICE = { name: 'alice', apps: ['site'], may: 'deploy', since: '2026-01-01T00:00:00Z' };

describe('mesh receive, for a user who may only deploy site', () => {
  const folder = scratchPerSpec();
  const paths = () => homePaths(folder.file('home'));
  const shop = () => folder.file('shop.spore');
  beforeEach(async () => {
    await changeUsers(paths().home, () => [{ ...ALICE, keys: [], signers: [] }]);
    const manifest = manifestFor(BINARY, keyOf(1), { name: 'shop', version: '1.0.0' });
    writeFileSync(shop(), zipOf(draftOf(manifest)));
  });

  /** Offers the package of shop as a package of `app`, and resolves to the final answer. */
  async function sendShopAs(app, claimed = {}) {
    const env = { MESH_HOME: paths().home, ...asUser(ALICE) };
    const child = startMeshCommand(['receive', app], { cwd: folder.path, env, stdin: 'pipe' });
    const exited = once(child, 'exit');
    using channel = new Channel(child.stdout, child.stdin, { peer: 'the server' });
    try {
      await channel.awaitGreeting();
      await channel.receive(helloSchema);
      let response;
      const offer = async (file) => {
        await channel.send({
          do: 'package',
          ownPath: null,
          signer: 'alice',
          offer: { ...file, ...claimed },
        });
        response = await channel.receive(responseSchema);
        return response.state === 'wanted';
      };
      await sendFile(channel, shop(), { isWhole: true, offer, onProgress() {} });
      return response.state === 'wanted' ? await channel.receive(responseSchema) : response;
    } finally {
      child.stdin.end();
      await exited;
    }
  }

  it.each([
    ['an uploaded package of shop as site', 'site', false],
    ['the digest of a stored package of shop as site', 'site', true],
    ['a package of shop as shop', 'shop', false],
  ])('refuses %s, and trusts no key', async (_, app, isStored) => {
    const { repo, trust } = paths();
    mkdirSync(repo, { recursive: true });
    if (isStored) copyFileSync(shop(), join(repo, `${await digestOf(shop())}.spore`));
    await expectRefusal(sendShopAs(app), 'MESH_ERR_ACCESS_REFUSED');
    expect(await createTrustStore(trust).list()).toEqual([]);
  });

  it('refuses a package over the size limit before it is sent', async () => {
    await expectRefusal(sendShopAs('site', { bytes: 3 * 1024 ** 3 }), 'MESH_ERR_SPORE_TOO_LARGE');
  });

  it('refuses a package that would not fit on the disk when it is unpacked', async () => {
    const manifest = manifestFor(BINARY, keyOf(1), { name: 'site', version: '1.0.0' });
    const integrity = { ...manifest.integrity, files: 2 ** 50 };
    writeFileSync(shop(), zipOf(draftOf({ ...manifest, integrity })));
    await expectRefusal(sendShopAs('site'), 'MESH_ERR_SPORE_NO_SPACE');
  });
});
