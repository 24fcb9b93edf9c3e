import { readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { checkPeer } from '../../../../../runtime/cli/commands/gossip/checks.ts';
import { withPeerApi } from '../../../../../runtime/gossip/peer/control-socket.ts';
import { peerPaths } from '../../../../../runtime/gossip/peer/peer-home.ts';
import { scratch } from '../../../../support/scratch.ts';

describe('checkPeer', () => {
  it('reports a damaged page that opening the store does not read', async () => {
    using folder = scratch();
    const settings = { home: folder.file('home'), meshId: 'mesh' };
    expect(await checkPeer(settings)).toEqual([]);
    await withPeerApi(settings.home, 'mesh', (api) => api.post({ text: 'x'.repeat(60_000) }));
    expect(await checkPeer(settings)).toEqual([]);

    const { store } = peerPaths(settings.home);
    const bytes = readFileSync(store);
    writeFileSync(store, bytes.fill(0xff, bytes.length - 8192));
    expect(await checkPeer(settings)).toMatchObject([{ check: 'gossip', verdict: 'failed' }]);
  });
});
