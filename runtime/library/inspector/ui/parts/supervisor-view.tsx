import { computed } from '@preact/signals';
import { milliseconds } from '../../../charts/chart.ts';
import { ago, counted, day, duration, nameOf, shortState, timeOfDay } from '../names.ts';
import { actors, linkTo, recording, shownAtMs } from '../store.ts';
import { childrenOf } from '../tree-rows.ts';
import type { ActorDetails, ActorRow, ChildExit, SupervisorDetails } from '../wire.types.ts';
import { errorOf } from './crash.tsx';
import { Hint, Table } from './panel.tsx';
import type { Severity } from './severity.ts';
import { Sign, Badge, shownStatus } from './status.tsx';

const STRATEGIES: Readonly<Record<SupervisorDetails['strategy'], string>> = {
  one_for_one: 'Restarts only the child that exited.',
  one_for_all: 'Restarts all children when one exits.',
  rest_for_one: 'Restarts the child that exited and all children after it.',
  simple_one_for_one: 'Starts children from a template, and restarts only the one that exited.',
};

const OUTCOMES: Readonly<Record<ChildExit['outcome'], { severity: Severity; text: string }>> = {
  restarted: { severity: 'good', text: 'restarted' },
  restarting: { severity: 'busy', text: 'restart pending' },
  stopped: { severity: 'idle', text: 'not restarted' },
  start_failed: { severity: 'bad', text: 'failed to start' },
  suspended: { severity: 'bad', text: 'suspended' },
  gave_up: { severity: 'bad', text: 'supervisor gave up' },
};

/** The number of children that are drawn per supervisor, by depth. */
const SHOWN = [50, 8, 6, 3];

const byParent = computed(() => childrenOf(actors.value));

/** A supervisor's strategy, restart budget, children and recent restarts. */
export function SupervisorView({ shown: { path, supervisor } }: { readonly shown: ActorDetails }) {
  const children = byParent.value.get(path) ?? [];
  const running = children.filter(({ status }) => status === 'running').length;
  return (
    <div class="supervision scrolled" tabIndex={0} role="region" aria-label="Supervisor">
      <dl class="flags">
        {supervisor && <Flags supervisor={supervisor} />}
        <div>
          <dt>Children</dt>
          <dd>
            {running} of {children.length} running
          </dd>
          {supervisor && supervisor.autoShutdown !== 'never' && (
            <dd class="soft">Auto shutdown: {supervisor.autoShutdown}</dd>
          )}
        </div>
      </dl>
      {supervisor ? (
        <Exits path={path} exits={supervisor.exits} />
      ) : (
        <p class="fine">
          {recording.value
            ? 'A recording does not include the strategy or the restart budget.'
            : 'This supervisor is not running.'}
        </p>
      )}
      {children.length > 0 && (
        <>
          <h3>Children</h3>
          <Branch path={path} depth={0} types={supervisor?.restartTypes} />
        </>
      )}
    </div>
  );
}

function Flags({ supervisor }: { readonly supervisor: SupervisorDetails }) {
  const { strategy, intensity, periodMs, recentRestarts, isKeyed } = supervisor;
  return (
    <>
      <div>
        <dt>Strategy</dt>
        <dd class="mono">{strategy}</dd>
        <dd class="soft">{STRATEGIES[strategy]}</dd>
      </div>
      <div>
        <dt>Restart budget</dt>
        {intensity === null || isKeyed ? (
          <>
            <dd>{isKeyed ? 'Not applicable' : 'Unlimited'}</dd>
            <dd class="soft">Crashes of its children never stop this supervisor.</dd>
          </>
        ) : (
          <>
            <dd class={recentRestarts > 0 ? 'hot' : ''}>
              {recentRestarts} of {intensity} used
              <meter aria-label="Restart budget used" value={recentRestarts} max={intensity} />
            </dd>
            <dd class="soft">
              Gives up after more than {counted(intensity, 'restart')} in {milliseconds(periodMs)}.
            </dd>
          </>
        )}
      </div>
    </>
  );
}

const Exits = ({
  path,
  exits,
}: {
  readonly path: string;
  readonly exits: readonly ChildExit[];
}) => (
  <>
    <h3>Restarts</h3>
    {exits.length === 0 ? (
      <p class="fine">No restarts have been recorded.</p>
    ) : (
      <div class="exits" tabIndex={0} role="region" aria-label="Restarts">
        <Table columns={['time', 'child', 'reason', 'outcome']}>
          {exits.map((exit, index) => (
            <tr key={exits.length - index}>
              <td title={`${day(exit.atMs)}, ${ago(exit.atMs, shownAtMs.value)}`}>
                {timeOfDay(exit.atMs)}
              </td>
              <th scope="row">
                <a href={linkTo('actors', exit.path)}>{exit.path.slice(path.length + 1)}</a>
              </th>
              <td class="why">
                <Hint text={errorOf({ message: exit.reason })} />
              </td>
              <td>
                <Badge {...OUTCOMES[exit.outcome]} />
              </td>
            </tr>
          ))}
        </Table>
      </div>
    )}
  </>
);

interface BranchProps {
  readonly path: string;
  readonly depth: number;
  readonly types?: SupervisorDetails['restartTypes'] | undefined;
}

/** Draws the children in start order, with the children of nested supervisors to their right. */
function Branch({ path, depth, types }: BranchProps) {
  const children = byParent.value.get(path) ?? [];
  const shown = children.slice(0, SHOWN[depth] ?? 0);
  if (children.length === 0) return null;
  return (
    <ul class="branch">
      {shown.map((row) => (
        <li key={row.path}>
          <Child row={row} type={types?.[row.id]} />
          {row.kind === 'supervisor' && <Branch path={row.path} depth={depth + 1} />}
        </li>
      ))}
      {shown.length < children.length && (
        <li>
          <span class="child soft">{children.length - shown.length} more</span>
        </li>
      )}
    </ul>
  );
}

const Child = ({ row, type }: { readonly row: ActorRow; readonly type: string | undefined }) => (
  <a
    class={`child ${row.kind}`}
    href={linkTo('actors', row.path)}
    title={`${row.status} for ${duration(Math.max(0, shownAtMs.value - row.sinceMs))}`}
  >
    <Sign status={shownStatus(row)} />
    <b>{nameOf(row)}</b>
    <span class="soft mono">
      {row.status !== 'running' ? row.status : row.machine !== null && shortState(row.state)}
    </span>
    {type !== undefined && (
      <span class="chip plain" title="Restart type">
        {type}
      </span>
    )}
    {row.restarts > 0 && (
      <span class="hot" title={counted(row.restarts, 'restart')}>
        ↻{row.restarts}
      </span>
    )}
  </a>
);
