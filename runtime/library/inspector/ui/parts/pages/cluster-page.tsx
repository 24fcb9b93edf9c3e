import { useEffect } from 'preact/hooks';
import { loadCluster } from '../../api.ts';
import { clusterActor, clusterApp, clusterCommand, linkToStored } from '../../cluster-scope.ts';
import { ago, counted, due, duration, figure } from '../../names.ts';
import { cluster, clusterPage, go, now, route, ui } from '../../store.ts';
import type { ClusterView } from '../../views.types.ts';
import { Icon } from '../icon.tsx';
import { Empty, Hint, Panel, Table } from '../panel.tsx';
import { Badge } from '../status.tsx';
import { ActorDialog, CommandDialog, proposed } from './cluster-commands.tsx';
import { ActorTable, Choose, Listed, Manage, States } from './cluster-states.tsx';

type Known = Extract<ClusterView, { available: true }>;

/** The processes that share a journal, their keyed actors, queued messages and dead letters. */
export function ClusterPage() {
  const [app, actor] = [clusterApp.value, clusterActor.value];
  // Another app must not show these actors, or run a command that was meant for them.
  useEffect(
    () => () => void (cluster.value = clusterPage.value = proposed.value = undefined),
    [app],
  );
  return (
    <>
      <div class="stack">
        {app && ui.value.clusterTitle?.(app)}
        <Sections key={app} />
      </div>
      {actor && <ActorDialog key={actor} path={actor} />}
      {proposed.value && <CommandDialog order={proposed.value} />}
    </>
  );
}

function Sections() {
  const view = cluster.value;
  useEffect(() => void loadCluster(), [route.value.filter, clusterPage.value]);
  const what = clusterApp.value ? 'actors' : 'cluster';
  if (!view?.available)
    return (
      <section class="panel wide" aria-label="Cluster">
        <Empty title={view ? `The ${what} cannot be read` : `Loading the ${what}…`}>
          {view && <Hint text={`${view.why} ${view.hint}`} />}
        </Empty>
      </section>
    );
  return (
    <>
      <States {...view} />
      <Processes {...view} />
      {view.listed && <Listed {...view.listed} />}
      {ui.value.clusterPanels?.(view)}
      <Failing {...view} />
      {view.suspended.count > 0 && <Suspended {...view} />}
      {view.waitingSuspects.count > 0 && <Suspects {...view} />}
      <Actors {...view} />
      <MessageTable name="Oldest queued messages" {...view.mail} />
      <MessageTable name="Dead letters" {...view.deadLetters} />
      {view.quarantined.length > 0 && (
        <Panel name="Quarantined snapshots">
          <Table columns={['actor', 'reason', 'age']}>
            {view.quarantined.map(({ path, code, ageMs }, index) => (
              <tr key={index}>
                <Path path={path} />
                <td class="mono">{code}</td>
                <td>{duration(ageMs)}</td>
              </tr>
            ))}
          </Table>
        </Panel>
      )}
    </>
  );
}

const Path = ({ path }: { readonly path: string }) => (
  <th scope="row">
    <a href={linkToStored(path)}>{path}</a>
  </th>
);

function Lease({ leftMs }: { readonly leftMs: number | null }) {
  if (leftMs === null) return <span class="soft">not needed</span>;
  if (leftMs > 0) return <Badge severity="good" text={`${duration(leftMs)} left`} />;
  return <Badge severity="bad" text={`expired ${duration(-leftMs)} ago`} />;
}

const Processes = ({ processes, supervisors, node: process }: Known) => (
  <Panel name="Processes">
    <div class="scrolled" tabIndex={0} role="group" aria-label="Scrollable processes">
      <Table columns={['process', 'lease', '#slots', '#awake', '#last commit', 'versions']}>
        {processes.map((one) => (
          <tr key={one.node}>
            <th scope="row">
              {one.name} {one.node === process && <span class="soft">(this process)</span>}
            </th>
            <td>
              <Lease leftMs={one.leaseLeftMs} />
            </td>
            <td class="count">{one.slots}</td>
            <td class="count">{one.awake}</td>
            <td class="count">{figure(one.commitMs)} ms</td>
            <td>
              {Object.entries(one.versions)
                .flatMap(([path, name]) => (name ? `${path} ${name}` : []))
                .join(', ') || '–'}
            </td>
          </tr>
        ))}
      </Table>
    </div>
    {supervisors.map(({ path, actors, slots, unowned }) => (
      <p key={path} class="fine">
        <code>{path}</code> has {counted(actors, 'actor')} in {counted(slots, 'slot')}.{' '}
        {unowned > 0 && (
          <Badge severity="bad" text={`${counted(unowned, 'slot')} without an owner`} />
        )}
      </p>
    ))}
  </Panel>
);

const Suspects = ({ waitingSuspects: { count, paths } }: Known) => (
  <Panel name="Waiting to start" aside={<span class="soft tally">{counted(count, 'actor')}</span>}>
    <Table columns={['actor']}>
      {paths.map((path) => (
        <tr key={path}>
          <Path path={path} />
        </tr>
      ))}
    </Table>
    <p class="fine">
      Their process died repeatedly while they had work in progress. They start in groups within a
      minute.
    </p>
  </Panel>
);

/** Leaves out the actors that the list of suspended ones shows. */
function Failing({ failing, suspended }: Known) {
  const rows = failing.newest.filter(
    ({ path }) => !suspended.newest.some((one) => one.path === path),
  );
  if (rows.length === 0) return null;
  const tally = <span class="soft tally">{counted(failing.count, 'actor')}</span>;
  return (
    <Panel name="Failing actors" class="wide" aside={tally}>
      <Reasons rows={rows} since="failing for" />
    </Panel>
  );
}

interface ReasonsProps {
  readonly rows: NonNullable<Known['failing']>['newest'];
  readonly since: string;
}

const Reasons = ({ rows, since }: ReasonsProps) => (
  <div class="scrolled">
    <Table columns={['actor', 'reason', since, 'details']}>
      {rows.map(({ path, reason, ageMs }) => (
        <tr key={path}>
          <Path path={path} />
          <td class="hot breaks">{reason}</td>
          <td>{duration(ageMs)}</td>
          <Manage path={path} />
        </tr>
      ))}
    </Table>
  </div>
);

const Suspended = ({ suspended: { count, newest }, states }: Known) => (
  <Panel
    name="Suspended actors"
    class="wide"
    aside={<span class="soft tally">{counted(count, 'actor')}</span>}
  >
    <Reasons rows={newest} since="suspended for" />
    <p class="fine commands">
      {[
        ...new Set(states.filter(({ suspended }) => suspended > 0).map((one) => one.supervisor)),
      ].map((supervisor) => (
        <Choose
          key={supervisor}
          page={{ supervisor, suspended: true }}
          text={`Select all in ${supervisor}`}
        />
      ))}
    </p>
  </Panel>
);

function Actors({ found, matches = [], hasMore }: Known) {
  const search = (
    <label class="search">
      <Icon name="search" />
      <input
        type="search"
        value={route.value.filter}
        placeholder="Key prefix, or field=value"
        aria-label="Find by key"
        onInput={({ currentTarget }) => go({ filter: currentTarget.value })}
      />
    </label>
  );
  return (
    <Panel name="Keyed actors" class="wide" aside={search}>
      <div class="scrolled">
        {matches.length > 0 && <ActorTable rows={matches} />}
        {found.length > 0 && (
          <Table columns={['actor', 'state', 'process', '#queued', 'saved', 'wakes by', 'details']}>
            {found.map(
              ({ path, state, isFinished, process, waiting, savedAtMs, wakeAtMs, suspended }) => (
                <tr key={path}>
                  <Path path={path} />
                  <td class="mono">
                    {isFinished ? `${state} (done)` : state}
                    {suspended && <div class="hot breaks">Suspended: {suspended.reason}</div>}
                  </td>
                  <td>{process ?? 'none'}</td>
                  <td class="count">{waiting}</td>
                  <td>{ago(savedAtMs, now.value)}</td>
                  <td>
                    {wakeAtMs === 0 && !suspended
                      ? 'busy'
                      : wakeAtMs
                        ? due(wakeAtMs, now.value)
                        : '–'}
                  </td>
                  <Manage path={path} />
                </tr>
              ),
            )}
          </Table>
        )}
      </div>
      {found.length + matches.length === 0 && <p class="fine">No actors found.</p>}
      {hasMore && (
        <p class="fine">
          Showing the first {found.length + matches.length}. Narrow the search, or use{' '}
          <code>{clusterCommand('ls --limit 1000')}</code>.
        </p>
      )}
    </Panel>
  );
}

const MessageTable = ({ name, count, rows }: Known['mail'] & { readonly name: string }) => (
  <Panel name={name} aside={<span class="soft tally">{counted(count, 'message')}</span>}>
    {rows.length > 0 && (
      <div class="scrolled">
        <Table columns={['to', 'event', 'age', 'details']}>
          {rows.map(({ path, event, detail, reason, ageMs }, index) => (
            <tr key={index}>
              <Path path={path} />
              <td class="mono breaks">
                <b>{event}</b> {detail}
                {reason && <div class="hot">{reason}</div>}
              </td>
              <td>{duration(ageMs)}</td>
              <Manage path={path} />
            </tr>
          ))}
        </Table>
      </div>
    )}
  </Panel>
);
