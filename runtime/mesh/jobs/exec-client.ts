/**
 * A local proxy for a command that runs on another server. It relays the command's streams and exit
 * code.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { constants } from 'node:os';
import { createInterface } from 'node:readline';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { FromCommand, ToCommand } from './server-exec.ts';

async function relay(server: string, port: number, token: string): Promise<number> {
  const { stdin, stdout, stderr } = process;
  const socket = connect({ host: '127.0.0.1', port, noDelay: true });
  const send = (message: ToCommand): boolean => socket.write(`${JSON.stringify(message)}\n`);
  const isTerminal = stdin.isTTY && stdout.isTTY;
  socket.write(token);
  send({ size: isTerminal ? [stdout.rows, stdout.columns] : null });
  if (isTerminal) stdin.setRawMode(true);
  stdin
    .on('data', (chunk: Buffer) => send(chunk.toString('base64')) || stdin.pause())
    .on('end', () => send(null));
  socket.on('drain', () => stdin.resume());
  let why = 'the connection was closed';
  try {
    for await (const line of createInterface({ input: socket })) {
      const message = JSON.parse(line) as FromCommand;
      if ('exitCode' in message)
        return message.exitCode ?? 128 + constants.signals[message.signal ?? 'SIGKILL'];
      const output = 'fd' in message && message.fd === 1 ? stdout : stderr;
      if ('error' in message) why = message.error;
      else if (!output.write(message.bytes, 'base64')) await once(output, 'drain');
    }
  } catch (error) {
    why = errorMessage(error);
  } finally {
    socket.destroy();
    stdin.destroy();
  }
  stderr.write(
    `error: Could not run the command on ${server}, which stores the app's data: ${why}\n`,
  );
  return 1;
}

export async function main(): Promise<void> {
  const [server = '', port] = process.argv.slice(2);
  process.exitCode = await relay(server, Number(port), process.env['MESH_EXEC_TOKEN'] ?? '');
}

if (import.meta.main) await main();
