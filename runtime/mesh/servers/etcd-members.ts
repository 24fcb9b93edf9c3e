/** The members of the etcd that a mesh runs itself. With an etcd that it was given, nothing of this does anything. */
import { pause } from '../../../machines/kernel/clock.ts';
import { systemClock } from '../../system/clock.system.ts';
import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import { peerUrlOf, type EtcdProcess } from './etcd-process.ts';
import type { MachineIdentity } from './machine-identity.ts';

const PROMOTION_TRIES = 120;
const PROMOTION_PAUSE_MS = 500;

interface Member {
  readonly ID: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

export interface EtcdMembersParts {
  readonly identity: MachineIdentity;
  readonly etcd: EtcdClient;
  readonly process: EtcdProcess;
}

export class EtcdMembers {
  readonly #parts: EtcdMembersParts;

  constructor(parts: EtcdMembersParts) {
    this.#parts = parts;
  }

  async #list(): Promise<readonly Member[]> {
    const { etcd } = this.#parts;
    return (await etcd.admin<{ members: Member[] }>('cluster/member/list', {})).members;
  }

  /** As another member, which has everything once this resolves. */
  async start(): Promise<void> {
    const { identity, etcd, process } = this.#parts;
    if (identity.store !== undefined) return;
    const { name, address } = identity.settings;
    const isOwn = ({ peerURLs }: Member): boolean => peerURLs.includes(peerUrlOf(address));
    let own = (await this.#list()).find(isOwn);
    if (own !== undefined && process.hasLostData) {
      await etcd.admin('cluster/member/remove', { ID: own.ID });
      own = undefined;
    }
    if (own === undefined) {
      // What it has is of a member that is no more.
      await process.remove();
      await etcd.admin('cluster/member/add', { peerURLs: [peerUrlOf(address)], isLearner: true });
    }
    const members = await this.#list();
    if (!process.isWanted)
      await process.start({
        // Only the addresses count. A member keeps the name that its machine had, which another may have now.
        members: members.map(
          (member) => `${isOwn(member) ? name : `_${member.ID}`}=${member.peerURLs[0]}`,
        ),
        isNew: false,
      });
    const { ID } = members.find(isOwn) ?? { ID: '' };
    for (let tries = 0; (await this.#list()).find(isOwn)?.isLearner === true; tries++) {
      // It is refused until it has what the others have.
      await etcd.admin('cluster/member/promote', { ID }).catch(async (error: unknown) => {
        if (tries >= PROMOTION_TRIES) throw error;
        await pause(systemClock, PROMOTION_PAUSE_MS);
      });
    }
  }

  async remove(address: string): Promise<void> {
    const { identity, etcd } = this.#parts;
    if (identity.store !== undefined) return;
    const url = peerUrlOf(address);
    const member = (await this.#list()).find(({ peerURLs }) => peerURLs.includes(url));
    if (member !== undefined) await etcd.admin('cluster/member/remove', { ID: member.ID });
  }

  /** This machine had that address before. False where it was no member there. */
  async move(from: string): Promise<boolean> {
    const { identity, etcd } = this.#parts;
    if (identity.store !== undefined) return true;
    const urls = [peerUrlOf(from), peerUrlOf(identity.settings.address)];
    const member = (await this.#list()).find(({ peerURLs }) =>
      urls.some((url) => peerURLs.includes(url)),
    );
    if (member === undefined) return false;
    await etcd.admin('cluster/member/update', { ID: member.ID, peerURLs: urls.slice(1) });
    return true;
  }

  /** Asks those on these machines from now on. */
  use(addresses: readonly string[]): void {
    const { identity, etcd } = this.#parts;
    etcd.setUrls(identity.etcdUrls(addresses));
  }
}
