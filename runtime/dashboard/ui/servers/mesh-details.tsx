import type { CertificateView } from '../../../workload/instance-view.types.ts';
import type { CoordinatorView } from '../../../coordinator/coordinator-view.ts';
import { now, linkTo } from '../../../library/inspector/ui/store.ts';
import { ago, day, duration, shortDigest } from '../../../library/inspector/ui/names.ts';
import type { PeerLine } from '../views.types.ts';
import { isNearEnd, peerSeverity, relaySeverity, STATE_SEVERITIES } from '../severity.ts';
import type { Severity } from '../../../library/inspector/ui/parts/severity.ts';
import { Figure, Panel, Table } from '../../../library/inspector/ui/parts/panel.tsx';
import { Badge } from '../../../library/inspector/ui/parts/status.tsx';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';
import { Access } from './access.tsx';
import { MeshPicture } from './mesh-picture.tsx';
import { Unavailable, type MeshPart } from '../unavailable.tsx';

/** The collapsed section with the topology, connections, Coordinator, certificates and peers. */
export const MeshDetails = ({ view }: MeshPart) => (
  <details class="panel mesh-details">
    <summary>Access, Coordinator, certificates and peers</summary>
    <div class="stack mesh">
      <section class="panel wide" aria-label="Overview">
        <MeshPicture view={view} />
        <dl class="figures">
          <Figure name="version" value={view.version} />
          <Figure name="edge" value={view.edgeUrl} />
          <Figure name="PID" value={String(view.pid)} />
          <Figure name="state directory" value={view.home} />
        </dl>
      </section>
      <Access view={view} />
      <Coordinator view={view} />
      <Certificates view={view} />
      <Peers view={view} />
      <Relay view={view} />
    </div>
  </details>
);

function Peers({ view: { peers } }: MeshPart) {
  return (
    <Panel
      name="Peers"
      aside={peers.available && <span class="soft tally">{peers.rows.length} known</span>}
    >
      {!peers.available ? (
        <Unavailable what="peers" availability={peers} />
      ) : peers.rows.length === 0 ? (
        <p class="soft fine">No peer has been seen yet.</p>
      ) : (
        <table>
          <tbody>
            {peers.rows.map((row) => (
              <Peer key={row.peer} row={row} />
            ))}
          </tbody>
        </table>
      )}
    </Panel>
  );
}

const Peer = ({ row }: { readonly row: PeerLine }) => (
  <tr>
    <th scope="row" class="mono" title={row.peer}>
      {row.peer.length > 20 ? `${row.peer.slice(0, 12)}…` : row.peer}
    </th>
    <td>
      <Badge severity={peerSeverity(row.state, row.outcome)} text={row.state} />
    </td>
    <td class="mono">{row.address ?? ''}</td>
    <td class="soft">
      {row.lastSeenMs === null ? 'never seen' : `last seen ${ago(row.lastSeenMs, now.value)}`}
    </td>
  </tr>
);

function Relay({ view: { relay } }: MeshPart) {
  return (
    <Panel
      name="Relay"
      aside={relay.available && <Badge severity={relaySeverity(relay.state)} text={relay.state} />}
    >
      {relay.available ? (
        <p class="fine mono">{relay.address}</p>
      ) : (
        <Unavailable what="relay" availability={relay} />
      )}
    </Panel>
  );
}

const CERTIFICATES: Readonly<Record<CertificateView['state'], Severity>> = {
  obtaining: 'busy',
  valid: 'good',
  renewing: 'busy',
  expired: 'bad',
  refused: 'bad',
};

/** The mesh certificates and their expiry times. */
function Certificates({ view: { certificates } }: MeshPart) {
  return (
    <section class="panel" aria-label="Certificates">
      <div class="bar">
        <h2>Certificates</h2>
        {certificates.available && <span class="soft tally">{certificates.rows.length} shown</span>}
      </div>
      {!certificates.available ? (
        <Unavailable what="certificates" availability={certificates} />
      ) : certificates.rows.length === 0 ? (
        <p class="soft fine">No instance has requested a certificate yet.</p>
      ) : (
        <CertificateTable rows={certificates.rows} />
      )}
    </section>
  );
}

function CertificateTable({ rows }: { readonly rows: readonly CertificateView[] }) {
  return (
    <Table class="certificates" columns={['holder', 'state', 'expires']}>
      {rows.map((row) => (
        <tr key={row.instance ?? 'edge'}>
          <th scope="row">
            {row.instance === null ? 'edge' : <a href={linkTo('apps')}>{row.instance}</a>}
            {row.node !== null && <span class="soft"> on {row.node}</span>}
            {row.spiffeId !== null && <div class="soft mono breaks">{row.spiffeId}</div>}
          </th>
          <td>
            <Badge severity={CERTIFICATES[row.state]} text={row.state} />
            {row.failure !== null && <div class="soft breaks">{row.failure}</div>}
          </td>
          <td>
            <Expiry row={row} />
            {row.renewals > 0 && <div class="soft">renewed {row.renewals} times</div>}
          </td>
        </tr>
      ))}
    </Table>
  );
}

/** A certificate's expiry time, with a warning if less than a quarter of its lifetime is left. */
function Expiry({ row: { renewAt, notAfter } }: { readonly row: CertificateView }) {
  if (notAfter === null) return <span class="soft">–</span>;
  const left = Date.parse(notAfter) - now.value;
  if (left <= 0) return <Badge severity="bad" text={`expired ${duration(-left)} ago`} />;
  const isLate = isNearEnd(renewAt, notAfter, now.value);
  return (
    <span class={isLate ? 'expiry late' : 'expiry'} title={day(Date.parse(notAfter))}>
      {isLate && <Icon name="warning" />}
      in {duration(left)}
      {isLate && ', less than 25 % of its lifetime left'}
    </span>
  );
}

/** The Coordinator's state, peers and manifest history. */
function Coordinator({ view: { coordinator } }: MeshPart) {
  return (
    <section class="panel" aria-label="Coordinator">
      <div class="bar">
        <h2>Coordinator</h2>
        {coordinator.available && (
          <Badge severity={STATE_SEVERITIES[coordinator.state]} text={coordinator.state} />
        )}
      </div>
      {coordinator.available ? (
        <CoordinatorFacts one={coordinator} />
      ) : (
        <Unavailable what="Coordinator" availability={coordinator} />
      )}
    </section>
  );
}

function CoordinatorFacts({ one }: { readonly one: CoordinatorView }) {
  const { address, connections, authority } = one;
  return (
    <>
      {one.warnings.map((warning) => (
        <p class="warned" key={warning}>
          <Icon name="warning" /> {warning}
        </p>
      ))}
      {one.reason !== null && (
        <p class="warned">
          <Icon name="warning" /> {one.reason}
        </p>
      )}
      <dl class="figures">
        <Figure name="name" value={one.name} />
        <Figure name="listens on" value={address ? `${address.host}:${address.port}` : 'nothing'} />
        <Figure name="generation" value={String(one.generation ?? '–')} />
        <Figure name="connections" value={`${connections.open} open`} />
        <Figure
          name="refused"
          value={String(connections.refused)}
          isHot={connections.refused > 0}
        />
        {authority && (
          <Figure
            name="mesh CA expires"
            value={day(Date.parse(authority.mesh.notAfter))}
            title={authority.mesh.subject}
          />
        )}
      </dl>
      {one.peers.length > 0 && <CoordinatorPeers view={one} />}
      <h3>Manifest history</h3>
      <ol class="timeline">
        {one.manifests.map((row, index) => (
          <li key={row.transition} class={index === 0 ? 'good' : 'idle'}>
            <div>
              <b>{row.generation}</b> <code title={row.manifest}>{shortDigest(row.manifest)}</code>
              {index === 0 && <Badge severity="good" text="current" />}
            </div>
            <div class="soft">
              transition <code title={row.transition}>{shortDigest(row.transition)}</code>
              {row.seenAt !== null && `, seen ${day(Date.parse(row.seenAt))}`}
            </div>
          </li>
        ))}
      </ol>
      {one.manifests.length === 0 && (
        <p class="soft fine">
          No manifests are known, because the Coordinator has no state in memory.
        </p>
      )}
    </>
  );
}

function CoordinatorPeers({ view }: { readonly view: CoordinatorView }) {
  return (
    <>
      <h3>Other Coordinators</h3>
      <table>
        <tbody>
          {view.peers.map((peer) => (
            <tr key={peer.name}>
              <th scope="row">{peer.name}</th>
              <td class="mono">
                {peer.host}:{peer.port}
              </td>
              <td>
                <Badge
                  severity={
                    peer.isLive ? (peer.state ? STATE_SEVERITIES[peer.state] : 'good') : 'idle'
                  }
                  text={peer.isLive ? (peer.state ?? 'reachable') : 'unreachable'}
                />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </>
  );
}
