/** Chooses the supervision tree that `mesh tree`, `mesh inspect` and `mesh inspect record` show. */
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { restrictedUser } from '../../../mesh/access/current-user.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import {
  connectService,
  runningServices,
  type TreeControl,
} from '../../../mesh/control/standalone.ts';
import { homePaths } from '../../../system/home.ts';
import { controlError } from '../../../system/socket/errors.ts';
import { isListening } from '../../../system/socket/is-listening.ts';
import type { Invocation } from '../../command.ts';
import { text } from '../../../library/commands/option-values.ts';

const MESH = 'mesh';

/**
 * Connects to the service named with `--of`, or else to the mesh, or else to the first standalone service. Throws
 * MESH_ERR_CONTROL_UNREACHABLE if the named service is not running.
 */
export async function connectToTree({ home, options, out }: Invocation): Promise<TreeControl> {
  // Only the mesh's client applies the access rules, which deny inspection to users of `mesh access`.
  if (restrictedUser() !== undefined) return connectControl(home);
  const services = await runningServices(home);
  const hasMesh = services.length > 0 && (await isListening(homePaths(home).socket));
  const running = hasMesh ? [MESH, ...services] : services;
  const given = text(options['of']);
  const name = given ?? running[0] ?? MESH;
  if (given === undefined && running.length > 1)
    out.note(
      `Showing ${name}. To show another service: --of ${running.slice(1).map(shellWord).join(', --of ')}`,
    );
  if (name === MESH) return connectControl(home);
  if (services.includes(name)) return connectService(home, name);
  throw controlError('MESH_ERR_CONTROL_UNREACHABLE', `No service named ${name} runs in ${home}.`, {
    hint:
      running.length === 0
        ? 'Start it with the same --home, or omit --of to show the mesh.'
        : `Specify one of these with --of: ${running.join(', ')}.`,
  });
}
