import { connectControl } from '../../../mesh/control/client.ts';
import { serverProblems } from '../../../mesh/servers/server-problems.ts';
import type { MachineView } from '../../../mesh/servers/servers.ts';
import { VERSION } from '../../../system/version.ts';
import type { Run } from '../../command.ts';
import { age } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';
import { upgradeOrder } from './upgrade-order.ts';

const roleOf = ({ isVoter, hasStore, isLeading }: MachineView): string =>
  [
    isVoter ? (hasStore ? 'issues certificates' : 'etcd member (keeps plans)') : '',
    isLeading ? 'leads' : '',
  ]
    .filter(Boolean)
    .join(', ') || '-';

const releaseOf = ({ version, commit }: MachineView): string =>
  commit === null ? (version ?? '-') : `${version ?? '-'} (${commit})`;

function lastSeenOf({ isHere, heardAt, heardBy }: MachineView): string {
  if (isHere) return 'here';
  return heardAt ? `${age(heardAt, Date.now())} ago by ${heardBy}` : '-';
}

const FOREIGN_SHOWN = 10;

/** Lists the servers, and warns if the mesh cannot survive the loss of one. */
export const run: Run = async ({ home, out }) => {
  const servers = await connectControl(home).machines();
  if (servers.length === 0)
    out.note('The mesh runs on this server only. To let others join: mesh up --address ADDRESS.');
  if (servers.length === 0 && !out.json) return;
  out.data(servers, (rows) =>
    table(
      ['name', 'address', 'state', 'role', 'version', 'heard'],
      rows.map((row) => [
        row.name,
        row.address,
        row.state,
        roleOf(row),
        releaseOf(row),
        lastSeenOf(row),
      ]),
    ),
  );
  for (const note of serverProblems(servers)) out.note(note);
  const older = upgradeOrder(servers, VERSION);
  if (older.length > 0)
    out.note(
      `These servers do not run version ${VERSION}. Upgrade them one at a time, in this order: ${older.join(', ')}.`,
    );
  for (const key of servers.flatMap(({ foreignKeys }) => foreignKeys).slice(0, FOREIGN_SHOWN))
    out.note(
      `The etcd key ${key} was not written by a server of this mesh. Check who has write access to etcd.`,
    );
  const voters = servers.filter(({ isVoter }) => isVoter);
  if (voters.length < 3 && servers.every(({ hasStore }) => !hasStore))
    out.note(
      `The cluster state is stored only on ${voters.map(({ name }) => name).join(' and ') || 'no server'}. If ${voters.length > 1 ? 'either' : 'it'} fails, instances keep running but ` +
        'nothing can be deployed. With three servers, the mesh survives the loss of any one.',
    );
};
