/** The stored actors counted by state, and a page of the actors in the selected state. */
import { linkToStored, subjectOf } from '../../cluster-scope.ts';
import { ago, counted, due, figure } from '../../names.ts';
import { clusterPage, linkTo, now, route } from '../../store.ts';
import type { ClusterView, ClusterPage } from '../../views.types.ts';
import { Panel, Table } from '../panel.tsx';
import { Commands } from './cluster-commands.tsx';

type Known = Extract<ClusterView, { available: true }>;

export const Choose = ({ page, text }: { readonly page: ClusterPage; readonly text: string }) => (
  <button type="button" class="link" onClick={() => (clusterPage.value = page)}>
    {text}
  </button>
);

export const Manage = ({ path }: { readonly path: string }) => (
  <td>
    <a href={linkTo('cluster', subjectOf(path), route.value.filter)} aria-label={`Manage ${path}`}>
      Manage
    </a>
  </td>
);

export function States({ states }: Known) {
  const total = states.reduce((sum, { actors }) => sum + actors, 0);
  const aside = <span class="soft tally">{counted(total, 'actor')}</span>;
  return (
    <Panel name="Actors by state" aside={aside}>
      <div class="scrolled">
        <Table columns={['supervisor', 'state', '#actors', '#suspended']}>
          {states.map(({ supervisor, state, actors, suspended }) => (
            <tr key={`${supervisor} ${state}`}>
              <th scope="row">{supervisor}</th>
              <td class="mono">
                <Choose page={{ supervisor, state }} text={state} />
              </td>
              <td class="count">{figure(actors)}</td>
              <td class="count">
                {suspended > 0 ? (
                  <Choose page={{ supervisor, state, suspended: true }} text={figure(suspended)} />
                ) : (
                  0
                )}
              </td>
            </tr>
          ))}
        </Table>
      </div>
    </Panel>
  );
}

export const ActorTable = ({ rows }: Pick<NonNullable<Known['listed']>, 'rows'>) => (
  <Table columns={['actor', 'state', 'entered', 'wakes by', 'details']}>
    {rows.map(({ path, state: label, sinceMs, wakeAtMs, suspended }) => (
      <tr key={path}>
        <th scope="row">
          <a href={linkToStored(path)}>{path}</a>
        </th>
        <td class="mono">
          {label}
          {suspended && <div class="hot breaks">Suspended: {suspended.reason}</div>}
        </td>
        <td>{sinceMs === null ? '–' : ago(sinceMs, now.value)}</td>
        <td>{wakeAtMs === 0 && !suspended ? 'busy' : wakeAtMs ? due(wakeAtMs, now.value) : '–'}</td>
        <Manage path={path} />
      </tr>
    ))}
  </Table>
);

export function Listed({ page, rows, hasMore }: NonNullable<Known['listed']>) {
  const { after, ...group } = page;
  const { supervisor, state, suspended: isSuspended } = group;
  const close = (
    <button type="button" class="push" onClick={() => (clusterPage.value = undefined)}>
      Clear selection
    </button>
  );
  return (
    <Panel name="Selected actors" class="wide" aside={close}>
      <div class="commands selection">
        <span>
          {isSuspended ? 'Suspended actors' : 'All actors'} of <code>{supervisor}</code>
          {state !== undefined && ' in '}
          {state !== undefined && <code>{state}</code>}
        </span>
        <Commands target={group} />
      </div>
      <div class="scrolled" key={after}>
        <ActorTable rows={rows} />
      </div>
      <p class="fine commands">
        {rows.length === 0 ? 'No actors found.' : `Showing ${counted(rows.length, 'actor')}.`}
        {after !== undefined && <Choose page={group} text="First page" />}
        {hasMore && <Choose page={{ ...group, after: rows.at(-1)?.path }} text="Next page" />}
      </p>
    </Panel>
  );
}
