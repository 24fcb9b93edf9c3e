/** The command `mesh` as a process of its own: what a user's shell would see. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { MESH_MAIN, meshArgs } from '../bundled.ts';
import { minimalEnv } from '../run-folder.ts';
import { nextOutput, untilPrinted } from '../until.ts';

export { MESH_MAIN };

export type MeshRun = Awaited<ReturnType<typeof mesh>>;

export interface MeshRunOptions {
  /** Working folder. */
  readonly cwd: string;
  /** Added to an environment without colours and without settings. */
  readonly env?: Readonly<Record<string, string>>;
  /** Default: closed. */
  readonly stdin?: 'pipe';
  /** All that `mesh` gives it as stdin. */
  readonly input?: string;
}

/** Starts it with both streams as pipes. */
export function startMeshCommand(args: readonly string[], options: MeshRunOptions): ChildProcess {
  const env = minimalEnv();
  // A relay changes a V8 flag, so it and the other commands would keep replacing each other's compiled code.
  if (args.includes('relay')) env['NODE_COMPILE_CACHE'] += '-relay';

  return spawn(process.execPath, meshArgs(args), {
    cwd: options.cwd,
    stdio: [options.stdin ?? 'ignore', 'pipe', 'pipe'],
    env: { ...env, ...options.env },
  });
}

/** Runs it to its end. */
export async function mesh(args: readonly string[], options: MeshRunOptions) {
  const { input } = options;
  const child = startMeshCommand(args, { ...options, ...(input && { stdin: 'pipe' }) });
  if (input) child.stdin.end(input);
  const [stdout, stderr] = await Promise.all([
    text(child.stdout as NodeJS.ReadableStream),
    text(child.stderr as NodeJS.ReadableStream),
    once(child, 'exit'),
  ]);
  return { exitCode: child.exitCode, stdout, stderr };
}

/** `mesh up --json` once it serves, and what it says then. */
export async function meshUp(options: MeshRunOptions, ...args: readonly string[]) {
  const child = startMeshCommand(['up', '--json', ...args], options);
  child.stderr.resume();
  const [line] = await nextOutput(child.stdout);
  return { ...JSON.parse(String(line)), child };
}

/** Resolves to its exit code. */
export async function end(child: ChildProcess, signal: NodeJS.Signals): Promise<number | null> {
  const ended = once(child, 'exit');
  child.kill(signal);
  await ended;
  return child.exitCode;
}

/** Gathers the stderr of a child from now on. The result waits for a text in it, and gives all so far. */
export function watchStderr(child: ChildProcess): (wanted: string) => Promise<string> {
  let output = '';
  child.stderr.setEncoding('utf8').on('data', (piece) => (output += piece));
  return async (wanted) => {
    const what = () => `"${wanted}" in: ${output}`;
    await untilPrinted(child, () => output.includes(wanted), what);
    return output;
  };
}
