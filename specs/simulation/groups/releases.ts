/** The simulated peers of this checkout, and of 0.6.0 from the Git history. */
import { join } from 'node:path';
import { checkOut, PREVIOUS_RELEASE, ROOT, SOURCES } from '../../compat/releases.ts';
import { scratch } from '../../support/scratch.ts';
import type { Release } from './history.ts';

const PEER = 'specs/simulation/outage-peer.ts';

async function load(root: string) {
  const { OutagePeer } = await import(join(root, PEER));
  const { createPeerApi } = await import(join(root, 'runtime/gossip/peer/peer-api.ts'));
  const { openOwnKeys } = await import(join(root, 'runtime/gossip/peer/peer-home.ts'));
  return { OutagePeer, createPeerApi, openOwnKeys };
}

export function openReleases() {
  const folder = scratch();
  const loaded = new Map<Release, ReturnType<typeof load>>();

  const rootOf = (release: Release): string => {
    if (release === 'current') return ROOT;
    const paths = [...SOURCES, 'specs/simulation', 'specs/support'];
    return checkOut(PREVIOUS_RELEASE, folder.file(release), paths);
  };
  return {
    get: (release: Release) =>
      loaded.get(release) ?? loaded.set(release, load(rootOf(release))).get(release),
    [Symbol.dispose]: () => folder[Symbol.dispose](),
  };
}

export type Releases = ReturnType<typeof openReleases>;
