/**
 * Resolves a command to an executable, and explains in advance why it cannot be executed. The
 * kernel's errors are less precise (ENOENT can also mean a missing interpreter), and execvp(3)
 * passes any file that it cannot execute to /bin/sh. The checks are synchronous: they are about ten
 * calls of a microsecond each, and ten thread pool round trips would take longer than the spawn
 * itself.
 */
import {
  accessSync,
  closeSync,
  constants,
  openSync,
  readdirSync,
  readSync,
  statSync,
} from 'node:fs';
import { isAbsolute, join, relative, resolve } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { processError } from '../../../machines/workload/process-errors.ts';

/** Searched when the instance's environment has no PATH. */
export const PATH_DEFAULT = '/usr/local/bin:/usr/bin:/bin';

/**
 * Enough for the e_machine field of an ELF header and for the longest "#!" line (BINPRM_BUF_SIZE).
 */
const HEAD_BYTES = 256;
const ELF_MACHINES: { readonly [arch: string]: readonly number[] } = {
  // EM_X86_64 and EM_386; EM_AARCH64 and EM_ARM (elf.h).
  x64: [62, 3],
  arm64: [183, 40],
};

export interface ProgramRequest {
  readonly instance: string;
  /** A path (relative to `cwd`), or a name to search for. */
  readonly command: string;
  readonly path: string | undefined;
  readonly cwd: string;
}

/** Finds a tool, by default on the runtime's own PATH. Returns null if it is missing. */
export function programOnPath(name: string, path = process.env['PATH']): string | null {
  const found = candidatesOf({ instance: '', command: name, path, cwd: '/' });
  return found.find((candidate) => refusalOf(candidate) === null) ?? null;
}

/**
 * Returns the absolute path to execute. Throws MESH_ERR_PROCESS_PROGRAM_MISSING or
 * MESH_ERR_PROCESS_NOT_EXECUTABLE.
 */
export function resolveProgram(request: ProgramRequest): string {
  const { command, cwd, instance } = request;
  let reason: string | undefined;
  for (const candidate of candidatesOf(request)) {
    const refusal = refusalOf(candidate);
    if (refusal === 'missing') continue;
    if (refusal === null) return candidate;
    reason ??= `${candidate} ${refusal}`;
  }
  const details = { instance, command, cwd };
  if (reason !== undefined)
    throw processError(
      'MESH_ERR_PROCESS_NOT_EXECUTABLE',
      `Starting ${instance} failed: ${reason}.`,
      { details },
    );
  // Fall back to the mesh's own Node, which is newer than the version on many servers.
  if (command === 'node') return process.execPath;
  const where = command.includes('/') ? 'at that path' : `on PATH ${request.path ?? PATH_DEFAULT}`;
  throw processError(
    'MESH_ERR_PROCESS_PROGRAM_MISSING',
    `Starting ${instance} failed: the program "${command}" was not found ${where}.`,
    { details },
  );
}

function candidatesOf({ command, path, cwd }: ProgramRequest): string[] {
  if (command === '' || command.includes('\0')) return [];
  if (command.includes('/')) return [resolve(cwd, command)];
  return (path ?? PATH_DEFAULT).split(':').map((folder) => {
    const base = isAbsolute(folder) ? folder : resolve(cwd, folder);
    return join(base, command);
  });
}

/**
 * Returns null if the file is executable, `missing` if it does not exist, or else a reason to
 * append to the file name.
 */
function refusalOf(file: string): string | null {
  try {
    // Most candidates on a PATH are missing, and throwing is slow.
    const facts = statSync(file, { throwIfNoEntry: false });
    if (facts === undefined) return 'missing';
    if (!facts.isFile()) return 'is not a regular file';
    accessSync(file, constants.X_OK);
    return formatRefusalOf(file);
  } catch (error) {
    const code = codeOf(error);
    if (code === 'ENOENT' || code === 'ENOTDIR') return 'missing';
    if (code === 'EACCES') return 'is not executable (no permission, or mounted noexec)';
    if (code === 'ELOOP' || code === 'ENAMETOOLONG') return `cannot be resolved (${code})`;
    throw error;
  }
}

function formatRefusalOf(file: string): string | null {
  // The formats below are those of Linux. The client also runs on macOS, whose programs are Mach-O.
  if (process.platform !== 'linux') return null;
  const head = readHead(file);
  // A program may be executable but not readable, in which case only the kernel can check its
  // format.
  if (head === null) return null;
  if (head.subarray(0, 2).toString('latin1') === '#!') return shebangRefusalOf(head);
  if (hasForeignFormats()) return null;
  if (head.subarray(0, 4).toString('latin1') !== '\x7fELF')
    return 'is neither an ELF program nor a script that starts with "#!"';
  const machine = head.readUInt16LE(18);
  const machines = ELF_MACHINES[process.arch];
  return machines === undefined || machines.includes(machine)
    ? null
    : `is an ELF program for another architecture (${machine})`;
}

function readHead(file: string): Buffer | null {
  const head = Buffer.alloc(HEAD_BYTES);
  using opened = new DisposableStack();
  try {
    const fd = opened.adopt(openSync(file, 'r'), closeSync);
    readSync(fd, head, 0, HEAD_BYTES, 0);
    return head;
  } catch (error) {
    if (codeOf(error) === 'EACCES') return null;
    throw error;
  }
}

function shebangRefusalOf(head: Buffer): string | null {
  const [line = ''] = head
    .subarray(2)
    .toString('utf8')
    .split(/[\n\0]/, 1);
  const [interpreter = ''] = line.trim().split(/[ \t]/, 1);
  if (interpreter === '') return 'has a "#!" line without an interpreter';
  try {
    accessSync(interpreter, constants.X_OK);
    return null;
  } catch (error) {
    return `uses the interpreter "${interpreter}", which cannot be executed (${codeOf(error)})`;
  }
}

/**
 * Whether additional executable formats are registered with the kernel (binfmt_misc: qemu, Java,
 * wine).
 */
function hasForeignFormats(): boolean {
  try {
    const entries = readdirSync('/proc/sys/fs/binfmt_misc');
    return entries.some((entry) => entry !== 'register' && entry !== 'status');
  } catch {
    // binfmt_misc is not mounted or not accessible, so assume that there are no additional formats.
    return false;
  }
}

/** Whether `path` is `folder` or is inside it. */
export const isIn = (folder: string, path: string): boolean => {
  const relativePath = relative(folder, path);
  return relativePath === '' || (!relativePath.startsWith('..') && !isAbsolute(relativePath));
};
