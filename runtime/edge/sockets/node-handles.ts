/**
 * The internal handles behind `node:net` sockets. They are not a stable Node API, so only this
 * folder uses them.
 */
import { Server } from 'node:net';

/** A pending write, connect or shutdown. */
export interface Request {
  oncomplete?: (status: number) => void;
  /** The bytes being written, referenced here so that they are not garbage collected. */
  piece?: Uint8Array;
}

export interface Peer {
  address: string | undefined;
  family: string | undefined;
  port: number | undefined;
}

export interface Handle {
  onread: () => Uint8Array | undefined;
  useUserBuffer(buffer: Uint8Array): void;
  readStart(): number;
  readStop(): number;
  /** `sent` is a handle whose descriptor is passed along. This requires an `IPC` pipe. */
  writeLatin1String(request: Request, text: string, sent?: ListeningHandle): number;
  writeBuffer(request: Request, bytes: Uint8Array): number;
  shutdown(request: Request): number;
  close(): void;
  connect(request: Request, address: string, port?: number): number;
  /** The remaining methods exist only for TCP. */
  connect6(request: Request, host: string, port: number): number;
  getpeername?: (peer: Peer) => number;
  setNoDelay?: (isOn: boolean) => number;
  reset?: () => number;
}

export interface ListeningHandle extends Pick<Handle, 'setNoDelay' | 'close'> {
  onconnection: (status: number, handle?: Handle) => void;
  listen(backlog: number): number;
}

/** A Unix socket. */
export interface PipeHandle extends Handle, ListeningHandle {
  readonly fd: number;
  bind(path: string): number;
  open(fd: number): number;
  unref(): void;
  /** The handle whose descriptor arrived with the last read. */
  pendingHandle?: ListeningHandle | null;
}

interface Bindings {
  readonly WriteWrap: new () => Request;
  readonly ShutdownWrap: new () => Request;
  readonly TCP: new (kind: number) => Handle;
  readonly TCPConnectWrap: new () => Request;
  readonly Pipe: new (kind: number) => PipeHandle;
  readonly PipeConnectWrap: new () => Request;
  /** The results of the last read and write, at the two indexes below. */
  readonly streamBaseState: Int32Array;
  readonly kReadBytesOrError: number;
  readonly kLastWriteWasAsync: number;
}

export interface Listening {
  readonly _handle?: ListeningHandle | null;
  _connections: number;
  _emitCloseIfDrained(): void;
}

function findBindings(): object {
  const { binding } = process as unknown as { binding?: (name: string) => object };
  const { noDeprecation } = process;
  // Suppress the DEP0111 warning. Users cannot act on it, and the edge has a fallback.
  Reflect.set(process, 'noDeprecation', true);
  try {
    const parts = ['pipe_wrap', 'tcp_wrap', 'stream_wrap'].map((name) => binding?.(name));
    return Object.assign({}, ...parts) as object;
  } catch {
    // `missingPart` reports the failure.
    return {};
  } finally {
    Reflect.set(process, 'noDeprecation', noDeprecation);
  }
}

/** Use only if `missingPart` is undefined. */
export const bindings = findBindings() as Bindings;

const STREAM =
  'onread useUserBuffer readStart readStop writeLatin1String writeBuffer shutdown close connect listen';

function firstMissing(owner: string, object: object, names: string): string | undefined {
  const name = names.split(' ').find((one) => !(one in object));
  return name && `${owner}.${name}`;
}

/**
 * The first internal API that this Node version lacks. If it is set, the edge uses only `node:net`.
 */
export const missingPart =
  firstMissing(
    'binding',
    bindings,
    'TCP TCPConnectWrap Pipe PipeConnectWrap WriteWrap ShutdownWrap',
  ) ??
  firstMissing('binding', bindings, 'streamBaseState kReadBytesOrError kLastWriteWasAsync') ??
  firstMissing('TCP', bindings.TCP.prototype, `${STREAM} connect6 getpeername setNoDelay reset`) ??
  firstMissing('Pipe', bindings.Pipe.prototype, `${STREAM} fd bind open unref`) ??
  firstMissing('Server', new Server(), '_handle _connections _emitCloseIfDrained');

/** Handle types. */
export const CONNECTION = 0;
export const SERVER = 1;
export const IPC = 2;
