import {
  actors,
  appsUrl,
  charts,
  details,
  endedActors,
  go,
  isLive,
  isPaused,
  paused,
  pastSeq,
  selectedPath,
  linkTo,
  pin,
  recording,
  route,
  shownAtMs,
  shownStep,
  step,
  whyAbsent,
  shownActors,
} from '../store.ts';
import { eventName, nameOf, counted, shortState, withParent } from '../names.ts';
import type { ActorDetails, ActorRow } from '../wire.types.ts';
import { isEndedGroup, overviewOf } from '../tree-rows.ts';
import { ChartFrame } from './chart/chart-frame.tsx';
import { CrashBanner } from './crash.tsx';
import { Empty, Figure, Hint } from './panel.tsx';
import { Facts } from './facts.tsx';
import { Icon } from './icon.tsx';
import { PastBanner, RecordingScrubber, Scrubber } from './scrubber.tsx';
import { Status, shownStatus } from './status.tsx';
import { SupervisorView } from './supervisor-view.tsx';
import { WaitingForApp } from './waiting.tsx';

const WITHOUT_CHART: Readonly<Record<Exclude<ActorRow['kind'], 'supervisor' | 'app'>, string>> = {
  worker: 'This actor is a promise, a callback or a reducer, so it has no statechart.',
  own: 'This actor is an effect invoked by a state machine, so it has no statechart.',
};

function Picture({ shown, row }: { readonly shown: ActorDetails; readonly row?: ActorRow }) {
  if (row?.kind === 'supervisor') return <SupervisorView shown={shown} />;
  if (row?.kind === 'app') return <Overview app={row.path} />;
  const drawn = shown.machine === null ? undefined : charts.value.get(shown.machine);
  // An actor that failed to start has no recorded machine, whatever its logic is.
  if (shown.machine === null && row?.kind === 'worker' && row.status !== 'running')
    return (
      <div class="frame">
        <Empty title="Not running">
          If this actor is a state machine, its statechart appears when it starts.
        </Empty>
      </div>
    );
  if (shown.machine === null)
    return (
      <div class="frame">
        <Empty title="No state machine">{row && WITHOUT_CHART[row.kind]}</Empty>
      </div>
    );
  if (!drawn)
    return (
      <div class="frame">
        <Empty title="Loading the statechart…" />
      </div>
    );
  const at = step.value;
  const latest = shownStep.value;
  return (
    <ChartFrame
      drawn={drawn}
      isPast={at !== undefined}
      light={{
        active: at ? at.active : shown.active,
        taken: latest?.taken ?? [],
        ...(latest ? { pulse: latest.seq } : {}),
        accepts: new Map(at ? [] : shown.accepts.map((one) => [one.event, one.isEnabled] as const)),
      }}
    >
      {at && <PastBanner at={at} />}
      {latest?.refusedBy !== undefined && (
        <p class="refused">
          <Icon name="warning" />
          {eventName(latest.event)} was ignored because the guard <code>{latest.refusedBy}</code>{' '}
          was false
        </p>
      )}
    </ChartFrame>
  );
}

function Absent({ path }: { readonly path: string | null }) {
  return (
    <section class="panel view" aria-label={path === null ? 'Overview' : 'Statechart'}>
      {path === null && appsUrl.value && actors.value.size === 0 ? (
        <WaitingForApp url={appsUrl.value} />
      ) : path === null ? (
        <Overview />
      ) : isEndedGroup(path) ? (
        <Empty title="Ended actors">
          The newest 100 actors that have finished, stopped or crashed stay readable.
        </Empty>
      ) : details.value ? (
        <Empty title={`${path} is not known for this step`}>
          The inspector has kept no step of this actor from that time.{' '}
          <button type="button" class="link" onClick={() => go({ at: null })}>
            Show its latest state
          </button>
        </Empty>
      ) : !isLive.value ? (
        <Empty title={`${path} cannot be shown`}>
          Its details were not loaded before the connection closed.
        </Empty>
      ) : paused.value && paused.value.answered !== path ? (
        <Empty title="Loading the paused moment…" />
      ) : paused.value ? (
        <Empty title={`${path} is not known for the paused moment`}>
          It was not running in this process, or the moment is no longer kept. Resume to see it.
        </Empty>
      ) : whyAbsent.value ? (
        <Empty title={`${path} cannot be read`}>
          <Hint text={whyAbsent.value} />
        </Empty>
      ) : (
        <Empty title={`${path} was not found`}>
          {actors.value.has(path)
            ? 'Loading its details…'
            : 'The actor has stopped or has not started yet. It will appear here when it starts.'}
        </Empty>
      )}
      <RecordingScrubber />
    </section>
  );
}

function Bar({ shown, row }: { readonly shown: ActorDetails; readonly row?: ActorRow }) {
  const isPinned = route.value.pins.includes(shown.path);
  return (
    <div class="bar">
      <h2>{row ? nameOf(row) : shown.path.split('/').at(-1)}</h2>
      {row && <Status status={shownStatus(row)} />}
      {row?.endedFrom && <span class="chip plain">ended</span>}
      {shown.saved && <span class="chip plain">last commit</span>}
      {shown.childPath && (
        <span class="chip plain" title={`Send events to ${shown.childPath}`}>
          {shown.childPath.slice(shown.childPath.indexOf('//'))}
        </span>
      )}
      {shown.machine !== null && (
        <a
          class="chip"
          href={linkTo('machines', shown.machine)}
          title="Show the machine definition"
        >
          {shown.machine}
        </a>
      )}
      {pastSeq.value === null &&
        shown.tags.map((tag) => (
          <span class="chip plain" key={tag}>
            #{tag}
          </span>
        ))}
      <button
        type="button"
        class="push"
        aria-pressed={isPinned}
        title="Pin to the sequence diagram (p)"
        onClick={() => pin(shown.path)}
      >
        <Icon name="pin" />
        {isPinned ? 'Pinned' : 'Pin'}
      </button>
    </div>
  );
}

/** The selected actor's statechart, details and history. */
export function ActorView() {
  const shown = details.value;
  const { subject } = route.value;
  if (!shown || (pastSeq.value !== null && !step.value)) return <Absent path={subject} />;
  const row = actors.value.get(selectedPath.value ?? '') ?? shown.ended;
  const given = row ? { shown, row } : { shown };
  return (
    <>
      <section class={`panel view ${isPaused.value ? 'still' : ''}`} aria-label="Statechart">
        <Bar {...given} />
        {(pastSeq.value === null || (shown.crash?.atMs ?? 0) < shownAtMs.value) && (
          <CrashBanner shown={shown} />
        )}
        <Picture {...given} />
        {!shown.saved && (shown.machine !== null || recording.value) && <Scrubber />}
      </section>
      <Facts {...given} />
    </>
  );
}

interface ListProps {
  readonly title: string;
  readonly rows: readonly ActorRow[];
  readonly count: (row: ActorRow) => string;
}

function List({ title, rows, count }: ListProps) {
  if (rows.length === 0) return null;
  return (
    <div>
      <h3>{title}</h3>
      <ul>
        {rows.map((row) => (
          <li key={row.path}>
            <a href={linkTo('actors', row.path)} title={row.path}>
              {withParent(row.path, nameOf(row))}
            </a>
            <span class="soft mono">{shortState(row.state || row.status)}</span>
            <span class="soft tally">{count(row)}</span>
          </li>
        ))}
      </ul>
    </div>
  );
}

/**
 * Shown while no actor is selected: totals for the tree, and the most restarted and busiest actors.
 */
function Overview({ app }: { readonly app?: string }) {
  const isOwn = ({ path, kind }: ActorRow): boolean =>
    kind !== 'app' && (app === undefined || path.startsWith(`${app}/`));
  const rows = [...shownActors.value.values()].filter(isOwn);
  const all = overviewOf(rows);
  // Restarts count even if their actors are hidden.
  const ended = endedActors.value.filter(isOwn);
  const { restarts, crashed, restarted } = overviewOf(actors.value.values().filter(isOwn), ended);
  return (
    <div class="overview">
      <dl class="figures">
        <Figure name="actors" value={String(rows.length)} />
        <Figure name="state machines" value={String(all.machines)} />
        {all.supervisors > 0 && (
          <>
            <Figure name="supervisors" value={String(all.supervisors)} />
            <Figure name="restarts" value={String(restarts)} isHot={restarts > 0} />
          </>
        )}
        <Figure name="crashed" value={String(crashed)} isHot={crashed > 0} />
      </dl>
      <div class="lists">
        <List
          title="Restarted"
          rows={restarted}
          count={(row) => counted(row.restarts, 'restart')}
        />
        <List title="Busiest" rows={all.busiest} count={(row) => counted(row.events, 'event')} />
      </div>
      <p class="fine">
        Click an actor to see its live statechart, or navigate with <kbd>↓</kbd> <kbd>↑</kbd>{' '}
        <kbd>→</kbd> <kbd>←</kbd>. Press <kbd>?</kbd> for all keyboard shortcuts.
      </p>
    </div>
  );
}
