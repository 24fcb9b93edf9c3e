import { rm } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { HomePaths } from '../../system/home.ts';
import { lonelyState, renameNodes } from '../../workload/fabric/own-nodes.ts';
import { createProcesses } from '../../workload/process/processes.execa.ts';
import { createSecrets } from '../../workload/secrets.fs.ts';
import { createTrustStore } from '../../workload/spore/trust.fs.ts';
import { machineError } from './errors.ts';
import { EtcdProcess, findEtcd } from './etcd-process.ts';
import { openGivenStore, readGivenStore, type StoreSettings } from './given-store.ts';
import { readInvitation } from './invitation.ts';
import { addressesOf, checkAddress, foundMesh, joinMesh } from './join-mesh.ts';
import { MachineIdentity } from './machine-identity.ts';
import { MachineLinks } from './machine-links.ts';
import { Servers, etcdOf } from './servers.ts';
import type { VotersAnswer } from './membership.ts';
import { nodesNamed, renameMachine } from './rename-machine.ts';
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

export interface OpenMachines {
  readonly paths: HomePaths;
  readonly clock: Clock;
  readonly wanted: MachineOptions;
  /** The number of agents on this server. Default: unchanged, or one. */
  readonly nodes: number | undefined;
  readonly warn: (about: string, error: unknown) => void;
}

/**
 * Returns undefined for a single-server mesh. Rejects with MESH_ERR_MACHINE_JOIN,
 * MESH_ERR_MACHINE_ADDRESS or MESH_ERR_MACHINE_STORE.
 */
export async function openMachines(given: OpenMachines): Promise<Servers | undefined> {
  const { paths, clock, warn } = given;
  const before = MachineIdentity.read(paths.home);
  const identity = before === undefined ? await begin(given) : await resume(before, given);
  if (identity === undefined) return undefined;
  const { name: machine, nodes } = identity.settings;
  renameNodes(paths.fabric, clock, { machine, nodes });
  const machines = new Servers({
    clock,
    identity,
    warn,
    processes: createProcesses({ clock }),
    trust: createTrustStore(paths.trust),
    trustFile: paths.trust,
    secretsFile: paths.secrets,
    configuration: given.wanted.configuration,
  });
  await machines.start(given.wanted.isLast);
  return machines;
}

/** Applies whatever has changed since the last start of a server that already belongs to a mesh. */
async function resume(identity: MachineIdentity, given: OpenMachines): Promise<MachineIdentity> {
  const { paths, clock, wanted, warn } = given;
  assertSameMesh(identity, wanted);
  const process = new EtcdProcess({ identity, processes: createProcesses({ clock }), clock, warn });
  const anew = await rejoin(identity, process, given);
  if (anew !== undefined) return anew;
  await takeAddress(identity, process, wanted);
  // Test only changed settings: a known etcd may be down right now, and apps must start without it.
  if (wanted.etcd && !isDeepStrictEqual(readGivenStore(wanted.etcd), identity.store))
    await identity.keepStore(await openGivenStore(wanted.etcd));
  const { name, nextName } = identity.settings;
  if (nextName !== undefined)
    try {
      const etcd = etcdOf(identity, paths.secrets);
      await renameMachine(identity, etcd, { fabric: paths.fabric, clock });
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
async function rejoin(identity: MachineIdentity, process: EtcdProcess, given: OpenMachines) {
  const { paths, wanted, warn } = given;
  if (wanted.invitation === undefined) return undefined;
  const links = new MachineLinks(identity, () => undefined);
  const asked = readInvitation(wanted.invitation).addresses.map((address) =>
    links.json<VotersAnswer>(address, '/voters'),
  );
  const answers = await Promise.allSettled(asked);
  if (!answers.some((one) => one.status === 'fulfilled' && one.value.wasRemoved)) return undefined;
  const machine = newMachine(given, identity.settings.nodes.length);
  await process.remove();
  await identity.dropAuthority();
  try {
    const anew = await joinMesh(machine, wanted.invitation, wanted.address);
    for (const end of ['', '-wal', '-shm']) await rm(paths.fabric + end, { force: true });
    return anew;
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
async function takeAddress(
  identity: MachineIdentity,
  process: EtcdProcess,
  wanted: MachineOptions,
): Promise<void> {
  const { name, address: before, listen, voters, machines = [], members = {} } = identity.settings;
  const own = wanted.address ?? identity.listen;
  await checkAddress(
    own,
    own === identity.listen
      ? `If the address of ${name} has changed, start it with the new one: mesh up --address ADDRESS`
      : undefined,
  );
  const place = addressesOf(own, wanted.advertise ?? (listen === undefined ? own : before));
  const { address } = place;
  // All known servers may have moved too, so also try the invitation's addresses.
  const invited = wanted.invitation ? readInvitation(wanted.invitation).addresses : [];
  if (address === before && own === identity.listen) return;
  const [holder = name] = Object.entries(members).find(([, one]) => one.address === address) ?? [];
  if (holder !== name)
    throw machineError(
      'MESH_ERR_MACHINE_ADDRESS',
      `${holder} already has the address ${address}.`,
      {
        hint: `Start ${holder} at its new address first, or remove it with \`mesh node rm ${holder}\`.`,
      },
    );
  const [original] = await Promise.allSettled([
    new MachineLinks(identity, () => before).json(name, '/voters'),
  ]);
  if (original.status === 'fulfilled')
    throw machineError('MESH_ERR_MACHINE_ADDRESS', `${name} is still running at ${before}.`, {
      hint: 'Stop it there. To add another server, join with an empty state directory rather than a copy.',
    });
  await process.stop();
  await identity.change({
    address,
    listen: place.listen,
    voters: voters.map((one) => (one === before ? address : one)),
    machines: [...new Set([...invited, ...machines])],
  });
}

const newMachine = ({ paths, wanted }: OpenMachines, nodes: number) => ({
  home: paths.home,
  secrets: paths.secrets,
  name: wanted.name,
  advertise: wanted.advertise,
  nodesOf: (name: string) => nodesNamed(name, nodes),
});

async function begin(given: OpenMachines): Promise<MachineIdentity | undefined> {
  const { paths, clock, wanted } = given;
  const { address, invitation } = wanted;
  if (wanted.isLast === true)
    throw machineError('MESH_ERR_MACHINE_VOTERS', 'This server has never been an etcd member.');
  if (address === undefined && invitation === undefined) {
    if (wanted.advertise === undefined) return undefined;
    throw machineError('MESH_ERR_MACHINE_ADDRESS', '--advertise requires --address or --join.', {
      hint: "Set --address to this server's local address.",
    });
  }
  const { nodes, apps } = lonelyState(paths.fabric, clock);
  const machine = newMachine(given, given.nodes ?? Math.max(1, nodes.length));
  const store = given.wanted.etcd && (await openGivenStore(given.wanted.etcd));
  if (store === undefined && !(invitation !== undefined && readInvitation(invitation).hasStore))
    await findEtcd();
  if (invitation === undefined) {
    // All servers decrypt the same secrets, so the key must exist before the second one joins.
    await createSecrets(paths.secrets).seal('');
    return foundMesh(machine, address ?? '', store);
  }
  if (apps.length > 0)
    throw machineError(
      'MESH_ERR_MACHINE_JOIN',
      `The state directory ${paths.home} already has apps: ${apps.join(', ')}.`,
      { hint: 'Remove them with `mesh rm`, or join with another state directory (--home).' },
    );
  return joinMesh(machine, invitation, address);
}

/**
 * Repeating the original command restarts a server, but options for a different mesh are an error.
 */
function assertSameMesh(identity: MachineIdentity, { invitation, etcd }: MachineOptions): void {
  const { mesh, name } = identity.settings;
  if (etcd !== undefined && identity.store === undefined)
    throw machineError(
      'MESH_ERR_MACHINE_STORE',
      `${mesh} runs its own etcd and stores its state there.`,
      {
        hint: 'Start it without --etcd, and without etcd in mesh.toml.',
      },
    );
  if (invitation !== undefined && !identity.isInvitedBy(readInvitation(invitation)))
    throw machineError(
      'MESH_ERR_MACHINE_JOIN',
      `${name} already belongs to another mesh, ${mesh}.`,
      {
        hint: 'Use another state directory (--home) to join a second mesh.',
      },
    );
}
