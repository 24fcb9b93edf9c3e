import { homePaths } from '../../system/home.ts';
import { connectSocket } from '../../system/socket/socket-client.ts';
import { currentPerson } from '../access/current-person.ts';
import { limitedControl } from '../access/limited-control.ts';
import type { MeshControl } from './mesh-control.ts';
import { MESH_API } from './operations.ts';

export interface ControlClient extends MeshControl {
  /** The state directory of the mesh. */
  readonly home: string;
  /** Frees what the client holds; idempotent. */
  close(): void;
}

/** The mesh that runs in a state folder, over its control socket; see `connectSocket`. A person of `mesh access` has it as far as he may. */
export function connectControl(home: string): ControlClient {
  const control = connectSocket(homePaths(home).socket, MESH_API);
  const person = currentPerson();
  const limited = person === undefined ? control : limitedControl(control, person);
  return { ...limited, home, close: () => undefined };
}
