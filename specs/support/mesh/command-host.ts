/** The command `mesh` in one process, line after line: its start costs more than most lines do. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { minimalEnv } from '../run-folder.ts';
import type { MeshRun } from './command.ts';

const PROGRAM = fileURLToPath(import.meta.url);

export type CommandHost = ReturnType<typeof startCommandHost>;

/** Starts it in that folder, with stdin closed. */
export function startCommandHost(cwd: string) {
  const env = { ...minimalEnv(), NO_COLOR: '1' };
  const child = fork(PROGRAM, [], { cwd, env, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
  const ended = once(child, 'exit');
  return {
    /** Runs one line to its end; the next one waits. */
    run: async (args) => {
      child.send(args);
      const [result] = (await Promise.race([once(child, 'message'), ended])) as unknown[];
      if (typeof result === 'object' && result !== null) return result as MeshRun;
      throw new Error(`Its process ended during: mesh ${args.join(' ')}`);
    },
    [Symbol.asyncDispose]: async () => {
      child.disconnect();
      await ended;
    },
  };
}

async function main(): Promise<void> {
  const { runCli } = await import('../../../runtime/cli/program.ts');
  let output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'])
    process[name].write = (text) => {
      output[name] += String(text);
      return true;
    };
  const run = async (args: readonly string[]): Promise<void> => {
    output = { stdout: '', stderr: '' };
    const exitCode = await runCli(args);
    // Each run listens anew.
    for (const stream of [process.stdout, process.stderr]) stream.removeAllListeners('error');
    process.send?.({ exitCode, ...output });
  };
  process.on('message', (args) => void run(args as readonly string[]));
}

if (process.argv[1] === PROGRAM) await main();
