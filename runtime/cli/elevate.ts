/**
 * The system-wide mesh belongs to root. For users with sudo rights, the CLI elevates itself
 * automatically.
 */
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { programOnPath } from '../workload/process/program.ts';
import { SYSTEM_HOME } from './config.ts';
import { cliError } from './errors.ts';

const SUDO_TIMEOUT_MS = 10_000;

/**
 * If `home` is the system-wide state directory and belongs to root, replaces this process with
 * `sudo mesh` and the same arguments, and never returns. Call this before any side effect or read
 * from stdin. Throws MESH_ERR_CLI_UNSAFE_FOLDER if the user cannot use sudo.
 */
export function becomeOwner(home: string): void {
  if (home !== SYSTEM_HOME || process.getuid?.() === 0 || ownerOf(home) !== 0) return;
  const [sudo, mesh] = [programOnPath('sudo'), programOnPath('mesh')];
  const permissionError = (found: string): Error =>
    cliError(
      'MESH_ERR_CLI_UNSAFE_FOLDER',
      `The mesh on this server belongs to root, and ${found}.`,
      {
        hint: 'Log in as root, or ask root to grant your key access: mesh access add KEY.pub --app APP',
      },
    );
  if (sudo === null || mesh === null)
    throw permissionError(`\`${sudo === null ? 'sudo' : 'mesh'}\` is not on PATH`);
  // In a terminal, sudo can prompt for the password.
  const canPrompt = process.stdin.isTTY && process.stderr.isTTY;
  const sudoCheck = spawnSync(sudo, ['-n', '-l', mesh], {
    stdio: 'ignore',
    timeout: SUDO_TIMEOUT_MS,
  });
  if (sudoCheck.status !== 0 && !canPrompt)
    throw permissionError('sudo does not let you run `mesh` without a password');
  const flags = canPrompt ? [] : ['-n'];
  process.execve?.(sudo, ['sudo', ...flags, '--', mesh, ...process.argv.slice(2)], process.env);
}

function ownerOf(folder: string): number | undefined {
  try {
    return statSync(folder).uid;
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}
