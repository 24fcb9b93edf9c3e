/**
 * Loads the settings. Precedence, highest first: flags, MESH_* variables, `mesh.toml`, defaults. If
 * no flag, variable, `mesh.toml` or `.mesh` in the working directory selects a mesh, the server's
 * system-wide mesh is used, if there is one.
 */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { readSavedText, typedPath } from '../system/saved-text.ts';
import type { Settings } from './config.schema.ts';
import { assertSafePath } from './safe-folder.ts';

export type { Settings };

/** Command-line options under commander's names, with their values as strings. */
export type Flags = Readonly<Record<string, string | boolean | undefined>>;

/** The default state directory. */
const HOME_DEFAULT = '.mesh';
const PROJECT_FILE = 'mesh.toml';

/**
 * Configuration of the system-wide mesh, written by `mesh --host … setup` and by the Debian
 * package.
 */
export const SYSTEM_CONFIG = '/etc/mycelium-mesh/mesh.toml';
/** Default state directory of the system-wide mesh. */
export const SYSTEM_HOME = '/var/lib/mesh';

/** Commands that use the working directory even if the server has a system-wide mesh. */
const USES_WORKING_DIRECTORY = /^(dev|up|\w+ (start|init))$/;

/**
 * Returns the absolute path of the state directory for `command`. Parses `mesh.toml` only if it can
 * affect the result, because most commands need no other setting and finish in a tenth of a second.
 */
export async function findHome(flags: Flags, command = ''): Promise<string> {
  const given = stringOption(flags['home']) ?? stringOption(process.env['MESH_HOME']);
  if (given !== undefined) return typedPath(given);
  const file = projectFile(flags, command);
  if (file === undefined) return resolve(HOME_DEFAULT);
  if (file === SYSTEM_CONFIG && !/^[ \t]*home\s*=/m.test(readSavedText(file, { isLenient: true })))
    return SYSTEM_HOME;
  return (await loadSettings(flags, command)).home;
}

/**
 * Loads all settings. Throws MESH_ERR_CLI_USAGE for an invalid flag or variable,
 * MESH_ERR_CLI_CONFIG_INVALID or MESH_ERR_CLI_CONFIG_UNREADABLE for a bad `mesh.toml`, and
 * MESH_ERR_CLI_UNSAFE_FOLDER if other users can write to that file.
 */
export async function loadSettings(flags: Flags, command = ''): Promise<Settings> {
  const { mergeSettings, readProjectFile } = await import('./config.schema.ts');
  const file = projectFile(flags, command);
  if (file !== undefined) assertSafePath(file, 'The configuration file');
  const project = file === undefined ? {} : readProjectFile(file);
  return mergeSettings({
    flags,
    environment: process.env,
    project: file === SYSTEM_CONFIG ? { home: SYSTEM_HOME, ...project } : project,
    // Relative paths are resolved against the file that contains them.
    projectFolder: file === undefined ? process.cwd() : dirname(file),
    projectFile: file ?? null,
  });
}

/**
 * Finds the configuration file: the one specified, else the one in the working directory, else the
 * system-wide one.
 */
function projectFile(flags: Flags, command: string): string | undefined {
  const given = stringOption(flags['config']) ?? stringOption(process.env['MESH_CONFIG']);
  if (given !== undefined) return typedPath(given);
  const found = resolve(PROJECT_FILE);
  if (existsSync(found)) return found;
  const usesLocalFile =
    USES_WORKING_DIRECTORY.test(command) ||
    (stringOption(flags['home']) ?? stringOption(process.env['MESH_HOME'])) !== undefined ||
    existsSync(HOME_DEFAULT);
  return !usesLocalFile && existsSync(SYSTEM_CONFIG) ? SYSTEM_CONFIG : undefined;
}

const stringOption = (value: string | boolean | undefined): string | undefined =>
  typeof value === 'string' && value !== '' ? value : undefined;
