/** Finds the Coordinator that a command connects to, and checks it against the manifest. */
import { isIP } from 'node:net';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { existsSync, readFileSync } from 'node:fs';
import { authoriseCoordinator } from '../../../../actors/coordinator/recover-state.ts';
import { readManifest } from '../../../../actors/coordinator/read-history.ts';
import type { ProvenIdentity } from '../../../../actors/coordinator/ports/attestation.ts';
import type { MeshManifest } from '../../../../machines/coordinator/mesh-manifest.schema.ts';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { plainJson, savedText } from '../../../system/saved-text.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { createCollateral } from '../../../coordinator/attest/collateral.ts';
import { createValidator } from '../../../coordinator/attest/validator.ts';
import { transportError } from '../../../coordinator/attested-tls/errors.ts';
import type { TlsIdentity } from '../../../coordinator/attested-tls/tls-identity.ts';
import { runningIn } from '../../../coordinator/coordinator-config.ts';
import { connectUserApi, type UserApiClient } from '../../../coordinator/rpc/client.ts';
import { hasOwnCoordinator } from '../../../coordinator/built-in/wanted.ts';
import { BUILT_IN_NAME } from '../../../coordinator/coordinator-view.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { homePaths } from '../../../system/home.ts';
import { isLiving } from '../../../system/socket/living.ts';
import type { Invocation } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../option-values.ts';
import { checkIsOurs } from '../../safe-folder.ts';

/** A Coordinator's listening address. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

type Given = Pick<Invocation, 'options' | 'home'>;

/** Returns the Coordinator's folder: `--folder`, or the default one in the state directory. */
export function folderOf(given: Given): string {
  const said = text(given.options['folder']);
  if (said === undefined) return join(given.home, 'coordinator');
  const folder = resolve(said);
  checkIsOurs(folder, 'The folder');
  return folder;
}

/**
 * Formats `mesh coordinator WORDS` with the same state directory and Coordinator as the current
 * command.
 */
export function commandFor({ options }: Given, words: readonly string[]): string {
  const said = (name: string): string[] => {
    const value = text(options[name]);
    return value === undefined ? [] : [`--${name}`, value];
  };
  const all = ['mesh', 'coordinator', ...words, ...['folder', 'address', 'home'].flatMap(said)];
  return all.map(shellWord).join(' ');
}

/** Parses HOST:PORT, with an IPv6 address in brackets. Throws MESH_ERR_CLI_USAGE. */
export function parseAddress(option: string, said: string): Address {
  const [, inner, plain, digits = ''] = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(said) ?? [];
  const host = inner ?? plain ?? '';
  const port = Number(digits);
  if (host !== '' && (inner === undefined || isIP(inner) === 6) && port <= 65_535 && digits !== '')
    return { host, port };
  throw cliError('MESH_ERR_CLI_USAGE', `--${option} must be HOST:PORT, not "${said}".`);
}

/**
 * Returns the address of the running mesh's built-in Coordinator, unless another Coordinator was
 * specified.
 */
export async function builtInAt(given: Given): Promise<Address | undefined> {
  const { options, home } = given;
  if ((options['folder'] ?? options['address']) !== undefined) return undefined;
  if (!(await isLiving(homePaths(home).socket))) return undefined;
  const view = await connectControl(home).coordinator();
  return (view?.name === BUILT_IN_NAME && view.address) || undefined;
}

/**
 * Returns `--address`, or else the current address of the folder's Coordinator. Throws
 * MESH_ERR_CLI_USAGE, MESH_ERR_COORDINATOR_CONFIG or MESH_ERR_TRANSPORT_CONNECT.
 */
export async function addressOf(given: Given): Promise<Address> {
  const said = text(given.options['address']);
  if (said !== undefined) return parseAddress('address', said);
  const builtIn = hasOwnCoordinator(given.home) ? undefined : await builtInAt(given);
  if (builtIn !== undefined) return builtIn;
  const folder = folderOf(given);
  const running = await runningIn(folder);
  if (running !== undefined) return running;
  throw transportError('MESH_ERR_TRANSPORT_CONNECT', `No Coordinator is running in ${folder}.`, {
    hint: `Start it with \`${commandFor(given, ['start'])}\`, or specify another one with --address.`,
  });
}

/**
 * Connects to a Coordinator, as an owner if `identity` is given. Throws the errors of
 * `connectUserApi`.
 */
export const connectTo = ({ host, port }: Address, identity?: TlsIdentity) =>
  connectUserApi({ host, port, clock: systemClock, ...(identity && { identity }) });

/** Cache for the attestation collateral from AMD and Intel, shared by all meshes. */
const collateralFolder = (): string =>
  join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'mycelium-mesh', 'collateral');

/**
 * Attests the Coordinator against the manifest. Call this before sending it anything. Throws
 * MESH_ERR_ATTEST_* or MESH_ERR_COORDINATOR_NOT_AUTHORISED.
 */
export async function prove(
  client: UserApiClient,
  manifest: MeshManifest,
): Promise<ProvenIdentity> {
  const collateral = createCollateral({ folder: collateralFolder(), clock: systemClock });
  const validator = createValidator(manifest.referenceValues, { clock: systemClock, collateral });
  const proven = await client.attest(validator);
  authoriseCoordinator(manifest, proven);
  return proven;
}

/** Reads a file. Throws MESH_ERR_CLI_INPUT if it is unreadable. */
export function readBytes(path: string): Uint8Array<ArrayBuffer> {
  try {
    return new Uint8Array(readFileSync(path));
  } catch (cause) {
    const found = errorMessage(cause);
    throw cliError('MESH_ERR_CLI_INPUT', `Cannot read ${path}: ${found}.`, { cause });
  }
}

/**
 * Reads a manifest and its exact bytes, minus editor artifacts such as a byte order mark. Throws
 * MESH_ERR_CLI_INPUT or MESH_ERR_COORDINATOR_MANIFEST_INVALID.
 */
export function readManifestFile(path: string) {
  if (!existsSync(path))
    throw cliError('MESH_ERR_CLI_INPUT', `The manifest ${path} does not exist.`, {
      hint: 'Specify the file, or create your own Coordinator with `mesh coordinator init`. The built-in Coordinator allows every app that you deploy.',
    });
  const saved = savedText(readBytes(path), path, { keepsLineEnds: true });
  const bytes = new TextEncoder().encode(plainJson(saved));
  return { bytes, manifest: readManifest(bytes) };
}
