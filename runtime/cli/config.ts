/**
 * Settings: flags before MESH_* variables, those before the project file `mesh.toml`, that before
 * the defaults. Where neither a flag, a variable, a `mesh.toml` nor a `.mesh` in the working folder says
 * which mesh is meant, it is that of the machine, if it has one.
 */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { readSavedText, typedPath } from '../system/saved-text.ts';
import type { Settings } from './config.schema.ts';
import { checkIsOurs } from './safe-folder.ts';

export type { Settings };

/** What the command line says; commander's names, values as text. */
export type Flags = Readonly<Record<string, string | boolean | undefined>>;

/** The state folder where nothing says otherwise. */
const HOME_DEFAULT = '.mesh';
const PROJECT_FILE = 'mesh.toml';

/** Settings of the mesh of the machine: `mesh --host … setup` and the Debian package write them. */
export const MACHINE_FILE = '/etc/mycelium-mesh/mesh.toml';
/** Its state folder, where that file says nothing else. */
export const MACHINE_HOME = '/var/lib/mesh';

/** They start something of the folder that they are typed in, also on a machine that has a mesh. */
const STARTS_HERE = /^(dev|up|\w+ (start|init))$/;

/**
 * The state folder alone, as an absolute path. It reads the project file only where that can matter,
 * because most commands need nothing else and are over in a tenth of a second. `command`: for which.
 */
export async function findHome(flags: Flags, command = ''): Promise<string> {
  const said = textOf(flags['home']) ?? textOf(process.env['MESH_HOME']);
  if (said !== undefined) return typedPath(said);
  const file = projectFile(flags, command);
  if (file === undefined) return resolve(HOME_DEFAULT);
  if (file === MACHINE_FILE && !/^\s*home\s*=/m.test(readSavedText(file, { isLenient: true })))
    return MACHINE_HOME;
  return (await loadSettings(flags, command)).home;
}

/**
 * All settings. MESH_ERR_CLI_USAGE for a bad flag or variable, MESH_ERR_CLI_CONFIG_INVALID and
 * MESH_ERR_CLI_CONFIG_UNREADABLE for the project file, MESH_ERR_CLI_UNSAFE_FOLDER where others can
 * write to it.
 */
export async function loadSettings(flags: Flags, command = ''): Promise<Settings> {
  const { mergeSettings, readProjectFile } = await import('./config.schema.ts');
  const file = projectFile(flags, command);
  if (file !== undefined) checkIsOurs(file, 'The project file');
  const project = file === undefined ? {} : readProjectFile(file);
  return mergeSettings({
    flags,
    environment: process.env,
    project: file === MACHINE_FILE ? { home: MACHINE_HOME, ...project } : project,
    // A relative path means what it means where it is written.
    projectFolder: file === undefined ? process.cwd() : dirname(file),
    projectFile: file ?? null,
  });
}

/** The project file that counts: the one asked for, else the one in the working folder, else that of the machine. */
function projectFile(flags: Flags, command: string): string | undefined {
  const said = textOf(flags['config']) ?? textOf(process.env['MESH_CONFIG']);
  if (said !== undefined) return typedPath(said);
  const found = resolve(PROJECT_FILE);
  if (existsSync(found)) return found;
  const isOfFolder =
    STARTS_HERE.test(command) ||
    (textOf(flags['home']) ?? textOf(process.env['MESH_HOME'])) !== undefined ||
    existsSync(HOME_DEFAULT);
  return !isOfFolder && existsSync(MACHINE_FILE) ? MACHINE_FILE : undefined;
}

const textOf = (value: string | boolean | undefined): string | undefined =>
  typeof value === 'string' && value !== '' ? value : undefined;
