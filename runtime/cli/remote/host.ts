/**
 * Decides which server a command runs on. In order of precedence: `mesh --host`, MESH_HOST, `host`
 * in mesh.toml.
 */
import { existsSync } from 'node:fs';
import { readSavedText, typedPath } from '../../system/saved-text.ts';
import { assertSafePath } from '../safe-folder.ts';
import { cliError } from '../errors.ts';

export interface Target {
  /** An ssh destination: `USER@SERVER`, or an alias from ~/.ssh/config. */
  readonly host: string;
  /** The variable or file that set the host, if the command line did not. */
  readonly from?: string;
  readonly args: readonly string[];
}

/**
 * Returns undefined to run locally. Throws MESH_ERR_CLI_USAGE, or an error about the project file.
 */
export async function targetOf(argv: readonly string[]): Promise<Target | undefined> {
  // `--host` selects a server only as the first argument, because `mesh run` has an option of the
  // same name.
  const [first = '', ...rest] = argv;
  if (first === '--host') return validateTarget({ host: rest[0] ?? '', args: rest.slice(1) });
  if (first.startsWith('--host=')) return validateTarget({ host: first.slice(7), args: rest });
  const end = argv.indexOf('--');
  const words = end === -1 ? argv : argv.slice(0, end);
  // An explicit state directory implies a local command.
  const hasHomeOption = words.some((word) => /^--home(=|$)/.test(word));
  if (hasHomeOption || argv.length === 0) return undefined;
  const named = process.env['MESH_HOST'];
  if (named !== undefined)
    return named === ''
      ? undefined
      : validateTarget({ host: named, from: 'MESH_HOST', args: argv });
  if ((process.env['MESH_HOME'] ?? '') !== '') return undefined;
  const file = projectFileOf(words);
  // Most projects set no host, and loading the full configuration takes longer than some commands
  // do.
  if (!existsSync(file) || !/^[ \t]*host\s*=/m.test(readSavedText(file, { isLenient: true })))
    return undefined;
  assertSafePath(file, 'The configuration file');
  const { readProjectFile } = await import('../config.schema.ts');
  const { host } = readProjectFile(file);
  return host === undefined ? undefined : validateTarget({ host, from: file, args: argv });
}

function projectFileOf(words: readonly string[]): string {
  const at = words.findIndex((word) => /^--config(=|$)/.test(word));
  const word = words[at] ?? '';
  const given = word.includes('=') ? word.slice(word.indexOf('=') + 1) : words[at + 1];
  return typedPath((at === -1 ? undefined : given) ?? (process.env['MESH_CONFIG'] || 'mesh.toml'));
}

function validateTarget(target: Target): Target {
  const { host, from, args } = target;
  if (/^--host(=|$)/.test(args[0] ?? ''))
    throw cliError('MESH_ERR_CLI_USAGE', '--host selects a server twice.', {
      hint: 'Pass it once.',
    });
  if (host !== '' && !/^-|[\s\0]/.test(host) && args.length > 0) return target;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    from === undefined
      ? 'Usage: mesh --host USER@SERVER COMMAND.'
      : `${from} sets the host to "${host}", which is not of the form USER@SERVER.`,
  );
}
