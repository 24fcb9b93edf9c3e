import { existsSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { connectControl } from '../../mesh/control/client.ts';
import type { LogRequest } from '../../mesh/control/mesh-control.ts';
import { homePaths } from '../../system/home.ts';
import type { LogFilesOnDisk } from '../../workload/logs/log-files.fs.ts';
import type { Invocation } from '../command.ts';
import type { Output } from '../../library/commands/output/output.ts';

type Files = Pick<LogFilesOnDisk, 'follow'>;

/** Warns about unreachable servers, whose data is missing from the output. */
export function noteUnreachable(out: Output, servers: readonly string[]): void {
  for (const name of servers)
    out.note(`${name} is unreachable, so its data is missing from this output.`);
}

/**
 * Awaits a query to all servers, and meanwhile warns about unreachable servers and other server
 * problems.
 */
export async function withServerWarnings<Answer>(
  { home, out }: Invocation,
  query: Promise<Answer>,
): Promise<Answer> {
  const isSingleServer = !existsSync(homePaths(home).server);
  const unreachable = isSingleServer ? [] : connectControl(home).silentMachines();
  const [result, servers] = await Promise.all([query, unreachable]);
  if (!isSingleServer) {
    const { serverProblems } = await import('../../mesh/servers/server-problems.ts');
    for (const note of serverProblems(await connectControl(home).machines())) out.note(note);
  }
  noteUnreachable(out, servers);
  return result;
}

/** Reads the logs of all servers, or only the local ones if the mesh is not running here. */
export const logsOfAllServers = (
  { home, out }: Invocation,
  request: Pick<LogRequest, 'app' | 'isAccess' | 'isFollowing'>,
  files: Files,
): Files => ({
  async *follow(group, selection) {
    const { signal, lines = 0, sinceMs } = selection;
    try {
      const steps = connectControl(home).logs({ ...request, lines, sinceMs }, signal);
      for await (const step of steps) {
        noteUnreachable(out, step.silent);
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
