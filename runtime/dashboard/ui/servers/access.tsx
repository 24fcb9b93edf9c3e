import type { CoordinatorView, PolicyEntry } from '../../../coordinator/coordinator-view.ts';
import { shortDigest } from '../../../library/inspector/ui/names.ts';
import type { AccessEnd, AccessLine } from '../views.types.ts';
import type { Severity } from '../../../library/inspector/ui/parts/severity.ts';
import { Badge } from '../../../library/inspector/ui/parts/status.tsx';
import { Unavailable, type MeshPart } from '../unavailable.tsx';
import { Table } from '../../../library/inspector/ui/parts/panel.tsx';

const GUARDS: Readonly<Record<AccessLine['guard'], { severity: Severity; label: string }>> = {
  proven: { severity: 'good', label: 'authenticated' },
  open: { severity: 'busy', label: 'open' },
  broken: { severity: 'bad', label: 'broken' },
  silent: { severity: 'idle', label: 'unused' },
};

/**
 * The connections between components and how each is secured, followed by the manifest's policies.
 */
export function Access({ view: { access, coordinator } }: MeshPart) {
  return (
    <section class="panel wide" aria-label="Access">
      <div class="bar">
        <h2>Connections</h2>
      </div>
      {!access.available ? (
        <Unavailable what="access" availability={access} />
      ) : (
        <Lines rows={access.rows} hiddenApps={access.hiddenApps} />
      )}
      {coordinator.available && coordinator.policies.length > 0 && <Policies one={coordinator} />}
    </section>
  );
}

interface LinesProps {
  readonly rows: readonly AccessLine[];
  readonly hiddenApps: number;
}

const Lines = ({ rows, hiddenApps }: LinesProps) => (
  <>
    <div class="picture flush" tabIndex={0} role="region" aria-label="Scrollable connections">
      <Table class="access" columns={['from', 'to', 'protocol', 'security']}>
        {rows.map((row) => (
          <tr key={`${row.from.name} ${row.to.name}`}>
            <th scope="row">
              <End end={row.from} />
            </th>
            <td>
              <End end={row.to} isArrived />
            </td>
            <td>
              <Badge severity={GUARDS[row.guard].severity} text={row.over} />
              <div class="soft">{GUARDS[row.guard].label}</div>
            </td>
            <td>{row.meaning}</td>
          </tr>
        ))}
      </Table>
    </div>
    {hiddenApps > 0 && (
      <p class="soft fine">
        and {hiddenApps} more apps. Run <code>mesh ps</code> to list them.
      </p>
    )}
  </>
);

const End = ({
  end,
  isArrived = false,
}: {
  readonly end: AccessEnd;
  readonly isArrived?: boolean;
}) => (
  <>
    {isArrived && (
      <span class="soft" aria-hidden="true">
        →{' '}
      </span>
    )}
    <b>{end.name}</b>
    {end.spiffeId !== null && <div class="soft mono breaks">{end.spiffeId}</div>}
  </>
);

/**
 * The identities that the current manifest issues certificates to, and the evidence each must
 * present.
 */
function Policies({ one }: { readonly one: CoordinatorView }) {
  const hidden = one.policyCount - one.policies.length;
  return (
    <>
      <h3>Policies of manifest generation {one.generation}</h3>
      <div class="picture flush" tabIndex={0} role="region" aria-label="Scrollable policies">
        <Table
          class="access policies"
          columns={['role and name', 'certificate identity', 'attested digest', 'signed by']}
        >
          {one.policies.map((policy) => (
            <Policy key={policy.identity} policy={policy} />
          ))}
        </Table>
      </div>
      {hidden > 0 && <p class="soft fine">and {hidden} more.</p>}
    </>
  );
}

const Policy = ({ policy }: { readonly policy: PolicyEntry }) => (
  <tr>
    <th scope="row">
      <span class="soft">{policy.role}</span> {policy.name}
    </th>
    <td>
      <div class="mono breaks">{policy.spiffeId}</div>
      <div class="soft breaks">{policy.san.join(', ')}</div>
    </td>
    <td>
      <code title={policy.identity}>{shortDigest(policy.identity)}</code>
    </td>
    <td>{keysOf(policy)}</td>
  </tr>
);

const keysOf = ({ nodeKeys }: PolicyEntry): string => {
  if (nodeKeys === null) return 'any agent in the manifest';
  return nodeKeys === 1 ? '1 node key' : `one of ${nodeKeys} node keys`;
};
