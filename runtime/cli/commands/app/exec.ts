import { spawn, type StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { constants } from 'node:os';
import type { CommandLine } from '../../../../actors/workload/ports/process.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { inTerminal } from '../../../mesh/jobs/server-exec.ts';
import { homePaths } from '../../../system/home.ts';
import { programOnPath } from '../../../workload/process/program.ts';
import type { Run } from '../../command.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { onSignals } from '../../../library/commands/signals.ts';

/** The command inherits this process's stdio, and its exit code becomes ours. */
export const run: Run = async ({ home, operands, out }) => {
  const [app = '', ...command] = operands;
  const signals = onSignals();
  const isTerminal = process.stdin.isTTY && process.stdout.isTTY && !out.json;
  const terminal = isTerminal ? process.env['TERM'] : undefined;
  const request = { app, command, ...(terminal && { terminal }) };
  try {
    for await (const line of connectControl(home).exec(request, signals.signal)) {
      const child = spawn(...spawnCommand(terminal ? inTerminal(line) : line, home, out.json));
      // If this process receives a signal, the runtime terminates the command.
      const ended = once(child, 'exit') as Promise<[number | null, NodeJS.Signals | null]>;
      const [exitCode, signal] = (await Promise.race([ended, signals.second])) ?? [null, 'SIGKILL'];
      if (signals.signal.aborted) return signals.exitCode();
      if (out.json) out.data({ app, exitCode, signal }, () => '');
      return (exitCode ?? 128 + constants.signals[signal ?? 'SIGKILL']) as ExitCode;
    }
    return EXIT.failed;
  } catch (error) {
    if (signals.signal.aborted) return signals.exitCode();
    throw error;
  } finally {
    signals.release();
  }
};

function spawnCommand({ file, args, env, cwd }: CommandLine, home: string, isJson: boolean) {
  const { uid, gid } = statSync(homePaths(home).socket);
  // Run in a separate session, or the command could inject input into our terminal (TIOCSTI).
  const options = { env, cwd, detached: file !== programOnPath('script') };
  const stdio: StdioOptions = isJson ? ['inherit', 2, 2] : 'inherit';
  // Never run a command line from another user's runtime as root.
  const user = process.getuid?.() === 0 && uid !== 0 && { uid, gid };
  return [file, args, { ...options, stdio, ...user }] as const;
}
