/**
 * Runs remote commands that refer to local files: uploads their input files first, and downloads
 * their output files.
 */
import { closeSync, existsSync, openSync, statSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { cliError } from '../errors.ts';
import { type ExitCode } from '../exit-code.ts';
import { type CommandLine, type NamedFile } from './command-line.ts';
import { type RemoteFiles } from './files.ts';

/**
 * Commands whose input files are uploaded. Coordinator commands are excluded, so that their keys
 * are never copied.
 */
const READS_FILES =
  /^(access (add|set)|cluster repair|data import|journal repair|notify add|publish|secret set|send|trust add|verify)$/;
/** Commands that write a file, with the default file name that `--out` overrides. */
const OUTPUT_FILES: Readonly<Record<string, (line: CommandLine) => string>> = {
  'data export': ({ operands: [app = ''] }) => `${app}-data.tar.gz`,
  'inspect record': () => `mesh-${new Date().toISOString().replaceAll(':', '-')}.jsonl`,
};

export interface RemoteOptions {
  /** Replaces remote paths in the output with local ones. */
  readonly rewrite?: (text: string) => string;
  /** The file descriptor to use as stdin. Default: this process's stdin. */
  readonly stdin?: number;
}

/** Runs the command on the server. */
export type RunRemote = (args: readonly string[], options: RemoteOptions) => Promise<ExitCode>;

/** Returns undefined if the command refers to no local file. */
export async function runWithFiles(
  host: string,
  line: CommandLine,
  runRemote: RunRemote,
): Promise<ExitCode | undefined> {
  // The journal stays on the server, and the edited snapshot is the last operand.
  const last = { at: line.operands.length - 1, path: line.operands.at(-1) ?? '' };
  const inputs = line.name === 'journal repair' ? [last] : line.files;
  const read = READS_FILES.test(line.name) ? inputs.filter(({ path }) => isFile(path)) : [];
  const [secret] = read;
  if (line.name === 'secret set' && secret !== undefined) return setSecret(line, secret, runRemote);
  const written = outputPathOf(line);
  if (read.length === 0 && written === undefined) return undefined;
  // Imported lazily, because most commands are short and use no files.
  const { RemoteFiles } = await import('./files.ts');
  await using files = await RemoteFiles.connect(line.out, host, appOf(line));
  const operands = [...line.operands];
  const options: Record<string, string> = process.stderr.isTTY
    ? { progress: line.out.progress }
    : {};
  const paths: (readonly [there: string, here: string])[] = [];
  const put = ({ at, path }: NamedFile, remotePath: string): void => {
    if (typeof at === 'number') operands[at] = remotePath;
    else options[at] = remotePath;
    paths.push([remotePath, path]);
  };
  for (const file of read) {
    await noteAmbiguousPath(line, files, host, file.path);
    put(file, await files.upload(file.path));
  }
  const name = basename(written ?? '');
  if (written !== undefined) put({ at: 'out', path: written }, await files.reservePath(name));
  const exitCode = await runRemote(line.with(operands, options), {
    rewrite: (text) =>
      paths.reduce(
        (result, [remotePath, localPath]) => result.replaceAll(remotePath, localPath),
        text,
      ),
  });
  if (written !== undefined && exitCode === 0) await files.fetch(name, written);
  return exitCode;
}

/** Sends the secret over stdin, so that it is never written to a temporary file on the server. */
async function setSecret(
  line: CommandLine,
  { at, path }: NamedFile,
  runRemote: RunRemote,
): Promise<ExitCode> {
  const stdin = openSync(path, 'r');
  try {
    const options = { [at]: undefined, ...(at === 'envFile' && { import: true }) };
    return await runRemote(line.with(line.operands, options), { stdin });
  } finally {
    closeSync(stdin);
  }
}

/** Tells the user which file is used if the path exists both locally and on the server. */
export async function noteAmbiguousPath(
  { out }: CommandLine,
  files: RemoteFiles,
  host: string,
  path: string,
): Promise<void> {
  // `.` and `..` exist everywhere.
  const isNamed = !/^\.{0,2}$/.test(basename(path));
  if (isNamed && (await files.has(path)))
    out.note(`Using the local ${path}, not the one on ${host}.`);
}

const isFile = (path: string): boolean =>
  statSync(path, { throwIfNoEntry: false })?.isFile() === true;

/**
 * Finds the app that the files are for, because restricted users may only send files for their own
 * apps.
 */
const appOf = ({ name, operands: [first], options: { app } }: CommandLine): string | undefined => {
  if (/^(data|secret) /.test(name)) return first;
  return typeof app === 'string' && !app.includes(',') ? app : undefined;
};

/**
 * Returns the local output path. Throws MESH_ERR_CLI_OUTPUT if it exists, before anything runs on
 * the server.
 */
function outputPathOf(line: CommandLine): string | undefined {
  const path = OUTPUT_FILES[line.name]?.(line);
  if (path === undefined) return undefined;
  const given = line.options['out'];
  // If the directory does not exist locally, the path refers to the server.
  if (typeof given === 'string' && !existsSync(dirname(given))) return undefined;
  const written = typeof given === 'string' ? given : path;
  if (!existsSync(written)) return written;
  throw cliError('MESH_ERR_CLI_OUTPUT', `${written} already exists.`);
}
