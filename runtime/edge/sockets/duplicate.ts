/**
 * Duplicates a socket's file descriptor. Node has no dup(2), so the process sends the descriptor to
 * itself over a Unix socket.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import type { Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import {
  IPC,
  SERVER,
  bindings,
  missingPart,
  type Listening,
  type ListeningHandle,
  type PipeHandle,
} from './node-handles.ts';

type Duplicate = (handle: ListeningHandle) => Promise<ListeningHandle | null>;

/**
 * Created once and never closed, because the accepted end has two handles and closing both is
 * unsafe.
 */
let duplicateBySelf: Promise<Duplicate | null> | undefined;

/** Returns null if this system or Node version cannot duplicate descriptors. */
export async function duplicate(handle: ListeningHandle): Promise<ListeningHandle | null> {
  // A worker thread can exit before its process, which would close those handles.
  if (!isMainThread || missingPart) return null;
  duplicateBySelf ??= connectToSelf().catch(() => {
    // This can fail on a full disk, for example. A server also works with one handle.
    return null;
  });
  return (await duplicateBySelf)?.(handle) ?? null;
}

/** Duplicates a server's socket. Also returns null if the server is not listening. */
export const duplicateOf = async (server: Server): Promise<ListeningHandle | null> => {
  const { _handle: handle } = server as unknown as Listening;
  return handle ? duplicate(handle) : null;
};

async function connectToSelf(): Promise<Duplicate | null> {
  // A private directory keeps other users from connecting.
  const folder = mkdtempSync(join(tmpdir(), 'mesh-'));
  const listener = new bindings.Pipe(SERVER);
  try {
    const path = join(folder, 'self');
    const accepted = new Promise<PipeHandle | undefined>((resolve) => {
      listener.onconnection = (_status, handle) => resolve(handle as PipeHandle | undefined);
    });
    const sender = new bindings.Pipe(IPC);
    const request = new bindings.PipeConnectWrap();
    const connected = new Promise<number>((resolve) => (request.oncomplete = resolve));
    if (listener.bind(path) !== 0 || listener.listen(1) !== 0) return null;
    // libuv queues a write until it has connected, and drops it if its socket closes meanwhile. Each
    // later caller would then get the next caller's socket.
    if (sender.connect(request, path) !== 0 || (await connected) !== 0) return null;
    const end = await accepted;
    // An accepted handle cannot receive descriptors, so reopen it as an IPC pipe.
    const receiver = new bindings.Pipe(IPC);
    return end && receiver.open(end.fd) === 0 ? sendThrough(sender, receiver) : null;
  } finally {
    listener.close();
    rmSync(folder, { recursive: true, force: true });
  }
}

function sendThrough(sender: PipeHandle, receiver: PipeHandle): Duplicate {
  const waiting: ((handle: ListeningHandle | null) => void)[] = [];
  receiver.onread = () => {
    const { pendingHandle = null } = receiver;
    receiver.pendingHandle = null;
    waiting.shift()?.(pendingHandle);
    return undefined;
  };
  receiver.readStart();
  receiver.unref();
  return (handle) =>
    new Promise((resolve) => {
      // The kernel ends a read after each descriptor, so each read matches one write.
      if (sender.writeLatin1String(new bindings.WriteWrap(), ' ', handle) === 0)
        waiting.push(resolve);
      else resolve(null);
    });
}
