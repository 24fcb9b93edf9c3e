/** This machine among the others of its mesh: what it shares with them, and what it asks of them. */
import type { X509Certificate } from 'node:crypto';
import { createReadStream, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { periodic } from '../../../actors/background/periodic.actor.ts';
import { etcdChildSpec } from '../../../actors/servers/etcd.actor.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { Processes } from '../../../actors/workload/ports/process.ts';
import type { Repo, TrustStore } from '../../../actors/workload/ports/spore.ts';
import { pause, withTimeout, type Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isDigest, isName } from '../../../machines/kernel/ids.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { TrustEntry } from '../../../machines/workload/spore-rules.ts';
import type { ChildSpec } from '../../../supervisor/index.ts';
import type { Edge } from '../../edge/edge.ts';
import { sharedRoots, type KeptRoots } from '../../coordinator/built-in/roots.fs.ts';
import { systemClock } from '../../system/clock.system.ts';
import { EtcdClient, EtcdError } from '../../system/etcd/etcd-client.ts';
import { VERSION, commit } from '../../system/version.ts';
import { EtcdControlPlane, unavailable } from '../../workload/fabric/agreement.etcd.ts';
import { changeTrust, trustEntriesIn } from '../../workload/spore/trust.fs.ts';
import { changePeople, peopleIn, readPeople, type PersonRecord } from '../access/people.ts';
import { LEAVING, edgeWith } from '../ingress/last-edge.ts';
import { MACHINE_CERTIFICATE_MS, certifyMachine, machineIn } from './ca.ts';
import { machineError } from './errors.ts';
import { EtcdProcess, peerUrlOf } from './etcd-process.ts';
import { fenceWorkers, type Fence } from './fenced-workers.ts';
import { Heartbeats, freeBytesIn, type Condition, type StoreTrouble } from './heartbeats.ts';
import { JobClaims } from './job-claims.ts';
import { isReachable, type JoinRequest } from './join-mesh.ts';
import type { MachineIdentity } from './machine-identity.ts';
import { MachineLinks } from './machine-links.ts';
import { isDiskFull, problemsOf, type MachineView } from './machine-notes.ts';
import {
  MachineServer,
  type FindInstance,
  type MachineRoute,
  type MachineServerOptions,
} from './machine-server.ts';
import { Membership, unknownMachine, votersOf } from './membership.ts';
import { nodesNamed } from './rename-machine.ts';
import { SharedList, type Identify } from './shared-list.ts';
import { shareRepo } from './shared-repo.ts';

const ROUND_MS = 2_000;
const ETCD_FILES_MS = 60_000;
const ATTEMPTS_MAX = 5;
/** Short, because a revoked key or user must reach every server soon after an outage. */
const BACKOFF_MAX_MS = 5_000;
const CONTACT_TIMEOUT_MS = 10_000;
/** A new runtime reads its settings first. */
const RENAME_MS = 65_000;
/** A new leader of etcd gives each lease its ten seconds anew. */
const LEASE_END_MS = 15_000;
const LEASE_LOOK_MS = 100;
const LEAVING_MS = 5_000;
/** As long as a decision waits: etcd may be choosing its leader. */
const ELECTION_MS = 5_000;
const AGAIN_MS = 250;

export type { MachineView };

/** For a step of the start that a child of `background/servers` repeats. That child reports a lasting failure. */
const leaveToChildren = (): void => undefined;

/** As a machine tells the others of itself. */
function releaseOf(about = '{}'): Pick<MachineView, 'version' | 'commit'> {
  const { version = null, commit = null } = JSON.parse(about) as Partial<
    Pick<MachineView, 'version' | 'commit'>
  >;
  return { version, commit };
}

/** Somebody who was removed and added again is another entry. */
export const PEOPLE: Identify<Pick<PersonRecord, 'name' | 'since'>> = {
  keyOf: ({ name, since }) => `${name} ${since}`,
  nameOf: ({ name }) => name,
};

/** What this machine has to offer, once it has been put together. */
export interface MachineServices {
  readonly find: FindInstance;
  readonly ends: NonNullable<MachineServerOptions['ends']>;
  /** Called in each round while there is contact. */
  readonly look: () => Promise<void>;
  /** From then on `find` has to do without the fabric. */
  readonly detach: () => Promise<void>;
  /** Has another runtime take the place of this one. */
  readonly replace: () => Promise<unknown>;
  /** Answers for the other machines, by the first part of their path. */
  readonly routes: Readonly<Record<string, MachineRoute>>;
}

export interface MachinesOptions {
  readonly identity: MachineIdentity;
  readonly clock: Clock;
  readonly processes: Processes;
  readonly warn: (about: string, error: unknown) => void;
  readonly trustFile: string;
  readonly trust: TrustStore;
  /** The key that seals secrets of apps. */
  readonly secretsFile: string;
}

/** The etcd of a machine's mesh, for what machines sign. */
export const etcdOf = (identity: MachineIdentity, secretsFile: string): EtcdClient =>
  new EtcdClient({
    urls: identity.etcdUrls(),
    tls: () => identity.store ?? identity.tls,
    key: readFileSync(secretsFile),
  });

export class Servers {
  readonly identity: MachineIdentity;
  readonly agreement: EtcdControlPlane;
  readonly links: MachineLinks;
  readonly claims: JobClaims;
  /** In a clone each question starts Git. */
  readonly #commit = commit();
  readonly #routes: Record<string, MachineRoute> = {};
  readonly #options: MachinesOptions;
  readonly #etcd: EtcdClient;
  readonly #process: EtcdProcess;
  readonly #membership: Membership;
  readonly #trust: SharedList<TrustEntry>;
  readonly #people: SharedList<PersonRecord>;
  readonly #hearing: Heartbeats;
  #services: MachineServices | undefined;
  #fence: Fence | undefined;
  readonly #roots: SharedList<KeptRoots>;
  #server: MachineServer | undefined;
  /** The edge goes on while another runtime takes over, and needs the other machines as they need it. */
  #isLingering = false;
  #repo: Repo | undefined;
  /** The tasks that are in progress, by their id. */
  readonly #running = new Map<string, Promise<void>>();
  readonly #renewInTurn = serialize();
  #hasLeft = false;
  readonly #removed = Promise.withResolvers<void>();

  constructor(options: MachinesOptions) {
    const { identity, warn, trust, trustFile } = options;
    const { mesh, name, address, nodes } = identity.settings;
    const prefix = `/mesh/${mesh}`;
    this.#options = options;
    this.identity = identity;
    this.#etcd = etcdOf(identity, options.secretsFile);
    this.agreement = new EtcdControlPlane({
      etcd: this.#etcd,
      prefix,
      machine: name,
      nodes,
      about: JSON.stringify({ address, version: VERSION, commit: this.#commit }),
      onContact: (error) =>
        error === undefined
          ? warn('the other machines', 'there is contact again')
          : warn('no contact to a majority of the machines; what runs goes on', error),
      onForeign: (key) =>
        warn('etcd', `Somebody who is no machine of this mesh has changed ${key}; it is not used.`),
    });
    this.claims = new JobClaims(this.#etcd, prefix, this.agreement.neighbours);
    this.#process = new EtcdProcess(options);
    this.links = new MachineLinks(
      identity,
      (machine) => this.#membership.addressOf(machine),
      (certificate) => this.#membership.nameOf(certificate),
    );
    this.#hearing = new Heartbeats({
      name,
      address,
      links: this.links,
      others: () => [...this.#membership.known.keys()].filter((one) => one !== name),
      own: () => this.#condition(),
    });
    this.#membership = new Membership({
      identity,
      etcd: this.#etcd,
      prefix,
      agreement: this.agreement,
      process: this.#process,
      links: this.links,
      secretsFile: options.secretsFile,
      renew: () => this.#renew(),
    });
    const others = this.others.bind(this);
    const { links } = this;
    const home = dirname(trustFile);
    const shared = { identity, etcd: this.#etcd, prefix, links, others };
    this.#trust = new SharedList({
      ...shared,
      name: 'trust',
      read: () => trust.list(),
      change: (to) => changeTrust(trustFile, to),
      parse: trustEntriesIn,
      identify: { keyOf: ({ id, app = '' }) => `${id} ${app}` },
    });
    this.#roots = new SharedList({ ...shared, name: 'roots', ...sharedRoots(home) });
    this.#people = new SharedList({
      ...shared,
      name: 'people',
      read: () => readPeople(home),
      change: (to) => changePeople(home, to),
      parse: peopleIn,
      identify: PEOPLE,
    });
  }

  /**
   * Starts etcd where it belongs to this machine; `isLast` where its other members are gone for good.
   * MESH_ERR_MACHINE_VOTERS.
   */
  async start(isLast = false): Promise<void> {
    await this.#renew().catch(leaveToChildren);
    if (this.identity.store === undefined) {
      if (isLast) await this.#goOnAlone();
      await (this.#process.hasData ? this.#startEtcd(isLast) : this.#beginAlone());
    }
  }

  #startEtcd(isLast = false): Promise<void> {
    const { name, address } = this.identity.settings;
    const members = [`${name}=${peerUrlOf(address)}`];
    return this.#process.start({ members, isNew: !this.#process.hasData, isLast });
  }

  /** An etcd without other members begins, and is made anew, from what this machine knows. */
  async #beginAlone(): Promise<void> {
    if (this.identity.settings.voters.length > 1 || !this.#membership.hasLostPlans) return;
    await this.#process.setAside();
    await this.#startEtcd();
  }

  /** Two halves that both decide would never come together again. */
  async #goOnAlone(): Promise<void> {
    const { name, address, voters } = this.identity.settings;
    const refuse = (found: string): Error => machineError('MESH_ERR_MACHINE_VOTERS', found);
    if (!this.#process.hasData) throw refuse(`${name} did not keep the plans.`);
    const others = voters.filter((one) => one !== address);
    const answers = await Promise.all(others.map(isReachable));
    const alive = others.filter((_, at) => answers[at] === undefined);
    if (alive.length > 0) throw refuse(`${alive.join(', ')} answers: it is not gone.`);
    this.#etcd.setUrls(this.identity.etcdUrls([address]));
    await this.identity.change({ voters: [address] });
  }

  /** Resolves once the plans were read, or after ten seconds without: then with what is known here. */
  async contact(): Promise<void> {
    const { clock } = this.#options;
    const { contact, standing } = this.agreement;
    const ready = Promise.race([Promise.all([contact, standing.first]), this.removed]).then(
      () => true,
    );
    for (let waitedMs = 0; waitedMs < CONTACT_TIMEOUT_MS; waitedMs += ROUND_MS) {
      if (await withTimeout(clock, ROUND_MS, ready)) break;
      // etcd may have exited, and its actor does not run yet.
      void this.#once('etcd', async () => void (await this.#process.launch())).catch(
        leaveToChildren,
      );
      // The members may have moved, or removed this server. With an expired certificate, etcd does not answer.
      void this.#once('membership', () => this.#followMembership()).catch(leaveToChildren);
      void this.#once('machine-certificate', () => this.#renew()).catch(leaveToChildren);
    }
    await this.#membership.enter().catch(leaveToChildren);
  }

  /** What is not there is taken from another machine. */
  share(repo: Repo): Repo {
    this.#repo = repo;
    const { links } = this;
    const { folder } = this.identity;
    return shareRepo({ repo, folder, links, trust: this.#trust, others: () => this.others() });
  }

  /** For agents, which then run no workers without a majority. */
  fence(ports: WorkloadPorts, repo: Repo): WorkloadPorts {
    const pipe = join(this.identity.folder, 'watchdog');
    this.#fence = fenceWorkers(ports, repo, this.agreement.standing, pipe);
    return this.#fence.ports;
  }

  /** Answers the other machines at `/name/…` from now on. */
  route(name: string, answer: MachineRoute): void {
    this.#routes[name] = answer;
  }

  /** Other machines that are alive. */
  others(): readonly string[] {
    const { name } = this.identity.settings;
    const leased = this.agreement.neighbours.alive.map(({ machine }) => machine);
    const heard = [...this.#membership.known.keys()].filter((one) => this.#hearing.isHeard(one));
    return [...new Set([...leased, ...heard])].filter((machine) => machine !== name);
  }

  get #hasMajority(): boolean {
    return this.agreement.standing.isGood && !this.agreement.isAway;
  }

  /** Whether what that machine has reported may be over. Without a majority no lease is seen to end. */
  isSilent(machine: string): boolean {
    if (machine === this.identity.settings.name) return false;
    if (!this.#hasMajority) return !this.#hearing.isHeard(machine);
    const isLeased = this.agreement.neighbours.records.has(`here/${machine}`);
    return !isLeased || this.#hearing.isUnreachable(machine);
  }

  hasFullDisk(machine: string): boolean {
    return !this.isSilent(machine) && isDiskFull(this.#hearing.of(machine).freeBytes);
  }

  #condition(): Condition {
    const { folder } = this.identity;
    const troubles: readonly (readonly [StoreTrouble, boolean])[] = [
      ['lost', this.#membership.hasLostPlans],
      ['down', this.#process.isDown],
      ['full', this.#etcd.isFull],
    ];
    return {
      hasMajority: this.#hasMajority,
      freeBytes: freeBytesIn([folder, join(dirname(folder), 'data')]),
      storeTrouble: troubles.find(([, isSo]) => isSo)?.[0] ?? null,
    };
  }

  async serve(services: MachineServices): Promise<void> {
    const { find, ends, routes } = (this.#services = services);
    const membership = this.#membership;
    this.#server = new MachineServer({
      identity: this.identity,
      find,
      ends,
      open: ['join', 'renew', 'voters'],
      memberWith: (certificate) => membership.memberWith(certificate),
      routes: Object.assign(this.#routes, {
        ...routes,
        join: ({ body }) => membership.admit(body as JoinRequest),
        renew: ({ certificate }) => membership.renew(requireCertificate(certificate)),
        voters: ({ certificate }) => membership.findVoters(requireCertificate(certificate)),
        condition: async ({ machine = '', url }) => {
          membership.hear(machine, url.searchParams.get('address') ?? '');
          return this.#hearing.answer(machine);
        },
        rename: async ({ body }) => {
          await this.rename(this.identity.settings.name, String(body));
          return {};
        },
        authority: async ({ machine = '' }) => {
          const isVoter = votersOf(membership.machines).includes(machine);
          if (!isVoter || this.identity.authority === undefined)
            throw machineError('MESH_ERR_MACHINE_REFUSED', `${machine} issues no certificates.`);
          return { key: this.identity.authority.key };
        },
        trust: async () => this.#options.trust.list(),
        people: () => readPeople(dirname(this.#options.trustFile)),
        roots: () => sharedRoots(dirname(this.#options.trustFile)).read(),
        spores: async ({ url, response }) => {
          const digest = url.pathname.split('/')[2] ?? '';
          if (!isDigest(digest) || this.#repo === undefined)
            throw machineError('MESH_ERR_MACHINE_REFUSED', 'That is no digest.');
          const file = createReadStream(await this.#repo.path(digest));
          file.once('error', () => response.destroy());
          file.pipe(response);
          return undefined;
        },
      } satisfies MachineServices['routes']),
    });
    await this.#server.listen();
  }

  /** The machine of a node; undefined for this one. */
  machineOf(node: string): string | undefined {
    const { name, nodes } = this.identity.settings;
    if (nodes.includes(node)) return undefined;
    const machine = this.agreement.machineOf(node);
    return machine === name ? undefined : machine;
  }

  /** Resolves when no other machine's edge uses that instance, at the latest after `timeoutMs`. */
  drained(instance: string, timeoutMs: number): Promise<void> {
    return this.#server?.drained(instance, timeoutMs) ?? Promise.resolve();
  }

  /** Before others are asked to run what a new key has signed. */
  syncTrust(): Promise<void> {
    return retryEtcd(() => this.#trust.sync(), ELECTION_MS);
  }

  /** Of the built-in Coordinator. */
  syncRoots(): Promise<void> {
    return retryEtcd(() => this.#roots.sync(), ELECTION_MS);
  }

  invite(): Promise<string> {
    return retryEtcd(() => this.#membership.invite());
  }

  async remove(name: string): Promise<void> {
    // It is called silent before its lease has ended.
    const { records } = this.agreement.neighbours;
    const deadlineMs = performance.now() + LEASE_END_MS;
    const isEnding = (): boolean =>
      this.#hearing.isUnreachable(name) && records.has(`here/${name}`);
    while (isEnding() && performance.now() < deadlineMs)
      await pause(this.#options.clock, LEASE_LOOK_MS);
    await retryEtcd(() => this.#membership.remove(name));
  }

  /** MESH_ERR_MACHINE_UNKNOWN. */
  check(name: string): void {
    if (!this.#membership.known.has(name)) throw unknownMachine(name);
  }

  /** Resolves when that machine has begun to replace its runtime by one with the new name. MESH_ERR_MACHINE_NAME. */
  async rename(name: string, to: string): Promise<void> {
    this.check(name);
    // With a majority, and by the newest state.
    await this.agreement.decide(() => {});
    const { name: own, nodes } = this.identity.settings;
    const taken = nodesNamed(to, name === own ? nodes.length : 1).find(
      (one) => this.#membership.machines.has(one) || this.agreement.machineOf(one) !== one,
    );
    if (taken !== undefined || !isName(to) || to === 'local')
      throw machineError(
        'MESH_ERR_MACHINE_NAME',
        `Renaming ${name}: ${taken === undefined ? `a machine cannot be called "${to}"` : `the name ${taken} is taken`}.`,
      );
    if (name === own) return this.#takeName(to);
    await this.links.json(name, '/rename', { method: 'POST', body: to, timeoutMs: RENAME_MS });
  }

  async #takeName(nextName: string): Promise<void> {
    await this.identity.change({ nextName });
    try {
      await this.#services?.replace();
    } catch (error) {
      await this.identity.change({ nextName: undefined });
      throw error;
    }
  }

  /** Whether a machine is to keep the plans. */
  setVoter(name: string, isVoter: boolean): Promise<void> {
    return retryEtcd(() => this.#membership.setVote(name, isVoter ? 'promoted' : 'demoted'));
  }

  /** Resolves when the others do not need this machine any more. */
  async leave(): Promise<void> {
    await retryEtcd(() => this.#membership.leave());
    this.#leave();
  }

  #leave(): void {
    this.#hasLeft = true;
    this.#removed.resolve();
  }

  /** It does not belong to the mesh any more, and is to end. */
  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  get isRemoved(): boolean {
    return this.#membership.isRemoved;
  }

  /** Resolves when this machine does not belong to the mesh any more. */
  get removed(): Promise<void> {
    return this.#removed.promise;
  }

  view(): readonly Omit<MachineView, 'nodes' | 'data'>[] {
    const { alive, records } = this.agreement.neighbours;
    const about = new Map(alive.map((one) => [one.machine, one.about]));
    const { voters, machines, known } = this.#membership;
    const { settings, store } = this.identity;
    const all = [...known].map(([name, { address }]) => {
      const [isHere, isSilent] = [name === settings.name, this.isSilent(name)];
      const heard = this.#hearing.of(name);
      const isVoter = machines.size > 0 ? voters.has(name) : settings.voters.includes(address);
      return {
        name,
        address,
        isHere,
        state: isSilent ? ('silent' as const) : ('alive' as const),
        isVoter: isVoter && heard.storeTrouble !== 'lost',
        hasStore: store !== undefined,
        isLeading: this.#hasMajority && !isSilent && records.get('leader') === name,
        ...(isHere
          ? { version: VERSION, commit: this.#commit ?? null }
          : releaseOf(isSilent ? undefined : about.get(name))),
        foreignKeys: isHere ? [...this.#etcd.foreign.keys()] : [],
        isHeard: isHere || this.#hearing.isHeard(name),
        ...heard,
      };
    });
    return all.map((one) => ({ ...one, problems: problemsOf(one, all) }));
  }

  /** The children of `background/servers`. Each one fails and restarts independently of the others. */
  children(): readonly ChildSpec[] {
    const { clock, warn } = this.#options;
    const inContact = (work: () => Promise<unknown>) => async () => {
      if (!this.isRemoved && !this.agreement.isAway) await work();
    };
    const tasks = {
      membership: () => this.#followMembership(),
      'machine-certificate': async () => (this.isRemoved ? undefined : this.#renew()),
      trust: inContact(() => this.#trust.sync()),
      people: inContact(() => this.#people.sync()),
      roots: inContact(() => this.#roots.sync()),
      'disk-check': inContact(() =>
        Promise.all([
          this.#services?.look(),
          // Only a write shows that etcd has room again.
          this.#etcd.isFull && this.#etcd.grant(ROUND_MS / 1_000),
        ]),
      ),
    };
    const ownEtcd = [
      etcdChildSpec(this.#process, warn),
      periodic(clock, {
        id: 'etcd-files',
        everyMs: ETCD_FILES_MS,
        run: () => this.#process.maintainFiles(),
      }),
    ];
    return [
      ...(this.identity.store === undefined ? ownEtcd : []),
      periodic(clock, { id: 'heartbeats', everyMs: ROUND_MS, run: () => this.#hearing.round() }),
      ...Object.entries(tasks).map(([id, work]) =>
        periodic(clock, {
          id,
          everyMs: ROUND_MS,
          firstDelayMs: ROUND_MS,
          backoffMaxMs: BACKOFF_MAX_MS,
          // Calls to etcd cannot be aborted. `close` waits for all of them at once.
          shutdown: 'brutal_kill',
          run: (signal) => this.#retry(() => this.#once(id, work), signal),
        }),
      ),
    ];
  }

  /** Each step depends on the ones before it. */
  async #followMembership(): Promise<void> {
    if (this.agreement.isAway) await this.#membership.lookForVoters();
    if (this.isRemoved) return this.#leave();
    await this.#beginAlone();
    if (this.agreement.isAway) return;
    // It was renamed in etcd, and the answer was lost.
    const { ownName = this.identity.settings.name } = this.#membership;
    if (ownName !== this.identity.settings.name) return this.#takeName(ownName);
    await this.#membership.follow();
    await this.#membership.vote();
  }

  /** A few failures in a row are normal: etcd changes one member at a time, and refuses other changes meanwhile. */
  async #retry(work: () => Promise<void>, signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; attempt++)
      try {
        return await work();
      } catch (error) {
        if (attempt === ATTEMPTS_MAX) throw error;
        await pause(this.#options.clock, ROUND_MS, signal);
      }
  }

  /** Starts the task, or joins the run of it that is in progress. */
  #once(id: string, work: () => Promise<void>): Promise<void> {
    const run = this.#running.get(id) ?? work().finally(() => this.#running.delete(id));
    this.#running.set(id, run);
    return run;
  }

  #renew(): Promise<void> {
    return this.#renewInTurn(() => this.#renewIfDue());
  }

  async #renewIfDue(): Promise<void> {
    const { identity } = this;
    const { mesh, name, address, listen } = identity.settings;
    const { authority, certificate } = identity;
    // Only etcd looks at addresses, and who runs it issues its own.
    const addresses = authority === undefined ? [] : [address, identity.listen];
    const isTrue =
      machineIn(certificate, mesh) === name && addresses.every((one) => certificate.checkIP(one));
    if (isTrue && Date.parse(certificate.validTo) - Date.now() > MACHINE_CERTIFICATE_MS / 2) return;
    const { publicKey } = identity;
    if (authority !== undefined)
      await identity.keepCertificate(
        certifyMachine(authority, { mesh, name, address, listen, publicKey }, Date.now()),
      );
    else await identity.keepCertificate(await this.#askForCertificate());
    this.#server?.renew();
  }

  /** Of any machine that runs etcd; by address, since after a long sleep no names are known. */
  async #askForCertificate(): Promise<string> {
    const failures: Error[] = [];
    for (const address of this.identity.settings.voters)
      try {
        const answer = await this.links.json<{ certificate: string }>(address, '/renew');
        return answer.certificate;
      } catch (error) {
        failures.push(error as Error);
      }
    const isRefused = failures.some((error) => codeOf(error) === 'MESH_ERR_MACHINE_REFUSED');
    throw machineError(
      isRefused ? 'MESH_ERR_MACHINE_REFUSED' : 'MESH_ERR_MACHINE_SILENT',
      `Renewing the certificate of this machine: ${failures.map(({ message }) => message).join('; ')}`,
    );
  }

  /** `isStopping` ends etcd, too; else it is left for the mesh that comes next. */
  async close(isStopping: boolean): Promise<void> {
    this.#fence?.close(isStopping);
    // A task waits for etcd, which may wait for other servers.
    await withTimeout(this.#options.clock, ROUND_MS, Promise.allSettled(this.#running.values()));
    this.#hearing.close();
    if (!this.#isLingering) await this.#disconnect(this.#server?.close());
    await (isStopping ? this.#process.stop() : this.#process.detach());
  }

  async #disconnect(...ends: readonly (Promise<unknown> | undefined)[]): Promise<void> {
    await Promise.all(ends.flatMap((one) => one ?? []));
    this.links.close();
  }

  /** Their edges keep tunnels for the next request, and this process would have to cut one under a request. */
  async #sayLeaving(): Promise<void> {
    // One that does not answer, or is of an earlier release, keeps them until they are cut.
    await Promise.allSettled(
      this.others().map((one) => this.links.json(one, `/${LEAVING}`, { timeoutMs: LEAVING_MS })),
    );
  }

  /**
   * Before `close`, where `edge` goes on while another runtime takes over: so do requests from and to other machines.
   * Resolves to the same edge, whose end is theirs, too. Unless `isWaitedFor`, all tunnels get as long as its requests.
   */
  async linger(edge: Edge, isWaitedFor: boolean): Promise<Edge> {
    this.#isLingering = true;
    await this.#services?.detach();
    let said: Promise<void> | undefined;
    return edgeWith(edge, {
      close: async (deadlineMs, idleMs) => {
        const closed = edge.close(deadlineMs, idleMs);
        const othersMs = isWaitedFor ? Math.min(deadlineMs, idleMs ?? 0) : deadlineMs;
        const ended = this.#server?.close(deadlineMs, othersMs);
        await this.#disconnect(closed, ended, (said ??= this.#sayLeaving()));
        return closed;
      },
      keepSockets: () => {
        this.#server?.keepSocket();
        return edge.keepSockets();
      },
    });
  }
}

/** Gives the failure of etcd the code that decisions have, after trying for `againMs`; MESH_ERR_FABRIC_UNAVAILABLE. */
async function retryEtcd<Result>(work: () => Promise<Result>, againMs = 0): Promise<Result> {
  for (const deadlineMs = performance.now() + againMs; ; await pause(systemClock, AGAIN_MS))
    try {
      return await work();
    } catch (cause) {
      if (!(cause instanceof EtcdError)) throw cause;
      if (cause.isFull || performance.now() + AGAIN_MS > deadlineMs) throw unavailable(cause);
    }
}

function requireCertificate(certificate: X509Certificate | undefined): X509Certificate {
  if (certificate !== undefined) return certificate;
  throw machineError('MESH_ERR_MACHINE_UNKNOWN', 'A certificate is needed.');
}
