import { rm } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { HomePaths } from '../../system/home.ts';
import { readSingleServerState, renameAgents } from '../../workload/fabric/own-agents.ts';
import { createProcesses } from '../../workload/process/processes.execa.ts';
import { createSecrets } from '../../workload/secrets.fs.ts';
import { createTrustStore } from '../../workload/spore/trust.fs.ts';
import { serverError } from './errors.ts';
import { EtcdProcess, findEtcd } from './etcd-process.ts';
import { openExternalEtcd, readExternalEtcd, type StoreSettings } from './external-etcd.ts';
import { readInvitation } from './invitation.ts';
import { addressesOf, checkAddress, foundMesh, joinMesh } from './join-mesh.ts';
import { refuseOlderServers } from './older-servers.ts';
import { ServerIdentity } from './server-identity.ts';
import { ServerLinks } from './server-links.ts';
import { Servers, etcdOf } from './servers.ts';
import type { VotersResponse } from './membership.ts';
import { agentNamesOf, renameServer } from './rename-server.ts';
import type { ServerConfiguration } from './shared-configuration.ts';

/** How a server becomes part of a multi-server mesh. An existing membership takes precedence. */
export interface MachineOptions {
  /**
   * The address to listen on for other servers. It founds a mesh that others can join, or changes
   * this server's address in an existing one.
   */
  readonly address?: string;
  /**
   * The address at which other servers reach this one, if NAT forwards it to `address`. Default:
   * `address`.
   */
  readonly advertise?: string;
  /** The output of `mesh invite`. Joins that mesh. */
  readonly invitation?: string;
  /** The server's name. Default: the first label of the hostname. */
  readonly name?: string;
  /**
   * Continues from this server's copy of etcd, because the other members are permanently gone.
   * Default: false.
   */
  readonly isLast?: boolean;
  /**
   * An external etcd; `ca`, `cert`, `key` and `password` are file paths. Default: the mesh runs its
   * own.
   */
  readonly etcd?: StoreSettings;
  /** The configuration that `mesh node replace` prints if this server is lost. Default: none. */
  readonly configuration?: ServerConfiguration;
}

export interface OpenOptions {
  readonly paths: HomePaths;
  readonly clock: Clock;
  readonly wanted: MachineOptions;
  /** The number of agents on this server. Default: unchanged, or one. */
  readonly nodes: number | undefined;
  readonly warn: (about: string, error: unknown) => void;
}

/**
 * Returns undefined for a single-server mesh. Rejects with MESH_ERR_MACHINE_JOIN,
 * MESH_ERR_MACHINE_ADDRESS, MESH_ERR_MACHINE_STORE or MESH_ERR_MACHINE_VERSION.
 */
export async function openServers(given: OpenOptions): Promise<Servers | undefined> {
  const { paths, clock, warn } = given;
  const before = ServerIdentity.read(paths.home);
  const identity = before === undefined ? await foundOrJoin(given) : await resume(before, given);
  if (identity === undefined) return undefined;
  const { name: server, nodes: agents } = identity.settings;
  renameAgents(paths.fabric, clock, { server, agents });
  const servers = new Servers({
    clock,
    identity,
    warn,
    processes: createProcesses({ clock }),
    trust: createTrustStore(paths.trust),
    trustFile: paths.trust,
    secretsFile: paths.secrets,
    configuration: given.wanted.configuration,
  });
  await servers.start(given.wanted.isLast);
  try {
    await refuseOlderServers(identity, servers.store.etcd);
  } catch (error) {
    await servers.close(true);
    throw error;
  }
  return servers;
}

/** Rejects with MESH_ERR_MACHINE_VERSION. */
export async function checkVersions(paths: HomePaths): Promise<void> {
  const identity = ServerIdentity.read(paths.home);
  if (identity !== undefined) await refuseOlderServers(identity, etcdOf(identity, paths.secrets));
}

/** Applies whatever has changed since the last start of a server that already belongs to a mesh. */
async function resume(identity: ServerIdentity, given: OpenOptions): Promise<ServerIdentity> {
  const { paths, clock, wanted, warn } = given;
  assertSameMesh(identity, wanted);
  const process = new EtcdProcess({ identity, processes: createProcesses({ clock }), clock, warn });
  const rejoined = await rejoin(identity, process, given);
  if (rejoined !== undefined) return rejoined;
  await changeAddress(identity, process, wanted);
  // Test only changed settings: a known etcd may be down right now, and apps must start without it.
  if (wanted.etcd && !isDeepStrictEqual(readExternalEtcd(wanted.etcd), identity.store))
    await identity.saveExternalEtcd(await openExternalEtcd(wanted.etcd));
  const { name, nextName } = identity.settings;
  if (nextName !== undefined)
    try {
      const etcd = etcdOf(identity, paths.secrets);
      await renameServer(identity, etcd, { fabric: paths.fabric, clock });
    } catch (error) {
      warn(`renaming ${name} to ${nextName}`, error);
      await identity.change({ nextName: undefined });
    }
  if (wanted.name !== undefined && wanted.name !== identity.settings.name)
    warn(
      '--name',
      `This server is already named ${identity.settings.name}. Use \`mesh node rename\` to change that.`,
    );
  return identity;
}

/** A removed server that presents an invitation joins as a new server. */
async function rejoin(identity: ServerIdentity, process: EtcdProcess, given: OpenOptions) {
  const { paths, wanted, warn } = given;
  if (wanted.invitation === undefined) return undefined;
  const links = new ServerLinks(identity, () => undefined);
  const requests = readInvitation(wanted.invitation).addresses.map((address) =>
    links.json<VotersResponse>(address, '/voters'),
  );
  const results = await Promise.allSettled(requests);
  if (!results.some((one) => one.status === 'fulfilled' && one.value.wasRemoved)) return undefined;
  const server = newServer(given, identity.settings.nodes.length);
  await process.remove();
  await identity.dropAuthority();
  try {
    const rejoined = await joinMesh(server, wanted.invitation, wanted.address);
    for (const end of ['', '-wal', '-shm']) await rm(paths.fabric + end, { force: true });
    return rejoined;
  } catch (error) {
    // Start anyway, because a removed server still has to stop its old instances.
    warn('rejoining the mesh', error);
    return undefined;
  }
}

/**
 * Applies an address change, which the other servers learn on the next contact. Rejects with
 * MESH_ERR_MACHINE_ADDRESS.
 */
async function changeAddress(
  identity: ServerIdentity,
  process: EtcdProcess,
  wanted: MachineOptions,
): Promise<void> {
  const { name, address: before, listen, voters, members = {} } = identity.settings;
  const own = wanted.address ?? identity.listen;
  await checkAddress(
    own,
    own === identity.listen
      ? `If the address of ${name} has changed, start it with the new one: mesh up --address ADDRESS`
      : undefined,
  );
  const addresses = addressesOf(own, wanted.advertise ?? (listen === undefined ? own : before));
  const { address } = addresses;
  // All known servers may have moved too, so also try the invitation's addresses.
  const invited = wanted.invitation ? readInvitation(wanted.invitation).addresses : [];
  if (address === before && own === identity.listen) return;
  const [owner = name] = Object.entries(members).find(([, one]) => one.address === address) ?? [];
  if (owner !== name)
    throw serverError('MESH_ERR_MACHINE_ADDRESS', `${owner} already has the address ${address}.`, {
      hint: `Start ${owner} at its new address first, or remove it with \`mesh node rm ${owner}\`.`,
    });
  const [original] = await Promise.allSettled([
    new ServerLinks(identity, () => before).json(name, '/voters'),
  ]);
  if (original.status === 'fulfilled')
    throw serverError('MESH_ERR_MACHINE_ADDRESS', `${name} is still running at ${before}.`, {
      hint: 'Stop it there. To add another server, join with an empty state directory rather than a copy.',
    });
  await process.stop();
  await identity.change({
    address,
    listen: addresses.listen,
    voters: voters.map((one) => (one === before ? address : one)),
    machines: [...new Set([...invited, ...(identity.settings.machines ?? [])])],
  });
}

const newServer = ({ paths, wanted }: OpenOptions, agents: number) => ({
  home: paths.home,
  secrets: paths.secrets,
  name: wanted.name,
  advertise: wanted.advertise,
  agentsOf: (name: string) => agentNamesOf(name, agents),
});

async function foundOrJoin(given: OpenOptions): Promise<ServerIdentity | undefined> {
  const { paths, clock, wanted } = given;
  const { address, invitation } = wanted;
  if (wanted.isLast === true)
    throw serverError('MESH_ERR_MACHINE_VOTERS', 'This server has never been an etcd member.');
  if (address === undefined && invitation === undefined) {
    if (wanted.advertise === undefined) return undefined;
    throw serverError('MESH_ERR_MACHINE_ADDRESS', '--advertise requires --address or --join.', {
      hint: "Set --address to this server's local address.",
    });
  }
  const { agents, apps } = readSingleServerState(paths.fabric, clock);
  const server = newServer(given, given.nodes ?? Math.max(1, agents.length));
  const store = given.wanted.etcd && (await openExternalEtcd(given.wanted.etcd));
  if (store === undefined && !(invitation !== undefined && readInvitation(invitation).hasStore))
    await findEtcd();
  if (invitation === undefined) {
    // All servers decrypt the same secrets, so the key must exist before the second one joins.
    await createSecrets(paths.secrets).seal('');
    return foundMesh(server, address ?? '', store);
  }
  if (apps.length > 0)
    throw serverError(
      'MESH_ERR_MACHINE_JOIN',
      `The state directory ${paths.home} already has apps: ${apps.join(', ')}.`,
      { hint: 'Remove them with `mesh rm`, or join with another state directory (--home).' },
    );
  return joinMesh(server, invitation, address);
}

/**
 * Repeating the original command restarts a server, but options for a different mesh are an error.
 */
function assertSameMesh(identity: ServerIdentity, { invitation, etcd }: MachineOptions): void {
  const { mesh, name } = identity.settings;
  if (etcd !== undefined && identity.store === undefined)
    throw serverError(
      'MESH_ERR_MACHINE_STORE',
      `${mesh} runs its own etcd and stores its state there.`,
      {
        hint: 'Start it without --etcd, and without etcd in mesh.toml.',
      },
    );
  if (invitation !== undefined && !identity.isInvitedBy(readInvitation(invitation)))
    throw serverError(
      'MESH_ERR_MACHINE_JOIN',
      `${name} already belongs to another mesh, ${mesh}.`,
      {
        hint: 'Use another state directory (--home) to join a second mesh.',
      },
    );
}
