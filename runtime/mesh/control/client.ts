import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { homePaths } from '../../system/home.ts';
import { OLDEST_RELEASE, isTooOld } from '../../system/oldest-release.ts';
import { controlError } from '../../system/socket/errors.ts';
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

/** The release that last started in a state directory, such as `0.6.0 (1a2b3c4d)`. */
function recordedRelease(home: string): string | undefined {
  try {
    return (JSON.parse(readFileSync(join(home, 'home.json'), 'utf8')) as { release: string })
      .release;
  } catch {
    // The mesh itself is asked instead.
    return undefined;
  }
}

async function refuseOldMesh(home: string): Promise<void> {
  // A mesh records its release when it starts, which saves each call a second request.
  const recorded = recordedRelease(home);
  if (recorded !== undefined && !isTooOld(recorded)) return;

  const { version, pid } = await connectSocket(homePaths(home).socket, MESH_API).info();
  if (isTooOld(version))
    throw controlError(
      'MESH_ERR_CONTROL_TOO_OLD',
      `The mesh in ${home} runs version ${version}, but this version needs ${OLDEST_RELEASE} or newer.`,
      {
        hint: `Upgrade to ${OLDEST_RELEASE} first, with the \`mesh upgrade\` of that release. Or stop the mesh, and start this version. To stop a service: systemctl stop mesh.socket mesh.service. Otherwise: kill ${pid}`,
        details: { version, pid },
      },
    );
}

/**
 * Connects to the control socket of the mesh in a state directory; see `connectSocket`. For a user
 * added with `mesh access`, the client is restricted to that user's permissions. Every method
 * rejects with MESH_ERR_CONTROL_TOO_OLD if the mesh is too old for this release.
 */
export function connectControl(home: string): ControlClient {
  const control = connectSocket(homePaths(home).socket, MESH_API, () => refuseOldMesh(home));
  const user = restrictedUser();
  const assertCurrent = async (): Promise<void> => {
    // Imported lazily, because loading zod would slow down every short command.
    if (user?.since !== undefined)
      await (await import('../access/revocation.ts')).assertUnchanged(home, user);
  };
  const limited = user === undefined ? control : limitedControl(control, user, assertCurrent);
  return { ...limited, home, close: () => undefined };
}
