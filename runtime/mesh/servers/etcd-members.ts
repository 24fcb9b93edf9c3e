/**
 * Manages the members of the etcd cluster that a mesh runs itself. With an external etcd,
 * membership changes are no-ops.
 */
import { pause } from '../../../machines/kernel/clock.ts';
import { systemClock } from '../../system/clock.system.ts';
import { EtcdClient, EtcdError } from '../../system/etcd/etcd-client.ts';
import { peerUrlOf, type EtcdProcess } from './etcd-process.ts';
import type { ServerIdentity } from './server-identity.ts';

const PROMOTION_TRIES = 120;
const PROMOTION_PAUSE_MS = 500;

interface Member {
  readonly ID: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

export interface EtcdMembersParts {
  readonly identity: ServerIdentity;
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

  /** Joins the cluster as a learner, and resolves once it has caught up and been promoted. */
  async start(): Promise<void> {
    const { identity, etcd, process } = this.#parts;
    if (identity.store !== undefined) return;
    const { name, address } = identity.settings;
    const isOwn = ({ peerURLs }: Member): boolean => peerURLs.includes(peerUrlOf(address));
    let own = (await this.#list()).find(isOwn);
    if (own !== undefined && process.hasLostData) {
      await this.#removeMember(own);
      own = undefined;
    }
    if (own === undefined) {
      // Any local data belongs to a member that no longer exists.
      await process.remove();
      await etcd.admin('cluster/member/add', { peerURLs: [peerUrlOf(address)], isLearner: true });
    }
    const members = await this.#list();
    if (!process.isWanted)
      await process.start({
        // Only the addresses matter. Other members are named by ID, because a member keeps its
        // server's old name, which another server may have now.
        members: members.map(
          (member) => `${isOwn(member) ? name : `_${member.ID}`}=${member.peerURLs[0]}`,
        ),
        isNew: false,
      });
    const { ID } = members.find(isOwn) ?? { ID: '' };
    for (let tries = 0; (await this.#list()).find(isOwn)?.isLearner === true; tries++) {
      // etcd refuses the promotion until the learner has caught up.
      await etcd.admin('cluster/member/promote', { ID }).catch(async (error: unknown) => {
        if (tries >= PROMOTION_TRIES) throw error;
        await pause(systemClock, PROMOTION_PAUSE_MS);
      });
    }
  }

  /** Whether etcd has a full member at none of these addresses, such as one that is being removed. */
  async hasOtherThan(addresses: readonly string[]): Promise<boolean> {
    if (this.#parts.identity.store !== undefined) return false;
    const urls = addresses.map(peerUrlOf);
    return (await this.#list()).some(
      ({ peerURLs, isLearner }) =>
        isLearner !== true && !urls.some((url) => peerURLs.includes(url)),
    );
  }

  /**
   * Makes the member at `address` etcd's leader if the local member leads. Removing the leader would
   * block all writes until the next election.
   */
  async passLead(address: string): Promise<void> {
    const { identity } = this.#parts;
    if (identity.store !== undefined) return;
    const next = (await this.#list()).find(({ peerURLs }) => peerURLs.includes(peerUrlOf(address)));
    // Only the leader accepts the request, and only from its own clients.
    const own = new EtcdClient({
      urls: identity.etcdUrls([identity.settings.address]),
      tls: () => identity.tls,
    });
    await own
      .admin('maintenance/transfer-leadership', { targetID: next?.ID })
      .catch((error: unknown) => {
        // The local member does not lead, or is not running.
        if (!(error instanceof EtcdError)) throw error;
      });
  }

  async remove(address: string): Promise<void> {
    if (this.#parts.identity.store !== undefined) return;
    const url = peerUrlOf(address);
    const member = (await this.#list()).find(({ peerURLs }) => peerURLs.includes(url));
    if (member !== undefined) await this.#removeMember(member);
  }

  /** The client retries a slow request, and etcd refuses the retry if the first attempt succeeded. */
  async #removeMember({ ID }: Member): Promise<void> {
    await this.#parts.etcd.admin('cluster/member/remove', { ID }).catch(async (error: unknown) => {
      if ((await this.#list()).some((member) => member.ID === ID)) throw error;
    });
  }

  /**
   * Updates this server's member from its previous address. Returns false if no such member exists.
   */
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

  /** Points the client at the members on these addresses. */
  use(addresses: readonly string[]): void {
    const { identity, etcd } = this.#parts;
    etcd.setUrls(identity.etcdUrls(addresses));
  }
}
