import { connectControl } from '../../../mesh/control/client.ts';
import type { Run } from '../../command.ts';
import { withServerWarnings } from '../../output/all-servers.ts';
import { age } from '../../../library/commands/output/format.ts';
import { formatCertificate, hasIdentities } from '../../output/identity-text.ts';

/** Lists the instances in a table that fits 80 columns. The JSON output contains every field. */
export const run: Run = async (invocation) => {
  const { home, out } = invocation;
  const rows = await withServerWarnings(invocation, connectControl(home).ps());
  if (rows.length === 0)
    out.note('No instances are running. To deploy an app: mesh run shop ./shop');
  if (rows.length === 0 && !out.json) return;
  const { table } = await import('../../../library/commands/output/table.ts');
  const hasCertificates = hasIdentities(rows);
  out.data(rows, (rows) =>
    table(
      [
        'instance',
        'node',
        'state',
        'port',
        'version',
        'restarts',
        'age',
        ...(hasCertificates ? ['cert'] : []),
      ],
      rows.map((row) => [
        row.instance,
        row.node,
        row.state,
        row.port ?? (row.socket === undefined ? '-' : 'socket'),
        row.version,
        row.restarts,
        age(row.since, Date.now()),
        ...(hasCertificates ? [formatCertificate(row, Date.now())] : []),
      ]),
    ),
  );
};
