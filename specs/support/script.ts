import { spawn } from 'node:child_process';
import { startDeadline } from './deadline.ts';

/** How a child process ended. */
export interface ScriptEnd {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Runs a module's text in a process of its own. `import.meta.url` there is not a file's: give the
 * addresses of what it imports as text.
 */
export function runScript(text: string): Promise<ScriptEnd> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, ['--input-type=module', '-e', text], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk: Buffer) => (stdout += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
    child.on('error', reject);
    // A script that ends by no means is one of the faults that are looked for.
    const isOver = startDeadline();
    const timer = setInterval(() => isOver() && child.kill('SIGKILL'), 100);
    child.on('close', (code, signal) => {
      clearInterval(timer);
      resolve({ code, signal, stdout, stderr });
    });
  });
}
