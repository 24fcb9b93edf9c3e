/** An app that is not isolated can read the mesh's keys and use its control socket, whatever its deployer may do. */
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { accessError } from '../../../mesh/access/errors.ts';
import type { User } from '../../../mesh/access/permissions.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Isolation } from '../../../workload/process/isolation.ts';

export const isLimitedDeployer = ({ may, apps }: User): boolean =>
  may === 'deploy' && apps !== null;

export const isolatesApps = ({ hasOwnUsers, noSandbox }: Isolation): boolean =>
  hasOwnUsers || noSandbox === null;

/** The running mesh decides, because it can have another PATH and other limits than this command. */
export async function isolationOf(home: string): Promise<Isolation> {
  try {
    return (await connectControl(home).info()).isolation;
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_CONTROL_UNREACHABLE') throw error;
    return (await import('../../../workload/process/isolation.ts')).detectIsolation();
  }
}

/** Throws MESH_ERR_ACCESS_REFUSED if the mesh cannot keep a deployer to their apps. */
export function assertIsolated({ name }: User, isolation: Isolation): void {
  if (isolatesApps(isolation)) return;
  throw accessError(
    'MESH_ERR_ACCESS_REFUSED',
    `${name} cannot be a deployer of single apps, because this mesh cannot isolate apps: ${isolation.noSandbox?.reason}.`,
    {
      hint: `${isolation.noSandbox?.advice}\nOr run the mesh as root, or trust ${name} with everything: --all-apps`,
    },
  );
}
