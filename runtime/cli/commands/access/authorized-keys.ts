/**
 * Edits our lines in an sshd(8) authorized_keys file. Each restricts one key to one command. Other
 * lines are preserved byte for byte.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { CodedError, codeOf } from '../../../../machines/kernel/coded-error.ts';
import { accessError } from '../../../mesh/access/errors.ts';
import { fingerprintOf } from '../../../mesh/access/ssh-keys.ts';
import { writeAtomically } from '../../../system/durable.ts';
import { quoted } from '../../../library/commands/output/format.ts';
import { assertSafePath } from '../../safe-folder.ts';

/** A line that authorizes a key, whether or not `mesh` wrote it. */
export interface KeyLine {
  /** 1-based line number. */
  readonly line: number;
  readonly text: string;
  /** `ssh-ed25519 AAAA…` */
  readonly key: string;
  /** The mesh and user that the line belongs to, or null if `mesh` did not write it. */
  readonly managed: { readonly home: string; readonly name: string } | null;
}

const KEY = /^(?:(?:ssh|ecdsa|sk)-[\w@.-]+) +[A-Za-z0-9+/]+=*(?=\s|$)/;
/** Options end at the first unquoted space. Inside quotes, `\"` is an escaped quote. */
const OPTIONS = /^(?:[^\s"]|"(?:\\"|\\(?!")|[^"\\])*")+[ \t]+/;
const COMMAND = /(?:^|,)command="((?:\\"|[^"])*)"/i;
/** The end of the command that `formatKeyLine` writes. */
const MANAGED_COMMAND = /access shell --home ('(?:[^']|'\\'')*') ([a-z0-9-]+)(?: SHA256:\S+)?$/;

const unquoted = (text: string): string => text.slice(1, -1).replaceAll(String.raw`'\''`, "'");

/** Decodes UTF-8 bytes that were read as Latin-1. */
const decodeUtf8 = (bytes: string): string => Buffer.from(bytes, 'latin1').toString();

/**
 * Allows a pty, so that Ctrl-C stops `logs -f` and secrets are not echoed. Disables forwarding, X11
 * and ~/.ssh/rc.
 */
export function formatKeyLine(
  program: readonly string[],
  { home, name, key }: { readonly home: string; readonly name: string; readonly key: string },
): string {
  if (/[\r\n]/.test(home))
    throw accessError(
      'MESH_ERR_ACCESS_FILE',
      `The path of the state directory contains a line break: ${home}`,
    );
  const command = `${program.map(quoted).join(' ')} access shell --home ${quoted(home)} ${name} ${fingerprintOf(key)}`;
  const line = `restrict,pty,command="${command.replaceAll('"', String.raw`\"`)}" ${key} mesh:${name}`;
  return Buffer.from(line).toString('latin1');
}

/** `text` is the result of `readAuthorizedKeys`. */
export function parseKeyLines(text: string): readonly KeyLine[] {
  return text.split('\n').flatMap((whole, index) => {
    const line = whole.trim();
    if (line === '' || line.startsWith('#')) return [];
    const options = KEY.test(line) ? '' : (OPTIONS.exec(line)?.[0] ?? '');
    const key = KEY.exec(line.slice(options.length))?.[0].replace(/ +/, ' ');
    if (key === undefined) return [];
    const command = COMMAND.exec(options)?.[1]?.replaceAll(String.raw`\"`, '"') ?? '';
    const [, home, name = ''] = MANAGED_COMMAND.exec(command) ?? [];
    const managed = home === undefined ? null : { home: decodeUtf8(unquoted(home)), name };
    return [{ line: index + 1, text: whole.replace(/\r$/, ''), key, managed }];
  });
}

/**
 * Reads the file as Latin-1, so that comments in any encoding survive. Returns '' if the file does
 * not exist.
 */
export function readAuthorizedKeys(file: string): string {
  try {
    return readFileSync(file, 'latin1');
  } catch (cause) {
    if (codeOf(cause) === 'ENOENT') return '';
    throw accessError('MESH_ERR_ACCESS_FILE', `Could not read ${file}.`, { cause });
  }
}

/**
 * Replaces one user's lines for one mesh. Throws MESH_ERR_ACCESS_FILE if sshd would ignore the
 * file.
 */
export async function replaceLines(
  file: string,
  { home, name }: { readonly home: string; readonly name: string },
  wanted: readonly string[],
): Promise<void> {
  const before = readAuthorizedKeys(file);
  const userLines = new Set(
    parseKeyLines(before)
      .filter(({ managed }) => managed?.home === home && managed.name === name)
      .map(({ line }) => line),
  );
  const lines = before.split('\n');
  const otherLines = lines.filter((_, index) => !userLines.has(index + 1)).join('\n');
  const end = otherLines === '' || otherLines.endsWith('\n') ? '' : '\n';
  const after = otherLines + end + wanted.map((line) => `${line}\n`).join('');
  if (after === before) return;
  assertStrictModes(file);
  const folder = dirname(file);
  try {
    if (!existsSync(folder)) {
      mkdirSync(folder, { recursive: true, mode: 0o700 });
      chmodSync(folder, 0o700);
    }
    // Write through a symlink instead of replacing it.
    const target = lstatSync(file, { throwIfNoEntry: false }) ? realpathSync(file) : file;
    const mode = statSync(target, { throwIfNoEntry: false })?.mode ?? 0o600;
    await writeAtomically(
      target,
      async (handle) => {
        await handle.writeFile(after, 'latin1');
        await handle.chmod(mode & 0o777);
      },
      { mode: 0o600 },
    );
  } catch (cause) {
    throw accessError('MESH_ERR_ACCESS_FILE', `Could not write ${file}.`, { cause });
  }
}

/** sshd ignores a key file that other users can write to (StrictModes). */
function assertStrictModes(file: string): void {
  try {
    assertSafePath(file, 'The file');
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw accessError(
      'MESH_ERR_ACCESS_FILE',
      `sshd ignores the keys in this file: ${error.message}`,
      {
        hint: 'Review the file, then remove write access for other users with `chmod go-w`.',
      },
    );
  }
}
