import { connectControl } from '../../../mesh/control/client.ts';
import { serverProblems } from '../../../mesh/servers/server-problems.ts';
import { counted } from '../../../library/commands/output/format.ts';
import { asCoded } from '../../../library/commands/errors.ts';

/** The `mesh doctor` check for the servers of a running mesh. Never rejects. */
export async function checkServers(home: string) {
  const check = 'machines';
  try {
    const servers = await connectControl(home).machines();
    const notes = serverProblems(servers);
    if (servers.length === 0) return [];
    if (notes.length > 0)
      return [
        {
          check,
          verdict: 'failed' as const,
          found: notes.join(' '),
          advice: 'See `mesh node ls`.',
        },
      ];
    const found = `${counted(servers.length, 'server')}; all are reachable, have free space, and their clocks agree`;
    return [{ check, verdict: 'ok' as const, found, advice: null }];
  } catch (thrown) {
    const { message, hint } = asCoded(thrown);
    return [{ check, verdict: 'failed' as const, found: message, advice: hint }];
  }
}
