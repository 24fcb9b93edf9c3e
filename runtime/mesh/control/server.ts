import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { ensureHome } from '../../system/home.ts';
import { controlError } from '../../system/socket/errors.ts';
import { isListening } from '../../system/socket/is-listening.ts';
import { serveSocket, type SocketServer } from '../../system/socket/socket-server.ts';
import type { MeshControl } from './mesh-control.ts';
import { MESH_API } from './operations.ts';

export type ControlServer = SocketServer;

export interface ControlServerOptions {
  /** The state directory. The socket is `mesh.sock` inside it. */
  readonly home: string;
  /** Called for errors without a code, which indicate bugs. Default: they are ignored. */
  readonly onDefect?: (error: unknown) => void;
}

/**
 * Serves the control API on the socket in the state directory, replacing a stale socket file.
 * Rejects with MESH_ERR_CONTROL_ALREADY_RUNNING if the socket is in use, or
 * MESH_ERR_CONTROL_HOME_UNUSABLE if it cannot be created.
 */
export async function serveControl(
  control: MeshControl,
  { home: folder, onDefect = () => undefined }: ControlServerOptions,
): Promise<ControlServer> {
  const { home, socket } = ensureHome(folder);
  const isFree = async (path: string): Promise<void> => {
    if (!(await isListening(path))) return;
    throw controlError(
      'MESH_ERR_CONTROL_ALREADY_RUNNING',
      `A mesh is already running in ${home}.`,
      {
        details: { home },
      },
    );
  };
  try {
    return await serveSocket(control, socket, { ...MESH_API, onDefect, isFree });
  } catch (cause) {
    if (codeOf(cause)?.startsWith('MESH_ERR_') === true) throw cause;
    const found = errorMessage(cause);
    throw controlError(
      'MESH_ERR_CONTROL_HOME_UNUSABLE',
      `Could not create the control socket in ${home}: ${found}.`,
      { cause },
    );
  }
}
