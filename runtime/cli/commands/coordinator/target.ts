/** Finds the Coordinator that a command connects to. */
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { hasOwnCoordinator } from '../../../coordinator/built-in/has-own-coordinator.ts';
import { BUILT_IN_NAME } from '../../../coordinator/coordinator-view.ts';
import { addressIn, type Address } from '../../../deploy/coordinator/connection.ts';
import type { OnProgress } from '../../../deploy/deploy-context.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { homePaths } from '../../../system/home.ts';
import { isListening } from '../../../system/socket/is-listening.ts';
import type { Invocation } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import type { Output } from '../../../library/commands/output/output.ts';
import { assertSafePath } from '../../safe-folder.ts';

type Given = Pick<Invocation, 'options' | 'home'>;

/** Returns the Coordinator's folder: `--folder`, or the default one in the state directory. */
export function folderOf(given: Given): string {
  const input = text(given.options['folder']);
  if (input === undefined) return join(given.home, 'coordinator');
  const folder = resolve(input);
  assertSafePath(folder, 'The folder');
  return folder;
}

/**
 * Formats `mesh coordinator WORDS` with the same state directory and Coordinator as the current
 * command.
 */
export function commandFor({ options }: Given, words: readonly string[]): string {
  const optionArgs = (name: string): string[] => {
    const value = text(options[name]);
    return value === undefined ? [] : [`--${name}`, value];
  };
  const all = [
    'mesh',
    'coordinator',
    ...words,
    ...['folder', 'address', 'home'].flatMap(optionArgs),
  ];
  return all.map(shellWord).join(' ');
}

/** Parses HOST:PORT, with an IPv6 address in brackets. Throws MESH_ERR_CLI_USAGE. */
export function parseAddress(option: string, input: string): Address {
  const [, inner, plain, digits = ''] = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(input) ?? [];
  const host = inner ?? plain ?? '';
  const port = Number(digits);
  if (host !== '' && (inner === undefined || isIP(inner) === 6) && port <= 65_535 && digits !== '')
    return { host, port };
  throw cliError('MESH_ERR_CLI_USAGE', `--${option} must be HOST:PORT, not "${input}".`);
}

/**
 * Returns the address of the running mesh's built-in Coordinator, unless another Coordinator was
 * specified.
 */
export async function builtInAddress(given: Given): Promise<Address | undefined> {
  const { options, home } = given;
  if ((options['folder'] ?? options['address']) !== undefined) return undefined;
  if (!(await isListening(homePaths(home).socket))) return undefined;
  const view = await connectControl(home).coordinator();
  return (view?.name === BUILT_IN_NAME && view.address) || undefined;
}

/**
 * Returns `--address`, or else the current address of the folder's Coordinator. Throws
 * MESH_ERR_CLI_USAGE, MESH_ERR_COORDINATOR_CONFIG or MESH_ERR_TRANSPORT_CONNECT.
 */
export async function addressOf(given: Given): Promise<Address> {
  const input = text(given.options['address']);
  if (input !== undefined) return parseAddress('address', input);
  const builtIn = hasOwnCoordinator(given.home) ? undefined : await builtInAddress(given);
  if (builtIn !== undefined) return builtIn;
  const hint = `Start it with \`${commandFor(given, ['start'])}\`, or specify another one with --address.`;
  return addressIn(folderOf(given), hint);
}

/** Returns the folder of the command's Coordinator, and a function that finds its address. */
export const targetOf = (given: Given) => ({
  folder: folderOf(given),
  address: () => addressOf(given),
  canFailOver: given.options['address'] === undefined,
  home: given.home,
});

/** Prints the notes of an owner operation. */
export const notePrinter =
  (out: Output): OnProgress =>
  (event) => {
    if (event.type === 'note' || event.type === 'warning') out.note(event.message);
  };
