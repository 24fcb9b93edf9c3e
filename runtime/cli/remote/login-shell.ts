/**
 * sshd passes each command to the user's login shell. That shell may not be a POSIX shell, and its
 * startup files may print a greeting before the command's output.
 */
import { cliError } from '../errors.ts';

export interface LoginShell {
  /** False for a restricted key, whose commands no shell reads. */
  readonly runsAnyCommand: boolean;
  readonly greets: boolean;
}

/** Every shell reads this command in the same way. */
export const SHELL_PROBE = `sh -c 'echo "mesh-shell=$SHELL"'`;

/**
 * Parses the output of SHELL_PROBE. A restricted key refuses it, and expects POSIX quoting. The name
 * of the shell proves nothing, because a forced command may start another one.
 */
export function loginShellIn(output: string): LoginShell {
  const at = output.indexOf('mesh-shell=');
  return { runsAnyCommand: at !== -1, greets: at > 0 };
}

/** In single quotes, fish interprets backslashes, and csh interprets `!` and line breaks. */
export const dependsOnShell = (command: string): boolean => /[\n!\\]/.test(command);

/** Wraps a POSIX command line so that any shell passes it to `sh` unchanged. */
export function forAnyShell(command: string): string {
  const octal = (char: string): string => `\\${char.charCodeAt(0).toString(8).padStart(3, '0')}`;
  return `sh -c 'eval "$(printf "$0")"' '${command.replaceAll(/[\n!\\'%]/g, octal)}'`;
}

const MARK = '=== mesh output ===';

/** Makes a command print a mark before its output, for `afterMark`. */
export const withMark = (command: string): string =>
  forAnyShell(`printf '${MARK}'; exec ${command}`);

/** Discards everything up to and including the mark. */
export async function* afterMark(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let before: Buffer | null = Buffer.alloc(0);
  for await (const bytes of chunks) {
    if (before === null) yield bytes;
    else {
      const all: Buffer = Buffer.concat([before, bytes]);
      const at = all.indexOf(MARK);
      before = at === -1 ? all.subarray(-MARK.length) : null;
      if (at !== -1) yield all.subarray(at + MARK.length);
    }
  }
}

/** Parses the JSON at the end of a command's output. Throws MESH_ERR_CLI_HOST if there is none. */
export function jsonAfterGreeting(output: string, host: string): unknown {
  for (const { index } of output.matchAll(/[[{]/g)) {
    try {
      return JSON.parse(output.slice(index));
    } catch {
      // This bracket belongs to the greeting.
    }
  }
  throw cliError('MESH_ERR_CLI_HOST', `The response from ${host} is not valid JSON.`, {
    hint: 'Make sure that the login shell on the server prints nothing after a command.',
  });
}
