/** The gossip check of `mesh doctor`. */
import { existsSync } from 'node:fs';
import { asCoded } from '../../../library/commands/errors.ts';
import { peerPaths } from '../../../gossip/peer/peer-home.ts';
import type { Settings } from '../../config.ts';

/** A mesh runs without its peer if the peer's database is damaged. Call it only if a mesh is running. */
export async function checkPeer({ home, meshId }: Settings) {
  if (!existsSync(peerPaths(home).store)) return [];
  const { openPeerApi } = await import('../../../gossip/peer/control-socket.ts');
  try {
    await (await openPeerApi(home, meshId, { isChecked: true })).close();
    return [];
  } catch (thrown) {
    // A running peer locks its database, and has checked it.
    const { code, message, hint } = asCoded(thrown);
    if (code !== 'MESH_ERR_DATABASE_CORRUPT') return [];
    return [{ check: 'gossip', verdict: 'failed' as const, found: message, advice: hint }];
  }
}
