/** Tests for `mesh doctor` that forwarded ports carry large transfers whole. */
import { createHash, hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { openTestNetwork } from './own-ports.ts';

/** More than all buffers on the way can hold. */
const TRANSFER_BYTES = 20_000_000;
/** After each piece of 64 KiB. A database or a git server reads about as fast. */
const READ_PAUSE_MS = 2;
const STALL_TIMEOUT_MS = 15_000;
const HOST = '127.0.0.1';
const INNER_PORT = 8000;

/** The sender keeps its side open, because closing it can flush bytes that were stuck. */
export async function sendToSlowReader(from: Socket, to: Socket): Promise<void> {
  const sent = randomBytes(TRANSFER_BYTES);
  const received = createHash('sha256');
  let length = 0;
  using stalled = setTimeout(
    () => to.destroy(new Error(`it stopped after ${length} bytes`)),
    STALL_TIMEOUT_MS,
  );

  from.write(sent);
  for await (const piece of to.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    received.update(piece);
    length += piece.length;
    if (length >= sent.length) break;
    stalled.refresh();
    await pause(READ_PAUSE_MS);
  }

  if (received.digest('hex') !== hash('sha256', sent))
    throw new Error(`${length} bytes arrived, with a different hash`);
}

async function unusedPort(): Promise<number> {
  await using server = createServer().listen(0, HOST);
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

/**
 * The connection enters a network namespace as a request does, and leaves it as a link does.
 * Resolves to null if both directions work.
 */
export async function whyTransfersFail(): Promise<string | null> {
  await using cleanup = new AsyncDisposableStack();
  // Reading a socket reports its error.
  const keep = (socket: Socket): Socket =>
    cleanup.adopt(socket, () => void socket.destroy()).on('error', () => undefined);

  try {
    const server = createServer(keep).listen(0, HOST);
    cleanup.defer(() => void server.close());
    await once(server, 'listening');

    const port = await unusedPort();
    const outward = [`${INNER_PORT}:${(server.address() as AddressInfo).port}`];
    cleanup.use(await openTestNetwork({ inward: [{ host: HOST, port, to: INNER_PORT }], outward }));

    const client = keep(connect(port, HOST));
    const signal = AbortSignal.timeout(STALL_TIMEOUT_MS);
    const [accepted] = (await once(server, 'connection', { signal })) as [Socket];
    await sendToSlowReader(client, accepted);
    await sendToSlowReader(accepted, client);
    return null;
  } catch (error) {
    return codeOf(error) === 'ABORT_ERR' ? 'no connection arrived' : errorMessage(error);
  }
}
