import { linkTo, now } from '../../../library/inspector/ui/store.ts';
import { views } from '../store.ts';
import { ago, counted, duration, figure, timeOfDay } from '../../../library/inspector/ui/names.ts';
import type { ServerLine, ServerLoad, RoomLine } from '../views.types.ts';
import { Marks, markOf, marksText, Memory, Value, sized, Spark, YAxis } from '../apps/marks.tsx';
import { useInView } from '../in-view.ts';
import { Badge } from '../../../library/inspector/ui/parts/status.tsx';
import type { Severity } from '../../../library/inspector/ui/parts/severity.ts';
import { MeshDetails } from './mesh-details.tsx';
import { Unavailable, type Known, type MeshPart } from '../unavailable.tsx';

/** The Servers page: one card per server, followed by mesh-wide status. */
export function ServersPage() {
  const view = views.value.mesh;
  if (!view?.available)
    return (
      <section class="panel" aria-label="Servers">
        <Unavailable what="mesh" availability={view} />
      </section>
    );
  const { machines: servers } = view;
  const reachable = servers.filter(({ load }) => load !== null).length;
  return (
    <>
      <div class="title">
        <h2>Servers</h2>
        <span class="soft">
          {servers.length > 1
            ? `${reachable} of ${servers.length} reachable`
            : 'The mesh runs on one server'}
        </span>
      </div>
      <div class="three">
        {servers.map((server) => (
          <Server key={server.name} server={server} />
        ))}
      </div>
      <MeshStatus view={view} />
      <MeshDetails view={view} />
    </>
  );
}

function Server({ server }: { readonly server: ServerLine }) {
  const { name, address, load, lostSinceMs, nodes: agents } = server;
  const isSplit = agents.length > 1 || (agents[0] !== undefined && agents[0] !== name);
  return (
    <section class={load ? 'panel node' : 'panel node lost'} aria-label={name}>
      <div class="bar">
        <h2 class="large">{name}</h2>
        <Badge severity={load ? 'good' : 'bad'} text={load ? 'healthy' : 'unreachable'} />
        <span class="soft">
          {load && `up ${duration(Math.max(0, now.value - load.upSinceMs))}`}
          {!load && lostSinceMs !== null && `for ${duration(Math.max(0, now.value - lostSinceMs))}`}
        </span>
        {address !== null && <code class="push soft">{address}</code>}
      </div>
      {load ? <Load load={load} /> : <Lost server={server} />}
      {load && isSplit && (
        <p class="fine">
          This server runs {counted(agents.length, 'agent')}: {agents.join(', ')}
        </p>
      )}
      <Apps server={server} />
    </section>
  );
}

const Lost = ({ server: { name, lostSinceMs } }: { readonly server: ServerLine }) => (
  <div class="lost-text">
    <p>
      {lostSinceMs !== null && `Unreachable since ${timeOfDay(lostSinceMs)}. `}
      Its apps are started on the other servers.
    </p>
    <p class="soft">Check it with:</p>
    <code class="command-line">{`ssh ${name} mesh doctor`}</code>
  </div>
);

const Load = ({
  load: { cores, cpuPercent, memory, disk, trend },
}: {
  readonly load: ServerLoad;
}) => (
  <>
    <div class="load">
      <p>
        <span class="unit">CPU</span>
        <span>
          {cpuPercent === null ? '–' : `${figure(cpuPercent)} % `}
          <span class="unit">of {counted(cores, 'core')}</span>
        </span>
      </p>
      <div class="plot">
        <YAxis max={100} unit="%" />
        <Spark series={trend} max={100} points={180} width={240} height={56} isWide />
      </div>
    </div>
    <dl class="room">
      <Room name="memory" room={memory} />
      {disk && <Room name="disk" room={disk} />}
    </dl>
  </>
);

function Room({ name, room }: { readonly name: string; readonly room: RoomLine }) {
  const total = sized(room.totalBytes);
  // Show both numbers in the total's unit.
  const used = (room.usedBytes / room.totalBytes) * total.value;
  return (
    <div>
      <dt>{name}</dt>
      <dd class="track">
        <span style={{ width: `${(100 * room.usedBytes) / room.totalBytes}%` }} />
      </dd>
      <dd class="num">
        {figure(used)}{' '}
        <span class="unit">
          of {figure(total.value)} {total.unit}
        </span>
      </dd>
    </div>
  );
}

function Apps({ server: { apps, load } }: { readonly server: ServerLine }) {
  // The apps on an unreachable server are unknown.
  if (apps.length === 0 && load === null) return null;
  if (apps.length === 0) return <p class="soft fine">No apps run on this server.</p>;
  return (
    <table class="plain-table">
      <thead class="sr">
        <tr>
          <th scope="col">app</th>
          <th scope="col">instances</th>
          <th scope="col">CPU</th>
          <th scope="col">memory</th>
        </tr>
      </thead>
      <tbody>
        {apps.map((line, index) => (
          <App key={line.app} line={line} index={index} />
        ))}
      </tbody>
    </table>
  );
}

/** In pixels. */
const ROW_HEIGHT = 33;

function App({
  line,
  index,
}: {
  readonly line: ServerLine['apps'][number];
  readonly index: number;
}) {
  const { ref, height } = useInView<HTMLTableRowElement>(index, ROW_HEIGHT);
  const { app, instances, cpuPercent, memoryBytes } = line;
  return (
    <tr ref={ref} style={height === null ? '' : `height: ${height}px`}>
      <th scope="row">
        <a href={linkTo('apps', app)}>{app}</a>
      </th>
      {height === null && (
        <>
          <td>
            <span class="sr">{marksText(instances.map((one) => markOf(one)))}</span>
            <span class="marks" aria-hidden="true">
              <Marks instances={instances} />
            </span>
          </td>
          <td class="num">
            <Value value={cpuPercent} unit="%" />
          </td>
          <td class="num">
            <Memory bytes={memoryBytes} />
          </td>
        </>
      )}
    </tr>
  );
}

interface Fact {
  readonly name: string;
  readonly severity: Severity;
  readonly text: string;
  readonly note: string;
}

/** The mesh-wide status of deployments, certificates and gossip. */
const MeshStatus = ({ view }: MeshPart) => (
  <section class="panel" aria-label="Mesh status">
    <dl class="facts-row">
      {[deployments(view), certificates(view), messages(view)].map(
        ({ name, severity, text, note }) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>
              <Badge severity={severity} text={text} />
            </dd>
            <dd class="soft">{note}</dd>
          </div>
        ),
      )}
    </dl>
    <p class="foot">
      {view.machines.length === 1 && view.machines[0]?.address === null ? (
        <>
          Add a server: start this one with <code>mesh up --address ADDRESS</code> first.
        </>
      ) : (
        <>
          Add a server: <code>mesh invite</code> prints the command to run there.
        </>
      )}
    </p>
  </section>
);

/** Deployments need a quorum, which is more than half of the servers. */
function deployments({ machines: servers }: Known): Fact {
  const reachable = servers.filter(({ load }) => load !== null).length;
  const needed = Math.floor(servers.length / 2) + 1;
  const isWorking = reachable >= needed;
  return {
    name: 'deployments',
    severity: isWorking ? 'good' : 'bad',
    text: isWorking ? 'working' : 'no quorum',
    note:
      servers.length === 1
        ? 'single server, no quorum needed'
        : `quorum is ${needed} of ${servers.length} servers`,
  };
}

function certificates({ certificates: section }: Known): Fact {
  const name = 'certificates';
  if (!section.available) return { name, severity: 'idle', text: 'none', note: section.why };
  const valid = section.rows.filter(({ state }) => state === 'valid' || state === 'renewing');
  const bad = section.rows.length - valid.length;
  const nextMs = Math.min(...valid.flatMap(({ renewAt }) => (renewAt ? Date.parse(renewAt) : [])));
  return {
    name,
    severity: bad > 0 ? 'bad' : 'good',
    text: bad > 0 ? `${bad} of ${section.rows.length} not valid` : `${valid.length} valid`,
    note: Number.isFinite(nextMs)
      ? `next renewal in ${duration(Math.max(0, nextMs - now.value))}`
      : '',
  };
}

function messages({ peers }: Known): Fact {
  const name = 'messages';
  if (!peers.available) return { name, severity: 'idle', text: 'none', note: peers.why };
  const last = Math.max(...peers.rows.map(({ lastSeenMs }) => lastSeenMs ?? 0));
  const note = last > 0 ? `last sync ${ago(last, now.value)}` : 'no sync yet';
  return { name, severity: 'good', text: counted(peers.rows.length, 'peer'), note };
}
