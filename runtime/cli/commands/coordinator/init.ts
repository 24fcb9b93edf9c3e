import { mkdirSync, existsSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { readManifest } from '../../../../actors/coordinator/read-history.ts';
import { createTlsIdentity } from '../../../coordinator/attested-tls/tls-identity.ts';
import { nodeKeyOf } from '../../../coordinator/client/coordinator-link.ts';
import {
  CONFIG_DEFAULTS,
  historyOf,
  writeCoordinatorConfig,
  readCoordinatorConfig,
  runningIn,
  type CoordinatorConfig,
} from '../../../coordinator/coordinator-config.ts';
import {
  coordinatorPaths,
  ensureNodeKey,
  coordinatorName,
} from '../../../coordinator/coordinator-identity.ts';
import { createEtcdHistory } from '../../../coordinator/history/history.etcd.ts';
import {
  manifestOf,
  manifestText,
  withCoordinator,
} from '../../../coordinator/manifest-template.ts';
import { generateOwnerKey, ownerKeyPath, readOwnerKey } from '../../../coordinator/owner-keys.ts';
import { etcdOfMesh } from '../../../mesh/servers/mesh-etcd.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { writeFileAtomic } from '../../../system/durable.ts';
import { readPublicKey } from '../../../workload/spore/keys.fs.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { freePort } from '../../free-port.ts';
import { text } from '../../option-values.ts';
import type { Output } from '../../output/output.ts';
import { setAndKeep } from './set-manifest.ts';
import {
  commandFor,
  folderOf,
  parseAddress,
  connectTo,
  prove,
  readBytes,
  readManifestFile,
} from './target.ts';

const TRUST_DOMAIN = 'mesh.local';
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

/**
 * Creates a Coordinator's folder with its key, its configuration, the owner keys and a first
 * manifest.
 */
export const run: Run = async (invocation) => {
  const { options, out } = invocation;
  const folder = folderOf(invocation);
  const paths = coordinatorPaths(folder);
  const isJoining = options['join'] === true;
  const owner = join(invocation.home, 'coordinator');
  const config = configOf(invocation, isJoining ? historyToJoin(owner) : undefined);
  const isListening = options['listen'] !== undefined;
  // Coordinators on other servers must be able to reach this one.
  if (config.history.store === 'etcd' && !isListening)
    config.host = etcdOfMesh(invocation.home).address;
  if (isJoining) {
    await checkHistoryToJoin(config.history, invocation.home);
    if (config.history.store !== 'etcd' && !isListening)
      config.port = await freePort(CONFIG_DEFAULTS.port + 1);
  }
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  await writeCoordinatorConfig(folder, config);
  const key = await ensureNodeKey(paths.keys);
  const made = {
    folder,
    name: config.name ?? coordinatorName(key),
    nodeKey: hex(key.publicKey),
    history: historyOf(folder, config).folder,
  };
  if (isJoining) {
    const isNamed = await admitCoordinator(owner, made.nodeKey, out);
    out.data({ ...made, manifest: null, owners: null, isNamed }, () => made.nodeKey);
    out.note(
      isNamed
        ? `Created ${folder} and added the Coordinator to the manifest. Start it: ${commandFor(invocation, ['start'])}`
        : `Created ${folder}. Ask the owner of the mesh to add the node key above to the manifest, in both the` +
            ` Coordinator policy and referenceValues. Then run: ${commandFor(invocation, ['start'])}`,
    );
    return;
  }
  const owners = await ownersOf(paths.keys);
  const manifest = join(folder, 'manifest.json');
  const template = manifestOf({
    trustDomain: text(options['trustDomain']) ?? TRUST_DOMAIN,
    coordinatorKeys: [made.nodeKey, ...otherKeys(text(options['peerKeys']))],
    nodeKeys: [hex((await nodeKeyOf(invocation.home)).publicKey)],
    workloads: [],
    workloadOwner: owners.workload.publicKey,
    seedShareOwner: owners.seedShare.publicKey,
  });
  const first =
    options['immutable'] === true ? { ...template, workloadOwnerKeyDigests: [] } : template;
  await writeFileAtomic(manifest, manifestText(first));
  const files = {
    workloadOwner: owners.workload.keyPath,
    seedShareOwner: owners.seedShare.keyPath,
  };
  out.data({ ...made, manifest, owners: files }, () => manifest);
  out.note(next(invocation, folder, Object.values(files)));
};

function configOf(
  { options }: Invocation,
  joined: CoordinatorConfig['history'] = CONFIG_DEFAULTS.history,
): CoordinatorConfig {
  const listen = text(options['listen']);
  const history = text(options['history']);
  const name = text(options['name']);
  return {
    ...CONFIG_DEFAULTS,
    ...(name !== undefined && { name }),
    ...(listen !== undefined && parseAddress('listen', listen)),
    history: {
      store: (text(options['store']) as typeof joined.store | undefined) ?? joined.store,
      // A path on the command line is relative to the working directory, not to the Coordinator's
      // folder.
      folder: history === undefined ? joined.folder : resolve(history),
    },
  };
}

async function ownersOf(keys: string) {
  const [workload, seedShare] = await Promise.all([
    generateOwnerKey(keys, 'workload-owner'),
    generateOwnerKey(keys, 'seed-share-owner'),
  ]);
  return { workload, seedShare };
}

/** Reads the public keys of other Coordinators from a comma-separated list of files. */
const otherKeys = (files: string | undefined): readonly string[] =>
  (files ?? '')
    .split(',')
    .filter((file) => file !== '')
    .map((file) => hex(readPublicKey(file).publicKey));

function next(invocation: Invocation, folder: string, keys: readonly string[]): string {
  const here = relative(process.cwd(), folder) || '.';
  const steps = [['start'], ['set-manifest', join(here, 'manifest.json')], ['verify']];
  return [
    `Created a Coordinator in ${folder}. These owner keys are secret; keep copies of them elsewhere:`,
    ...keys.map((key) => `  ${key}`),
    'Next:',
    ...steps.map((words) => `  ${commandFor(invocation, words)}`),
  ].join('\n');
}

/* Adding a Coordinator to a mesh whose owner's folder is on this server. */

/**
 * Returns the history location of the owner's Coordinator, if that Coordinator is on this server.
 */
function historyToJoin(owner: string): CoordinatorConfig['history'] | undefined {
  if (!existsSync(coordinatorPaths(owner).config)) return undefined;
  return historyOf(owner, readCoordinatorConfig(owner));
}

/**
 * Checks that the history exists. Otherwise the joining Coordinator would start a separate mesh.
 */
async function checkHistoryToJoin(
  { folder, store }: CoordinatorConfig['history'],
  home: string,
): Promise<void> {
  if (store === 'etcd') {
    if ((await createEtcdHistory(etcdOfMesh(home)).latest()) !== null) return;
    throw cliError(
      'MESH_ERR_CLI_INPUT',
      'Cannot join the mesh: its etcd contains no manifest history.',
      {
        hint: 'Create the first Coordinator without --join, and set a manifest.',
      },
    );
  }
  if (existsSync(join(folder, 'history.sqlite'))) return;
  throw cliError(
    'MESH_ERR_CLI_INPUT',
    `Cannot join the mesh: ${folder} contains no manifest history.`,
    {
      hint: 'Specify the history folder with --history.',
    },
  );
}

/**
 * Adds the node key to the active manifest. Returns false if the owner's key or a running
 * Coordinator is not on this server, in which case the owner must add it. Throws the errors of
 * `setAndKeep`.
 */
async function admitCoordinator(owner: string, nodeKey: string, out: Output): Promise<boolean> {
  const keyPath = ownerKeyPath(coordinatorPaths(owner).keys, 'workload-owner');
  const address = existsSync(keyPath) ? await runningIn(owner) : undefined;
  if (address === undefined) return false;
  const identity = createTlsIdentity(systemClock.now(), readOwnerKey(keyPath, 'workload-owner'));
  await using client = await connectTo(address, identity);
  const expected = join(owner, 'manifest.json');
  const { manifests, transitionHashes } = await client.userApi.getManifests({});
  const inForce = manifests.at(-1) ?? new Uint8Array();
  // Use the owner's key only with a Coordinator that the owner's own manifest lists.
  await prove(client, readManifestFile(expected).manifest);
  const next = withCoordinator(readManifest(inForce), nodeKey);
  if (next === undefined) return true;
  const manifest = new TextEncoder().encode(manifestText(next));
  const previous = Buffer.from(transitionHashes.at(-1) ?? []).toString('hex');
  const shares = join(owner, 'seed-shares');
  await setAndKeep(client, { folder: owner, shares, manifest, policies: [], previous, out });
  if (Buffer.compare(readBytes(expected), inForce) === 0) writeFileSync(expected, manifest);
  else
    out.note(
      `${expected} differs from the active manifest. To print the active one: mesh coordinator manifest`,
    );
  return true;
}
