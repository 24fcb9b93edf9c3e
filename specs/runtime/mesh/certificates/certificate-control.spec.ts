import { expect, it } from 'vitest';
import { serveControl } from '../../../../runtime/mesh/control/server.ts';
import { mesh as command } from '../../../support/mesh/command.ts';
import { deploy, meshWorld } from '../../../support/mesh/world.ts';

it(
  'issuedCertificates lists the apps that will not reload their certificate',
  { tags: ['slow'] },
  async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1, builtInCoordinator: true });
    const manifests = {
      plain: {},
      never: { onRenewal: 'none' },
      restarts: { onRenewal: 'restart' },
      without: { identity: 'none' },
    };
    for (const [app, manifest] of Object.entries(manifests)) {
      const digest = await world.spore({ name: app, version: '1.0.0', manifest });
      await deploy(mesh, digest, { app, min: 1, max: 1 });
    }
    expect((await mesh.issuedCertificates()).notReloading).toEqual(['never', 'plain']);
    // The revoked app is restarted, so the warning leaves it out.
    const socket = await serveControl(mesh, { home: world.home });
    const revoked = await command(['cert', 'revoke', 'never', '--home', world.home], {
      cwd: world.file('.'),
    }).finally(() => socket.close());
    expect(revoked).toMatchObject({
      exitCode: 0,
      stderr: expect.stringMatching(/^warning: .*: plain\. /m),
    });
  },
);
