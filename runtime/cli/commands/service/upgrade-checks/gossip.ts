/** What an upgrade from 0.6.0 changes for the mesh's gossip peer. */
import { existsSync } from 'node:fs';
import { peerPaths } from '../../../../gossip/peer/peer-home.ts';
import type { MeshInfo } from '../../../../workload/mesh-status.ts';
import { nextSettings } from './check.ts';

/** It reads only marker files, because opening `peer.sqlite` would convert it. */
export function publicAnnouncements(mesh: MeshInfo): string[] {
  const { invited, announcing } = peerPaths(mesh.home);
  if (!existsSync(invited) || existsSync(announcing)) return [];
  if (nextSettings(mesh).sources['announce'] !== 'default') return [];
  return [
    'Announcements will go only to the current contacts, as direct messages. To keep them public, set announce = true in mesh.toml.',
  ];
}
