import { existsSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { connectControl } from '../../mesh/control/client.ts';
import type { LogRequest } from '../../mesh/control/mesh-control.ts';
import { serverProblems } from '../../mesh/servers/server-problems.ts';
import { homePaths } from '../../system/home.ts';
import type { LogFilesOnDisk } from '../../workload/logs/log-files.fs.ts';
import type { Invocation } from '../command.ts';
import type { Output } from './output.ts';

type Files = Pick<LogFilesOnDisk, 'follow'>;

/** Warns about unreachable servers, whose data is missing from the output. */
export function noteSilent(out: Output, machines: readonly string[]): void {
  for (const name of machines)
    out.note(`${name} is unreachable, so its data is missing from this output.`);
}

/**
 * Awaits a query to all servers, and meanwhile warns about unreachable servers and other server
 * problems.
 */
export async function noteMissing<Answer>(
  { home, out }: Invocation,
  ask: Promise<Answer>,
): Promise<Answer> {
  const isAlone = !existsSync(homePaths(home).machine);
  const silent = isAlone ? [] : connectControl(home).silentMachines();
  const [answer, machines] = await Promise.all([ask, silent]);
  if (!isAlone)
    for (const note of serverProblems(await connectControl(home).machines())) out.note(note);
  noteSilent(out, machines);
  return answer;
}

/** Reads the logs of all servers, or only the local ones if the mesh is not running here. */
export const logsOfAll = (
  { home, out }: Invocation,
  request: Pick<LogRequest, 'app' | 'isAccess' | 'isFollowing'>,
  files: Files,
): Files => ({
  async *follow(group, selection) {
    const { signal, lines = 0, sinceMs } = selection;
    try {
      const steps = connectControl(home).logs({ ...request, lines, sinceMs }, signal);
      for await (const step of steps) {
        noteSilent(out, step.silent);
        yield* step.lines;
      }
    } catch (error) {
      if (signal?.aborted === true) return;
      if (codeOf(error) !== 'MESH_ERR_CONTROL_UNREACHABLE') throw error;
      out.note('The mesh is not running here, so only the logs of this server are shown.');
      yield* files.follow(group, selection);
    }
  },
});
