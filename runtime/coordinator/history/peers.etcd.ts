/**
 * Peer discovery through etcd, for Coordinators on several servers. Each announces itself at
 * `PREFIX/peers/NAME`, which expires with its lease. An announcement is only an address, so the
 * peer must still attest itself.
 */
import { recoverySources, type PeerFolder, type KnownPeer } from './peers.fs.ts';
import type { EtcdHistoryOptions } from './history.etcd.ts';

/** The lease is renewed every two seconds. */
const LEASE_SECONDS = 10;

/** `local` discovers the peers on this server, and lets local commands find this Coordinator. */
export function createEtcdPeers(
  { etcd, prefix }: EtcdHistoryOptions,
  name: string,
  local: PeerFolder,
): PeerFolder {
  const own = `${prefix}/peers/${name}`;
  const known = new Map<string, KnownPeer>();
  let lease: string | undefined;
  let written = '';
  const list = async (): Promise<readonly KnownPeer[]> => {
    const { records } = await etcd.read(`${prefix}/peers/`);
    const shared = records
      .filter(({ key }) => key !== own)
      .map(({ value }) => ({ ...(JSON.parse(value) as KnownPeer), isLive: true }));
    for (const peer of shared) known.set(peer.name, peer);
    const others = (await local.list()).filter((one) =>
      shared.every((peer) => peer.name !== one.name),
    );
    return [...shared, ...others].toSorted((one, other) => (one.name < other.name ? -1 : 1));
  };
  return {
    list,
    peers: async () => recoverySources(await list()),
    addressOf: (peer) => known.get(peer) ?? local.addressOf(peer),
    announce: async (announcement) => {
      await local.announce(announcement);
      const value = JSON.stringify({ name, ...announcement });
      if (lease !== undefined && !(await etcd.keepAlive(lease))) lease = undefined;
      if (lease !== undefined && value === written) return;
      lease ??= await etcd.grant(LEASE_SECONDS);
      await etcd.transact({ unchanged: {}, write: [{ key: own, value, lease }] });
      written = value;
    },
    withdraw: async () => {
      await local.withdraw();
      if (lease !== undefined) await etcd.revoke(lease);
    },
  };
}
