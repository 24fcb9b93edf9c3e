import { homePaths } from '../../system/home.ts';
import { connectSocket } from '../../system/socket/socket-client.ts';
import { restrictedUser } from '../access/current-user.ts';
import { limitedControl } from '../access/limited-control.ts';
import type { MeshControl } from './mesh-control.ts';
import { MESH_API } from './operations.ts';

export interface ControlClient extends MeshControl {
  /** The state directory of the mesh. */
  readonly home: string;
  /** Releases the client's resources. Idempotent. */
  close(): void;
}

/**
 * Connects to the control socket of the mesh in a state directory; see `connectSocket`. For a user
 * added with `mesh access`, the client is restricted to that user's permissions.
 */
export function connectControl(home: string): ControlClient {
  const control = connectSocket(homePaths(home).socket, MESH_API);
  const user = restrictedUser();
  const assertCurrent = async (): Promise<void> => {
    // Imported lazily, because loading zod would slow down every short command.
    if (user?.since !== undefined)
      await (await import('../access/revocation.ts')).assertUnchanged(home, user);
  };
  const limited = user === undefined ? control : limitedControl(control, user, assertCurrent);
  return { ...limited, home, close: () => undefined };
}
