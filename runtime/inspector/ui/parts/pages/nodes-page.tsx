import { linkTo, now, views } from '../../store.ts';
import { ago, counted, duration, figure, timeOfDay } from '../../names.ts';
import type { MachineLine, MachineLoad, RoomLine } from '../../views.types.ts';
import { Marks, markOf, marksText, Memory, Value, sized, Spark, YAxis } from '../apps/marks.tsx';
import { useInSight } from '../in-sight.ts';
import { Verdict } from '../status.tsx';
import type { Severity } from '../severity.ts';
import { MeshDetails } from './mesh-details.tsx';
import { Unavailable, type Known, type MeshPart } from './offer.tsx';

/** The Servers page: one card per server, followed by mesh-wide status. */
export function NodesPage() {
  const view = views.value.mesh;
  if (!view?.available)
    return (
      <section class="panel" aria-label="Servers">
        <Unavailable what="mesh" offer={view} />
      </section>
    );
  const { machines } = view;
  const there = machines.filter(({ load }) => load !== null).length;
  return (
    <>
      <div class="title">
        <h2>Servers</h2>
        <span class="soft">
          {machines.length > 1
            ? `${there} of ${machines.length} reachable`
            : 'The mesh runs on one server'}
        </span>
      </div>
      <div class="three">
        {machines.map((machine) => (
          <Machine key={machine.name} machine={machine} />
        ))}
      </div>
      <MeshStatus view={view} />
      <MeshDetails view={view} />
    </>
  );
}

function Machine({ machine }: { readonly machine: MachineLine }) {
  const { name, address, load, lostSinceMs, nodes } = machine;
  const isSplit = nodes.length > 1 || (nodes[0] !== undefined && nodes[0] !== name);
  return (
    <section class={load ? 'panel node' : 'panel node lost'} aria-label={name}>
      <div class="bar">
        <h2 class="large">{name}</h2>
        <Verdict severity={load ? 'good' : 'bad'} text={load ? 'healthy' : 'unreachable'} />
        <span class="soft">
          {load && `up ${duration(Math.max(0, now.value - load.upSinceMs))}`}
          {!load && lostSinceMs !== null && `for ${duration(Math.max(0, now.value - lostSinceMs))}`}
        </span>
        {address !== null && <code class="push soft">{address}</code>}
      </div>
      {load ? <Load load={load} /> : <Lost machine={machine} />}
      {load && isSplit && (
        <p class="fine">
          This server runs {counted(nodes.length, 'agent')}: {nodes.join(', ')}
        </p>
      )}
      <Apps machine={machine} />
    </section>
  );
}

const Lost = ({ machine: { name, lostSinceMs } }: { readonly machine: MachineLine }) => (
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
  readonly load: MachineLoad;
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

function Apps({ machine: { apps, load } }: { readonly machine: MachineLine }) {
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
        {apps.map((line, place) => (
          <App key={line.app} line={line} place={place} />
        ))}
      </tbody>
    </table>
  );
}

/** In pixels. */
const ROW_HEIGHT = 33;

function App({
  line,
  place,
}: {
  readonly line: MachineLine['apps'][number];
  readonly place: number;
}) {
  const { ref, height } = useInSight<HTMLTableRowElement>(place, ROW_HEIGHT);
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
              <Verdict severity={severity} text={text} />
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
function deployments({ machines }: Known): Fact {
  const there = machines.filter(({ load }) => load !== null).length;
  const needed = Math.floor(machines.length / 2) + 1;
  const isWorking = there >= needed;
  return {
    name: 'deployments',
    severity: isWorking ? 'good' : 'bad',
    text: isWorking ? 'working' : 'no quorum',
    note:
      machines.length === 1
        ? 'single server, no quorum needed'
        : `quorum is ${needed} of ${machines.length} servers`,
  };
}

function certificates({ certificates: offer }: Known): Fact {
  const name = 'certificates';
  if (!offer.available) return { name, severity: 'idle', text: 'none', note: offer.why };
  const valid = offer.rows.filter(({ state }) => state === 'valid' || state === 'renewing');
  const bad = offer.rows.length - valid.length;
  const nextMs = Math.min(...valid.flatMap(({ renewAt }) => (renewAt ? Date.parse(renewAt) : [])));
  return {
    name,
    severity: bad > 0 ? 'bad' : 'good',
    text: bad > 0 ? `${bad} of ${offer.rows.length} not valid` : `${valid.length} valid`,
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
