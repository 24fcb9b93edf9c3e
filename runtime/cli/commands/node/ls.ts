import { connectControl } from '../../../mesh/control/client.ts';
import { machineNotes } from '../../../mesh/servers/machine-notes.ts';
import type { MachineView } from '../../../mesh/servers/servers.ts';
import { VERSION } from '../../../system/version.ts';
import type { Run } from '../../command.ts';
import { age } from '../../output/format.ts';
import { table } from '../../output/table.ts';
import { upgradeOrder } from './upgrade-order.ts';

const roleOf = ({ isVoter, hasStore, isLeading }: MachineView): string =>
  [isVoter ? (hasStore ? 'issues certificates' : 'keeps plans') : '', isLeading ? 'leads' : '']
    .filter(Boolean)
    .join(', ') || '-';

const releaseOf = ({ version, commit }: MachineView): string =>
  commit === null ? (version ?? '-') : `${version ?? '-'} (${commit})`;

/** Older releases do not report when a server was last seen. */
function heardOf({ isHere, heardAt, heardBy }: MachineView): string {
  if (isHere) return 'here';
  return heardAt ? `${age(heardAt, Date.now())} ago by ${heardBy}` : '-';
}

const FOREIGN_SHOWN = 10;

/** Lists the servers, and warns if the mesh cannot survive the loss of one. */
export const run: Run = async ({ home, out }) => {
  const machines = await connectControl(home).machines();
  if (machines.length === 0)
    out.note('The mesh runs on this machine only. To add others: mesh up --address ADDRESS.');
  if (machines.length === 0 && !out.json) return;
  out.data(machines, (rows) =>
    table(
      ['name', 'address', 'state', 'role', 'version', 'heard'],
      rows.map((row) => [
        row.name,
        row.address,
        row.state,
        roleOf(row),
        releaseOf(row),
        heardOf(row),
      ]),
    ),
  );
  for (const note of machineNotes(machines)) out.note(note);
  const older = upgradeOrder(machines, VERSION);
  if (older.length > 0)
    out.note(
      `Not of version ${VERSION}: upgrade them one after the other, in this order: ${older.join(', ')}.`,
    );
  for (const key of machines.flatMap(({ foreignKeys }) => foreignKeys).slice(0, FOREIGN_SHOWN))
    out.note(`No machine of this mesh has written ${key} in etcd: find out who can write there.`);
  const voters = machines.filter(({ isVoter }) => isVoter);
  if (voters.length < 3 && machines.every(({ hasStore }) => !hasStore))
    out.note(
      `Plans are kept on ${voters.map(({ name }) => name).join(' and ') || 'no machine'} only: without ${voters.length > 1 ? 'either' : 'it'} instances go on, and ` +
        'nothing can be deployed. With three machines, any one of them may be lost.',
    );
};
