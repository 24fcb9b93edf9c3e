/**
 * Mesh membership, stored in etcd: `join/ID` is an invitation, `machines/NAME` a server,
 * `voters/NAME` an etcd member, and `removed/KEY` a server whose certificates are revoked.
 */
import { X509Certificate, createPublicKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { pause } from '../../../machines/kernel/clock.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { systemClock } from '../../system/clock.system.ts';
import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import { isSameSecret } from '../../system/untrusted-input.ts';
import type { EtcdControlPlane } from '../../workload/fabric/control-plane.etcd.ts';
import type { LiveServers } from '../../workload/fabric/live-servers.ts';
import {
  SERVER_CERTIFICATE_MS,
  certifyServer,
  keyHashOf,
  serverNameIn,
  type RemovedServer,
} from './ca.ts';
import { serverError, startOrRemoveHint } from './errors.ts';
import { EtcdMembers } from './etcd-members.ts';
import type { EtcdProcess } from './etcd-process.ts';
import { INVITATION_SECONDS, NO_JOINS, createInvitation, secretHash } from './invitation.ts';
import { whyUnreachable, type JoinResponse, type JoinRequest } from './join-mesh.ts';
import type { ServerIdentity, ServerRecord } from './server-identity.ts';
import type { ServerLinks } from './server-links.ts';
import { configurationKey } from './shared-configuration.ts';

const HANDOVER_TIMEOUT_MS = 60_000;
const HANDOVER_POLL_MS = 100;

export interface VotersResponse {
  /** The addresses of the etcd members. */
  readonly voters: readonly string[];
  /** True if the caller no longer belongs to the mesh. */
  readonly wasRemoved?: boolean;
}

const NO_VOTERS: VotersResponse = { voters: [] };

interface MembershipParts {
  readonly identity: ServerIdentity;
  readonly etcd: EtcdClient;
  readonly prefix: string;
  readonly controlPlane: EtcdControlPlane;
  readonly process: EtcdProcess;
  readonly links: ServerLinks;
  /** The path of the key that encrypts app secrets. */
  readonly secretsFile: string;
  /** Renews this server's certificate so that it covers its addresses. */
  readonly renew: () => Promise<void>;
}

export class Membership {
  readonly #parts: MembershipParts;
  readonly #members: EtcdMembers;
  #isLeaving = false;
  #isJoiningEtcd = false;
  #wasRemoved = false;
  /**
   * True once this process has seen its own record. If the record is missing later, an outsider
   * deleted it.
   */
  #isMember = false;
  /**
   * The addresses that servers report for themselves, by name, while they differ from those in
   * etcd.
   */
  readonly #moved = new Map<string, string>();

  constructor(parts: MembershipParts) {
    this.#parts = parts;
    this.#members = new EtcdMembers(parts);
  }

  /** The servers by name, in the order in which they joined. */
  get servers(): ReadonlyMap<string, ServerRecord> {
    const found = [...this.#parts.controlPlane.liveServers.records]
      .filter(([key]) => key.startsWith('machines/'))
      .map(([key, value]) => [key.slice(9), JSON.parse(value) as ServerRecord] as const);
    // Two servers that joined simultaneously may have the same number.
    return new Map(found.toSorted(([x, a], [y, b]) => a.order - b.order || (x < y ? -1 : 1)));
  }

  /**
   * Like `machines`, but falls back to the last known servers before the first contact with etcd.
   */
  get known(): ReadonlyMap<string, ServerRecord> {
    const { servers } = this;
    if (servers.size > 0) return servers;
    const { identity } = this.#parts;
    const { name, address, members } = identity.settings;
    const known = new Map(Object.entries(members ?? {}));
    const own = known.get(name) ?? { keyHash: keyHashOf(identity.certificate), order: 0 };
    return known.set(name, { ...own, address });
  }

  addressOf(name: string): string | undefined {
    return this.#moved.get(name) ?? this.known.get(name)?.address;
  }

  /**
   * Records the address that a server reports for itself. If it is the only etcd member, there is
   * no other way to learn it.
   */
  recordAddress(name: string, address: string): void {
    if (isIP(address) === 0 || this.known.get(name)?.address === address) this.#moved.delete(name);
    else this.#moved.set(name, address);
  }

  /** The addresses of the etcd members, by name. */
  get voters(): ReadonlyMap<string, string> {
    const found = [...this.#parts.controlPlane.liveServers.records].filter(([key]) =>
      key.startsWith('voters/'),
    );
    return new Map(found.map(([key, value]) => [key.slice(7), value]));
  }

  #key(name: string): string {
    return `${this.#parts.prefix}/${name}`;
  }

  /**
   * Registers this server if it is the first, along with the other known servers if etcd was
   * recreated. Also restores this server's record if an outsider deleted or overwrote it.
   */
  async register(): Promise<void> {
    const { identity, etcd, controlPlane } = this.#parts;
    const { name, address } = identity.settings;
    // Until etcd has been read, it only appears to be empty.
    if (!controlPlane.lease.isGood) return;
    const isFirst = this.servers.size === 0 && identity.authority !== undefined;
    if (
      this.isRemoved ||
      this.ownName !== undefined ||
      this.servers.has(name) ||
      !(isFirst || this.#isMember)
    )
      return;
    const record: ServerRecord = {
      address,
      keyHash: keyHashOf(identity.certificate),
      order: this.#nextOrder,
    };
    const serverKey = this.#key(`machines/${name}`);
    const entered = isFirst ? this.known : new Map([[name, record]]);
    await etcd.transact({
      unchanged: { [serverKey]: etcd.foreign.get(serverKey) ?? 0 },
      write: [
        ...[...entered].map(([one, value]) => ({
          key: this.#key(`machines/${one}`),
          value: JSON.stringify(value),
        })),
        ...(isFirst ? [{ key: this.#key(`voters/${name}`), value: address }] : []),
      ],
    });
  }

  /** This server's name according to etcd. */
  get ownName(): string | undefined {
    return this.nameOf(this.#parts.identity.certificate);
  }

  /** The name of the server that owns the certificate's key. */
  nameOf(certificate: X509Certificate): string | undefined {
    const keyHash = keyHashOf(certificate);
    return [...this.servers].find(([, record]) => record.keyHash === keyHash)?.[0];
  }

  get #nextOrder(): number {
    return 1 + Math.max(-1, ...[...this.servers.values()].map(({ order }) => order));
  }

  /** Creates a token that lets one server join within an hour. */
  async invite(): Promise<string> {
    const { identity, etcd } = this.#parts;
    const authority = new X509Certificate(identity.tls.ca);
    const hasStore = identity.store !== undefined;
    const invitation = createInvitation([...this.voters.values()], keyHashOf(authority), hasStore);
    const lease = await etcd.grant(INVITATION_SECONDS);
    const key = this.#key(`join/${invitation.id}`);
    await etcd.transact({
      unchanged: {},
      write: [{ key, value: secretHash(invitation.secret), lease }],
    });
    return invitation.token;
  }

  /** Handles a join request. Rejects with MESH_ERR_MACHINE_JOIN. */
  async admit(request: JoinRequest): Promise<JoinResponse> {
    const { identity, etcd } = this.#parts;
    const { id, secret, name, address, publicKey } = request;
    const refuse = (message: string, hint?: string): Error =>
      serverError('MESH_ERR_MACHINE_JOIN', message, hint === undefined ? {} : { hint });

    const { authority } = identity;
    if (authority === undefined) throw refuse(NO_JOINS);
    if (!isName(name) || isIP(address) === 0)
      throw refuse('The name or address of the joining server is malformed.');
    const key = createPublicKey(publicKey);

    const invitation = (await etcd.read(this.#key(`join/${id}`))).records[0];
    if (!isSameSecret(invitation?.value, secretHash(secret)))
      throw refuse('The invitation was already used or is more than an hour old.');

    if (this.servers.has(name))
      throw refuse(
        `The mesh already has a server named ${name}.`,
        `Choose another name with --name. If that server is permanently gone, run \`mesh node rm ${name}\` first.`,
      );
    const [occupant] = [...this.servers].find(([, server]) => server.address === address) ?? [];
    if (occupant !== undefined)
      throw refuse(
        `${occupant} already has the address ${address}.`,
        `If that server is permanently gone, run \`mesh node rm ${occupant}\` first.`,
      );
    const owner = this.#parts.controlPlane.serverOf(name);
    if (owner !== name)
      throw refuse(`${owner} has an agent named ${name}.`, 'Choose another name with --name.');

    const failure = await whyUnreachable(address);
    if (failure !== undefined)
      throw refuse(
        `${identity.settings.name} cannot connect to ${name} at ${address}:7400: ${failure}.`,
        'Every server must be able to reach every other one on TCP ports 7400 to 7402. Open these ports, or choose another ' +
          'address of this server with --address. Behind NAT, set --advertise to its public address.',
      );

    const { mesh } = identity.settings;
    const certificate = certifyServer(
      authority,
      { mesh, name, address, publicKey: key },
      Date.now(),
    );

    const keyHash = keyHashOf(new X509Certificate(certificate));
    const record: ServerRecord = { address, keyHash, order: this.#nextOrder };
    const serverKey = this.#key(`machines/${name}`);
    const joinKey = this.#key(`join/${id}`);
    const { isDone } = await etcd.transact({
      unchanged: { [serverKey]: 0, [joinKey]: invitation?.revision ?? 0 },
      write: [
        { key: serverKey, value: JSON.stringify(record) },
        { key: joinKey, value: null },
      ],
    });
    if (!isDone)
      throw refuse(`The invitation or the name ${name} was just used by another server.`);

    const voters = [...this.voters.values()];
    const secrets = readFileSync(this.#parts.secretsFile).toString('base64');
    const { store } = identity;
    return {
      mesh,
      ca: authority.certificate,
      certificate,
      voters,
      secrets,
      ...(store !== undefined && { store }),
    };
  }

  /** The member that owns a verified certificate's key. The certificate may predate a rename. */
  memberWith(certificate: X509Certificate): string | undefined {
    const { servers } = this;
    const name = serverNameIn(certificate, this.#parts.identity.settings.mesh);
    // After a start, no members are known until etcd has been reached.
    if (name === undefined || servers.size === 0) return name;
    return this.nameOf(certificate);
  }

  /**
   * The server that owns a certificate's key, even if the certificate has expired. Throws
   * MESH_ERR_MACHINE_UNKNOWN.
   */
  #ownerOf(certificate: X509Certificate): readonly [string, ServerRecord] {
    const keyHash = keyHashOf(certificate);
    const found = [...this.servers].find(([, record]) => record.keyHash === keyHash);
    if (found !== undefined) return found;
    throw serverError('MESH_ERR_MACHINE_UNKNOWN', 'No server of the mesh has that key.');
  }

  /** Tells a server that has lost contact with etcd where the members are. */
  async findVoters(certificate: X509Certificate): Promise<VotersResponse> {
    const keyHash = keyHashOf(certificate);
    const isKnown = [...this.servers.values()].some((record) => record.keyHash === keyHash);
    if (isKnown) return { voters: [...this.voters.values()] };
    return { voters: [], wasRemoved: this.servers.size > 0 };
  }

  /** Issues a new certificate for the key that the caller presented. */
  async renew(presented: X509Certificate): Promise<{ readonly certificate: string }> {
    const { authority, settings } = this.#parts.identity;
    const [name, { address }] = this.#ownerOf(presented);
    if (authority === undefined)
      throw serverError(
        'MESH_ERR_MACHINE_REFUSED',
        `${settings.name} does not issue certificates.`,
      );
    const { publicKey } = presented;
    const { mesh } = settings;
    return {
      certificate: certifyServer(authority, { mesh, name, address, publicKey }, Date.now()),
    };
  }

  /**
   * Makes this server start or stop being an etcd member and certificate issuer, as needed. Called
   * repeatedly until it succeeds.
   */
  async vote(): Promise<void> {
    const { identity, process } = this.#parts;
    const { name } = identity.settings;
    const wanted = votersOf(this.servers);
    if (this.hasLostEtcdData && this.voters.has(name) && this.voters.size > 1)
      return this.#leaveToRejoin();
    if (wanted.includes(name)) {
      if (this.voters.has(name) || this.#isLeaving) return;
      this.#isJoiningEtcd = true;
      await this.#startVoting().finally(() => {
        this.#isJoiningEtcd = false;
      });
      return;
    }
    if (!this.servers.has(name) || (!this.voters.has(name) && !process.hasData)) return;
    // Step down only once the replacement members have caught up.
    const alive = this.#alive;
    if (!wanted.every((one) => this.voters.has(one) && alive.includes(one))) return;
    if (this.voters.has(name)) {
      // Members step down one at a time, because etcd drops a change while another is in progress.
      const [first] = [...this.voters.keys()]
        .filter((one) => !wanted.includes(one) && alive.includes(one))
        .toSorted();
      if (first !== name || (await this.#members.hasOtherThan([...this.voters.values()]))) return;
    }
    await this.#stopVoting(wanted.flatMap((one) => this.voters.get(one) ?? []));
  }

  get #alive(): readonly string[] {
    return this.#parts.controlPlane.liveServers.alive.map(({ server }) => server);
  }

  /** True if this server should be an etcd member but has lost its data. */
  get hasLostEtcdData(): boolean {
    const { identity, process } = this.#parts;
    const { address, voters } = identity.settings;
    const isVoter = identity.store === undefined && voters.includes(address);
    return isVoter && !this.#isJoiningEtcd && !this.#isLeaving && process.hasLostData;
  }

  /**
   * Leaves the cluster in order to rejoin. A member that has forgotten its votes must not return
   * under the same identity.
   */
  async #leaveToRejoin(): Promise<void> {
    const { identity, etcd, process } = this.#parts;
    const { name, address } = identity.settings;
    this.#members.use([...this.voters.values()].filter((one) => one !== address));
    await this.#members.remove(address);
    await process.remove();
    const write = [{ key: this.#key(`voters/${name}`), value: null }];
    await etcd.transact({ unchanged: {}, write });
  }

  /** Publishes this server's new address. */
  async #move(record: ServerRecord): Promise<void> {
    const { identity, etcd, process } = this.#parts;
    const { name, address } = identity.settings;
    const isVoter = this.voters.has(name);
    if (isVoter && !(await this.#members.move(record.address))) await process.remove();
    const key = this.#key(`machines/${name}`);
    const found = (await etcd.read(key)).records.find((one) => one.key === key);
    if (found === undefined) return;
    await etcd.transact({
      unchanged: { [key]: found.revision },
      write: [
        { key, value: JSON.stringify({ ...(JSON.parse(found.value) as object), address }) },
        ...(isVoter ? [{ key: this.#key(`voters/${name}`), value: address }] : []),
      ],
    });
  }

  async #startVoting(): Promise<void> {
    const { identity, etcd, links } = this.#parts;
    const { name, address } = identity.settings;
    if (identity.authority === undefined) {
      const [voter = ''] = this.voters.keys();
      const { key } = await links.json<{ key: string }>(voter, '/authority');
      await identity.saveAuthority(key);
    }
    await this.#parts.renew();
    await this.#members.start();
    const write = [{ key: this.#key(`voters/${name}`), value: address }];
    await etcd.transact({ unchanged: {}, write });
  }

  /** `staying` lists the addresses of the members that are not about to step down too. */
  async #stopVoting(staying: readonly string[]): Promise<void> {
    const { identity, etcd, process } = this.#parts;
    const { name, address } = identity.settings;
    const others = [...this.voters].filter(([voter]) => voter !== name);
    this.#members.use(staying);
    await this.#members.passLead(staying[0] ?? '');
    await etcd.transact({
      unchanged: {},
      write: [{ key: this.#key(`voters/${name}`), value: null }],
    });
    // Otherwise its data would be considered lost until the next round.
    await identity.change({ voters: others.map(([, one]) => one) });
    // etcd exits when it learns of its removal, and must not be restarted.
    await process.detach();
    await this.#members.remove(address);
    await process.remove();
    await identity.dropAuthority();
  }

  /**
   * Sets whether a server should be an etcd member. Rejects with MESH_ERR_MACHINE_UNKNOWN or
   * MESH_ERR_MACHINE_VOTERS.
   */
  async setVote(name: string, vote: 'promoted' | 'demoted' | 'leaving'): Promise<void> {
    const record = this.servers.get(name);
    if (record === undefined) throw unknownServer(name);
    const change = { ...record, vote };
    const voters = votersOf(new Map([...this.servers, [name, change]]));
    if (vote === 'promoted' && !voters.includes(name))
      throw serverError(
        'MESH_ERR_MACHINE_VOTERS',
        `${voters.join(', ')} were promoted before ${name}, and the number of etcd members must be odd.`,
        {
          hint: 'Demote one of them first, or add servers: with five servers, all can be etcd members.',
        },
      );
    if (voters.length === 0 || (vote === 'demoted' && voters.includes(name)))
      throw serverError(
        'MESH_ERR_MACHINE_VOTERS',
        `No other server can replace ${name} as an etcd member.`,
        { hint: 'Add a server first with `mesh invite`.' },
      );
    await this.#parts.etcd.transact({
      unchanged: {},
      write: [{ key: this.#key(`machines/${name}`), value: JSON.stringify(change) }],
    });
  }

  /** True if this server has left the mesh or was removed from it. */
  get isRemoved(): boolean {
    const { identity, controlPlane } = this.#parts;
    if (this.#wasRemoved || isRemoved(controlPlane.liveServers, keyHashOf(identity.certificate)))
      return true;
    const { servers } = this;
    return !this.#isMember && servers.size > 0 && this.ownName === undefined;
  }

  /** Removes a server that is permanently gone. Rejects with MESH_ERR_MACHINE_UNKNOWN. */
  async remove(name: string): Promise<void> {
    const { controlPlane } = this.#parts;
    const record = this.servers.get(name);
    if (record === undefined) throw unknownServer(name);
    if (controlPlane.liveServers.alive.some(({ server }) => server === name))
      throw serverError('MESH_ERR_MACHINE_UNKNOWN', `${name} is still running.`, {
        hint: `Run \`mesh leave\` on ${name}. Only a server that is gone can be removed from another server.`,
      });
    await this.#members.remove(record.address);
    await this.#forget(name);
  }

  /**
   * Hands over this server's etcd membership, then removes it from the mesh. Rejects with
   * MESH_ERR_MACHINE_VOTERS.
   */
  async leave(): Promise<void> {
    const { name, address } = this.#parts.identity.settings;
    this.#refuseLosingQuorum(name);
    this.#isLeaving = true;
    try {
      await this.setVote(name, 'leaving');
      await this.#handOver(name);
      // A member that is permanently gone would still count towards the quorum size.
      await this.#members.remove(address);
      await this.#forget(name);
    } finally {
      this.#isLeaving = false;
    }
  }

  /** Throws MESH_ERR_MACHINE_VOTERS if an unreachable server is needed once `name` has left. */
  #refuseLosingQuorum(name: string): void {
    if (!this.voters.has(name)) return;
    const isDown = (one: string): boolean => !this.#alive.includes(one);
    const wanted = votersOf(new Map([...this.servers].filter(([one]) => one !== name)));
    const others = [...this.voters.keys()].filter((one) => one !== name);
    const down = this.#parts.identity.store === undefined ? others.filter(isDown) : [];
    const needed = wanted.find(isDown) ?? (2 * down.length >= others.length ? down[0] : undefined);
    if (needed === undefined) return;
    throw serverError(
      'MESH_ERR_MACHINE_VOTERS',
      `${name} cannot leave while ${needed} is unreachable, because the mesh needs ${needed} as an etcd member.`,
      { hint: startOrRemoveHint(needed) },
    );
  }

  async #handOver(name: string): Promise<void> {
    const { process } = this.#parts;
    const deadlineMs = performance.now() + HANDOVER_TIMEOUT_MS;
    while (this.#isJoiningEtcd || this.voters.has(name) || process.hasData) {
      if (performance.now() > deadlineMs)
        throw serverError(
          'MESH_ERR_MACHINE_VOTERS',
          'No other server has taken over as an etcd member.',
        );
      await pause(systemClock, HANDOVER_POLL_MS);
    }
  }

  async #forget(name: string): Promise<void> {
    const { etcd, prefix } = this.#parts;
    const keyHash = this.servers.get(name)?.keyHash ?? '';
    const removal = removalOf(name, keyHash);
    const lease = await etcd.grant(removal.seconds);
    await etcd.transact({
      unchanged: {},
      write: [
        { key: this.#key(removal.key), value: removal.value, lease },
        { key: this.#key(`machines/${name}`), value: null },
        { key: configurationKey(prefix, keyHash), value: null },
        { key: this.#key(`voters/${name}`), value: null },
      ],
    });
  }

  /** Applies membership changes, and saves the etcd addresses for the next start. */
  async follow(): Promise<void> {
    const { controlPlane, process, identity } = this.#parts;
    this.#isMember ||= this.servers.has(identity.settings.name);
    await this.register();
    const own = this.servers.get(identity.settings.name);
    if (own !== undefined && own.address !== identity.settings.address) return this.#move(own);
    await process.revoke(revokedIn(controlPlane.liveServers, this.servers));
    const voters = [...this.voters.values()];
    if (voters.length === 0) return;
    this.#members.use(voters);
    const servers = [...this.servers.values()].map(({ address }) => address);
    await identity.change({ voters, machines: servers, members: Object.fromEntries(this.servers) });
  }

  /** Asks other servers where etcd is, because it may have moved while this server was offline. */
  async discoverVoters(): Promise<void> {
    const { identity, links } = this.#parts;
    const { address, voters: last, machines: servers = [] } = identity.settings;
    for (const one of new Set([...this.#moved.values(), ...last, ...servers])) {
      if (one === address) continue;
      const response = links.json<VotersResponse>(one, '/voters');
      // Try the next server. The lost contact has already been reported.
      const { voters: reported, wasRemoved = false } = await response.catch(() => NO_VOTERS);
      if (wasRemoved) this.#wasRemoved = true;
      if (reported.length === 0) continue;
      // The other server may not know this server's new address yet.
      const before = identity.settings.members?.[identity.settings.name]?.address;
      const voters = reported.map((voter) => (voter === before ? address : voter));
      this.#members.use(voters);
      return identity.change({ voters });
    }
  }
}

export const unknownServer = (name: string): Error =>
  serverError('MESH_ERR_MACHINE_UNKNOWN', `This mesh has no server named ${name}.`);

/**
 * Chooses the etcd members: promoted servers first, then the others in join order, and demoted ones
 * only if there are no others. The count is odd, because two members tolerate no failure and four
 * tolerate no more than three do.
 */
export function votersOf(servers: ReadonlyMap<string, ServerRecord>): readonly string[] {
  const eligible = [...servers].filter(([, { vote }]) => vote !== 'leaving');
  const promoted = eligible.filter(([, { vote }]) => vote === 'promoted');
  const others = eligible.filter(([, { vote }]) => vote === undefined);
  const demoted = eligible.filter(([, { vote }]) => vote === 'demoted');
  const count = eligible.length < 3 ? 1 : eligible.length < 5 || promoted.length < 4 ? 3 : 5;
  return [...promoted, ...others, ...demoted].slice(0, count).map(([name]) => name);
}

// Servers whose certificates are revoked are stored in etcd as `removed/KEY`.

const PREFIX = 'removed/';

/**
 * The etcd record for a server being removed. It expires once none of the server's certificates can
 * be valid.
 */
function removalOf(name: string, keyHash: string) {
  const removed: RemovedServer = { name, keyHash, removedAtMs: Date.now() };
  const seconds = (2 * SERVER_CERTIFICATE_MS) / 1_000;
  return { key: PREFIX + keyHash, value: JSON.stringify(removed), seconds };
}

const isRemoved = ({ records }: Pick<LiveServers, 'records'>, keyHash: string): boolean =>
  records.has(PREFIX + keyHash);

/**
 * The servers to revoke. Those that have left but are still shutting down are excluded, because
 * they still need etcd.
 */
function revokedIn(
  { records, alive }: Pick<LiveServers, 'records' | 'alive'>,
  servers: ReadonlyMap<string, unknown>,
): readonly RemovedServer[] {
  return [...records]
    .filter(([key]) => key.startsWith(PREFIX))
    .map(([, value]) => JSON.parse(value) as RemovedServer)
    .filter(({ name }) => servers.has(name) || alive.every(({ server }) => server !== name));
}
