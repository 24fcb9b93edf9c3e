import { homePaths } from '../../system/home.ts';
import { readHomeRecord } from '../../system/home-record.ts';
import { controlError } from '../../system/socket/errors.ts';
import { isListening } from '../../system/socket/is-listening.ts';

/**
 * Rejects with MESH_ERR_CONTROL_TOO_OLD if a mesh of 0.6.0 or earlier runs in `home`. That mesh opens the peer's
 * store whenever it logs an event, and cannot once this release has converted the store.
 */
export async function refuseOlderMesh(home: string): Promise<void> {
  const { release = '' } = readHomeRecord(home) ?? {};
  if (/^0\.[1-6]\./.test(release) && (await isListening(homePaths(home).socket)))
    throw controlError(
      'MESH_ERR_CONTROL_TOO_OLD',
      `The mesh in ${home} runs version ${release}, which could not read its messages once this version has opened them.`,
      { hint: 'Upgrade or stop that mesh first.' },
    );
}
